package state

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
)

// Requests on behalf of a user read the state through Machine.For, which hides the objects of other teams. Every method
// that finds or lists objects must filter through the functions in this file.

// For returns a read-only view of the state that shows only the objects of the given teams. It shares memory with m, so
// it is valid only while m may be read.
func (m *Machine) For(teams rbac.Teams) *Machine {
	seen := *m
	seen.teams = teams
	return &seen
}

func (m *Machine) seesRun(run *weirv1.Run) bool { return m.teams == nil || m.teams.Has(run.Team) }

func (m *Machine) seesDeployment(d *weirv1.Deployment) bool {
	return m.teams == nil || m.teams.Has(d.Team)
}

func (m *Machine) seesSchedule(s *weirv1.Schedule) bool { return m.teams == nil || m.teams.Has(s.Team) }

func (m *Machine) seesName(kind, name string) bool {
	return m.teams == nil || m.mayUse(kind, name, m.teams)
}

// IsVisible reports whether the named run, deployment or schedule exists and is visible to m. For other kinds, it
// reports whether m may use the name.
func (m *Machine) Sees(kind, name string) bool {
	switch kind {
	case KindRun:
		return m.run(name) != nil
	case KindDeployment:
		return m.deployed(name) != nil
	case KindSchedule:
		return m.schedule(name) != nil
	}
	return m.seesName(kind, name)
}

// mayUse reports whether one of teams owns a name or has it shared with it.
func (m *Machine) mayUse(kind, name string, teams rbac.Teams) bool {
	i, found := m.baseIndex(kind, name)
	if !found {
		return teams.Has("") // The name predates teams.
	}
	base := m.state.Bases[i]
	return teams.Has(base.Team) || slices.ContainsFunc(base.SharedWith, teams.Has)
}

// visibleTo reports whether the owner is visible to m.
func (o *owner) seenBy(m *Machine) bool {
	switch {
	case o.run != nil:
		return m.seesRun(o.run)
	case isPool(o.deployment):
		return true // All teams use the shared pool.
	}
	return m.seesDeployment(o.deployment)
}

// deploymentRecord returns the index record of a visible deployment, or nil. Unlike deployment, it does not mark it as
// touched.
func (m *Machine) deployed(name string) *owner {
	if o := m.lookup.deployments[name]; o != nil && m.seesDeployment(o.deployment) {
		return o
	}
	return nil
}

// visibleDeployments returns the visible deployments, sorted by name. They are read-only.
func (m *Machine) shownDeployments() []*weirv1.Deployment {
	return shown(m, m.state.Deployments, m.seesDeployment)
}

// visibleRuns returns the visible runs, sorted by number. They are read-only.
func (m *Machine) shownRuns() []*weirv1.Run { return shown(m, m.state.Runs, m.seesRun) }

// visibleVersions returns the visible versions of datasets and workflows. They are read-only.
func (m *Machine) shownVersions() []*weirv1.NamedVersion {
	return shown(m, m.state.Versions, func(v *weirv1.NamedVersion) bool { return m.seesName(v.Kind, v.Name) })
}

// modelVersions returns the versions of a visible model. They are read-only.
func (m *Machine) modelVersions(name string) []*weirv1.ModelVersion {
	if !m.seesName(KindModel, name) {
		return nil
	}
	return m.lookup.models[name]
}

func shown[T any](m *Machine, list []T, sees func(T) bool) []T {
	if m.teams == nil {
		return list
	}
	var seen []T
	for _, one := range list {
		if sees(one) {
			seen = append(seen, one)
		}
	}
	return seen
}
