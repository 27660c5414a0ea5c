package worker_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/workflow"
)

// trainWithoutFaults returns the reference result, without faults.
func trainWithoutFaults(t *testing.T) result {
	t.Helper()
	return trainOnce(t, func(*workflow.TrainConfig) {})
}

func TestResultIsIndependentOfTaskCount(t *testing.T) {
	want := trainWithoutFaults(t)
	if want.Digest == "" || want.Chains[5] == "" {
		t.Fatalf("no digest: %+v", want)
	}
	for workers := 1; workers <= 4; workers++ {
		for servers := 1; servers <= 3; servers++ {
			t.Run(fmt.Sprintf("workers=%d servers=%d", workers, servers), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					g := newGang(t, trainConfig(t))
					g.begin(workers, servers)
					if got := g.wait(); got != want {
						t.Errorf("got %+v, want %+v", got, want)
					}
				})
			})
		}
	}
}

// The model is large enough for a single worker to use several CPUs, whereas workers with one replica each use one.
func TestResultIsIndependentOfCPUCount(t *testing.T) {
	var results []result
	for _, workers := range []int{1, 4} {
		synctest.Test(t, func(t *testing.T) {
			config := trainConfig(t)
			config.Model.Layers[0].Units, config.Batch, config.Epochs = 1200, 24, 3
			g := newGang(t, config)
			g.begin(workers, 2)
			results = append(results, g.wait())
		})
	}
	if results[0] != results[1] {
		t.Errorf("one worker: %+v; four workers: %+v", results[0], results[1])
	}
}

// Tasks fail early, in the middle and late in the job.
func TestTaskFailuresDoNotChangeResult(t *testing.T) {
	want := trainWithoutFaults(t)
	for name, injectFault := range map[string]func(g *gang){
		"worker with replica 0": func(g *gang) { g.replaceWorker(0) },
		"other worker":          func(g *gang) { g.replaceWorker(1) },
		"server":                func(g *gang) { g.replaceServer(1) },
		"server, then a worker": func(g *gang) { g.replaceServer(0); g.replaceWorker(0) },
	} {
		// The failure happens while the checkpointed version, or one soon after it, is in progress.
		for _, version := range []uint64{7, 21, 35} {
			t.Run(fmt.Sprintf("%s at version %d", name, version), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					g := newGang(t, trainConfig(t))
					seen := g.afterCheckpoint(version)
					g.begin(2, 2)
					<-seen
					injectFault(g)
					if got := g.wait(); got != want {
						t.Errorf("got %+v, want %+v", got, want)
					}
				})
			})
		}
	}
}

// A server fails under each optimizer. The checkpoint must restore the optimizer's slots, and the update count that
// Adam and schedules use.
func TestRollbackRestoresOptimizerState(t *testing.T) {
	for _, spec := range []optim.Spec{
		{Name: "sgd", Rate: 0.05, Schedule: optim.Schedule{Name: "cosine", WarmUp: 10, Steps: 30}},
		{Name: "adagrad", Rate: 0.05, WeightDecay: 0.01},
		{Name: "adam", Rate: 0.01, Schedule: optim.Schedule{Name: "inverse_sqrt", WarmUp: 9}},
	} {
		t.Run(spec.Name, func(t *testing.T) {
			var results [2]result
			for i := range results {
				synctest.Test(t, func(t *testing.T) {
					config := trainConfig(t)
					config.Optimizer = spec
					g := newGang(t, config)
					seen := g.afterCheckpoint(21)
					g.begin(2, 2)
					if i == 1 {
						<-seen
						g.replaceServer(1)
					}
					results[i] = g.wait()
				})
			}
			if results[0].Digest == "" || results[0] != results[1] {
				t.Errorf("undisturbed %+v, with a lost server %+v", results[0], results[1])
			}
		})
	}
}

func TestBrokenConnectionsDoNotChangeResult(t *testing.T) {
	want := trainWithoutFaults(t)
	for seed := range budget.Size[uint64](2, 5) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newGang(t, trainConfig(t))
				remaining := g.cutConnections(seed)
				g.begin(3, 2)
				if got := g.wait(); got != want {
					t.Errorf("got %+v, want %+v", got, want)
				}
				if n := remaining(); n != 0 {
					t.Errorf("%d connections were not cut", n)
				}
			})
		})
	}
}

// Replicas are moved to fewer and to more workers during training.
func TestReassignmentDoesNotChangeResult(t *testing.T) {
	want := trainWithoutFaults(t)
	synctest.Test(t, func(t *testing.T) {
		g := newGang(t, trainConfig(t))
		for _, workers := range []int{1, 3, 2, 4} {
			seen := g.afterCheckpoint(g.committed() + 1)
			if len(g.workers) == 0 {
				g.begin(4, 2)
			}
			<-seen
			g.reassign(workers)
		}
		if got := g.wait(); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}

// The failed worker is not replaced for a while. The others compute its part of the current step, and then take over
// its replicas.
func TestWorkersAdoptReplicasOfFailedWorker(t *testing.T) {
	want := trainWithoutFaults(t)
	for _, lost := range []int{0, 2} {
		for _, version := range []uint64{7, 21} {
			t.Run(fmt.Sprintf("worker %d at version %d", lost, version), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					g := newGang(t, trainConfig(t))
					seen := g.afterCheckpoint(version)
					g.begin(3, 2)
					<-seen
					g.loseWorker(lost)
					<-g.afterCheckpoint(version + 7)
					g.addWorker()
					if got := g.wait(); got != want {
						t.Errorf("got %+v, want %+v", got, want)
					}
				})
			})
		}
	}
}

// The coordinator detects crash loops by the progress between failures. No virtual time passes here, so no periodic
// report is due.
func TestProgressIsReportedImmediatelyAfterFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGang(t, trainConfig(t))
		seen := g.afterCheckpoint(7)
		g.begin(3, 2)
		<-seen
		g.loseWorker(2)
		g.wait()
		g.mu.Lock()
		defer g.mu.Unlock()
		if len(g.progressFences) < 2 || g.progressFences[0] == g.assignment.GetFence().GetIndex() {
			t.Errorf("got progress reports under fences %v, want one for the first version under each", g.progressFences)
		}
	})
}

func TestInvalidSpecFailsPermanently(t *testing.T) {
	for name, test := range map[string]struct {
		mutate func(spec *weirv1.TaskSpec, config *workflow.TrainConfig)
		want   string
	}{
		"other numerics":   {func(s *weirv1.TaskSpec, _ *workflow.TrainConfig) { s.Numerics = "f64" }, "numerics class f64"},
		"unknown operator": {func(s *weirv1.TaskSpec, _ *workflow.TrainConfig) { s.Operator = "tarin" }, `unknown operator "tarin"`},
		"no replicas":      {func(_ *weirv1.TaskSpec, c *workflow.TrainConfig) { c.Replicas = 0 }, "records, replicas, epochs and batch size must all be at least 1"},
		"changed data":     {func(_ *weirv1.TaskSpec, c *workflow.TrainConfig) { c.Data.Files[0].SHA256 = "00" }, "data.csv"},
		"unknown layer":    {func(_ *weirv1.TaskSpec, c *workflow.TrainConfig) { c.Model.Layers[0].Type = "dence" }, "dence"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newGang(t, trainConfig(t))
				test.mutate(g.spec, &g.config)
				encoded, err := json.Marshal(g.config)
				if err != nil {
					t.Fatal(err)
				}
				g.spec.Config = string(encoded)
				tk := g.start("worker", 0, 1)
				if f := <-g.failure; !f.GetPermanent() || !strings.Contains(f.GetMessage(), test.want) {
					t.Errorf("delivered %v, want a permanent failure with %q", f, test.want)
				}
				if err := <-tk.result; err == nil {
					t.Error("the task ended without an error")
				}
			})
		})
	}
}
