package trace

import (
	"context"
	"errors"
	"math"
	"slices"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/schedule/replay"
)

func mustNodes(t *testing.T, kind string) []schedule.Node {
	t.Helper()
	nodes, err := ParseNodes([]string{kind})
	if err != nil {
		t.Fatal(err)
	}
	return nodes
}

// job returns a job with one CPU per process, whose time limit equals its run time.
func job(user string, processes int, submitted, runs time.Duration) replay.Job {
	return replay.Job{
		Team: "all", User: user, Submitted: submitted, RunTime: runs, Limit: runs,
		Groups: []replay.Group{{Role: weirv1.Role_ROLE_COMMAND, Count: processes, Each: schedule.Resources{CPUMillis: 1000}}},
	}
}

func mustReplay(t *testing.T, p Policy, trace *Trace) []replay.Outcome {
	t.Helper()
	outcomes, err := p.Replay(t.Context(), trace, Costs{}, func(int) {})
	if err != nil {
		t.Fatal(err)
	}
	return outcomes
}

func TestBaselinesIgnorePriorityAndFairShare(t *testing.T) {
	const day = 24 * time.Hour
	trace := &Trace{Nodes: mustNodes(t, "4x1cpu"), Jobs: []replay.Job{
		job("a", 3, 0, 10*day),
		job("a", 4, 1*day, day),
		job("a", 4, 2*day, day),
		job("b", 4, 3*day, day), // Priority, aging and fair share would each move it ahead of the previous job.
		job("c", 1, 4*day, day), // It fits into the gap.
	}}
	trace.MakePreemptible(1)
	trace.Jobs[3].Priority = weirv1.Priority_PRIORITY_HIGH
	for i, want := range [][]int{{0, 10, 11, 12, 13}, {0, 10, 11, 12, 4}} {
		var got []int
		for _, outcome := range mustReplay(t, Baselines()[i], trace) {
			got = append(got, int(outcome.Started/day))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s starts the jobs on days %v, want %v", Baselines()[i].Name, got, want)
		}
	}
	if outcomes := mustReplay(t, Policy{}, trace); outcomes[3].Started > outcomes[2].Started {
		t.Errorf("the default policy also keeps arrival order, so the trace does not test the baselines: %+v", outcomes)
	}
}

func TestMeasure(t *testing.T) {
	const s = time.Second
	trace := &Trace{Nodes: mustNodes(t, "2x1cpu"), Jobs: []replay.Job{
		job("a", 1, 0, 100*s), // runs until 100
		job("a", 2, 0, 100*s), // until 200
		job("b", 1, 0, 5*s),   // until 205
		job("b", 1, 0, 50*s),  // until 250
		job("c", 1, 0, s),
	}}
	trace.Jobs[4].Groups[0].Each.GPUs = 1
	metrics := Measure(trace, mustReplay(t, Baselines()[0], trace))
	if want := (Waits{Jobs: 4, Mean: 125, Median: 100, P95: 200, Longest: 200}); metrics.Waits != want || metrics.NeverRan != 1 {
		t.Errorf("waits %+v with %d jobs that never ran, want %+v and 1", metrics.Waits, metrics.NeverRan, want)
	}
	const a, b = 200. / 300, 60. / 455
	for name, pair := range map[string][2]float64{
		"small": {metrics.Small.Mean, 400. / 3}, "large": {metrics.Large.Mean, 100}, "slowdown": {metrics.Slowdown, (1 + 2 + 20.5 + 5) / 4},
		"makespan": {metrics.Makespan, 250}, "CPU": {metrics.CPU, 355. / 500}, "GPUs": {metrics.GPUs, 0}, "demand of a": {metrics.People[0].Demand, 300. / 356},
		"people": {metrics.UserFairness, (a + b) * (a + b) / (2 * (a*a + b*b))}, "teams": {metrics.TeamFairness, 1},
	} {
		if !(math.Abs(pair[0]-pair[1]) < 1e-9) { // allow for rounding errors
			t.Errorf("%s: %g, want %g", name, pair[0], pair[1])
		}
	}
}

func TestMultiNodeJobNeedsDistinctNodes(t *testing.T) {
	trace := mustRead(t, "JobID|Submit|Elapsed|AllocTRES\n1|0|01:00|cpu=4,mem=1G,node=2")
	for kind, fits := range map[string]bool{"1x8cpu": false, "2x2cpu": true} { // The nodes specify no memory, so memory is ignored.
		trace.SetNodes(mustNodes(t, kind))
		if mustReplay(t, Policy{}, trace)[0].Done != fits {
			t.Errorf("on %s the job should run: %t", kind, fits)
		}
	}
}

func TestReplayStopsAtHorizonOrCancellation(t *testing.T) {
	trace := &Trace{Nodes: mustNodes(t, "1x1cpu"), Jobs: slices.Repeat([]replay.Job{job("a", 1, 0, maxTime)}, 40)}
	for _, p := range append(Baselines(), Policy{}) {
		if _, err := p.Replay(t.Context(), trace, Costs{}, func(int) {}); !errors.Is(err, errHorizon) {
			t.Errorf("400 years of work under %q: %v", p.Name, err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	if _, err := (Policy{}).Replay(ctx, trace, Costs{}, func(int) { cancel() }); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: %v", err)
	}
}
