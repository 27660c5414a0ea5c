package profile

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/training"
)

// gang simulates a synchronous job with one worker per node, and the leader that relieves it. Times are in seconds.
type gang struct {
	*Profile
	job     Job
	now     time.Time
	random  *rand.Rand
	relief  Relief
	members []Member
	events  []string

	// perReplica is the time of a worker in each phase for a gradient, and perStep that of a server for a step.
	perReplica, perStep []phases
	// transfer is the time of an exchange, and linkLag what each worker's link adds.
	transfer   float64
	linkLag    []float64
	isRemote   bool
	isParallel bool // A worker computes its replicas at the same time.
	// traffic returns what a process has measured on its connections in a step; nil if none measures.
	traffic func(Member) *weirv1.Traffic
}

func newGang(workers, replicas, servers int) *gang {
	g := &gang{job: Job{Replicas: replicas, Partitions: 8, CheckpointEvery: 1}, now: time.Unix(1e9, 0), random: rand.New(rand.NewPCG(1, 2)), transfer: 0.002}
	g.Profile, _ = Open(nil, g.now)
	g.perReplica, g.perStep = slices.Repeat([]phases{{timing.Compute: 0.01}}, workers), slices.Repeat([]phases{{timing.Update: 0.001}}, servers)
	g.linkLag = make([]float64, workers)
	for i := range workers + servers {
		slot := Slot{i >= workers, uint32(i % workers)}
		g.members = append(g.members, Member{Slot: slot, TaskID: slot.String(), Node: fmt.Sprint("n", slot.Index)})
	}
	g.assign()
	return g
}

func (g *gang) assign() {
	owned, limits := training.DivideReplicas(g.job.Replicas, make([]string, len(g.perReplica))), make(map[int]int)
	for i := range owned {
		if s := g.members[i].Straggler; s != nil && s.ReplicaLimit != nil {
			limits[i] = int(*s.ReplicaLimit)
		}
	}
	training.LimitReplicas(owned, limits)
	for i, replicas := range owned {
		g.members[i].Replicas = len(replicas)
	}
	g.ForgetWindows(g.now)
}

// step reports one training step, and returns its duration.
func (g *gang) step() float64 {
	spent, arrivals, slowestServer := make([]phases, len(g.members)), make(map[uint32]float64), 0.0
	first, last := math.Inf(1), 0.0
	for i, m := range g.members {
		if m.IsServer {
			spent[i] = g.perStep[m.Index]
			slowestServer = max(slowestServer, spent[i].steady()-spent[i][timing.Checkpoint])
		} else if m.Replicas > 0 {
			for p, seconds := range g.perReplica[i] {
				spent[i][p] = seconds * float64(map[bool]int{false: m.Replicas, true: 1}[g.isParallel]) * (0.95 + g.random.Float64()/10)
			}
			arrivals[m.Index] = spent[i].steady() + g.linkLag[i]
			first, last = min(first, arrivals[m.Index]), max(last, arrivals[m.Index])
		}
	}
	duration := last + slowestServer + g.transfer
	g.now = g.now.Add(time.Duration(duration * float64(time.Second)))
	for i, m := range g.members {
		r := &weirv1.TimingReport{Timing: &weirv1.Timing{Steps: 1, Units: uint64(m.Replicas), ReceivedBytes: 1e6}}
		if g.isRemote {
			r.Timing.NetworkBytes = 1e6
		}
		if g.traffic != nil {
			r.Timing.Traffic = g.traffic(m)
		}
		rest := timing.WaitServers
		if m.IsServer {
			rest, r.Timing.Units = timing.WaitWorkers, 1
		}
		if m.IsServer && m.Index == 0 {
			r.Lags, r.Spread = make(map[uint32]float64), last-first
			for worker, at := range arrivals {
				r.Lags[worker] = at - first
			}
		}
		spent[i][rest] += duration - spent[i].steady()
		r.Timing.Seconds = spent[i][:]
		g.Add(m.Slot, m.Node, r, g.now)
	}
	return duration
}

// run runs the job for some time, and returns the duration of the last step.
func (g *gang) run(period time.Duration) (duration float64) {
	for end := g.now.Add(period); g.now.Before(end); {
		duration = g.step()
		window := g.CloseWindow(g.job, g.now)
		if window == nil {
			continue
		}
		for _, change := range g.relief.Decide(window, g.members, g.now) {
			g.members[slices.IndexFunc(g.members, func(m Member) bool { return m.TaskID == change.TaskId })].Straggler = change.Straggler
			g.events = append(g.events, change.Reason)
			g.assign()
		}
	}
	return duration
}

func TestVerdicts(t *testing.T) {
	all := func(list []phases, p timing.Phase, seconds float64) {
		for i := range list {
			list[i][p] = seconds
		}
	}
	for _, c := range []struct {
		cause, text string
		servers     int
		plant       func(*gang)
	}{
		{CauseNone, "Workers compute 9", 4, func(*gang) {}},
		{CauseSlowWorker, "Worker 2 on n2 takes 5.0 times as long", 4, func(g *gang) { g.perReplica[2][timing.Compute] *= 5 }},
		{CauseSlowWorker, "Worker 1 on n1 is paused or short of CPU 9", 4, func(g *gang) { g.perReplica[1][timing.Paused] = 0.2 }},
		{CauseSlowWorker, "mostly to load data", 4, func(g *gang) { g.perReplica[1][timing.Data] = 0.05 }},
		{CauseSlowServer, "Server 3 on n3 takes", 4, func(g *gang) { g.perStep[3][timing.Update] = 0.05 }},
		{CauseSlowLink, "weir node drain n3", 4, func(g *gang) { g.isRemote, g.linkLag[3] = true, 0.1 }},
		{CauseUnevenReplicas, "raise 'workers' to 5 for about 1.8 times", 4, func(g *gang) { g.job.Replicas = 5; g.assign() }},
		{CauseOverload, "short of CPU", 4, func(g *gang) { all(g.perReplica, timing.Paused, 0.03) }},
		{CauseOverload, "as they did earlier", 4, func(g *gang) { g.run(10 * time.Second); all(g.perReplica, timing.Compute, 0.04) }},
		{CauseData, "raise 'num_workers'", 4, func(g *gang) { g.job.IsScript = true; all(g.perReplica, timing.Data, 0.02) }},
		{CauseValidation, "validate_every", 4, func(g *gang) { g.perReplica[0][timing.Validate] = 0.02 }},
		{CauseCheckpoints, "'checkpoint_every' from 1", 4, func(g *gang) { g.transfer = 0.03; all(g.perStep, timing.Checkpoint, 0.05) }},
		{CauseServers, "raise 'servers' to 4.", 2, func(g *gang) { all(g.perStep, timing.Update, 0.05) }},
		{CauseServers, "raise 'servers' to 4 for about 2.9 times", 1, func(g *gang) { g.isRemote, g.transfer = true, 0.3 }},
		{CauseNetwork, "its links are not measured", 4, func(g *gang) { g.isRemote, g.transfer = true, 0.3 }},
		{CauseHostCPU, "raise 'resources.cpu'", 4, func(g *gang) { all(g.perReplica, timing.Sum, 0.03) }},
		{CauseSlowWorker, "Worker 2 on n2 takes", 4, func(g *gang) { g.perReplica[2][timing.Copy] = 0.04 }},
		{CauseShortSteps, "raise 'batch'", 4, func(g *gang) { g.transfer = 0.04 }},
	} {
		g := newGang(4, 16, c.servers)
		g.job.KeepsReplicas = true
		c.plant(g)
		g.run(time.Minute)
		v := g.Recent(g.job).Verdict()
		if v.Cause != c.cause || !strings.Contains(v.Text, c.text) || (v.Lost > Notable) == (c.cause == CauseNone) {
			t.Errorf("want %s with %q, got %v", c.cause, c.text, v)
		}
		if named := len(g.events); named != map[bool]int{true: 1}[v.Process != ""] {
			t.Errorf("%s: events %q", c.cause, g.events)
		}
	}
}

func TestCheckpointAdviceNamesTheSettingThatActed(t *testing.T) {
	for want, c := range map[string]struct {
		bySteps, byTime uint64
		interval        time.Duration
	}{
		"raise 'checkpoint_every' from 1":       {5, 1, time.Minute},
		"raise 'checkpoint_interval' from 30 s": {1, 5, 30 * time.Second},
		"set a longer 'checkpoint_interval'":    {0, 1, 0},
		"none of them was periodic":             {},
	} {
		g := newGang(1, 1, 1)
		g.job.CheckpointInterval, g.transfer, g.perStep[0][timing.Checkpoint] = c.interval, 0.06, 0.05
		for _, requests := range []*weirv1.CheckpointRequests{{BySteps: c.bySteps, ByTime: c.byTime}, {}} {
			g.Add(Slot{}, "n0", &weirv1.TimingReport{Timing: &weirv1.Timing{}, Checkpoints: requests}, g.now)
		}
		g.run(time.Minute)
		if v := g.Whole(g.job).Verdict(); !strings.Contains(v.Text, want) {
			t.Errorf("got %q, want %q", v.Text, want)
		}
	}
}

func TestOneProcessIsToldOfFrequentCheckpoints(t *testing.T) {
	for _, c := range []struct {
		bySteps      uint64
		startSeconds float64
		want         string
	}{{300, 0.0005, CauseCheckpoints}, {300, 0.00001, CauseNone}, {3, 0.0005, CauseNone}} {
		g := newGang(1, 1, 1)
		g.job.IsHosted, g.perReplica[0][timing.Checkpoint] = true, c.startSeconds
		g.Add(Slot{}, "n0", &weirv1.TimingReport{Timing: &weirv1.Timing{}, Checkpoints: &weirv1.CheckpointRequests{BySteps: c.bySteps}}, g.now)
		g.run(time.Minute)
		if v := g.Recent(g.job).Verdict(); v.Cause != c.want || strings.Contains(v.Text, "raise 'checkpoint_every'") != (c.want == CauseCheckpoints) {
			t.Errorf("%+v: got %v", c, v)
		}
	}
}

func TestWaitingIsDividedByItsCause(t *testing.T) {
	g := newGang(4, 4, 2)
	g.job.KeepsReplicas, g.perReplica[2][timing.Compute], g.transfer = true, 0.07, 0.029
	g.run(10 * time.Second)
	for _, p := range g.Whole(g.job).Response().Processes[:4] {
		forWorkers := map[bool]float64{false: 6}[p.Name == "worker 2"]
		if math.Abs(p.Seconds["wait_workers"]-forWorkers) > 0.2 || math.Abs(p.Seconds["wait_servers"]-3) > 0.2 {
			t.Errorf("%s: %v", p.Name, p.Seconds)
		}
	}
}

func TestReplicasLeaveASlowWorkerAndReturn(t *testing.T) {
	g := newGang(8, 64, 2)
	healthy := g.run(time.Minute)
	g.perReplica[3][timing.Compute] *= 5
	if relieved := g.run(15 * time.Second); healthy/relieved < 0.8 || g.members[3].Replicas != 1 || !g.members[3].Straggler.Moves {
		t.Errorf("a step takes %v s instead of %v; the worker is %v", relieved, healthy, g.members[3])
	}
	g.run(time.Hour)
	if len(g.events) != 1 {
		t.Errorf("while it stays slow: %q", g.events)
	}
	g.perReplica[3][timing.Compute] /= 5
	g.run(15 * time.Second)
	if g.members[3].Replicas != 8 || len(g.events) != 2 {
		t.Errorf("after it has recovered: %q", g.events)
	}
}

// A worker whose time does not depend on its replicas loses all, and is tried again ever more rarely.
func TestHopelessWorkerIsRarelyTried(t *testing.T) {
	budget.FullOnly(t)
	g := newGang(4, 16, 2)
	g.isParallel, g.perReplica[1][timing.Compute] = true, 0.05
	g.run(time.Hour)
	if tries := strings.Count(strings.Join(g.events, "\n"), "tried again"); tries < 3 || tries > 7 || g.members[1].Replicas > 0 {
		t.Errorf("%d replicas after %q", g.members[1].Replicas, g.events)
	}
}

func TestBriefSlownessMovesNothing(t *testing.T) {
	g := newGang(4, 16, 2)
	for range 20 {
		g.perReplica[0][timing.Compute] *= 5
		g.run(3 * time.Second)
		g.perReplica[0][timing.Compute] /= 5
		g.run(7 * time.Second)
	}
	if len(g.events) > 0 {
		t.Errorf("events: %q", g.events)
	}
}

func TestStoredProfileIsBoundedAndKeepsItsVerdict(t *testing.T) {
	g := newGang(4, 16, 2)
	g.job.KeepsReplicas, g.perReplica[2][timing.Compute] = true, 1
	g.run(24 * time.Hour)
	content, err := g.Encode()
	if err != nil || len(content) > 10_000 {
		t.Fatalf("%d bytes, %v", len(content), err)
	}
	stored, err := Open(content, g.now)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := stored.Whole(g.job).Response(), g.Whole(g.job).Response(); got.String() != want.String() || got.Processes[2].Busy[50] != 1 {
		t.Errorf("got %v\nwant %v", got, want)
	}
}

func TestTraceAlignsStepsWithoutClocks(t *testing.T) {
	p, _ := Open(nil, time.Time{})
	for worker, micros := range []uint64{30, 50} {
		r := &weirv1.TimingReport{Timing: &weirv1.Timing{}}
		for version := uint64(8); version < 10+uint64(worker); version++ {
			r.Traced = append(r.Traced, &weirv1.TracedStep{Version: version, Phases: []uint32{uint32(timing.Compute), uint32(timing.Send)}, Micros: []uint64{micros, 5}})
		}
		p.Add(Slot{Index: uint32(worker)}, "n", r, time.Time{})
	}
	content, err := p.Whole(Job{}).Trace()
	var trace struct{ TraceEvents []traceEvent }
	if err != nil || json.Unmarshal(content, &trace) != nil {
		t.Fatal(err)
	}
	var got string
	for _, e := range trace.TraceEvents {
		if e.Type == "X" && e.Process == 1 {
			got += fmt.Sprintf("%s %d+%d, ", e.Name, e.Time, e.Duration)
		}
	}
	if want := "step 8 0+35, compute 0+30, send 30+5, step 9 55+35, compute 55+30, send 85+5, "; got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

func TestStoredTimingGainsNewPhases(t *testing.T) {
	stored := &weirv1.Timing{Seconds: []float64{11: 1}} // as release 1.0.0 stores a second in phase Other
	add(stored, &weirv1.Timing{Seconds: []float64{timing.Sum: 2}})
	if got := phasesOf(stored); got != (phases{timing.Other: 1, timing.Sum: 2}) {
		t.Errorf("the phases are %v", got)
	}
}
