package coordinator

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/memnet"
)

// TestWhyAGatewayDoesNotAnswer: a caller that hears Unavailable asks other coordinators, unless this one is named as the leader.
func TestWhyAGatewayDoesNotAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		c := &Coordinator{ring: newRing("s"), store: newStore(), network: Network{Dial: network.Dial}, self: Peer{ID: "c1", Address: "c1:1"}}
		ask := func() (*answered, error) {
			return whole(&reign{Coordinator: c}).askGateway(t.Context(), http.MethodPost, "/v2/models/digits/infer", nil, nil)
		}
		if _, err := ask(); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("without a gateway: %v", err)
		}
		s := newStage(t, 0)
		c.store.machine = s.machine
		comesBack := func(err error, want string) {
			t.Helper()
			details := status.Convert(err).Details()
			if len(details) != 1 || details[0].(*weirv1.LeaderHint).Address != "c1:1" || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v with %v, want %q", err, details, want)
			}
		}
		_, err := ask()
		comesBack(err, "no gateway is reachable")

		listener, err := network.Listen("n1:8000")
		if err != nil {
			t.Fatal(err)
		}
		ready := time.Now().Add(10 * time.Second)
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			select {
			case <-r.Context().Done():
			case <-time.After(time.Until(ready)):
				_, _ = io.WriteString(w, r.URL.Path)
			}
		})}
		go server.Serve(listener)
		defer server.Shutdown(context.WithoutCancel(t.Context()))
		_, err = ask()
		comesBack(err, "must be loaded first")
		time.Sleep(time.Until(ready))
		if a, err := ask(); err != nil || string(a.body) != "/v2/models/digits/infer" {
			t.Errorf("a model that is loaded: %v, %v", a, err)
		}
	})
}
