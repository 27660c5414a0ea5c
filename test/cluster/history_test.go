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

// operation is a submission as its client saw it.
type operation struct {
	begun, ended time.Time
	number       uint64
	id           string
}

// While coordinators are cut off, stopped and started again, every submission has one effect, however often it is
// repeated, the effects are in an order that agrees with real time, and whoever reads later sees them.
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
			working sync.WaitGroup
		)
		for range clients {
			client := c.client(secret).Control()
			working.Go(func() {
				for range submissions {
					request := &weirv1.SubmitRunRequest{RequestId: rand.Text(), SpecName: "x.yaml", Spec: spec}
					op := operation{begun: time.Now()}
					first, err := client.SubmitRun(ctx, request)
					op.ended = time.Now()
					if err != nil {
						t.Error(err)
						return
					}
					op.number, op.id = first.Run.Number, first.Run.Id
					second, err := client.SubmitRun(ctx, request)
					if err != nil || second.Run.Id != op.id {
						t.Errorf("the same request made runs %s and %s, %v", op.id, second.GetRun().GetId(), err)
					}
					if _, err := client.GetRun(ctx, &weirv1.GetRunRequest{Run: op.id}); err != nil {
						t.Errorf("run %s is not there after it was made: %v", op.id, err)
					}
					mu.Lock()
					history = append(history, op)
					mu.Unlock()
					<-time.After(200 * time.Millisecond)
				}
			})
		}
		done := make(chan struct{})
		go func() { working.Wait(); close(done) }()
		c.disturbUntil(done)

		numbers := make(map[uint64]bool)
		for _, a := range history {
			if numbers[a.number] || a.number > clients*submissions {
				t.Errorf("number %d is given twice, or beyond %d", a.number, clients*submissions)
			}
			numbers[a.number] = true
			for _, b := range history {
				if a.ended.Before(b.begun) && a.number > b.number {
					t.Errorf("run %d was there at %v, before run %d was asked for at %v", a.number, a.ended, b.number, b.begun)
				}
			}
		}
	})
}

// disturbUntil cuts off, or stops and starts again, one leader after the other.
func (c *cluster) disturbUntil(done <-chan struct{}) {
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
