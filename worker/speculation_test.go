package worker_test

import (
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/internal/fault"
)

// slowConn delays every write.
type slowConn struct{ net.Conn }

func (c slowConn) Write(p []byte) (int, error) {
	<-time.After(300 * time.Millisecond)
	return c.Conn.Write(p)
}

// When a worker is very slow or hangs, the waiting workers compute its replicas, and the result is unchanged.
func TestStragglersAreComputedSpeculatively(t *testing.T) {
	want := trainWithoutFaults(t)
	for name, runScenario := range map[string]func(g *gang){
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
		"lost worker without replacement": func(g *gang) {
			seen := g.afterCheckpoint(7)
			g.begin(3, 2)
			<-seen
			g.workers[1].kill()
			g.workers[1].result <- nil // for wait
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				config := trainConfig(t)
				config.DoubleAfter = 3
				g := newGang(t, config)
				start := time.Now()
				runScenario(g)
				if got := g.wait(); got != want {
					t.Errorf("got %+v, want %+v", got, want)
				}
				// 40 steps, each with one or two late replicas that others wait 200 ms for. The slow worker needs 300
				// ms per write.
				if elapsed := time.Since(start); elapsed > 30*time.Second {
					t.Errorf("the job took %v, want at most 30s", elapsed)
				}
			})
		})
	}
}

// virtualEnv lets a plan inject delays and corrupt values.
type virtualEnv struct{}

func (virtualEnv) Now() time.Time        { return time.Now() }
func (virtualEnv) Sleep(d time.Duration) { time.Sleep(d) }
func (virtualEnv) Inject(fault.Fault)    {}
func (virtualEnv) Write(string)          {}

// The straggler pushes the sum of its two replicas, several steps late.
func TestSpeculationRevealsAFaultyWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := trainConfig(t)
		config.DoubleAfter = 1
		g, plan := newGang(t, config), fault.New(virtualEnv{})
		if err := plan.Add("delay=900ms@computed:9,flip-bit@pushing:9"); err != nil {
			t.Fatal(err)
		}
		g.node, g.faults = "n1", map[string]*fault.Plan{trainingName + "/1/worker/1/1": plan}
		g.begin(2, 1)
		select {
		case failure := <-g.failure:
			if text := failure.String(); !strings.Contains(text, "replicas 2 to 3") || !strings.Contains(text, "check node n1") {
				t.Errorf("the job failed with %v, want the replicas and the node", failure)
			}
		case <-g.outputs:
			t.Error("the flipped bit went unnoticed")
		}
		for _, tk := range g.tasks() {
			tk.kill()
		}
	})
}
