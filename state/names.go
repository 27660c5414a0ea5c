package state

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/intervals"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
)

// Models, datasets and workflows have named versions that outlive runs, and aliases that users move between versions.
// Version numbers are never reused, so clicks@3 always means the same thing (V1).

// lineageRuns is the maximum number of runs in a version's lineage, which lists the most recent runs that used the
// version.
const lineageRuns = 20

// NameRecord returns the record of a name, or nil if it does not exist or is not visible.
func (m *Machine) NameRecord(kind, name string) *weirv1.Base {
	if i, found := m.baseIndex(kind, name); found && m.isNameVisible(kind, name) {
		return m.state.Bases[i]
	}
	return nil
}

func (m *Machine) baseIndex(kind, name string) (int, bool) {
	return slices.BinarySearchFunc(m.state.Bases, name, func(b *weirv1.Base, name string) int {
		return cmp.Or(cmp.Compare(b.Kind, kind), cmp.Compare(b.Name, name))
	})
}

// ensureBase returns the record of a name for modification, and creates it if needed.
func (c change) ensureBase(kind, name string) *weirv1.Base {
	i, found := c.baseIndex(kind, name)
	if !found {
		c.state.Bases = slices.Insert(c.state.Bases, i, &weirv1.Base{Kind: kind, Name: name})
	}
	return c.state.Bases[i]
}

// allocateVersion returns the next version number of a name, and assigns the name to team if it has no owner yet.
// newest is the highest version that still exists.
func (c change) allocateVersion(kind, name, team string, newest uint64) (uint64, error) {
	if i, found := c.baseIndex(kind, name); found {
		newest = max(newest, c.state.Bases[i].LastVersion)
	}
	next, err := c.nextVersion(newest)
	if err != nil {
		return 0, err
	}
	base := c.ensureBase(kind, name)
	if base.Team == "" {
		base.Team = team
	}
	base.LastVersion = next
	return next, nil
}

func (c change) addVersion(version *weirv1.NamedVersion) error {
	if version.GetKind() == access.KindModel {
		return c.addImported(version)
	}
	if (version.GetKind() != access.KindData && version.GetKind() != access.KindWorkflow) || version.GetValue() == "" {
		return fmt.Errorf("%w: the new %q version has no value", rules.ErrInvalid, version.GetKind())
	}
	if problem := workflow.CheckBase(version.Name); problem != "" {
		return fmt.Errorf("%w: %q: %s", rules.ErrInvalid, version.Name, problem)
	}
	if newest := c.newestVersion(version.Kind, version.Name); newest != nil && newest.Digest == version.Digest {
		return nil // The newest version already has this content.
	}
	team, err := c.teamForNewObject(version.Kind, version.Name, nil)
	if err != nil {
		return err
	}
	if version.Version, err = c.allocateVersion(version.Kind, version.Name, team, 0); err != nil {
		return err
	}
	version.CreatedAt = c.timestamp()
	version.Lineage, version.Aliases = nil, nil
	c.state.Versions = append(c.state.Versions, version)
	c.fire(intervals.Trigger{Kind: version.Kind, Name: version.Name, Version: version.Version}, nil)
	return nil
}

// addImported registers a version of an imported model. version.Value is an encoded model.Exported.
func (c change) addImported(version *weirv1.NamedVersion) error {
	var added model.Exported
	if json.Unmarshal([]byte(version.Value), &added) != nil || added.Prefix == "" || added.Digest == "" || added.Runtime == "" {
		return fmt.Errorf("%w: a model version needs files, a digest and a runtime", rules.ErrInvalid)
	}
	if problem := workflow.CheckBase(version.Name); problem != "" {
		return fmt.Errorf("%w: %q: %s", rules.ErrInvalid, version.Name, problem)
	}
	newest := c.newestModel(version.Name)
	if existing := c.ModelVersion(version.Name, newest); existing.GetDigest() == added.Digest && (version.RunId == "" || existing.RunId != "") {
		return nil // The newest version already has this content, and lacks no link to a run.
	}
	team, err := c.teamForNewObject(access.KindModel, version.Name, nil)
	if err != nil {
		return err
	}
	number, err := c.allocateVersion(access.KindModel, version.Name, team, newest)
	if err != nil {
		return err
	}
	c.addModel(&weirv1.ModelVersion{
		Model: version.Name, Version: number, Prefix: added.Prefix, Digest: added.Digest, Runtime: added.Runtime, CreatedAt: c.timestamp(),
		RunId: version.RunId, Step: version.Step, Lineage: version.Lineage,
	})
	c.recordManualMove(access.KindModel, version.Name, workflow.Latest)
	c.fire(intervals.Trigger{Kind: access.KindModel, Name: version.Name, Version: number}, nil)
	return nil
}

// publishModel sets the lineage and the alias of a new model version, and fires the schedules that wait for it.
func (c change) publishModel(run *weirv1.Run, step *weirv1.Step, version *weirv1.ModelVersion) {
	version.Lineage = Ancestry(run)
	c.fire(intervals.Trigger{Kind: access.KindModel, Name: version.Model, Version: version.Version}, run)
	var config workflow.ExportConfig
	if json.Unmarshal([]byte(step.Config), &config) == nil && workflow.CheckAlias(config.Alias) == "" {
		c.moveAlias(access.KindModel, version.Model, config.Alias, version.Version, run)
	}
}

// newestVersion returns the newest version of a dataset or workflow, or nil.
func (m *Machine) newestVersion(kind, name string) *weirv1.NamedVersion {
	for _, version := range slices.Backward(m.visibleVersions()) {
		if version.Kind == kind && version.Name == name {
			return version
		}
	}
	return nil
}

// version returns a version of a dataset or workflow, or nil.
func (m *Machine) version(kind, name string, number uint64) *weirv1.NamedVersion {
	if !m.isNameVisible(kind, name) {
		return nil
	}
	for _, version := range m.state.Versions {
		if version.Kind == kind && version.Name == name && version.Version == number {
			return version
		}
	}
	return nil
}

// ModelVersion returns a version of a model, or nil.
func (m *Machine) ModelVersion(name string, number uint64) *weirv1.ModelVersion {
	for _, version := range m.ModelVersions(name) {
		if version.Version == number {
			return version
		}
	}
	return nil
}

func (m *Machine) hasVersion(kind, name string, number uint64) bool {
	if kind == access.KindModel {
		return m.ModelVersion(name, number) != nil
	}
	return m.version(kind, name, number) != nil
}

func (c change) setAlias(request *weirv1.SetAliasRequest) error {
	kind := request.GetKind()
	name := request.GetName()
	alias := request.GetAlias()
	version := request.GetVersion()
	if problem := workflow.CheckAlias(alias); problem != "" {
		return fmt.Errorf("%w: %q: %s", rules.ErrInvalid, alias, problem)
	}
	if version != 0 && !c.hasVersion(kind, name, version) {
		return fmt.Errorf("%w: %s %s@%d", rules.ErrNotFound, access.KindNouns[kind], name, version)
	}
	if version != 0 || c.Alias(kind, name, alias) != 0 {
		c.recordManualMove(kind, name, alias)
	}
	c.pointAlias(kind, name, alias, version)
	return nil
}

// pointAlias moves an alias without a run, or removes it if version is 0.
func (c change) pointAlias(kind, name, alias string, version uint64) {
	if version != 0 {
		c.moveAlias(kind, name, alias, version, nil)
	} else if base := c.NameRecord(kind, name); base != nil {
		delete(base.Aliases, alias)
		c.lookup.markNameChanged(kind, name)
	}
}

// moveAlias points an alias at a version, and fires the schedules that wait for it. run is the run that moves it, or
// nil.
func (c change) moveAlias(kind, name, alias string, version uint64, run *weirv1.Run) {
	base := c.ensureBase(kind, name)
	if base.Aliases[alias] == version {
		return
	}
	if base.Aliases == nil {
		base.Aliases = make(map[string]uint64)
	}
	base.Aliases[alias] = version
	c.lookup.markNameChanged(kind, name)
	c.fire(intervals.Trigger{Kind: kind, Name: name, Alias: alias, Version: version}, run)
}

func (c change) removeVersion(request *weirv1.RemoveVersionRequest) error {
	kind := request.GetKind()
	name := request.GetName()
	number := request.GetVersion()
	if !c.hasVersion(kind, name, number) {
		return fmt.Errorf("%w: %s %s@%d", rules.ErrNotFound, access.KindNouns[kind], name, number)
	}
	if reason := c.InUse(kind, name, number); reason != "" {
		return fmt.Errorf("%w: %s", rules.ErrInvalid, reason)
	}
	if kind == access.KindModel {
		base := c.ensureBase(kind, name)
		base.LastVersion = max(base.LastVersion, c.newestModel(name)) // Never reuse a number.
		c.versionsOfModel(name).Unlink(c.ModelVersion(name, number))
		c.removeModel(name, number)
		return nil
	}
	c.state.Versions = slices.DeleteFunc(c.state.Versions, func(v *weirv1.NamedVersion) bool {
		return v.Kind == kind && v.Name == name && v.Version == number
	})
	return nil
}

// newestModel returns the highest version of a model, or 0.
func (m *Machine) newestModel(name string) (newest uint64) {
	for _, version := range m.ModelVersions(name) {
		newest = max(newest, version.Version)
	}
	return newest
}

// InUse returns why a version cannot be removed, or "" if it can.
func (m *Machine) InUse(kind, name string, number uint64) string {
	ref := fmt.Sprintf("%s@%d", name, number)
	if alias := m.aliases(kind, name, number); len(alias) > 0 {
		return fmt.Sprintf("%s is %s@%s; move or remove the alias first", ref, name, alias[0])
	}
	return m.NeededBy(kind, name, number)
}

// NeededBy is like InUse but ignores aliases, for callers that remove the aliases too.
func (m *Machine) NeededBy(kind, name string, number uint64) string {
	if !m.isNameVisible(kind, name) {
		return ""
	}
	written := fmt.Sprintf("%s@%d", name, number)
	if kind == access.KindModel && (m.currentIndex().versionRefs[modelNumber{name, number}] > 0 || len(m.state.PreviousDeployments) > 0) {
		for _, deployment := range slices.Concat(m.state.Deployments, m.state.PreviousDeployments) {
			if slices.Contains(versionsOf(deployment), modelNumber{name, number}) {
				if !m.isDeploymentVisible(deployment) {
					return written + " is served by another team"
				}
				return fmt.Sprintf("%s is served by the deployment %s", written, deployment.Name)
			}
		}
	}
	return m.UsedByRun(kind, name, number)
}

// UsedByRun describes an unfinished run that uses or has produced a version, or returns "".
func (m *Machine) UsedByRun(kind, name string, number uint64) string {
	written := fmt.Sprintf("%s@%d", name, number)
	for _, o := range m.currentIndex().unfinished {
		run := o.run
		isProducer := kind == access.KindModel && m.ModelVersion(name, number).GetRunId() == run.Id
		if isProducer || slices.ContainsFunc(run.Names, func(u *weirv1.NameUse) bool { return u.Kind == kind && u.Name == name && u.Version == number }) {
			if !m.isRunVisible(run) {
				return written + " is used by another team"
			}
			return fmt.Sprintf("%s is used by run %d, which is still active", written, run.Number)
		}
	}
	return ""
}

// aliases returns the sorted aliases of a version.
func (m *Machine) aliases(kind, name string, number uint64) (aliases []string) {
	for alias, version := range m.NameRecord(kind, name).GetAliases() {
		if version == number {
			aliases = append(aliases, alias)
		}
	}
	slices.Sort(aliases)
	return aliases
}

// checkNames rejects a run that refers to a version that was removed after the leader resolved it (V2).
func (c change) checkNames(run *weirv1.Run) error {
	for _, use := range run.Names {
		if use.GetVersion() > 0 && !c.hasVersion(use.Kind, use.Name, use.Version) {
			return fmt.Errorf("%w: %s %s@%d was removed", rules.ErrStale, access.KindNouns[use.Kind], use.Name, use.Version)
		}
	}
	return nil
}

// recordUses adds a run to the lineage of the versions that it uses. Child runs are skipped, because their top-level
// ancestor has the same uses.
func (c change) recordUses(run *weirv1.Run) {
	if run.Parent != "" {
		return
	}
	seen := make(map[*weirv1.Lineage]bool)
	for _, use := range run.Names {
		lineage := c.lineage(use.Kind, use.Name, use.Version)
		if lineage == nil || seen[lineage] {
			continue
		}
		seen[lineage] = true
		lineage.Uses++
		lineage.UsedBy = rules.KeepLast(append(lineage.UsedBy, run.Number), lineageRuns)
	}
}

// lineage returns the lineage of a version for modification, or nil if the version does not exist.
func (c change) lineage(kind, name string, number uint64) *weirv1.Lineage {
	var field **weirv1.Lineage
	if version := c.ModelVersion(name, number); kind == access.KindModel && version != nil {
		field = &version.Lineage
	} else if version := c.version(kind, name, number); version != nil {
		field = &version.Lineage
	} else {
		return nil
	}
	if *field == nil {
		*field = new(weirv1.Lineage)
	}
	return *field
}

// Ancestry returns the lineage for a version that run produces: the named versions that it used.
func Ancestry(run *weirv1.Run) *weirv1.Lineage {
	lineage := new(weirv1.Lineage)
	for _, use := range run.Names {
		known := func(u *weirv1.NameUse) bool {
			return u.Kind == use.Kind && u.Name == use.Name && u.Version == use.Version
		}
		if use.Version > 0 && !slices.ContainsFunc(lineage.MadeFrom, known) {
			lineage.MadeFrom = append(lineage.MadeFrom, &weirv1.NameUse{Kind: use.Kind, Name: use.Name, Version: use.Version})
		}
	}
	return lineage
}

// A run reads what another team shares only through Run.names; see Scope. Inputs, specs and code that are copied from
// another run or from a registered workflow are already resolved, so compiling them does not find their names again.

// HasVersionOf reports whether the list names contains the version that use refers to.
func HasVersionOf(names []*weirv1.NameUse, use *weirv1.NameUse) bool {
	return slices.ContainsFunc(names, func(u *weirv1.NameUse) bool {
		return u.Kind == use.GetKind() && u.Name == use.GetName() && u.Version == use.GetVersion()
	})
}

// IsInput reports whether one of inputs equals the value of use. It compares decoded values, because the compiler
// reencodes them.
func IsInput(use *weirv1.NameUse, inputs map[string]string) bool {
	var want any
	if json.Unmarshal([]byte(use.Value), &want) != nil {
		return false
	}
	for _, input := range inputs {
		var value any
		if json.Unmarshal([]byte(input), &value) == nil && reflect.DeepEqual(value, want) {
			return true
		}
	}
	return false
}
