package routesync_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/routesync"
)

func TestStepWaitsUntilTheGatewayConfirmsOrTimesOut(t *testing.T) {
	for _, delay := range []time.Duration{0, 5 * time.Second, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			tracker, start := routesync.New(), time.Now()
			gateway := tracker.Connect("n1")
			gateway.Applied(1)
			tracker.Built(9, 9)
			defer time.AfterFunc(delay, func() { gateway.Applied(9) }).Stop()
			var waits routesync.Steps
			var ended []*weirv1.Deploying
			for len(ended) == 0 && time.Since(start) < time.Minute {
				ended = waits.Await(t.Context(), []*weirv1.Deploying{{RunId: "R", Step: "deploy"}}, func(ctx context.Context) []string {
					ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
					defer cancel()
					return tracker.Await(ctx, 9)
				})
			}
			elapsed := time.Since(start)
			if elapsed != min(delay, routesync.StepTimeout) || strings.Contains(ended[0].Problem, "n1") != (delay > elapsed) {
				t.Errorf("a gateway that needs %v: %v ended after %v", delay, ended, elapsed)
			}
		})
	}
}
