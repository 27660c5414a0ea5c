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

// at is a moment of these stories, in milliseconds.
func at(ms int) time.Time { return time.Unix(1000, 0).Add(time.Duration(ms) * time.Millisecond) }

// told is a line of a worker about the pause between two versions.
func told(task string, before uint64, since int, version uint64, ms int) Told {
	h := fault.Happened{At: at(ms), Version: version, Before: before}
	if since >= 0 {
		h.Since = at(since)
	}
	return Told{task, h}
}

func kill(task string, role fault.Role, ms int) Hit {
	return Hit{Fault: Fault{Role: role, Fault: fault.Fault{Kind: fault.Kill, Point: fault.Held}}, At: at(ms), Task: task}
}

// story is a training of two workers and two servers with two copies of each partition, and a server that dies at 1000 ms.
func story() Observation {
	return Observation{
		Digest: "d", Repeatable: true, Versions: 100,
		Gangs: []Gang{{At: at(0), Lineage: 1, Copies: [][]string{{"s0", "s1"}, {"s1", "s0"}}, Nodes: map[string]string{"s0": "a", "s1": "b"}}},
		Hits:  []Hit{kill("s0", fault.Server, 1000)},
		Told: []Told{
			told("w0", 0, -1, 0, 10), told("w1", 0, -1, 0, 11),
			told("w0", 50, 999, 51, 1200), told("w1", 50, 998, 51, 1201),
			told("w0", 99, 1900, 100, 2000), told("w1", 99, 1900, 100, 2000),
		},
	}
}

var expect = Expect{NextStepMS: 300, Repeated: 1, GoBackMS: 500}

// goBack lets the other server die too. Workers read the checkpoint of version 40 at some time.
func goBack(ms int) func(*Observation) {
	return func(o *Observation) {
		o.Hits = append(o.Hits, kill("s1", fault.Server, 1001))
		o.Gangs = append(o.Gangs, Gang{At: at(1050), Lineage: 2, Copies: o.Gangs[0].Copies, Restored: 40})
		o.Told[2], o.Told[3] = told("w0", 50, 999, 40, ms), told("w1", 50, 999, 40, ms)
	}
}

func TestJudge(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Observation)
		want   string // in the violations; empty for none
		took   time.Duration
		again  int
	}{
		"a copy takes over": {func(*Observation) {}, "", 200 * time.Millisecond, 0},
		"the step in flight is repeated": {func(o *Observation) {
			o.Told[2] = told("w0", 50, 999, 50, 1100)
			o.Told = slices.Insert(o.Told, 3, told("w0", 50, 1100, 51, 1200))
		}, "", 200 * time.Millisecond, 1},
		"two steps are repeated": {func(o *Observation) {
			o.Told[2], o.Told[3] = told("w0", 50, 999, 49, 1100), told("w1", 50, 999, 49, 1100)
			o.Told = slices.Insert(o.Told, 4, told("w0", 50, 1150, 51, 1151))
		}, "2 training steps were repeated", 151 * time.Millisecond, 2},
		"a short pause does not hide the long one behind it": {func(o *Observation) {
			o.Told[2], o.Told[3] = told("w0", 50, 999, 51, 1005), told("w0", 51, 1005, 52, 1400)
			o.Told = o.Told[:5]
		}, "recovery took 400ms", 400 * time.Millisecond, 0},
		"a stop takes a moment to begin": {func(o *Observation) {
			o.Hits[0].Fault.Kind, o.Hits[0].Fault.For = fault.Stop, time.Second
			o.Told[2], o.Told[3] = told("w0", 50, 999, 51, 1002), told("w0", 70, 1100, 71, 1400)
			o.Told = o.Told[:5]
		}, "recovery took 400ms", 400 * time.Millisecond, 0},
		"long steps are no fault": {func(o *Observation) { o.Told[2].At, o.Told[3].At, o.Pace = at(1500), at(1500), time.Second }, "", 500 * time.Millisecond, 0},
		"a custom loop may restart its script after a worker fault": {func(o *Observation) {
			o.Told[2].At, o.Told[3].At, o.CustomLoop, o.Hits[0].Fault.Role = at(1500), at(1500), true, fault.Worker
		}, "", 500 * time.Millisecond, 0},
		"a custom loop has the usual limit after a server fault": {func(o *Observation) {
			o.Told[2].At, o.Told[3].At, o.CustomLoop = at(1500), at(1500), true
		}, "recovery took 500ms", 500 * time.Millisecond, 0},
		"a slow process is waited for": {func(o *Observation) {
			o.Told[2].At, o.Told[3].At = at(1500), at(1500)
			o.Hits[0].Fault.Kind, o.Hits[0].Fault.For = fault.Delay, 400*time.Millisecond
		}, "", 500 * time.Millisecond, 0},
		"both copies are gone, and steps are made again": {goBack(1100), "", 1000 * time.Millisecond, 11},
		"the way back takes too long":                    {goBack(1800), "resuming from a checkpoint took 799ms", 1000 * time.Millisecond, 11},
		"the only copy stands still": {func(o *Observation) {
			o.Hits[0].Fault.Kind, o.Hits[0].Fault.For, o.Gangs[0].Copies = fault.Stop, 5*time.Second, [][]string{{"s0"}, {"s1"}}
			o.Gangs = append(o.Gangs, Gang{At: at(1150), Lineage: 2, Restored: 40})
		}, "", 200 * time.Millisecond, 0},
		"another model": {func(o *Observation) { o.Digest = "e" }, "digest is e, but d without faults", 200 * time.Millisecond, 0},
		"another model is right where bits depend on time": {func(o *Observation) { o.Digest, o.Repeatable = "e", false }, "", 200 * time.Millisecond, 0},
		"the next version is late":                         {func(o *Observation) { o.Told[2].At, o.Told[3].At = at(1500), at(1500) }, "recovery took 500ms; the limit is 300ms", 500 * time.Millisecond, 0},
		"the machine stood still": {func(o *Observation) {
			o.Told[2].At, o.Told[3].At = at(1500), at(1500)
			o.Stalls = []Interval{{at(900), at(1300)}}
		}, "", 500 * time.Millisecond, 0},
		"back to a checkpoint for no reason": {func(o *Observation) {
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
		"an agent takes its tasks with it": {func(o *Observation) {
			o.Hits[0].Fault.Role, o.Hits[0].Task, o.Hits[0].Node = fault.Agent, "", "a"
			o.Gangs[0].Nodes["s1"] = "a"
			o.Gangs = append(o.Gangs, Gang{At: at(1050), Lineage: 2, Restored: 40})
		}, "", 200 * time.Millisecond, 0},
		"the training fails":         {func(o *Observation) { o.Digest, o.Failure = "", "it gave up" }, "the training job failed: it gave up", 200 * time.Millisecond, 0},
		"wrong numbers are noticed":  {func(o *Observation) { o.Hits[0].Fault.Kind, o.Digest, o.Failure = fault.NaN, "", "not finite" }, "", 200 * time.Millisecond, 0},
		"an update is lost":          {func(o *Observation) { o.Undone = 3 }, "3 acknowledged updates were lost", 200 * time.Millisecond, 0},
		"an update was not counted":  {func(o *Observation) { o.Count = fault.Count{Counted: 398, Made: 400} }, "2 acknowledged", 200 * time.Millisecond, 0},
		"an update counts twice":     {func(o *Observation) { o.Count = fault.Count{Counted: 401, Made: 400} }, "twice", 200 * time.Millisecond, 0},
		"a process is left over":     {func(o *Observation) { o.Left = []string{"process 7"} }, "not cleaned up: process 7", 200 * time.Millisecond, 0},
		"a worker dies, others wait": {func(o *Observation) { o.Hits[0] = kill("w0", fault.Worker, 1000) }, "", 201 * time.Millisecond, 0},
		"the only worker dies": {func(o *Observation) {
			o.Hits[0], o.Told = kill("w0", fault.Worker, 1000), []Told{told("w0", 0, -1, 0, 10), told("w0", 49, 998, 50, 999), told("w2", 0, -1, 48, 1100)}
		}, "3 training steps were repeated", 100 * time.Millisecond, 3},
		"replicas that are behind are no repetition": {func(o *Observation) {
			o.Repeatable, o.Told[2] = false, told("w0", 50, 999, 20, 1100)
		}, "", 100 * time.Millisecond, 0},
		"nobody waits for a dead one": {func(o *Observation) { o.Told = slices.Delete(o.Told, 2, 4) }, "", 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			o := story()
			c.change(&o)
			v := Judge(o, "d", expect)
			got := strings.Join(v.Violations, "\n")
			if c.want == "" && got != "" || !strings.Contains(got, c.want) {
				t.Errorf("violations are %q, want %q", got, c.want)
			}
			if r := v.Recoveries[0]; r.Took != c.took || r.Repeated != c.again || !r.Known {
				t.Errorf("recovery took %v with %d steps repeated, want %v and %d", r.Took, r.Repeated, c.took, c.again)
			}
		})
	}
}

func TestReportHasTheFieldsThatProgramsRead(t *testing.T) {
	result := Result{Clean: "d"}
	result.Add(story(), expect)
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

// TestShrink looks for pairs among many blows that fail together only.
func TestShrink(t *testing.T) {
	for _, guilty := range [][]int{{3}, {0, 9}, {4, 5}, {7, 8}} {
		var blows []Blow
		for i := range 10 {
			blows = append(blows, Blow{Faults: []Fault{{Index: i}}})
		}
		tried := 0
		fewest, err := Shrink(blows, 100, func(some []Blow) (bool, error) {
			tried++
			for _, i := range guilty {
				if !slices.ContainsFunc(some, func(b Blow) bool { return b.Faults[0].Index == i }) {
					return false, nil
				}
			}
			return true, nil
		})
		var left []int
		for _, b := range fewest {
			left = append(left, b.Faults[0].Index)
		}
		if err != nil || fmt.Sprint(left) != fmt.Sprint(guilty) {
			t.Errorf("%v: found %v with %d trainings, %v", guilty, left, tried, err)
		}
	}
	if fewest, _ := Shrink(make([]Blow, 8), 3, func([]Blow) (bool, error) { return false, nil }); len(fewest) != 8 {
		t.Errorf("%d of 8 are left after few tries", len(fewest))
	}
}
