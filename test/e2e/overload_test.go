package e2e

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/internal/wait"
)

var (
	overloadFor  = flag.Duration("overload-for", time.Minute, "how long TestOverloadDoesNotStopTraining pauses processes")
	overloadSeed = flag.Uint64("overload-seed", 0, "the seed of its pauses; 0 picks one")
)

const overloadedJob = `{apiVersion: weir/v1, kind: Workflow, name: overload, seed: 42, inputs: {data: {type: file}}, steps: {
  split: {operator: split, with: {data: "${inputs.data}", label: label, holdout: 0.2}},
  train: {operator: train, resources: {cpu: 0.25, memory: 256MiB}, with: {
    data: "${steps.split.train}", model: {layers: [{type: dense, units: 64, activation: relu}]}, optimizer: {name: momentum, learning_rate: 0.05},
    epochs: %d, batch: 32, replicas: 4, partitions: 6, checkpoint_every: 2000, %s}}}}`

// Every process of 'weir dev' is paused half of the time, which is what a machine that is short of CPU does to them.
func TestOverloadDoesNotStopTraining(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	// Processes with a substitute are set aside by a false verdict, and those without one are restarted.
	for _, job := range []struct {
		name, layout string
		epochs       int // per second of pauses, so that the job outlasts them
	}{{"redundant", "workers: 2, servers: 2, copies: 2", 30}, {"single", "workers: 1, servers: 1", 200}} {
		t.Run(job.name, func(t *testing.T) {
			t.Parallel() // The test mostly sleeps.
			trainUnderOverload(t, fmt.Sprintf(overloadedJob, 1000+job.epochs*int(overloadFor.Seconds()), job.layout))
		})
	}
}

func trainUnderOverload(t *testing.T, spec string) {
	c := newCluster(t)
	p := &pausableCluster{client: c.connect(t)}
	_, data := digitsExample(t)
	train := func() string { return p.submit(t, spec, map[string]string{"data": data}) }
	id := train()
	stopWatching := p.watchVersions(t, id)
	digest := p.await(t, id, hasSucceeded).Steps[1].Outputs["digest"]
	fullSpeed := stopWatching().speed()

	daemons := func() (pids []int) {
		for pid, line := range c.processes() {
			if strings.HasPrefix(line, c.binary+" coordinator ") || strings.HasPrefix(line, c.binary+" agent ") {
				pids = append(pids, pid)
			}
		}
		return slices.Sorted(slices.Values(pids))
	}
	id = train()
	p.await(t, id, func(run *weirv1.Run) bool { return run.Steps[1].Checkpoint != nil })
	daemonsBefore, termBefore := daemons(), p.raftTerm(t)
	stopWatching = p.watchVersions(t, id)
	start := time.Now()
	pauseAtRandom(t, c.processes, *overloadFor)
	end := time.Now()
	run := p.await(t, id, hasSucceeded)
	versions := stopWatching()

	verdicts := 0
	for _, event := range run.Events {
		if event.Kind == weirv1.EventKind_EVENT_KIND_TASK_LATE && strings.HasSuffix(event.Message, "its work was reassigned") {
			verdicts++
		}
	}
	during := versions.between(start, end)
	t.Logf("%d elections; %d processes set aside; %.0f steps/s without pauses and %.0f with them; at most %v without reported progress; %s",
		p.raftTerm(t)-termBefore, verdicts, fullSpeed, during.speed(), during.longestGap().Round(100*time.Millisecond), versions.recovery(end, fullSpeed))
	// A job that is fast enough ends during the pauses.
	if middle := start.Add(*overloadFor / 2); versions.between(middle, end).speed() == 0 && run.EndedAt.AsTime().After(end) {
		t.Error("the leader reported no progress in the second half of the pauses")
	}
	if got := run.Steps[1].Outputs["digest"]; got != digest {
		t.Errorf("digest %s, want %s", got, digest)
	}
	if lost := lostTasks(run); len(lost) > 0 {
		t.Errorf("processes were restarted: %q", lost)
	}
	if after := daemons(); len(after) == 0 || !slices.Equal(after, daemonsBefore) {
		t.Errorf("the coordinators and the agent have the PIDs %v, want %v", after, daemonsBefore)
	}
}

// pauseAtRandom lets each process alternate between running and being suspended, for 0.3 to 1.5 s each. It includes
// processes that start meanwhile, and returns when all are running again.
func pauseAtRandom(t *testing.T, processes func() map[int]string, duration time.Duration) {
	seed := *overloadSeed
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("-overload-seed %d", seed)
	ctx, cancel := context.WithTimeout(t.Context(), duration)
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	for known := make(map[int]bool); ctx.Err() == nil; wait.Sleep(ctx, time.Second) {
		for _, pid := range slices.Sorted(maps.Keys(processes())) {
			if known[pid] {
				continue
			}
			known[pid] = true
			random := rand.New(rand.NewPCG(seed, uint64(len(known))))
			phase := func() time.Duration { return time.Duration(300+random.IntN(1201)) * time.Millisecond }
			wg.Go(func() {
				for wait.Sleep(ctx, phase()) && processes()[pid] != "" { // The PID of a process that has exited may be reused.
					_ = syscall.Kill(pid, syscall.SIGSTOP) // Both fail only if the process has exited.
					wait.Sleep(ctx, phase())
					_ = syscall.Kill(pid, syscall.SIGCONT)
				}
			})
		}
	}
}

func (p *pausableCluster) raftTerm(t *testing.T) uint64 {
	t.Helper()
	response, err := p.client.Control().GetCluster(t.Context(), &weirv1.GetClusterRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return response.Term
}

// between returns the part of the history from start to end.
func (h versionHistory) between(start, end time.Time) versionHistory {
	return slices.DeleteFunc(slices.Clone(h), func(v seenVersion) bool { return v.at.Before(start) || v.at.After(end) })
}

// speed returns the mean number of training steps per second, or 0 if there are fewer than two versions.
func (h versionHistory) speed() float64 {
	if len(h) < 2 {
		return 0
	}
	first, last := h[0], h[len(h)-1]
	return float64(last.version-first.version) / last.at.Sub(first.at).Seconds()
}

// recovery describes when the first second after since began in which the job had 80% of its full speed.
func (h versionHistory) recovery(since time.Time, fullSpeed float64) string {
	for i, v := range h {
		end := slices.IndexFunc(h[i:], func(later seenVersion) bool { return later.at.Sub(v.at) >= time.Second })
		if v.at.After(since) && h[i:i+end+1].speed() >= 0.8*fullSpeed {
			return fmt.Sprintf("full speed %v after the pauses", v.at.Sub(since).Round(10*time.Millisecond))
		}
	}
	return "recovery not measured: the job ended before a second at full speed"
}
