package worker_test

import (
	"context"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/workflow"
)

// TestAsyncReplicasLearnAsWell trains without a common step through all histories. Bits depend on timing there; what must hold is
// that the final checkpoint is whole and the model about as good. The servers refuse whatever would count twice or leave a gap.
func TestAsyncReplicasLearnAsWell(t *testing.T) {
	for mode, config := range map[string]func(t *testing.T) workflow.TrainConfig{
		workflow.ModeSSP: trainConfig,
		workflow.ModeAsync: func(t *testing.T) workflow.TrainConfig {
			c := tableConfig(t, model.Spec{Factors: 4, Layers: []model.Layer{{Type: "dense", Units: 5}}})
			c.Table = shard.TableSpec{AdmitAfter: 2, ExpireAfter: 10, Disk: true, Memory: 4 << 20}
			return c
		},
	} {
		train := func(mode string, live func(g *gang)) (r result, loss float64) {
			synctest.Test(t, func(t *testing.T) {
				c := config(t)
				c.Mode, c.Staleness, c.VerifyVersions = mode, 2, false
				g := newGang(t, c)
				live(g)
				r = g.wait()
			})
			loss, err := strconv.ParseFloat(r.Loss, 64)
			if err != nil {
				t.Fatal(err)
			}
			return r, loss
		}
		_, want := train(workflow.ModeSync, func(g *gang) { g.begin(1, 1) })
		for name, live := range histories {
			r, loss := train(mode, live)
			if loss > want+0.15 { // a model that has learned nothing has 0.69 or more
				t.Errorf("%s with %s: loss %v; in step it is %v", mode, name, loss, want)
			}
			if name != "a lost server" && r.Lost != "0" {
				t.Errorf("%s with %s: %s updates were lost", mode, name, r.Lost)
			}
		}
	}
}

// TestTopKLearns sends one value of each partition in a step. The rest comes later, unless it is lost with a worker.
func TestTopKLearns(t *testing.T) {
	for _, name := range []string{"three servers", "a lost worker"} {
		synctest.Test(t, func(t *testing.T) {
			c := trainConfig(t)
			c.Mode, c.Codec, c.VerifyVersions, c.Epochs = workflow.ModeAsync, "topk", false, 30
			c.Optimizer = optim.Spec{Name: "sgd", Rate: 0.5}
			g := newGang(t, c)
			histories[name](g)
			// A model that has learned nothing has 1.1, one that got whole gradients 0.57.
			if loss, err := strconv.ParseFloat(g.wait().Loss, 64); err != nil || loss > 0.95 {
				t.Errorf("with %s: loss %v, %v", name, loss, err)
			}
		})
	}
}

// Replica 0 is far ahead, so the digest of its checkpoint waits at a server in the background. Then that server is lost.
func TestBackgroundClientsEndWithTheirLineage(t *testing.T) {
	config := trainConfig(t)
	config.Mode, config.Staleness, config.VerifyVersions = workflow.ModeSSP, 10, false
	synctest.Test(t, func(t *testing.T) {
		g := newGang(t, config)
		var failed atomic.Int64
		g.dialAs = func(task string) func(ctx context.Context, address string) (net.Conn, error) {
			return func(ctx context.Context, address string) (net.Conn, error) {
				if strings.HasSuffix(task, "worker/1/1") {
					return nil, net.ErrClosed
				}
				conn, err := g.network.Dial(ctx, address)
				if err != nil {
					failed.Add(1)
				}
				return conn, err
			}
		}
		g.begin(2, 1)
		time.Sleep(time.Second)
		g.replaceServer(0)
		time.Sleep(time.Second)
		failed.Store(0)
		if time.Sleep(time.Minute); failed.Load() > 0 {
			t.Errorf("the lost server is dialled %d times a minute", failed.Load())
		}
		g.replaceWorker(1)
		g.wait()
	})
}
