package coordinator

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/workflow"
)

// maxChildren bounds the runs that one entry begins.
const maxChildren = 50

// beginChildren compiles and proposes the runs of steps that consist of runs, as soon as they may begin, until ctx ends.
func (t *term) beginChildren(ctx context.Context) {
	for ctx.Err() == nil {
		var open []state.OpenStep
		changed := t.store.watch(aboutChildren, func(m *state.Machine) { open = m.OpenSteps(maxChildren) })
		if len(open) == 0 {
			wait(ctx, changed, time.Time{})
			continue
		}
		begin := new(weirv1.ChildRuns)
		for _, step := range open {
			for _, place := range step.Places {
				begin.Runs = append(begin.Runs, t.child(step, place))
			}
		}
		if _, err := t.execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_ChildRuns{ChildRuns: begin}}); err != nil {
			t.logger.Debug("child runs rejected", "error", err)
			wait(ctx, nil, time.Now().Add(retryPause))
		}
	}
}

// child returns what begins in an open place. A workflow that cannot be compiled with the values that it has now is a failure of its
// run, and nobody else's.
func (t *term) child(open state.OpenStep, index int) *weirv1.ChildRun {
	step := open.Parent.Steps[0]
	for _, step = range open.Parent.Steps {
		if step.Name == open.Step {
			break
		}
	}
	child := &weirv1.ChildRun{Parent: fmt.Sprintf("%s/%s/%d", open.Parent.Id, open.Step, index)}
	if earlier := open.Earlier[index]; earlier != nil {
		compiled, err := workflow.CompileRun(earlier, open.Origin, (&names{t: t.within(cmp.Or(earlier.Team, rbac.DefaultTeam)), known: slices.Concat(earlier.Names, open.Origin.GetNames())}).find)
		if err == nil {
			retry := &weirv1.RunRetry{RunId: earlier.Id, Steps: compiled.Steps()}
			if earlier.Fraction != workflow.Fraction(step.Children, step.Children.List[index]) {
				retry.Step = workflow.TrainingOf(retry.Steps) // It has done what an earlier round wanted.
			}
			child.Begin = &weirv1.ChildRun_Retry{Retry: retry}
			return child
		}
	}
	run, err := t.newChild(open, step, index)
	if err != nil {
		child.Begin = &weirv1.ChildRun_Problem{Problem: err.Error()}
	} else {
		child.Begin = &weirv1.ChildRun_Run{Run: run}
	}
	return child
}

func (t *term) newChild(open state.OpenStep, step *weirv1.Step, index int) (*weirv1.Run, error) {
	if open.Origin == nil {
		return nil, errors.New("cannot create the child run: its top-level run no longer exists")
	}
	run, err := workflow.NewChild(open.Parent, step, index)
	if err != nil {
		return nil, err
	}
	if run.Id, err = newRunID(); err != nil {
		return nil, err
	}
	used := &names{t: t.within(cmp.Or(open.Parent.Team, rbac.DefaultTeam)), known: slices.Concat(open.Parent.Names, open.Origin.Names)}
	compiled, err := workflow.CompileRun(run, open.Origin, used.find)
	if err != nil {
		return nil, err
	}
	compiled.Fill(run)
	run.Names = used.used
	run.User, run.Tags = open.Parent.User, open.Parent.Tags
	passFaults(step, index, run)
	inheritFiles(run, open.Parent)
	return run, nil
}

// watchTimes lets runs notice that a time limit has passed, until ctx ends.
func (t *term) watchTimes(ctx context.Context) {
	for ctx.Err() == nil {
		var id string
		var at time.Time
		changed := t.store.watch(aboutTimes, func(m *state.Machine) { id, at = m.Alarm() })
		if id == "" || at.After(time.Now()) {
			wait(ctx, changed, at)
			continue
		}
		if _, err := t.execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_Tick{Tick: id}}); err != nil {
			wait(ctx, nil, time.Now().Add(retryPause))
		}
	}
}

// withoutNews lets a run that a released coordinator has to understand as well go without what only this release knows, or says what
// it cannot go without.
func (t *term) withoutNews(run *weirv1.Run) error {
	what := ""
	for _, step := range run.Steps {
		if step.Children != nil || step.OutlivesFailure || step.TimeoutMs > 0 || step.GraceMs > 0 {
			what = "step " + step.Name
		}
	}
	if run.GoesOn || len(run.Results) > 0 {
		what = "'outputs' and 'on_failure'"
	}
	if t.has(state.RuleChildren) || what != "" && t.soonHas(t.ctx, state.RuleChildren) {
		return nil
	}
	if what != "" {
		return fmt.Errorf("%s: not supported until all coordinators are upgraded", what)
	}
	for _, step := range run.Steps {
		step.After, step.Reads, step.Reuse = nil, nil, false
	}
	return nil
}

// fillSpec gives a run that a step has started the text in which its workflow stands.
func fillSpec(run, origin *weirv1.Run) {
	if run.Spec = origin.Spec; run.Body != "" && !strings.HasPrefix(run.Body, "#") {
		file, _, _ := strings.Cut(run.Body, "#")
		run.Spec = origin.Workflows[file]
	}
	sum := sha256.Sum256([]byte(run.Spec))
	run.SpecSha256 = hex.EncodeToString(sum[:])
}
