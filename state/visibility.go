package state

import (
	"iter"
	"maps"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/proc"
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

func (m *Machine) isRunVisible(run *weirv1.Run) bool { return m.teams == nil || m.teams.Has(run.Team) }

func (m *Machine) isDeploymentVisible(d *weirv1.Deployment) bool {
	return m.teams == nil || m.teams.Has(d.Team)
}

func (m *Machine) isScheduleVisible(s *weirv1.Schedule) bool {
	return m.teams == nil || m.teams.Has(s.Team)
}

func (m *Machine) isNameVisible(kind, name string) bool {
	return m.teams == nil || m.mayUse(kind, name, m.teams)
}

// IsVisible reports whether the named run, deployment or schedule exists and is visible to m. For other kinds, it
// reports whether m may use the name.
func (m *Machine) IsVisible(kind, name string) bool {
	switch kind {
	case access.KindRun:
		return m.run(name) != nil
	case access.KindDeployment:
		return m.deploymentRecord(name) != nil
	case access.KindSchedule:
		return m.schedule(name) != nil
	}
	return m.isNameVisible(kind, name)
}

// mayUse reports whether a name is owned by, or shared with, one of the given teams.
func (m *Machine) mayUse(kind, name string, teams rbac.Teams) bool {
	i, found := m.baseIndex(kind, name)
	if !found {
		return teams.Has("") // The name predates teams.
	}
	base := m.state.Bases[i]
	return teams.Has(base.Team) || slices.ContainsFunc(base.SharedWith, teams.Has)
}

// UnsharedTeam returns the team of a deployment if a model is neither its own nor shared with it, and otherwise "". team is the
// one that a new deployment would get.
func (m *Machine) UnsharedTeam(deployment, team, model string) string {
	if o := m.deploymentRecord(deployment); o != nil {
		team = access.TeamName(o.deployment.Team)
	}
	if m.mayUse(access.KindModel, model, rbac.Teams{team}) {
		return ""
	}
	return team
}

// visibleTo reports whether the owner is visible to m.
func (o *owner) visibleTo(m *Machine) bool {
	switch {
	case o.run != nil:
		return m.isRunVisible(o.run)
	case deploy.IsPool(o.deployment):
		return true // All teams use the shared pool.
	}
	return m.isDeploymentVisible(o.deployment)
}

// deploymentRecord returns the index record of a visible deployment, or nil. Unlike Machine.deployment, it does not mark
// the deployment as touched.
func (m *Machine) deploymentRecord(name string) *owner {
	if o := m.lookup.deployments[name]; o != nil && m.isDeploymentVisible(o.deployment) {
		return o
	}
	return nil
}

// VisibleDeployments returns the visible deployments, sorted by name. They are read-only.
func (m *Machine) VisibleDeployments() []*weirv1.Deployment {
	return filterVisible(m, m.state.Deployments, m.isDeploymentVisible)
}

// VisibleRuns returns the visible runs, sorted by number. They are read-only.
func (m *Machine) VisibleRuns() []*weirv1.Run { return filterVisible(m, m.state.Runs, m.isRunVisible) }

// visibleVersions returns the visible versions of datasets and workflows. They are read-only.
func (m *Machine) visibleVersions() []*weirv1.NamedVersion {
	return filterVisible(m, m.state.Versions, func(v *weirv1.NamedVersion) bool { return m.isNameVisible(v.Kind, v.Name) })
}

// ModelVersions returns the versions of a visible model. They are read-only.
func (m *Machine) ModelVersions(name string) []*weirv1.ModelVersion {
	if !m.isNameVisible(access.KindModel, name) {
		return nil
	}
	return m.lookup.models[name]
}

func filterVisible[T any](m *Machine, list []T, visible func(T) bool) []T {
	if m.teams == nil {
		return list
	}
	var seen []T
	for _, item := range list {
		if visible(item) {
			seen = append(seen, item)
		}
	}
	return seen
}

// Sees reports whether the objects of a team are visible.
func (m *Machine) Sees(team string) bool { return m.teams.Has(team) }

// VisibleSchedules returns the visible schedules, sorted by name. They are read-only.
func (m *Machine) VisibleSchedules() []*weirv1.Schedule {
	return filterVisible(m, m.state.Schedules, m.isScheduleVisible)
}

// UnfinishedRuns yields the visible runs that have not ended, by number. They are read-only.
func (m *Machine) UnfinishedRuns() iter.Seq[*weirv1.Run] {
	return func(yield func(*weirv1.Run) bool) {
		for _, o := range m.currentIndex().unfinished {
			if m.isRunVisible(o.run) && !yield(o.run) {
				return
			}
		}
	}
}

// Servers yields the visible pools and deployments with dedicated processes, in scheduling order. They are read-only.
func (m *Machine) Servers() iter.Seq[*weirv1.Deployment] {
	return func(yield func(*weirv1.Deployment) bool) {
		for _, o := range m.currentIndex().servers {
			if o.visibleTo(m) && !yield(o.deployment) {
				return
			}
		}
	}
}

// CommandsOn yields the live tasks of visible commands on a node.
func (m *Machine) CommandsOn(node string) iter.Seq[proc.Ref] {
	return func(yield func(proc.Ref) bool) {
		runs, _ := m.currentIndex().ownersOn(node)
		for _, owner := range runs {
			for _, task := range owner.usageByNode[node].tasks {
				if task.Role != weirv1.Role_ROLE_COMMAND {
					continue
				}
				if o, err := m.FindTask(task.Id); err == nil && !yield(o) {
					return
				}
			}
		}
	}
}

// AwaitingChildren returns the ids of the runs whose loops wait for the leader, sorted.
func (m *Machine) AwaitingChildren() []string { return slices.Sorted(maps.Keys(m.awaitingChildren)) }

// DeploymentByName returns a visible deployment, or nil. It is read-only.
func (m *Machine) DeploymentByName(name string) *weirv1.Deployment { return m.deployment(name) }
