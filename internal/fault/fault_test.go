package fault

import (
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestParse(t *testing.T) {
	for text, want := range map[string][]Fault{
		"":                         nil,
		"version=72":               {{Kill, Published, 72, 0, ""}},
		"version=0":                {{Kill, Published, 0, 0, ""}},
		"kill@published:3":         {{Kill, Published, 3, 0, ""}},
		"stop=5s@held:72":          {{Stop, Held, 72, 5 * time.Second, ""}},
		"nan@pushing:1,version=72": {{NaN, Pushing, 1, 0, ""}, {Kill, Published, 72, 0, ""}},
	} {
		if got, err := Parse(text); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{
		"72", "version=", "version=-1", "version=7 ", "step=3", "kill@held", "kill@held:", "end@held:3", "stop=@held:3", "stop=-1s@held:3", "stop@held:3", "version=7,",
		"one-way=5s@held:3", "one-way(agent/0)=5s@held:3", "stop(ps/1)=5s@held:3",
	} {
		if _, err := Parse(text); err == nil {
			t.Errorf("%q: no error", text)
		}
	}
}

func TestFaultAndEventRoundTrip(t *testing.T) {
	for _, f := range []Fault{{Kill, Published, 72, 0, ""}, {Stop, Held, 5, 1500 * time.Millisecond, ""}, {OneWay, Held, 5, time.Second, "ps/1"}, {FlipBit, Pushing, 0, 0, ""}, {Trace, Published, 0, time.Millisecond, ""}} {
		if got, err := parse(f.String()); err != nil || got != f {
			t.Errorf("%v parsed as %v, %v", f, got, err)
		}
		h := Event{At: time.Unix(1766608000, 123456789).UTC(), Fault: f, Version: 9}
		if f.Kind == Trace {
			h.Before, h.Since = 8, time.Unix(1766607999, 5).UTC()
		}
		if got, ok := ParseEvent("12:00:01 train/ps/0  " + h.String() + "\n"); !ok || got != h {
			t.Errorf("%v parsed as %v", h, got)
		}
	}
	if got := (Fault{Kill, Published, 72, 0, ""}).String(); got != "version=72" {
		t.Errorf("got %q, want the legacy form version=72", got)
	}
	if _, ok := ParseEvent("there was no planned fault here"); ok {
		t.Error("ParseEvent accepted a line without an event")
	}
}

// fakeEnv is an Env that only records calls.
type fakeEnv struct {
	now      time.Time
	slept    time.Duration
	injected []Fault
	lines    []string
}

func (w *fakeEnv) Now() time.Time        { return w.now }
func (w *fakeEnv) Sleep(d time.Duration) { w.slept += d; w.now = w.now.Add(d) }
func (w *fakeEnv) Inject(f Fault)        { w.injected = append(w.injected, f) }
func (w *fakeEnv) Write(line string)     { w.lines = append(w.lines, line) }

func newTestPlan(t *testing.T, text string) (*fakeEnv, *Plan) {
	t.Helper()
	w := &fakeEnv{now: time.Unix(100, 0)}
	p := New(w)
	if err := p.Add(text); err != nil {
		t.Fatal(err)
	}
	return w, p
}

func TestEmptyPlanInjectsNothing(t *testing.T) {
	_, empty := newTestPlan(t, "")
	for _, p := range []*Plan{nil, empty} {
		p.At(Published, 1<<60)
		p.Pass()
		if values := []float32{1}; p.Spoil(Pushing, 9, values) || values[0] != 1 || p.Err(ChunkWritten, 9) != nil || p.Loses(ChunkWritten, 9) {
			t.Error("an empty plan injected a fault")
		}
	}
}

func TestFaultsFireOnceAndNotEarly(t *testing.T) {
	w, p := newTestPlan(t, "kill@held:3,nan@pushing:5,flip-bit@pushing:7,refuse@chunk-written:2,lose@chunk-written:4,delay=1s@pushed:3")
	values := []float32{1, 2, 3}
	if p.At(Held, 2); p.Spoil(Pushing, 4, values) || p.Spoil(Held, 9, values) || len(w.injected) > 0 {
		t.Error("a fault fired too early or at the wrong point")
	}
	if !p.Spoil(Pushing, 6, values) || !math.IsNaN(float64(values[1])) || p.Spoil(Pushing, 6, values) {
		t.Errorf("values are %v", values)
	}
	values[1] = 2
	if !p.Spoil(Pushing, 7, values) || values[1] == 2 || math.IsNaN(float64(values[1])) {
		t.Errorf("values are %v", values)
	}
	if err := p.Err(ChunkWritten, 2); !errors.Is(err, ErrInjected) {
		t.Errorf("Err = %v, want ErrInjected", err)
	}
	if err := p.Err(ChunkWritten, 3); err != nil || !p.Loses(ChunkWritten, 5) || p.Loses(ChunkWritten, 5) {
		t.Errorf("want no second refusal and exactly one lost write; Err = %v", err)
	}
	for range 2 {
		p.At(Pushed, 3)
		p.At(Held, 4)
	}
	if w.slept != time.Second || len(w.injected) != 1 || len(w.lines) != 6 {
		t.Errorf("slept %v, injected %v, logged:\n%s", w.slept, w.injected, strings.Join(w.lines, "\n"))
	}
}

func TestLatestVersionResolvesToLastPublished(t *testing.T) {
	w, p := newTestPlan(t, "kill@promoted:5")
	for version := uint64(3); version < 7; version++ {
		p.At(Published, version)
		if p.At(Promoted, LatestVersion); len(w.injected) > 0 != (version >= 5) {
			t.Errorf("at version %d: %v", version, w.injected)
		}
	}
}

func TestNetworkFaultsExpire(t *testing.T) {
	w, p := newTestPlan(t, "partition=3s@held:1,slow=1s@held:2,loss=10s@held:3")
	p.Pass()
	p.At(Held, 1)
	if p.Pass(); w.slept != 3*time.Second {
		t.Errorf("message delayed by %v, want 3s", w.slept)
	}
	if p.Pass(); w.slept != 3*time.Second {
		t.Error("the partition did not heal")
	}
	p.At(Held, 2)
	for w.slept = 0; w.slept < time.Second; p.Pass() {
	}
	if p.Pass(); w.slept != time.Second {
		t.Errorf("messages delayed by %v, want 1s", w.slept)
	}
	p.At(Held, 3)
	w.slept = 0
	for range 3 * lossOneOf {
		p.Pass()
	}
	if w.slept != 3*retransmission {
		t.Errorf("packet loss added %v, want three retransmissions", w.slept)
	}
}

func TestTraceLogsPausesAndRepeats(t *testing.T) {
	w, p := newTestPlan(t, "tell=20ms@published:0")
	for _, step := range []struct {
		version uint64
		after   time.Duration
		lines   int
	}{
		{5, 0, 1},
		{6, time.Millisecond, 1},
		{7, time.Millisecond, 1},
		{8, time.Second, 2},
		{9, time.Millisecond, 2},
		{9, time.Millisecond, 3},
		{4, time.Millisecond, 4},
		{5, time.Millisecond, 4},
		{10, time.Millisecond, 5},
		{11, time.Millisecond, 5},
	} {
		w.now = w.now.Add(step.after)
		if p.At(Published, step.version); len(w.lines) != step.lines {
			t.Errorf("version %d after %v: %d lines, want %d:\n%s", step.version, step.after, len(w.lines), step.lines, strings.Join(w.lines, "\n"))
		}
	}
}

func TestTraceAdaptsToSlowSteps(t *testing.T) {
	w, p := newTestPlan(t, "tell=5ms@published:0")
	for version := range uint64(1000) {
		w.now = w.now.Add(time.Second)
		p.At(Published, version)
	}
	logged := len(w.lines)
	p.Conclude()
	if last, _ := ParseEvent(w.lines[len(w.lines)-1]); logged > 100 || len(w.lines) != logged+1 || last.Version != 999 {
		t.Errorf("%d lines, then %d, the last one of version %d", logged, len(w.lines), last.Version)
	}
}

func TestCountRoundTrip(t *testing.T) {
	want := Count{Counted: 7, Made: 8}
	if got, ok := ParseCount("12:00:01  " + want.String()); !ok || got != want {
		t.Errorf("%v parsed as %v", want, got)
	}
}

func TestTraceWithoutDurationLogsOnce(t *testing.T) {
	w, p := newTestPlan(t, "tell@held:0,tell@published:0")
	for version := range uint64(3) {
		w.now = w.now.Add(time.Hour)
		p.At(Held, version)
		p.At(Published, version)
	}
	if len(w.lines) != 2 {
		t.Errorf("%d lines:\n%s", len(w.lines), strings.Join(w.lines, "\n"))
	}
}

func TestPointsAreDescribed(t *testing.T) {
	known := map[Point]bool{}
	for _, info := range AllPoints() {
		if known[info.Point] || len(info.Roles) == 0 || info.Description == "" || strings.HasSuffix(info.Description, ".") {
			t.Errorf("%+v", info)
		}
		known[info.Point] = true
	}
	if len(known) < 60 {
		t.Errorf("%d points", len(known))
	}
}
