package workflows

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/runnames"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
)

// setTurns gives a new run the turns of its workflow. Only workers of a recent edition report what a model continues.
func setTurns(run *weirv1.Run, compiled *workflow.Workflow) {
	if rules.Rule(run.LogFormat) >= rules.Chains && edition.Edition(run.Edition).Has(edition.LearnedRecords) {
		run.Turns, run.DeploysTo = compiled.Turns(run.Names), compiled.Deployments()
	}
}

// checkOptionalAliases rejects "NAME@ALIAS or none" if the alias is probably mistyped, because the run would silently start
// from scratch, or skip its comparison.
func (c *call) checkOptionalAliases(compiled *workflow.Workflow, resolver *nameResolver) (err error) {
	resolver.call.View(func(m *state.Machine) {
		for _, use := range resolver.used {
			name, _ := workflow.ParseName(use.Written)
			if use.Kind != access.KindModel || use.Version != 0 || name.Number() > 0 || slices.Contains(resolver.known, use) {
				continue
			}
			if len(m.ModelVersions(name.Base)) > 0 && !m.KnowsAlias(name.Base, name.Version) && !compiled.Publishes(name) {
				err = fmt.Errorf("%s: the model %s has never had the alias %q, and no step of this workflow sets it; "+
					"correct the alias, or set it with 'weir model alias %[2]s %[3]s VERSION'", use.Written, name.Base, name.Version)
			}
		}
	})
	return err
}

// startTurns lets the runs that are first in line proceed, until ctx is canceled.
func (c *call) startTurns(ctx context.Context) {
	for ctx.Err() == nil {
		var due []stateview.DueTurn
		changed := c.Watch(fsm.TopicTurns, func(m *state.Machine) { due = stateview.DueTurns(m) })
		var retryAt time.Time
		for _, turn := range due {
			if err := c.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_StartTurn{StartTurn: c.turnStart(turn)}}); err != nil {
				c.Logger().Debug("turn not started yet", "run", turn.Run.Number, "error", err)
				retryAt = time.Now().Add(consensus.RetryInterval)
			}
		}
		wait.Until(ctx, changed, retryAt)
	}
}

// turnStart resolves a run's references to the models of its outdated turns again. If the workflow does not compile with
// their current versions, the run keeps the earlier ones, and its export reports that they are stale.
func (c *call) turnStart(due stateview.DueTurn) *weirv1.TurnStart {
	run := due.Run
	start := &weirv1.TurnStart{RunId: run.Id, Names: run.Names}
	if len(due.Outdated) == 0 {
		return start
	}
	current := proto.CloneOf(run)
	current.Names = slices.DeleteFunc(current.Names, func(use *weirv1.NameUse) bool {
		isContinued := func(turn *weirv1.Turn) bool { return turn.Model == use.Name }
		return use.Kind == access.KindModel && runnames.IsMoving(use) && slices.ContainsFunc(due.Outdated, isContinued)
	})
	team := c.forTeam(access.OwnerOfRun(run).Team)
	before, _, err := team.recompile(run)
	if err != nil {
		return start
	}
	after, used, err := team.recompile(current)
	if err != nil {
		c.Logger().Info("a run keeps the versions that it resolved before its turn", "run", run.Number, "error", err)
		return start
	}
	start.Names, start.Steps = stateview.NamesAfterRetry(run, used, run.Inputs), after.Steps()
	start.Changed = append(workflow.Changed(before, after, nil, nil), runnames.LoopsOfMoved(run, used, start.Steps)...)
	return start
}
