package state

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// Find resolves a name to a version. If there is no match, the error suggests alternatives.
func (m *Machine) Find(kind string, name workflow.Name) (*weirv1.NameUse, error) {
	use := &weirv1.NameUse{Kind: kind, Name: name.Base, Written: name.String(), Value: "null"}
	numbers := m.versionNumbers(kind, name.Base)
	version := name.Number()
	switch {
	case len(numbers) == 0:
	case name.Version == workflow.Latest && kind == access.KindModel:
		version = m.versionsOfModel(name.Base).Latest()
	case name.Version == workflow.Latest:
		version = slices.Max(numbers)
	case version == 0:
		version = m.NameRecord(kind, name.Base).GetAliases()[name.Version]
	}
	if !slices.Contains(numbers, version) {
		if name.OrNone {
			return use, nil
		}
		return nil, m.notFoundError(kind, name, numbers)
	}
	use.Version = version
	if kind != access.KindModel {
		use.Value = m.version(kind, name.Base, version).Value
		return use, nil
	}
	value, err := json.Marshal(ExportedOf(m.ModelVersion(name.Base, version)))
	use.Value = string(value)
	return use, err
}

// versionNumbers returns the version numbers of a name, oldest first.
func (m *Machine) versionNumbers(kind, name string) (numbers []uint64) {
	if kind == access.KindModel {
		for _, version := range m.ModelVersions(name) {
			numbers = append(numbers, version.Version)
		}
		return numbers
	}
	for _, version := range m.visibleVersions() {
		if version.Kind == kind && version.Name == name {
			numbers = append(numbers, version.Version)
		}
	}
	return numbers
}

// notFoundError returns the error for a name that does not resolve, with suggestions.
func (m *Machine) notFoundError(kind string, name workflow.Name, numbers []uint64) error {
	if len(numbers) == 0 {
		return fmt.Errorf("%w: there is no %s %q%s", rules.ErrNotFound, access.KindNouns[kind], name.Base, rules.Suggest(name.Base, m.names(kind)))
	}
	if name.Number() > 0 {
		return fmt.Errorf("%w: %s %s has no version %s: the newest is %d",
			rules.ErrNotFound, access.KindNouns[kind], name.Base, name.Version, slices.Max(numbers))
	}
	aliases := []string{workflow.Latest}
	for alias := range m.NameRecord(kind, name.Base).GetAliases() {
		aliases = append(aliases, alias)
	}
	return fmt.Errorf("%w: %s %s has no alias %q%s", rules.ErrNotFound, access.KindNouns[kind], name.Base, name.Version, rules.Suggest(name.Version, aliases))
}

// names returns the names of a kind that have versions, unordered and possibly repeated.
func (m *Machine) names(kind string) (names []string) {
	if kind == access.KindModel {
		for name := range m.lookup.models {
			if m.isNameVisible(kind, name) {
				names = append(names, name)
			}
		}
		return names
	}
	for _, version := range m.visibleVersions() {
		if version.Kind == kind {
			names = append(names, version.Name)
		}
	}
	return names
}

// Models returns the registered versions of a model, or of all if the name is empty.
func (m *Machine) Models(name string) []*weirv1.ModelVersion {
	registered := m.ModelVersions(name)
	if name == "" {
		registered = filterVisible(m, m.state.Models, func(v *weirv1.ModelVersion) bool { return m.isNameVisible(access.KindModel, v.Model) })
	}
	versions := rules.CloneMatching(registered, func(*weirv1.ModelVersion) bool { return true })
	deployments := m.deploymentsByVersion()
	for _, version := range versions {
		version.Aliases = m.aliases(access.KindModel, version.Model, version.Version)
		version.Deployments = deployments[modelNumber{version.Model, version.Version}]
		version.Team = access.TeamName(m.NameRecord(access.KindModel, version.Model).GetTeam())
		m.hideOrigin(version)
	}
	return versions
}

// ModelsOfRun returns the visible versions whose origin is a run.
func (m *Machine) ModelsOfRun(runID string) (versions []*weirv1.ModelVersion) {
	names := make(map[string]bool)
	for _, version := range m.state.Models {
		if version.RunId == runID {
			names[version.Model] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		versions = append(versions, slices.DeleteFunc(m.Models(name), func(v *weirv1.ModelVersion) bool { return v.RunId != runID })...)
	}
	return versions
}

// Versions returns the versions of a dataset or workflow. An empty kind or name matches all.
func (m *Machine) Versions(kind, name string) []*weirv1.NamedVersion {
	versions := rules.CloneMatching(m.visibleVersions(), func(v *weirv1.NamedVersion) bool {
		return (kind == "" || v.Kind == kind) && (name == "" || v.Name == name)
	})
	for _, version := range versions {
		version.Aliases = m.aliases(version.Kind, version.Name, version.Version)
		version.Team = access.TeamName(m.NameRecord(version.Kind, version.Name).GetTeam())
	}
	return versions
}

// Alias returns the version that an alias points to, or 0.
func (m *Machine) Alias(kind, name, alias string) uint64 {
	return m.NameRecord(kind, name).GetAliases()[alias]
}

// SharedWith returns the teams other than the owner that may use a name.
func (m *Machine) SharedWith(kind, name string) []string {
	return slices.Clone(m.NameRecord(kind, name).GetSharedWith())
}

// hideOrigin edits a copy of a shared model's version. It removes the details that only the owner may see: the run that
// exported the version, and any sources that are not shared too.
func (m *Machine) hideOrigin(version *weirv1.ModelVersion) {
	if m.teams.Has(m.NameRecord(access.KindModel, version.GetModel()).GetTeam()) {
		return
	}
	version.RunId, version.Step = "", ""
	if lineage := version.Lineage; lineage != nil {
		lineage.MadeFrom = slices.DeleteFunc(lineage.MadeFrom, func(use *weirv1.NameUse) bool { return !m.isNameVisible(use.Kind, use.Name) })
	}
}

// Shadowed reports whether ref, which is "name" or "name@version", names a hidden deployment that serves a model with a
// different name.
func (m *Machine) Shadowed(ref string) bool {
	name, _, _ := strings.Cut(ref, "@")
	o := m.lookup.deployments[name]
	if o == nil || m.isDeploymentVisible(o.deployment) {
		return false
	}
	d := o.deployment
	return (d.Model != "" && d.Model != name) || slices.ContainsFunc(versionsOf(d), func(v modelNumber) bool { return v.model != name })
}

// SummarizeModels returns one page of summaries of the models that match a request, sorted by name, and the total
// number of matches.
func (m *Machine) SummarizeModels(request *weirv1.ListModelsRequest) (found []*weirv1.ModelSummary, total uint64) {
	limit := cmp.Or(int(request.GetLimit()), 100)
	deployments := m.deploymentsByVersion()
	for _, name := range m.ModelNames() {
		if !strings.Contains(strings.ToLower(name), strings.ToLower(request.GetSearch())) || (request.GetModel() != "" && name != request.Model) {
			continue
		}
		total++
		if name <= request.GetAfter() || len(found) == limit {
			continue
		}
		versions := m.ModelVersions(name)
		base := m.NameRecord(access.KindModel, name)
		s := &weirv1.ModelSummary{
			Model: name, Versions: uint32(len(versions)), Team: access.TeamName(base.GetTeam()), SharedWith: slices.Clone(base.GetSharedWith()),
		}
		s.Newest = m.ModelVersion(name, m.versionsOfModel(name).Latest())
		for _, v := range versions {
			for _, alias := range m.aliases(access.KindModel, name, v.Version) {
				s.Aliases = append(s.Aliases, fmt.Sprintf("%s %d", alias, v.Version))
			}
			s.Deployments = append(s.Deployments, deployments[modelNumber{name, v.Version}]...)
		}
		slices.Sort(s.Deployments)
		s.Deployments, s.Newest = slices.Compact(s.Deployments), proto.CloneOf(s.Newest)
		s.Newest.Team = s.Team
		m.hideOrigin(s.Newest)
		found = append(found, s)
	}
	return found, total
}

// deploymentsByVersion maps each model version to the deployments in which it is current, pending or the candidate.
func (m *Machine) deploymentsByVersion() map[modelNumber][]string {
	deployments := make(map[modelNumber][]string)
	for _, d := range m.VisibleDeployments() {
		for _, version := range versionsOf(d) {
			deployments[version] = append(deployments[version], d.Name)
		}
	}
	return deployments
}
