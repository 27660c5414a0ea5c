package state

import (
	"encoding/json"
	"errors"
	"fmt"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/chain"
	"github.com/weir-ml/weir/state/intervals"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
)

// Under rules.Chains, the entry that would move "latest" or an alias for a run decides whether it may (V16, V17).

// blockedMove is why a run may not move a name.
type blockedMove struct {
	cause error
	// isExpected is set if the step leaves the name as it is, instead of failing.
	isExpected bool
	// remedy is the advice for a failure.
	remedy string
}

func (b *blockedMove) Error() string { return b.cause.Error() + "; " + b.remedy }

// ExportedOf returns the value by which steps refer to a version.
func ExportedOf(v *weirv1.ModelVersion) model.Exported {
	return model.Exported{Name: v.Model, Version: v.Version, Prefix: v.Prefix, Digest: v.Digest, Runtime: v.Runtime, Source: v.Checkpoint}
}

func (m *Machine) versionsOfModel(name string) chain.Versions { return m.lookup.models[name] }

// moverOf returns the top-level run on whose behalf a run moves names.
func (m *Machine) moverOf(run *weirv1.Run) chain.Mover {
	if root := m.RootRun(run); root != nil {
		return chain.Mover{Run: root}
	}
	return chain.Mover{Run: run} // A user has retried a child of an archived run.
}

// aliasName returns the state of an alias of a model, or of "latest".
func (m *Machine) aliasName(name, alias string) chain.Name {
	versions, base := m.versionsOfModel(name), m.NameRecord(access.KindModel, name)
	number := base.GetAliases()[alias]
	if alias == workflow.Latest {
		number = versions.Latest()
	}
	return chain.Name{Title: name + "@" + alias, Version: versions.Get(number), MovedAt: base.GetMovedAt()[alias]}
}

// checkMove returns why a run may not move an alias, or "latest", to target. It returns nil if the run may.
func (c change) checkMove(run *weirv1.Run, alias string, target *weirv1.ModelVersion) *blockedMove {
	mover, name := c.moverOf(run), c.aliasName(target.Model, alias)
	if mover.HasNumber(target) || name.Version == target {
		return nil
	}
	if deployment := chain.ReturnedBy(target, alias); deployment != "" {
		return &blockedMove{
			cause:      fmt.Errorf("the deployment %s has rolled back %s@%d", deployment, target.Model, target.Version),
			isExpected: mover.IsLate(), remedy: "give the version by its number to move the alias anyway",
		}
	}
	if turn := chain.TurnOn(mover.Run, target.Model, alias); turn != nil {
		if !chain.IsStale(turn, name.Version) {
			return nil
		}
		stale := &blockedMove{
			cause: fmt.Errorf("%s has moved to version %d since this run resolved it, so its model would replace what that version has learned",
				name.Title, name.Version.GetVersion()),
			isExpected: turn.Published && mover.IsLate(), remedy: fmt.Sprintf("run 'weir run retry %d' to train again from that version", mover.Run.Number),
		}
		if len(turn.Originals) > 0 || turn.Published {
			stale.remedy = "a retry cannot change that, so submit the workflow with the changed settings, or export the model under another name"
		}
		return stale
	}
	if err := mover.Check(c.versionsOfModel(target.Model), name, target); err != nil {
		// A chain that continues an alias does not depend on "latest", which any export moves.
		isAside := alias == workflow.Latest && chain.Continues(mover.Run, target.Model)
		return &blockedMove{cause: err, isExpected: mover.IsLate() || isAside, remedy: lateRemedy(mover.Run)}
	}
	return nil
}

// lateRemedy is the advice for a scheduled run that is older than a name.
func lateRemedy(run *weirv1.Run) string {
	return fmt.Sprintf("run 'weir run retry %d' to finish the run and leave the name as it is", run.Number)
}

// recordMove notes that a run is moving an alias, or "latest", to target.
func (c change) recordMove(run *weirv1.Run, alias string, target *weirv1.ModelVersion) {
	mover, name := c.moverOf(run), c.aliasName(target.Model, alias)
	c.setMovedAt(target.Model, alias, mover.TimeAfter(c.versionsOfModel(target.Model), name, target))
	if turn := chain.TurnOn(mover.Run, target.Model, alias); turn != nil {
		turn.Version, turn.Published = target.Version, true
		c.touch(mover.Run)
	}
	if alias != workflow.Latest && name.Version != target {
		if target.Displaced == nil {
			target.Displaced = make(map[string]uint64)
		}
		target.Displaced[alias] = name.Version.GetVersion()
	}
}

func (c change) setMovedAt(name, alias string, at *timestamppb.Timestamp) {
	base := c.ensureBase(access.KindModel, name)
	if base.MovedAt == nil {
		base.MovedAt = make(map[string]*timestamppb.Timestamp)
	}
	base.MovedAt[alias] = at
}

// recordManualMove notes that a user's own command has moved an alias, or "latest".
func (c change) recordManualMove(kind, name, alias string) {
	if kind == access.KindModel && c.Has(rules.Chains) {
		c.setMovedAt(name, alias, chain.TimeOfCommand(c.now))
	}
}

// moveAliasOfRun moves an alias of a model for a run, unless that is blocked.
func (c change) moveAliasOfRun(run *weirv1.Run, alias string, target *weirv1.ModelVersion) *blockedMove {
	if c.Has(rules.Chains) {
		if blocked := c.checkMove(run, alias, target); blocked != nil {
			return blocked
		}
		c.recordMove(run, alias, target)
	}
	c.moveAlias(access.KindModel, target.Model, alias, target.Version, run)
	return nil
}

// publishExport registers the model that an export step has reported, moves the names that the step may move, and returns
// the version. A blocked move that is not expected registers nothing.
func (c change) publishExport(run *weirv1.Run, step *weirv1.Step, exported model.Exported, team string) (*weirv1.ModelVersion, error) {
	versions := c.versionsOfModel(exported.Name)
	version := &weirv1.ModelVersion{
		Model: exported.Name, Prefix: exported.Prefix, Digest: exported.Digest, Runtime: exported.Runtime, Checkpoint: exported.Source,
		RunId: run.Id, Step: step.Name, CreatedAt: c.timestamp(), Lineage: Ancestry(run), Replaces: run.Replaces, Intermediate: workflow.IsReplay(run),
	}
	versions.Link(version, exported.Parent)
	if repeated := versions.Repeated(version); repeated != nil {
		repeated.Checkpoint = version.Checkpoint
		return repeated, nil
	}
	var aliases []string
	if !version.Intermediate {
		aliases = append(aliases, workflow.Latest)
	}
	var config workflow.ExportConfig
	if json.Unmarshal([]byte(step.Config), &config) == nil && workflow.CheckAlias(config.Alias) == "" {
		aliases = append(aliases, config.Alias)
	}
	blocked := make(map[string]*blockedMove)
	for _, alias := range aliases {
		blocked[alias] = c.checkMove(run, alias, version)
		if blocked[alias] != nil && !blocked[alias].isExpected {
			return nil, blocked[alias]
		}
	}
	var err error
	if version.Version, err = c.allocateVersion(access.KindModel, version.Model, team, c.newestModel(version.Model)); err != nil {
		return nil, err
	}
	for _, alias := range aliases {
		if blocked[alias] != nil {
			c.addWarning(run, step, fmt.Sprintf("%s@%d is registered, but is not %s: %v", version.Model, version.Version, alias, blocked[alias].cause))
		} else {
			c.recordMove(run, alias, version)
		}
	}
	version.HeldBack = version.Intermediate || blocked[workflow.Latest] != nil
	c.addModel(version)
	for _, alias := range aliases {
		switch {
		case blocked[alias] != nil:
		case alias == workflow.Latest:
			c.fire(intervals.Trigger{Kind: access.KindModel, Name: version.Model, Version: version.Version}, run)
		default:
			c.moveAlias(access.KindModel, version.Model, alias, version.Version, run)
		}
	}
	return version, nil
}

// failExport fails the attempt of an export step whose model was not registered. Another attempt would be blocked too.
func (c change) failExport(run *weirv1.Run, step *weirv1.Step, err error) error {
	if _, isBlocked := errors.AsType[*blockedMove](err); isBlocked {
		return c.failPermanently(run, step, err.Error())
	}
	return workflow.FailStep(run, step.Name, &weirv1.Failure{Step: step.Name, Attempt: step.Attempt, Message: err.Error()}, c.now)
}

// KnowsAlias reports whether a model has an alias, or has had it.
func (m *Machine) KnowsAlias(name, alias string) bool {
	base := m.NameRecord(access.KindModel, name)
	return base.GetAliases()[alias] != 0 || base.GetMovedAt()[alias] != nil
}
