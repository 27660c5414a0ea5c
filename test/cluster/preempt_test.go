package cluster_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/soak"
)

func withCPUs(cpus uint32) func(*agent.Config) {
	return func(cfg *agent.Config) { cfg.Resources.CpuMillis = 1000 * cpus }
}

// oneCPUTraining returns a training workflow whose processes request one CPU each. settings are added to the train
// step.
func oneCPUTraining(epochs int, settings ...string) string {
	spec := edit.First(trainingSpec, "operator: train\n", "operator: train\n    resources: {cpu: 1}\n")
	spec = spec[:strings.Index(spec, "  evaluate:")]
	if slices.ContainsFunc(settings, func(s string) bool { return strings.HasPrefix(s, "workers:") }) {
		spec = edit.First(spec, "workers: 2", "")
	}
	spec = edit.First(spec, "checkpoint_every: 10", strings.Join(append(settings, "checkpoint_every: 100000"), "\n      "))
	return edit.First(spec, "epochs: 3", fmt.Sprint("epochs: ", epochs))
}

// competingSpec returns a workflow with a short command that requests the given number of CPUs.
func competingSpec(priority string, cpus int) string {
	return fmt.Sprintf(`{apiVersion: weir/v1, kind: Workflow, name: intruder, priority: %s,
  steps: {work: {operator: command, resources: {cpu: %d}, with: {command: [sleep, 100ms]}}}}`, priority, cpus)
}

// withCluster calls f in a synctest bubble with a cluster whose nodes have the given numbers of CPUs.
func withCluster(t *testing.T, coordinators int, cpus []uint32, f func(c *cluster, client *control.Client, nodes []*launcher)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, coordinators)
		c.network.SetLatency(5 * time.Millisecond)
		var nodes []*launcher
		for i, n := range cpus {
			nodes = append(nodes, c.startNode(fmt.Sprint("n", i+1), withCPUs(n)))
		}
		client := c.client(secret)
		c.awaitSchedulable(client, len(nodes))
		f(c, client, nodes)
	})
}

// digestAlone returns the digest of a training workflow that runs on an otherwise idle node.
func digestAlone(t *testing.T, spec string) (digest string) {
	t.Helper()
	withCluster(t, 1, []uint32{4}, func(c *cluster, client *control.Client, _ []*launcher) {
		digest = c.watch(client, c.submit(client, spec, digitsInputs(t)).Id, nil).Steps[1].Outputs["digest"]
	})
	return digest
}

func wantDigest(t *testing.T, run *weirv1.Run, digest string) {
	t.Helper()
	if got := run.Steps[1].Outputs["digest"]; got != digest || got == "" || run.Steps[1].Attempt != 1 {
		t.Fatalf("digest %s in attempt %d, want %s in attempt 1\n%s", got, run.Steps[1].Attempt, digest, describe(run))
	}
}

// reportedStep returns the training step that the job has reported, or 0.
func reportedStep(update *weirv1.WatchRunResponse) uint64 {
	for _, progress := range update.Progress {
		return progress.Version
	}
	return 0
}

// preemptRepeatedly runs a job that fills its node, and submits high-priority work each time that the job has made
// progress. It calls whileYielding once per preemption, while the job commits its checkpoint. The job must resume from
// its last training step.
func (c *cluster) preemptRepeatedly(client *control.Client, spec string, times uint32, whileYielding func()) *weirv1.Run {
	c.t.Helper()
	var requested, handled uint32
	var maxVersion uint64
	run := c.watch(client, c.submit(client, spec, digitsInputs(c.t)).Id, func(update *weirv1.WatchRunResponse) {
		step := update.Run.Steps[1]
		maxVersion = max(maxVersion, reportedStep(update))
		switch {
		case step.Yield != nil && handled < requested:
			handled = requested
			whileYielding()
		case step.State == weirv1.StepState_STEP_STATE_QUEUED && step.Preemptions > 0:
			if saved := step.Checkpoint.GetVersion(); saved < maxVersion || strings.Contains(step.Reason, "before it could commit") {
				c.t.Errorf("preemption %d: the job reached version %d but saved %d: %s", step.Preemptions, maxVersion, saved, step.Reason)
			}
		case step.Preemptions == requested && requested < times && reportedStep(update) > step.Assignment.GetRestore().GetVersion() && len(step.Assignment.GetWorkers()) > 0:
			requested++
			c.submit(client, competingSpec("high", 4), nil)
		}
	})
	step := run.Steps[1]
	if step.Preemptions != times || step.Restarts > 0 || step.Assignment.GetLineage() != times+1 {
		c.t.Fatalf("%d preemptions, %d restarts, lineage %d; want %d preemptions and nothing else\n%s", step.Preemptions, step.Restarts, step.Assignment.GetLineage(), times, describe(run))
	}
	return run
}

func TestPreemptionKeepsDigestAndRepeatsNoStep(t *testing.T) {
	t.Parallel()
	times := soak.Size(budget.Size[uint32](2, 6), 50)
	spec := oneCPUTraining(2*int(times) + 2)
	digest := digestAlone(t, spec)
	withCluster(t, 1, []uint32{4}, func(c *cluster, client *control.Client, _ []*launcher) {
		run := c.preemptRepeatedly(client, spec, times, func() {})
		wantDigest(c.t, run, digest)
		response, err := client.Control().GetRun(c.t.Context(), &weirv1.GetRunRequest{Run: run.Id})
		if err != nil {
			c.t.Fatal(err)
		}
		l := response.Run.Steps[1].Ledger
		if l.GetRepeatedSeconds()+l.GetRecoverySeconds() > 0 || len(l.GetCauses()) == 0 || l.Causes[0].Part != "waiting" || l.Causes[0].Times != times {
			t.Errorf("the ledger is %v", l)
		}
		t.Log(l.GetSummary())
	})
}

func TestPreemptionSurvivesLeaderFailover(t *testing.T) {
	t.Parallel()
	spec := oneCPUTraining(6)
	digest := digestAlone(t, spec)
	withCluster(t, 3, []uint32{4}, func(c *cluster, client *control.Client, _ []*launcher) {
		wantDigest(c.t, c.preemptRepeatedly(client, spec, 1, func() { c.stop(c.leader()) }), digest)
	})
}

// Two jobs each lose their server with its node. The remaining capacity cannot hold both complete jobs, so one must
// yield to avoid a deadlock.
func TestJobsThatLoseANodeDoNotDeadlock(t *testing.T) {
	t.Parallel()
	spec := oneCPUTraining(12, "workers: 2", "servers: 1")
	digest := digestAlone(t, spec)
	withCluster(t, 1, []uint32{1, 1, 1, 1, 1, 1}, func(c *cluster, client *control.Client, nodes []*launcher) {
		runs := []*weirv1.Run{c.submit(client, spec, digitsInputs(t)), c.submit(client, spec, digitsInputs(t))}
		lost := false
		c.watch(client, runs[1].Id, func(update *weirv1.WatchRunResponse) {
			if lost || reportedStep(update) < 10 {
				return
			}
			lost = true
			for _, node := range nodes {
				if tasks := node.tasks(); len(tasks) == 1 && strings.Contains(tasks[0], "/train/1/ps/") {
					node.isolate()
				}
			}
		})
		preemptions := uint32(0)
		for _, run := range runs {
			run = c.watch(client, run.Id, nil)
			wantDigest(c.t, run, digest)
			preemptions += run.Steps[1].Preemptions
		}
		if preemptions == 0 {
			t.Error("no job was preempted, so the jobs did not compete for capacity")
		}
	})
}

func TestElasticJobUsesAndReleasesIdleCapacity(t *testing.T) {
	t.Parallel()
	digest := digestAlone(t, oneCPUTraining(40, "replicas: 8"))
	withCluster(t, 1, []uint32{10}, func(c *cluster, client *control.Client, _ []*launcher) {
		var other *weirv1.Run
		sizes := []int{8, 2, 8} // the worker counts that the job must reach, in order
		run := c.watch(client, c.submit(client, oneCPUTraining(40, "replicas: 8", "workers: 2..8"), digitsInputs(t)).Id, func(update *weirv1.WatchRunResponse) {
			if len(sizes) == 0 || len(update.Run.Steps[1].Assignment.GetWorkers()) != sizes[0] {
				return
			}
			sizes = sizes[1:]
			if other == nil {
				other = c.submit(client, competingSpec("normal", 6), nil)
			}
		})
		wantDigest(c.t, run, digest)
		if step := run.Steps[1]; len(sizes) > 0 || step.Preemptions > 0 || step.Assignment.Lineage != 1 {
			c.t.Fatalf("the job did not reach %v workers, or was interrupted\n%s", sizes, describe(run))
		}
		work := c.watch(client, other.Id, nil).Steps[0]
		waited := work.StartedAt.AsTime().Sub(work.QueuedAt.AsTime())
		t.Logf("the command waited %v of virtual time", waited)
		if waited > time.Second {
			t.Errorf("the command waited %v for the CPUs of six spare workers", waited)
		}
	})
}

// High-priority work arrives and processes are killed at random times, including while the job starts, grows or commits
// its last checkpoint.
func TestRandomPreemptionsAndKillsDoNotChangeDigest(t *testing.T) {
	t.Parallel()
	seeds := soak.Size(budget.Size[uint64](1, 2), 40)
	modes := []string{"mode: sync", "model_parallel: {shards: 2}\n      model: {layers: [{type: dense, units: 8}]}"}
	digests := make([]string, len(modes))
	for seed := range seeds {
		mode := seed % uint64(len(modes))
		spec := edit.First(oneCPUTraining(8, "workers: 1..4", modes[mode]), "{cpu: 1}\n", "{cpu: 1}\n    restarts: 1000\n")
		if digests[mode] == "" {
			digests[mode] = digestAlone(t, spec)
		}
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			withCluster(t, 1, []uint32{3, 3}, func(c *cluster, client *control.Client, nodes []*launcher) {
				t := c.t
				random := rand.New(rand.NewPCG(seed, 0))
				run := c.submit(client, spec, digitsInputs(t))
				for range 16 {
					time.Sleep(time.Duration(random.IntN(250)) * time.Millisecond)
					if random.IntN(3) > 0 {
						c.submit(client, competingSpec([]string{"high", "normal"}[random.IntN(2)], 1+random.IntN(3)), nil)
						time.Sleep(time.Duration(random.IntN(40)) * time.Millisecond)
					}
					if random.IntN(3) == 0 {
						victim := fmt.Sprintf("/train/1/%s/%d/", []string{"worker", "ps"}[random.IntN(2)], random.IntN(2))
						_ = nodes[0].kill(victim) || nodes[1].kill(victim) // The task may not exist.
					}
				}
				run = c.watch(client, run.Id, nil)
				if got := run.Steps[1].Outputs["digest"]; got != digests[mode] { // Any attempt may succeed, because three kills at the same training step fail an attempt.
					t.Errorf("digest %s, want %s\n%s", got, digests[mode], describe(run))
				}
				if elapsed := run.EndedAt.AsTime().Sub(run.SubmittedAt.AsTime()); elapsed > 25*time.Second {
					t.Errorf("the run took %v, so a preemption waited for its deadline\n%s", elapsed, describe(run))
				}
				t.Logf("%d preemptions, lineage %d", run.Steps[1].Preemptions, run.Steps[1].Assignment.Lineage)
			})
		})
	}
}
