package cli

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// slowGateway is a coordinator with one gateway that confirms a change at a given time.
type slowGateway struct {
	weirv1.ControlClient
	confirms time.Time
}

func (c slowGateway) ListDeployments(_ context.Context, r *weirv1.ListDeploymentsRequest, _ ...grpc.CallOption) (*weirv1.ListDeploymentsResponse, error) {
	response := new(weirv1.ListDeploymentsResponse)
	if r.GetWhat() == "deploying" {
		if time.Sleep(min(3*time.Second, time.Until(c.confirms))); time.Now().Before(c.confirms) {
			response.LaggingGateways = []string{"n2"}
		}
	}
	return response, nil
}

func TestWaitForGatewaysIsBounded(t *testing.T) {
	for delay, least := range map[time.Duration]time.Duration{5 * time.Second: 5 * time.Second, time.Hour: 9 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			err := awaitDeployments(t.Context(), slowGateway{confirms: began.Add(delay)}, 1)
			if took := time.Since(began); err != nil || took < least || took > min(delay, gatewayTimeout) {
				t.Errorf("a gateway that needs %v: returned after %v, %v", delay, took, err)
			}
		})
	}
}
