package cluster_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
)

func withCores(cores uint32) func(*agent.Config) {
	return func(cfg *agent.Config) { cfg.Resources.CpuMillis = 1000 * cores }
}

// trainingOfCores is a training whose processes have a core each. with are further settings.
func trainingOfCores(epochs int, with ...string) string {
	spec := strings.Replace(training, "operator: train\n", "operator: train\n    resources: {cpu: 1}\n", 1)
	spec = spec[:strings.Index(spec, "  evaluate:")]
	spec = strings.Replace(spec, "checkpoint_every: 10", strings.Join(append(with, "checkpoint_every: 100000"), "\n      "), 1)
	return strings.Replace(spec, "epochs: 3", fmt.Sprint("epochs: ", epochs), 1)
}

// intruder is a command that needs so many cores for a moment.
func intruder(priority string, cores int) string {
	return fmt.Sprintf(`{apiVersion: weir/v1, kind: Workflow, name: intruder, priority: %s,
  steps: {work: {operator: command, resources: {cpu: %d}, with: {command: [sleep, 100ms]}}}}`, priority, cores)
}

// onCores calls f with a cluster whose nodes have so many cores.
func onCores(t *testing.T, coordinators int, cores []uint32, f func(c *cluster, client *control.Client, nodes []*launcher)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, coordinators)
		c.network.SetLatency(5 * time.Millisecond)
		var nodes []*launcher
		for i, n := range cores {
			nodes = append(nodes, c.startNode(fmt.Sprint("n", i+1), withCores(n)))
		}
		client := c.client(secret)
		c.awaitRoom(client, len(nodes))
		f(c, client, nodes)
	})
}

// undisturbed returns the digest of a training that has a node for itself.
func undisturbed(t *testing.T, spec string) (digest string) {
	t.Helper()
	onCores(t, 1, []uint32{4}, func(c *cluster, client *control.Client, _ []*launcher) {
		digest = c.watch(client, c.submit(client, spec, digits(t)).Id, nil).Steps[1].Outputs["digest"]
	})
	return digest
}

func wantDigest(t *testing.T, run *weirv1.Run, digest string) {
	t.Helper()
	if got := run.Steps[1].Outputs["digest"]; got != digest || got == "" || run.Steps[1].Attempt != 1 {
		t.Fatalf("digest %s in try %d, want %s in the first\n%s", got, run.Steps[1].Attempt, digest, describe(run))
	}
}

// versionOf returns how far the training of a run says that it is.
func versionOf(now *weirv1.WatchRunResponse) uint64 {
	for _, progress := range now.Progress {
		return progress.Version
	}
	return 0
}

// preemptAgain runs a training that fills its node, and lets urgent work arrive each time that it has got further. meanwhile is called once in each
// preemption, while the training commits its checkpoint. It must go on from the last version that it has made.
func (c *cluster) preemptAgain(client *control.Client, spec string, times uint32, meanwhile func()) *weirv1.Run {
	c.t.Helper()
	var asked, met uint32
	var furthest uint64
	run := c.watch(client, c.submit(client, spec, digits(c.t)).Id, func(now *weirv1.WatchRunResponse) {
		step := now.Run.Steps[1]
		furthest = max(furthest, versionOf(now))
		switch {
		case step.Yield != nil && met < asked:
			met = asked
			meanwhile()
		case step.State == weirv1.StepState_STEP_STATE_QUEUED && step.Preemptions > 0:
			if saved := step.Checkpoint.GetVersion(); saved < furthest || strings.Contains(step.Reason, "before it could commit") {
				c.t.Errorf("preemption %d: it has made version %d and saved %d: %s", step.Preemptions, furthest, saved, step.Reason)
			}
		case step.Preemptions == asked && asked < times && versionOf(now) > step.Assignment.GetRestore().GetVersion() && len(step.Assignment.GetWorkers()) > 0:
			asked++
			c.submit(client, intruder("high", 4), nil)
		}
	})
	step := run.Steps[1]
	if step.Preemptions != times || step.Restarts > 0 || step.Assignment.GetLineage() != times+1 {
		c.t.Fatalf("%d preemptions, %d restarts, lineage %d; want %d preemptions and nothing else\n%s", step.Preemptions, step.Restarts, step.Assignment.GetLineage(), times, describe(run))
	}
	return run
}

func TestPreemptionsChangeNoBitAndRepeatNoVersion(t *testing.T) {
	t.Parallel()
	times := uint32(6)
	if os.Getenv("WEIR_SOAK") != "" {
		times = 50
	}
	spec := trainingOfCores(2*int(times) + 2)
	digest := undisturbed(t, spec)
	onCores(t, 1, []uint32{4}, func(c *cluster, client *control.Client, _ []*launcher) {
		run := c.preemptAgain(client, spec, times, func() {})
		wantDigest(c.t, run, digest)
		shown, err := client.Control().GetRun(c.t.Context(), &weirv1.GetRunRequest{Run: run.Id})
		if err != nil {
			c.t.Fatal(err)
		}
		l := shown.Run.Steps[1].Ledger
		if l.GetRepeatedSeconds()+l.GetRecoverySeconds() > 0 || len(l.GetCauses()) == 0 || l.Causes[0].Part != "waiting" || l.Causes[0].Times != times {
			t.Errorf("the ledger is %v", l)
		}
		t.Log(l.GetSummary())
	})
}

func TestPreemptionOutlivesItsLeader(t *testing.T) {
	t.Parallel()
	spec := trainingOfCores(6)
	digest := undisturbed(t, spec)
	onCores(t, 3, []uint32{4}, func(c *cluster, client *control.Client, _ []*launcher) {
		wantDigest(c.t, c.preemptAgain(client, spec, 1, func() { c.stop(c.leader()) }), digest)
	})
}

// Each of two trainings loses all its workers or servers with a node, and the room that is left holds neither whole beside the rest of the other.
func TestTrainingsThatLoseANodeDoNotBlockEachOther(t *testing.T) {
	t.Parallel()
	spec := trainingOfCores(12, "workers: 2", "servers: 1")
	digest := undisturbed(t, spec)
	onCores(t, 1, []uint32{1, 1, 1, 1, 1, 1}, func(c *cluster, client *control.Client, nodes []*launcher) {
		runs := []*weirv1.Run{c.submit(client, spec, digits(t)), c.submit(client, spec, digits(t))}
		lost := false
		c.watch(client, runs[1].Id, func(now *weirv1.WatchRunResponse) {
			if lost || versionOf(now) < 10 {
				return
			}
			lost = true
			for _, node := range nodes {
				if tasks := node.tasks(); len(tasks) == 1 && strings.Contains(tasks[0], "/train/1/ps/") {
					node.cutOff()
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
			t.Error("no training gave its room back: they were not in each other's way")
		}
	})
}

func TestTrainingGrowsIntoIdleRoomAndGivesItBack(t *testing.T) {
	t.Parallel()
	digest := undisturbed(t, trainingOfCores(40, "replicas: 8"))
	onCores(t, 1, []uint32{10}, func(c *cluster, client *control.Client, _ []*launcher) {
		var other *weirv1.Run
		sizes := []int{8, 2, 8} // that it has to reach, one after the other
		run := c.watch(client, c.submit(client, trainingOfCores(40, "replicas: 8", "workers: 2..8"), digits(t)).Id, func(now *weirv1.WatchRunResponse) {
			if len(sizes) == 0 || len(now.Run.Steps[1].Assignment.GetWorkers()) != sizes[0] {
				return
			}
			if sizes = sizes[1:]; other == nil {
				other = c.submit(client, intruder("normal", 6), nil)
			}
		})
		wantDigest(c.t, run, digest)
		if step := run.Steps[1]; len(sizes) > 0 || step.Preemptions > 0 || step.Assignment.Lineage != 1 {
			c.t.Fatalf("it has not had %v workers, or was interrupted\n%s", sizes, describe(run))
		}
		work := c.watch(client, other.Id, nil).Steps[0]
		waited := work.StartedAt.AsTime().Sub(work.QueuedAt.AsTime())
		if t.Logf("the command waited %v of virtual time", waited); waited > time.Second {
			t.Errorf("the command waited %v for the room of six spares", waited)
		}
	})
}

// Urgent work of any size arrives and processes die, at any moment: also while the training starts, grows or commits its last checkpoint.
func TestPreemptionsAmongFaultsChangeNoBit(t *testing.T) {
	t.Parallel()
	seeds := uint64(2)
	if os.Getenv("WEIR_SOAK") != "" {
		seeds = 40
	}
	modes := []string{"mode: sync", "model_parallel: {shards: 2}\n      model: {layers: [{type: dense, units: 8}]}"}
	digests := make([]string, len(modes))
	for seed := range seeds {
		mode := seed % uint64(len(modes))
		spec := strings.Replace(trainingOfCores(8, "workers: 1..4", modes[mode]), "{cpu: 1}\n", "{cpu: 1}\n    restarts: 1000\n", 1)
		if digests[mode] == "" {
			digests[mode] = undisturbed(t, spec)
		}
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			onCores(t, 1, []uint32{3, 3}, func(c *cluster, client *control.Client, nodes []*launcher) {
				t := c.t
				random := rand.New(rand.NewPCG(seed, 0))
				run := c.submit(client, spec, digits(t))
				for range 16 {
					time.Sleep(time.Duration(random.IntN(250)) * time.Millisecond)
					if random.IntN(3) > 0 {
						c.submit(client, intruder([]string{"high", "normal"}[random.IntN(2)], 1+random.IntN(3)), nil)
						time.Sleep(time.Duration(random.IntN(40)) * time.Millisecond)
					}
					if random.IntN(3) == 0 {
						victim := fmt.Sprintf("/train/1/%s/%d/", []string{"worker", "ps"}[random.IntN(2)], random.IntN(2))
						_ = nodes[0].kill(victim) || nodes[1].kill(victim) // Its place may be empty.
					}
				}
				run = c.watch(client, run.Id, nil)
				if got := run.Steps[1].Outputs["digest"]; got != digests[mode] { // in any try: three kills at one version end one
					t.Errorf("digest %s, want %s\n%s", got, digests[mode], describe(run))
				}
				if took := run.EndedAt.AsTime().Sub(run.SubmittedAt.AsTime()); took > 25*time.Second {
					t.Errorf("it took %v: a preemption has waited for its deadline\n%s", took, describe(run))
				}
				t.Logf("%d preemptions, lineage %d", run.Steps[1].Preemptions, run.Steps[1].Assignment.Lineage)
			})
		})
	}
}
