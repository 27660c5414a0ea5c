package drill

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/fault"
)

// at returns the time ms milliseconds into a scenario.
func at(ms int) time.Time { return time.Unix(1000, 0).Add(time.Duration(ms) * time.Millisecond) }

// trace returns a worker's trace of the gap between two versions.
func trace(task string, prevVersion uint64, since int, version uint64, ms int) Trace {
	event := fault.Event{At: at(ms), Version: version, Before: prevVersion}
	if since >= 0 {
		event.Since = at(since)
	}
	return Trace{task, event}
}

func kill(task string, role fault.Role, ms int) Hit {
	return Hit{Fault: Fault{Role: role, Fault: fault.Fault{Kind: fault.Kill, Point: fault.Held}}, At: at(ms), Task: task}
}

// baseScenario is a job with two workers, two servers and two copies of each partition, in which a server dies at 1000
// ms.
func baseScenario() Observation {
	return Observation{
		Digest: "d", Deterministic: true, Versions: 100,
		Gangs: []Gang{{At: at(0), Lineage: 1, Copies: [][]string{{"s0", "s1"}, {"s1", "s0"}}, Nodes: map[string]string{"s0": "a", "s1": "b"}}},
		Hits:  []Hit{kill("s0", fault.Server, 1000)},
		Traces: []Trace{
			trace("w0", 0, -1, 0, 10), trace("w1", 0, -1, 0, 11),
			trace("w0", 50, 999, 51, 1200), trace("w1", 50, 998, 51, 1201),
			trace("w0", 99, 1900, 100, 2000), trace("w1", 99, 1900, 100, 2000),
		},
	}
}

var defaultExpect = Expect{NextStepMS: 300, Repeated: 1, GoBackMS: 500}

// rollback also kills the second server. The workers read the checkpoint of version 40 at time ms.
func rollback(ms int) func(*Observation) {
	return func(o *Observation) {
		o.Hits = append(o.Hits, kill("s1", fault.Server, 1001))
		o.Gangs = append(o.Gangs, Gang{At: at(1050), Lineage: 2, Copies: o.Gangs[0].Copies, Restored: 40})
		o.Traces[2], o.Traces[3] = trace("w0", 50, 999, 40, ms), trace("w1", 50, 999, 40, ms)
	}
}

func TestJudge(t *testing.T) {
	for name, c := range map[string]struct {
		mutate       func(*Observation)
		want         string // substring of the violations; empty for none
		wantDuration time.Duration
		wantRepeated int
	}{
		"a copy takes over": {func(*Observation) {}, "", 200 * time.Millisecond, 0},
		"the step in flight is repeated": {func(o *Observation) {
			o.Traces[2] = trace("w0", 50, 999, 50, 1100)
			o.Traces = slices.Insert(o.Traces, 3, trace("w0", 50, 1100, 51, 1200))
		}, "", 200 * time.Millisecond, 1},
		"two steps are repeated": {func(o *Observation) {
			o.Traces[2], o.Traces[3] = trace("w0", 50, 999, 49, 1100), trace("w1", 50, 999, 49, 1100)
			o.Traces = slices.Insert(o.Traces, 4, trace("w0", 50, 1150, 51, 1151))
		}, "2 training steps were repeated", 151 * time.Millisecond, 2},
		"a short pause does not hide the long one after it": {func(o *Observation) {
			o.Traces[2], o.Traces[3] = trace("w0", 50, 999, 51, 1005), trace("w0", 51, 1005, 52, 1400)
			o.Traces = o.Traces[:5]
		}, "recovery took 400ms", 400 * time.Millisecond, 0},
		"a stop takes a moment to begin": {func(o *Observation) {
			o.Hits[0].Fault.Kind, o.Hits[0].Fault.For = fault.Stop, time.Second
			o.Traces[2], o.Traces[3] = trace("w0", 50, 999, 51, 1002), trace("w0", 70, 1100, 71, 1400)
			o.Traces = o.Traces[:5]
		}, "recovery took 400ms", 400 * time.Millisecond, 0},
		"slow steps are not a violation": {func(o *Observation) { o.Traces[2].At, o.Traces[3].At, o.StepTime = at(1500), at(1500), time.Second }, "", 500 * time.Millisecond, 0},
		"a custom loop may restart its script after a worker fault": {func(o *Observation) {
			o.Traces[2].At, o.Traces[3].At, o.CustomLoop, o.Hits[0].Fault.Role = at(1500), at(1500), true, fault.Worker
		}, "", 500 * time.Millisecond, 0},
		"a custom loop has the usual limit after a server fault": {func(o *Observation) {
			o.Traces[2].At, o.Traces[3].At, o.CustomLoop = at(1500), at(1500), true
		}, "recovery took 500ms", 500 * time.Millisecond, 0},
		"a slow process is waited for": {func(o *Observation) {
			o.Traces[2].At, o.Traces[3].At = at(1500), at(1500)
			o.Hits[0].Fault.Kind, o.Hits[0].Fault.For = fault.Delay, 400*time.Millisecond
		}, "", 500 * time.Millisecond, 0},
		"both copies are lost and steps are repeated": {rollback(1100), "", 1000 * time.Millisecond, 11},
		"the rollback takes too long":                 {rollback(1800), "resuming from a checkpoint took 799ms", 1000 * time.Millisecond, 11},
		"the only copy is frozen": {func(o *Observation) {
			o.Hits[0].Fault.Kind, o.Hits[0].Fault.For, o.Gangs[0].Copies = fault.Stop, 5*time.Second, [][]string{{"s0"}, {"s1"}}
			o.Gangs = append(o.Gangs, Gang{At: at(1150), Lineage: 2, Restored: 40})
		}, "", 200 * time.Millisecond, 0},
		"the digest differs":                              {func(o *Observation) { o.Digest = "e" }, "digest is e, but d without faults", 200 * time.Millisecond, 0},
		"the digest may differ in nondeterministic modes": {func(o *Observation) { o.Digest, o.Deterministic = "e", false }, "", 200 * time.Millisecond, 0},
		"the next version is late":                        {func(o *Observation) { o.Traces[2].At, o.Traces[3].At = at(1500), at(1500) }, "recovery took 500ms; the limit is 300ms", 500 * time.Millisecond, 0},
		"host stalls are excluded": {func(o *Observation) {
			o.Traces[2].At, o.Traces[3].At = at(1500), at(1500)
			o.Stalls = []Interval{{at(900), at(1300)}}
		}, "", 500 * time.Millisecond, 0},
		"unjustified rollback": {func(o *Observation) {
			o.Gangs = append(o.Gangs, Gang{At: at(1050), Lineage: 2, Copies: o.Gangs[0].Copies, Restored: 40})
		}, "rolled back to step 40 although a copy", 200 * time.Millisecond, 0},
		"both copies are gone": {func(o *Observation) {
			o.Hits = append(o.Hits, kill("s1", fault.Server, 1001))
			o.Gangs = append(o.Gangs, Gang{At: at(1050), Lineage: 2, Copies: o.Gangs[0].Copies, Restored: 40})
		}, "", 200 * time.Millisecond, 0},
		"the second copy dies when the first has a successor": {func(o *Observation) {
			o.Gangs = append(o.Gangs, Gang{At: at(1050), Lineage: 1, Copies: [][]string{{"s1", "s2"}, {"s1", "s2"}}})
			o.Hits = append(o.Hits, kill("s1", fault.Server, 1300))
			o.Gangs = append(o.Gangs, Gang{At: at(1350), Lineage: 2, Restored: 40})
		}, "rolled back", 200 * time.Millisecond, 0},
		"tasks die with their agent": {func(o *Observation) {
			o.Hits[0].Fault.Role, o.Hits[0].Task, o.Hits[0].Node = fault.Agent, "", "a"
			o.Gangs[0].Nodes["s1"] = "a"
			o.Gangs = append(o.Gangs, Gang{At: at(1050), Lineage: 2, Restored: 40})
		}, "", 200 * time.Millisecond, 0},
		"the training fails":            {func(o *Observation) { o.Digest, o.Failure = "", "it gave up" }, "the training job failed: it gave up", 200 * time.Millisecond, 0},
		"corrupted values are detected": {func(o *Observation) { o.Hits[0].Fault.Kind, o.Digest, o.Failure = fault.NaN, "", "not finite" }, "", 200 * time.Millisecond, 0},
		"an update is lost":             {func(o *Observation) { o.Undone = 3 }, "3 acknowledged updates were lost", 200 * time.Millisecond, 0},
		"an update was not counted":     {func(o *Observation) { o.Count = fault.Count{Counted: 398, Made: 400} }, "2 acknowledged", 200 * time.Millisecond, 0},
		"an update counts twice":        {func(o *Observation) { o.Count = fault.Count{Counted: 401, Made: 400} }, "twice", 200 * time.Millisecond, 0},
		"a process is left over":        {func(o *Observation) { o.Leftovers = []string{"process 7"} }, "not cleaned up: process 7", 200 * time.Millisecond, 0},
		"a worker dies, others wait":    {func(o *Observation) { o.Hits[0] = kill("w0", fault.Worker, 1000) }, "", 201 * time.Millisecond, 0},
		"a deadlock is a bug, even if the job recovers": {func(o *Observation) {
			o.LostTasks = []TaskLoss{{Task: "w0", Deadlock: true}}
		}, "waited for each other", 200 * time.Millisecond, 0},
		"the only worker dies": {func(o *Observation) {
			o.Hits[0], o.Traces = kill("w0", fault.Worker, 1000), []Trace{trace("w0", 0, -1, 0, 10), trace("w0", 49, 998, 50, 999), trace("w2", 0, -1, 48, 1100)}
		}, "3 training steps were repeated", 100 * time.Millisecond, 3},
		"lagging replicas are not a repetition": {func(o *Observation) {
			o.Deterministic, o.Traces[2] = false, trace("w0", 50, 999, 20, 1100)
		}, "", 100 * time.Millisecond, 0},
		"no worker waits for the dead server": {func(o *Observation) { o.Traces = slices.Delete(o.Traces, 2, 4) }, "", 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			o := baseScenario()
			c.mutate(&o)
			v := Judge(o, "d", defaultExpect)
			got := strings.Join(v.Violations, "\n")
			if (c.want == "" && got != "") || !strings.Contains(got, c.want) {
				t.Errorf("violations are %q, want %q", got, c.want)
			}
			if r := v.Recoveries[0]; r.Took != c.wantDuration || r.Repeated != c.wantRepeated || !r.Known {
				t.Errorf("recovery took %v with %d steps repeated, want %v and %d", r.Took, r.Repeated, c.wantDuration, c.wantRepeated)
			}
		})
	}
}

func TestReportFormat(t *testing.T) {
	result := Result{Clean: "d"}
	result.Add(baseScenario(), defaultExpect)
	content, err := json.Marshal(result.Report())
	if err != nil {
		t.Fatal(err)
	}
	want := `{"violations":0,"faults":1,"recovery_p50_seconds":0.2,"recovery_p99_seconds":0.2,"max_steps_repeated":0,"rollbacks":0,"lost":0,"duplicated":0,"digest":"d","clean_digest":"d","ettr":0,"skipped":[]}`
	if string(content) != want {
		t.Errorf("%s, want\n%s", content, want)
	}
	var text strings.Builder
	if err := result.Write(&text); err != nil || !strings.Contains(text.String(), "the models are bit-for-bit identical") {
		t.Errorf("%v\n%s", err, &text)
	}
}

// TestShrink checks that Shrink isolates the one or two injections that together cause a failure.
func TestShrink(t *testing.T) {
	for _, culprits := range [][]int{{3}, {0, 9}, {4, 5}, {7, 8}} {
		var injections []Injection
		for i := range 10 {
			injections = append(injections, Injection{Faults: []Fault{{Index: i}}})
		}
		attempts := 0
		minimal, err := Shrink(injections, 100, func(subset []Injection) (bool, error) {
			attempts++
			for _, i := range culprits {
				if !slices.ContainsFunc(subset, func(injection Injection) bool { return injection.Faults[0].Index == i }) {
					return false, nil
				}
			}
			return true, nil
		})
		var remaining []int
		for _, injection := range minimal {
			remaining = append(remaining, injection.Faults[0].Index)
		}
		if err != nil || fmt.Sprint(remaining) != fmt.Sprint(culprits) {
			t.Errorf("culprits %v: found %v in %d attempts, %v", culprits, remaining, attempts, err)
		}
	}
	if minimal, _ := Shrink(make([]Injection, 8), 3, func([]Injection) (bool, error) { return false, nil }); len(minimal) != 8 {
		t.Errorf("%d of 8 injections remain, want all when no subset fails", len(minimal))
	}
}

func TestListedFaultMustFire(t *testing.T) {
	listed, random := []Fault{{Index: 0}, {Index: 1}}, Fault{Index: 2}
	var result Result
	result.AddFired([]Fault{listed[0], listed[1], random}, []Fault{listed[1], random})
	if got := result.Unfired(&Plan{Faults: listed}); len(got) != 1 || got[0] != listed[1].String() {
		t.Errorf("the unfired faults are %q", got)
	}
}
