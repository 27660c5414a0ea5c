package state_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/protobuf/proto"
)

// failingGang drives a gang of two processes with two restarts, whose rank 1 fails in every round.
type failingGang struct {
	t       *testing.T
	apply   func(*weirv1.Entry)
	step    func() *weirv1.Step
	spec    func(id string) *weirv1.TaskSpec
	place   func()
	round   int
	version uint64
}

func newFailingGang(t *testing.T) *failingGang {
	l, step := newLog(), gangStep(2, 0)
	step.MaxRestarts = 2
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", step))
	return &failingGang{
		t:     t,
		apply: func(e *weirv1.Entry) { l.mustApply(t, e) },
		step:  func() *weirv1.Step { return l.run(t, "A").Steps[0] },
		place: func() { l.now = l.now.Add(time.Hour); l.place(t) },
		spec: func(id string) *weirv1.TaskSpec {
			task, err := stateview.TaskOf(l.Machine, id)
			if err != nil {
				t.Fatal(err)
			}
			return task.Spec
		},
	}
}

// runRound runs one round, in which rank 0 saves early before the failure and late after it. Either may be nil. It
// returns the spec of rank 1.
func (g *failingGang) runRound(early, late *weirv1.Checkpoint) *weirv1.TaskSpec {
	g.round++
	g.place()
	first, second := fmt.Sprint("A/gang/1/command/0/", g.round), fmt.Sprint("A/gang/1/command/1/", g.round)
	spec := g.spec(second)
	report := func(to weirv1.TaskState, saved *weirv1.Checkpoint) {
		status := taskStatus(first, to, nil, nil)
		if saved != nil {
			g.version++
			saved = proto.CloneOf(saved)
			saved.Version, saved.File, saved.RawBytes = g.version, "checkpoints", 1
			status.GetTaskStatus().Saved = saved
		}
		g.apply(status)
	}
	g.apply(taskStatus(second, running, nil, nil))
	report(running, early)
	g.apply(taskStatus(second, lost, &weirv1.Exit{Code: 1}, nil))
	report(ended, late)
	return spec
}

func TestOnlyProgressResetsRestartsOfCommand(t *testing.T) {
	const unbounded = 120
	content := func(n int) *weirv1.Checkpoint { return &weirv1.Checkpoint{ModelDigest: fmt.Sprint(n)} }
	commit := func(step, n int) *weirv1.Checkpoint {
		return &weirv1.Checkpoint{ModelDigest: fmt.Sprint(n), Shared: true, CommittedStep: new(uint64(step))}
	}
	for name, c := range map[string]struct {
		save   func(round int) *weirv1.Checkpoint
		late   bool
		starts int
	}{
		"same content":               {save: func(int) *weirv1.Checkpoint { return content(0) }, starts: 3},
		"same content when stopped":  {save: func(int) *weirv1.Checkpoint { return content(0) }, late: true, starts: 3},
		"same step with new content": {save: func(round int) *weirv1.Checkpoint { return commit(0, round) }, starts: 3},
		"new content up to the cap":  {save: content, starts: 102},
		"higher step":                {save: func(round int) *weirv1.Checkpoint { return commit(round, 0) }, starts: unbounded},
		"higher step when stopped":   {save: func(round int) *weirv1.Checkpoint { return commit(round, 0) }, late: true, starts: unbounded},
	} {
		t.Run(name, func(t *testing.T) {
			g := newFailingGang(t)
			for g.round < unbounded && g.step().State != weirv1.StepState_STEP_STATE_FAILED {
				if c.late {
					g.runRound(nil, c.save(g.round))
				} else {
					g.runRound(c.save(g.round), nil)
				}
			}
			if g.round != c.starts {
				t.Errorf("the gang started %d times, want %d", g.round, c.starts)
			}
		})
	}
}

func TestPossiblyIncompleteCheckpointIsSkippedOnce(t *testing.T) {
	quiet := func(content string) *weirv1.Checkpoint { return &weirv1.Checkpoint{ModelDigest: content, Shared: true} }
	g := newFailingGang(t)
	for i, round := range []struct {
		early, late *weirv1.Checkpoint
		want        string
	}{
		{quiet("complete"), quiet("torn"), "[] without 0"},
		{nil, nil, "[2 1] without 0"},
		{quiet("next"), nil, "[2 1] without 2"},
		{nil, nil, "[3 1] without 0"}, // The skipped checkpoint is no fallback.
		{nil, nil, "[3 1] without 3"},
	} {
		spec := g.runRound(round.early, round.late)
		if got := fmt.Sprint(savedVersions(spec.Saved), " without ", spec.SkippedCheckpoint); got != round.want {
			t.Errorf("round %d resumes from %s, want %s", i+1, got, round.want)
		}
	}
	if skipped := g.step().CommandProgress.GetSkipped(); skipped != 0 {
		t.Errorf("checkpoint %d is skipped twice in a row", skipped)
	}

	g = newFailingGang(t)
	g.runRound(&weirv1.Checkpoint{Shared: true, CommittedStep: proto.Uint64(10)}, nil)
	g.runRound(nil, nil)
	if spec := g.runRound(nil, nil); spec.SkippedCheckpoint != 0 {
		t.Error("a committed checkpoint was skipped")
	}
}

func TestEveryRestartOfGangIsNoted(t *testing.T) {
	for want, saves := range map[string][]*weirv1.Checkpoint{
		"started over, because nothing was saved in $WEIR_CHECKPOINTS": {nil},
		"restarted from checkpoint 1 (step 10); the result can differ": {{CommittedStep: proto.Uint64(10)}},
		"started over, because its only checkpoint may be incomplete":  {{Shared: true}, nil},
		"restarted from checkpoint 1; the result can differ":           {{Shared: true}, {Shared: true, ModelDigest: "b"}, nil},
	} {
		g := newFailingGang(t)
		for _, saved := range saves {
			g.runRound(saved, nil)
		}
		g.place()
		if notes := g.step().Notes; len(notes) != len(saves) || !strings.HasPrefix(notes[len(notes)-1], want) {
			t.Errorf("notes = %q, want %d, the last of which starts with %q", notes, len(saves), want)
		}
	}
}
