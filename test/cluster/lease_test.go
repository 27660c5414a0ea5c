package cluster_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestOnlyACurrentTaskHasItsLeaseConfirmed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, specs := newCluster(t, 3), make(chan *weirv1.TaskSpec, 100)
		c.onTaskStart = func(launch agent.Launch) func() {
			if launch.Spec.Role == weirv1.Role_ROLE_WORKER && launch.Spec.Operator == "train" {
				specs <- launch.Spec
			}
			return func() {}
		}
		c.network.SetLatency(5 * time.Millisecond)
		c.startNode("n1")
		c.startNode("n2")
		client := c.client(secret)
		c.awaitSchedulable(client, 2)
		run := c.submit(client, withCopies, digitsInputs(t))
		spec := <-specs
		session := c.client(spec.Token).Join(&weirv1.TaskHello{TaskId: spec.TaskId})
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		wg.Go(func() { _ = session.Run(ctx) }) // Deliver reports the outcome.
		wg.Go(func() {
			for ctx.Err() == nil {
				select {
				case <-session.Orders():
				case <-ctx.Done():
				}
			}
		})
		confirm := func() error {
			return session.Deliver(ctx, &weirv1.TaskReport{Report: &weirv1.TaskReport_ConfirmLease{ConfirmLease: true}})
		}
		if err := confirm(); err != nil {
			t.Fatal(err)
		}
		orFatal(client.Control().CancelRun(ctx, &weirv1.CancelRunRequest{Run: run.Id}))(t)
		if err := confirm(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("after the run was canceled: got %v, want no acknowledgment", err)
		}
	})
}
