package state

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
)

// Whoever asks in the name of a person gets the state by Machine.For. Then what other teams have does not exist, whatever is asked. All
// methods that find or list something go by the functions of this file.

// For returns the state as those see it who may know what some teams have. It is good for as long as m may be read, and is never changed.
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

// Sees reports whether something is shown.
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

// mayUse reports whether one of some teams has a name, or may use it.
func (m *Machine) mayUse(kind, name string, teams rbac.Teams) bool {
	i, found := m.baseIndex(kind, name)
	if !found {
		return teams.Has("") // It is older than teams.
	}
	base := m.state.Bases[i]
	return teams.Has(base.Team) || slices.ContainsFunc(base.SharedWith, teams.Has)
}

// sees reports whether a task or gang is that of somebody whom m shows.
func (o *owner) seenBy(m *Machine) bool {
	switch {
	case o.run != nil:
		return m.seesRun(o.run)
	case isPool(o.deployment):
		return true // All teams have their models there.
	}
	return m.seesDeployment(o.deployment)
}

// deployed returns what the index knows of a deployment, or nil.
func (m *Machine) deployed(name string) *owner {
	if o := m.lookup.deployments[name]; o != nil && m.seesDeployment(o.deployment) {
		return o
	}
	return nil
}

// shownDeployments returns all deployments, by name. They are read only.
func (m *Machine) shownDeployments() []*weirv1.Deployment {
	return shown(m, m.state.Deployments, m.seesDeployment)
}

// shownRuns returns all runs, by number. They are read only.
func (m *Machine) shownRuns() []*weirv1.Run { return shown(m, m.state.Runs, m.seesRun) }

// shownVersions returns all versions of data sets and workflows. They are read only.
func (m *Machine) shownVersions() []*weirv1.NamedVersion {
	return shown(m, m.state.Versions, func(v *weirv1.NamedVersion) bool { return m.seesName(v.Kind, v.Name) })
}

// modelVersions returns the versions of a model. They are read only.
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
