package worker_test

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// slowConn takes its time for every write.
type slowConn struct{ net.Conn }

func (c slowConn) Write(p []byte) (int, error) {
	<-time.After(300 * time.Millisecond)
	return c.Conn.Write(p)
}

// TestLateReplicasAreComputedTwice trains with workers that are much slower than others, or that hang: those who wait do their
// work as well, and no bit changes.
func TestLateReplicasAreComputedTwice(t *testing.T) {
	want := trainUndisturbed(t)
	for name, live := range map[string]func(g *gang){
		"slow worker with replica 0": func(g *gang) {
			g.dialAs = func(taskID string) func(ctx context.Context, address string) (net.Conn, error) {
				if taskID != trainingName+"/1/worker/0/1" {
					return g.dial
				}
				return func(ctx context.Context, address string) (net.Conn, error) {
					conn, err := g.dial(ctx, address)
					return slowConn{conn}, err
				}
			}
			g.begin(3, 2)
		},
		"lost worker that nobody replaces": func(g *gang) {
			seen := g.afterCheckpoint(7)
			g.begin(3, 2)
			<-seen
			g.workers[1].kill()
			g.workers[1].ended <- nil // for wait
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				config := trainConfig(t)
				config.DoubleAfter = 3
				g := newGang(t, config)
				began := time.Now()
				live(g)
				if got := g.wait(); got != want {
					t.Errorf("got %+v, want %+v", got, want)
				}
				// 40 steps, and in each a late replica or two that others wait 200 ms for. The slow worker alone takes 300 ms for every write.
				if took := time.Since(began); took > 30*time.Second {
					t.Errorf("the training took %v", took)
				}
			})
		})
	}
}
