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
		e := Event{At: time.Unix(1766608000, 123456789).UTC(), Fault: f, Version: 9}
		if f.Kind == Trace {
			e.Before, e.Since = 8, time.Unix(1766607999, 5).UTC()
		}
		if got, ok := ParseEvent("12:00:01 train/ps/0  " + e.String() + "\n"); !ok || got != e {
			t.Errorf("%v parsed as %v", e, got)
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

func (env *fakeEnv) Now() time.Time        { return env.now }
func (env *fakeEnv) Sleep(d time.Duration) { env.slept += d; env.now = env.now.Add(d) }
func (env *fakeEnv) Inject(f Fault)        { env.injected = append(env.injected, f) }
func (env *fakeEnv) Write(line string)     { env.lines = append(env.lines, line) }

func newTestPlan(t *testing.T, text string) (*fakeEnv, *Plan) {
	t.Helper()
	env := &fakeEnv{now: time.Unix(100, 0)}
	p := New(env)
	if err := p.Add(text); err != nil {
		t.Fatal(err)
	}
	return env, p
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
	env, p := newTestPlan(t, "kill@held:3,nan@pushing:5,flip-bit@pushing:7,refuse@chunk-written:2,lose@chunk-written:4,delay=1s@pushed:3")
	values := []float32{1, 2, 3}
	p.At(Held, 2)
	if p.Spoil(Pushing, 4, values) || p.Spoil(Held, 9, values) || len(env.injected) > 0 {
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
	if env.slept != time.Second || len(env.injected) != 1 || len(env.lines) != 6 {
		t.Errorf("slept %v, injected %v, logged:\n%s", env.slept, env.injected, strings.Join(env.lines, "\n"))
	}
}

func TestLatestVersionResolvesToLastPublished(t *testing.T) {
	env, p := newTestPlan(t, "kill@promoted:5")
	for version := uint64(3); version < 7; version++ {
		p.At(Published, version)
		p.At(Promoted, LatestVersion)
		if len(env.injected) > 0 != (version >= 5) {
			t.Errorf("at version %d: %v", version, env.injected)
		}
	}
}

func TestNetworkFaultsExpire(t *testing.T) {
	env, p := newTestPlan(t, "partition=3s@held:1,slow=1s@held:2,loss=10s@held:3")
	p.Pass()
	p.At(Held, 1)
	p.Pass()
	if env.slept != 3*time.Second {
		t.Errorf("message delayed by %v, want 3s", env.slept)
	}
	p.Pass()
	if env.slept != 3*time.Second {
		t.Error("the partition did not heal")
	}
	p.At(Held, 2)
	for env.slept = 0; env.slept < time.Second; p.Pass() {
	}
	p.Pass()
	if env.slept != time.Second {
		t.Errorf("messages delayed by %v, want 1s", env.slept)
	}
	p.At(Held, 3)
	env.slept = 0
	for range 3 * lossInterval {
		p.Pass()
	}
	if env.slept != 3*retransmissionDelay {
		t.Errorf("packet loss added %v, want three retransmissions", env.slept)
	}
}

func TestTraceLogsPausesAndRepeats(t *testing.T) {
	env, p := newTestPlan(t, "tell=20ms@published:0")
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
		env.now = env.now.Add(step.after)
		p.At(Published, step.version)
		if len(env.lines) != step.lines {
			t.Errorf("version %d after %v: %d lines, want %d:\n%s", step.version, step.after, len(env.lines), step.lines, strings.Join(env.lines, "\n"))
		}
	}
}

func TestTraceAdaptsToSlowSteps(t *testing.T) {
	env, p := newTestPlan(t, "tell=5ms@published:0")
	for version := range uint64(1000) {
		env.now = env.now.Add(time.Second)
		p.At(Published, version)
	}
	logged := len(env.lines)
	p.Conclude()
	if last, _ := ParseEvent(env.lines[len(env.lines)-1]); logged > 100 || len(env.lines) != logged+1 || last.Version != 999 {
		t.Errorf("%d lines, then %d, the last one of version %d", logged, len(env.lines), last.Version)
	}
}

func TestCountRoundTrip(t *testing.T) {
	want := Count{Counted: 7, Made: 8}
	if got, ok := ParseCount("12:00:01  " + want.String()); !ok || got != want {
		t.Errorf("%v parsed as %v", want, got)
	}
}

func TestTraceWithoutDurationLogsOnce(t *testing.T) {
	env, p := newTestPlan(t, "tell@held:0,tell@published:0")
	for version := range uint64(3) {
		env.now = env.now.Add(time.Hour)
		p.At(Held, version)
		p.At(Published, version)
	}
	if len(env.lines) != 2 {
		t.Errorf("%d lines:\n%s", len(env.lines), strings.Join(env.lines, "\n"))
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
