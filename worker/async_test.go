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

	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/workflow"
)

// The test runs the ssp and async modes through all fault scenarios. Their results depend on timing, so it requires
// only a complete final checkpoint and a similar loss. The servers reject duplicate and missing updates.
func TestAsyncModesConverge(t *testing.T) {
	for mode, config := range map[string]func(t *testing.T) workflow.TrainConfig{
		workflow.ModeSSP: trainConfig,
		workflow.ModeAsync: func(t *testing.T) workflow.TrainConfig {
			c := tableConfig(t, model.Spec{Factors: 4, Layers: []model.Layer{{Type: "dense", Units: 5}}})
			c.Table = shard.TableSpec{AdmitAfter: 2, ExpireAfter: 10, Disk: true, Memory: 4 << 20}
			return c
		},
	} {
		train := func(mode string, runScenario func(g *gang)) (r result, loss float64) {
			synctest.Test(t, func(t *testing.T) {
				c := config(t)
				c.Mode, c.Staleness, c.VerifyVersions = mode, 2, false
				g := newGang(t, c)
				runScenario(g)
				r = g.wait()
			})
			loss, err := strconv.ParseFloat(r.Loss, 64)
			if err != nil {
				t.Fatal(err)
			}
			return r, loss
		}
		_, want := train(workflow.ModeSync, func(g *gang) { g.begin(1, 1) })
		for name, runScenario := range scenarios {
			r, loss := train(mode, runScenario)
			if loss > want+0.15 { // An untrained model has 0.69 or more.
				t.Errorf("%s with %s: got loss %v, want about %v as in sync mode", mode, name, loss, want)
			}
			if name != "a lost server" && r.Lost != "0" {
				t.Errorf("%s with %s: %s updates were lost", mode, name, r.Lost)
			}
		}
	}
}

// The codec sends one value per partition and step. The residual is sent later, unless a worker failure loses it.
func TestTopKConverges(t *testing.T) {
	budget.FullOnly(t)
	for _, name := range []string{"three servers", "a lost worker"} {
		synctest.Test(t, func(t *testing.T) {
			c := trainConfig(t)
			c.Mode, c.Codec, c.VerifyVersions, c.Epochs = workflow.ModeAsync, "topk", false, 30
			c.Optimizer = optim.Spec{Name: "sgd", Rate: 0.5}
			g := newGang(t, c)
			scenarios[name](g)
			// An untrained model has 1.1, and one trained on full gradients has 0.57.
			if loss, err := strconv.ParseFloat(g.wait().Loss, 64); err != nil || loss > 0.95 {
				t.Errorf("with %s: loss %v, %v", name, loss, err)
			}
		})
	}
}

// Replica 0 is far ahead, so a background client waits at a server for its checkpoint. Then that server fails.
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
		time.Sleep(time.Minute)
		if failed.Load() > 0 {
			t.Errorf("the failed server was dialed %d times in a minute, want 0", failed.Load())
		}
		g.replaceWorker(1)
		g.wait()
	})
}
