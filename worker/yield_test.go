package worker_test

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/workflow"
)

// preempt orders the workers to yield, and returns the version at which the job stops.
func (g *gang) preempt() uint64 {
	g.t.Helper()
	yielded := make(chan uint64, 16)
	g.mu.Lock()
	g.onReport = func(report *weirv1.TaskReport) {
		if message, ok := report.GetReport().(*weirv1.TaskReport_Yielded); ok {
			yielded <- message.Yielded
		} else if report.GetOutputs() != nil { // The job finished before the order arrived.
			yielded <- g.checkpoint.GetVersion()
		}
	}
	if g.finished {
		yielded <- g.checkpoint.GetVersion()
	}
	for _, tk := range g.workers {
		tk.order(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_Yield{Yield: new(weirv1.Yield)}})
	}
	g.mu.Unlock()
	select {
	case version := <-yielded:
		return version
	case <-time.After(time.Minute):
		g.t.Fatalf("the job did not yield; progress: %v", g.progress)
		return 0
	}
}

// restart kills all tasks and resumes from the checkpoint with new ones.
func (g *gang) restart(workers, servers int) {
	for _, tk := range g.tasks() {
		tk.kill()
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.incarnations++
	g.spec.Preemptions++
	g.workers, g.servers, g.numActive = nil, nil, workers
	for i := range workers {
		g.workers = append(g.workers, g.start("worker", i, 1+g.incarnations))
	}
	for i := range servers {
		g.servers = append(g.servers, g.start("ps", i, 1+g.incarnations))
	}
	g.broadcast(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_Checkpoint{Checkpoint: g.checkpoint}})
	g.assign(g.assignment.GetLineage() + 1)
}

// wantNothingUnsaved checks, long after the job has yielded, that all state on the servers is in the checkpoint.
func (g *gang) wantNothingUnsaved(version uint64) {
	g.t.Helper()
	time.Sleep(5 * time.Second) // Virtual time. A worker that wrongly continues or speculates would have done so by then.
	manifest, err := checkpoint.Read(g.t.Context(), g.store, g.manifest)
	if err != nil || manifest.Version != version {
		g.t.Fatalf("yielded at version %d, but the checkpoint is %+v: %v", version, g.checkpoint, err)
	}
	values := 0
	for _, part := range manifest.Parts {
		values += part.Values
	}
	async := len(manifest.Parts[0].Marks) > 0
	ends := []int{values}
	if shards := g.config.ModelParallel.Shards; shards > 1 { // Each shard has the same number of partitions.
		ends = nil
		for i, part := range manifest.Parts {
			if (i+1)%(len(manifest.Parts)/shards) == 0 {
				ends = append(ends, part.First+part.Values)
			}
		}
	}
	client, err := paramserver.Connect(g.t.Context(), paramserver.ClientConfig{
		TaskID: g.workers[0].id, NumParameters: values, Ends: ends, Last: len(ends) - 1, Async: async, Staleness: 1 << 20, Dial: g.dial,
	}, g.assignment)
	if err != nil {
		g.t.Fatal(err)
	}
	defer client.Close()
	newest, _, err := client.Join(make([]float32, values), func(uint64) []paramserver.Rows { return nil }, 0)
	if err != nil || newest != version {
		g.t.Errorf("yielded at version %d, but the servers have version %d: %v", version, newest, err)
	}
	for _, part := range manifest.Parts {
		if marks := client.LastMarks(); async && !slices.Equal(part.Marks, marks.Highest) {
			g.t.Errorf("partition %d saved the replica clocks %v, but has applied %v", part.Partition, part.Marks, marks.Highest)
		}
	}
}

// yieldTwice preempts a job twice, and resumes it with different numbers of tasks.
func yieldTwice(g *gang) {
	g.network.SetLatency(time.Millisecond)
	seen := g.afterCheckpoint(1)
	g.begin(2, 2)
	for _, workers := range []int{4, 1} {
		<-seen
		version := g.preempt()
		g.wantNothingUnsaved(version)
		seen = g.afterCheckpoint(version + 1)
		g.restart(workers, 1+workers%3)
	}
}

func TestPreemptedJobStopsAtCheckpoint(t *testing.T) {
	for name, mutate := range map[string]func(c *workflow.TrainConfig){
		"sync":         func(*workflow.TrainConfig) {},
		"double_after": func(c *workflow.TrainConfig) { c.DoubleAfter = 2 },
		"local":        func(c *workflow.TrainConfig) { c.Mode, c.AverageEvery, c.Epochs = workflow.ModeLocal, 2, 16 },
		"ssp":          func(c *workflow.TrainConfig) { c.Mode, c.Staleness, c.VerifyVersions = workflow.ModeSSP, 2, false },
		"async":        func(c *workflow.TrainConfig) { c.Mode, c.VerifyVersions = workflow.ModeAsync, false },
		"divided": func(c *workflow.TrainConfig) {
			withDeepModel(c)
			c.ModelParallel, c.Epochs = model.Parallel{Shards: 2, Split: model.SplitLayers}, 12
		},
	} {
		t.Run(name, func(t *testing.T) {
			want := trainOnce(t, mutate)
			synctest.Test(t, func(t *testing.T) {
				config := trainConfig(t)
				mutate(&config)
				g := newGang(t, config)
				yieldTwice(g)
				got := g.wait()
				if repeatable := config.Mode != workflow.ModeSSP && config.Mode != workflow.ModeAsync; repeatable && got != want {
					t.Errorf("got %+v, want %+v", got, want)
				} else if got.Versions != want.Versions || got.Lost != "0" {
					t.Errorf("got %+v, want all %s versions and no lost update", got, want.Versions)
				}
				if l := g.progress.GetLedger(); l.GetWaitingSeconds() < 10 || l.GetRecoverySeconds()+l.GetRepeatedSeconds() > 0 ||
					l.Causes[0].Text != "the training job was preempted" || l.Causes[0].Times != 2 {
					t.Errorf("got ledger %v, want ten seconds of waiting caused by two preemptions", l)
				}
			})
		})
	}
}

func TestScriptsAreDeterministicUnderPreemption(t *testing.T) {
	var results []result
	for _, preempted := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) { // Virtual time does not advance while scripts run, so nothing here may sleep.
			g := newScriptGang(t)
			seen := g.afterCheckpoint(1)
			g.begin(2, 2)
			<-seen
			if preempted {
				if version := g.preempt(); version != g.committed() {
					t.Errorf("yielded at version %d, but the checkpoint has version %d", version, g.committed())
				}
				if !g.hasFinished() {
					g.restart(1, 1)
				}
			}
			results = append(results, g.wait())
		})
	}
	if results[0] != results[1] || results[0].Digest == "" {
		t.Errorf("got %+v, want %+v", results[1], results[0])
	}
}

// In async mode, replicas may be far apart when the order arrives.
func TestAsyncPreemptionLosesNoUpdates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := trainConfig(t)
		config.Mode, config.VerifyVersions, config.Epochs = workflow.ModeAsync, false, 40
		g := newGang(t, config)
		g.network.SetLatency(time.Millisecond)
		g.dialAs = func(taskID string) func(ctx context.Context, address string) (net.Conn, error) {
			return func(ctx context.Context, address string) (net.Conn, error) {
				if strings.HasSuffix(taskID, "/worker/0/1") {
					time.Sleep(50 * time.Millisecond) // The other worker runs many steps meanwhile.
				}
				return g.dial(ctx, address)
			}
		}
		seen := g.afterCheckpoint(1)
		g.begin(2, 2)
		<-seen
		version := g.preempt()
		if version < 20 {
			t.Errorf("yielded at version %d, want a replica to be at least 20 steps ahead", version)
		}
		g.wantNothingUnsaved(version)
		g.restart(2, 2)
		g.wait()
	})
}
