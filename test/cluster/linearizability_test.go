package cluster_test

import (
	"context"
	"crypto/rand"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// operation is a submission as observed by its client.
type operation struct {
	start, end time.Time
	number     uint64
	id         string
}

// While leaders are partitioned and restarted, submissions must be linearizable: each takes effect exactly once however
// often it is retried, their order is consistent with real time, and later reads observe them.
func TestHistoryIsLinearizable(t *testing.T) {
	t.Parallel()
	const clients, submissions = 4, 60
	const spec = "{apiVersion: weir/v1, kind: Workflow, name: x, steps: {a: {operator: command, with: {command: [output, '{}']}}}}"
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.network.SetLatency(time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		var (
			mu      sync.Mutex // guards history
			history []operation
			wg      sync.WaitGroup
		)
		for range clients {
			client := c.client(secret).Control()
			wg.Go(func() {
				for range submissions {
					request := &weirv1.SubmitRunRequest{RequestId: rand.Text(), SpecName: "x.yaml", Spec: spec}
					op := operation{start: time.Now()}
					first, err := client.SubmitRun(ctx, request)
					op.end = time.Now()
					if err != nil {
						t.Error(err)
						return
					}
					op.number, op.id = first.Run.Number, first.Run.Id
					second, err := client.SubmitRun(ctx, request)
					if err != nil || second.Run.Id != op.id {
						t.Errorf("the same request created runs %s and %s, %v", op.id, second.GetRun().GetId(), err)
					}
					if _, err := client.GetRun(ctx, &weirv1.GetRunRequest{Run: op.id}); err != nil {
						t.Errorf("run %s is not found after its submission: %v", op.id, err)
					}
					mu.Lock()
					history = append(history, op)
					mu.Unlock()
					<-time.After(200 * time.Millisecond)
				}
			})
		}
		done := make(chan struct{})
		go func() { wg.Wait(); close(done) }()
		c.disruptLeadersUntil(done)

		numbers := make(map[uint64]bool)
		for _, a := range history {
			if numbers[a.number] || a.number > clients*submissions {
				t.Errorf("run number %d is a duplicate, or exceeds %d", a.number, clients*submissions)
			}
			numbers[a.number] = true
			for _, b := range history {
				if a.end.Before(b.start) && a.number > b.number {
					t.Errorf("run %d was acknowledged at %v, before run %d was submitted at %v", a.number, a.end, b.number, b.start)
				}
			}
		}
	})
}

// disruptLeadersUntil alternately partitions and restarts the current leader until done is closed.
func (c *cluster) disruptLeadersUntil(done <-chan struct{}) {
	for round := 0; ; round++ {
		select {
		case <-done:
			return
		case <-time.After(2 * time.Second):
		}
		id := c.leader()
		if round%2 == 0 {
			c.network.Isolate(id)
			<-time.After(3 * time.Second)
			c.network.Rejoin(id)
			continue
		}
		c.stop(id)
		<-time.After(time.Second)
		for _, peer := range c.peers {
			if peer.ID == id {
				c.start(peer)
			}
		}
	}
}
