package state

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/intervals"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
)

// Runs, deployments, schedules and names belong to teams. A name belongs to the first team that uses it. An entry
// proposed for one team cannot modify the objects of another: they appear not to exist, except that their names are
// taken.

// Owner returns the owner of an object. If entry is not nil, Owner also searches the archived runs it restores.
func (m *Machine) Owner(object access.Object, entry *weirv1.Entry) access.Owner {
	switch object.Kind {
	case access.KindRun:
		var run *weirv1.Run
		if o := m.lookup.runs[object.Name]; o != nil {
			run = o.run
		}
		for _, returning := range entry.GetReturning() {
			if restored := returning.GetRecord().GetRun(); run == nil && restored.GetId() == object.Name {
				run = restored
			}
		}
		if run != nil {
			return access.Owner{Team: access.TeamName(run.Team), User: run.User}
		}
	case access.KindDeployment:
		if o := m.lookup.deployments[object.Name]; o != nil {
			return access.Owner{Team: access.TeamName(o.deployment.Team)}
		}
	case access.KindSchedule:
		if s := m.schedule(object.Name); s != nil {
			return access.Owner{Team: access.TeamName(s.Team), User: s.User}
		}
	default:
		base := m.NameRecord(object.Kind, object.Name)
		if base != nil || (object.Kind == access.KindModel && len(m.lookup.models[object.Name]) > 0) {
			return access.Owner{Team: access.TeamName(base.GetTeam())}
		}
	}
	return access.Owner{}
}

// checkTeam rejects an entry that would modify an object of a team other than the entry's.
func (c change) checkTeam(entry *weirv1.Entry) error {
	if entry.GetTeam() == "" || !c.Has(rules.Teams) {
		return nil
	}
	for _, object := range access.Objects(entry) {
		if err := c.checkOwner(object, entry.Team); err != nil {
			return err
		}
	}
	return nil
}

// checkOwner returns an error if an object belongs to a team other than team.
func (m *Machine) checkOwner(object access.Object, team string) error {
	if owner := m.Owner(object, nil).Team; owner == "" || owner == team {
		return nil
	}
	return access.CrossTeamError(object)
}

// shareName shares a name with another team, or revokes the share.
func (c change) shareName(request *weirv1.ShareNameRequest) error {
	kind, name := request.GetKind(), request.GetName()
	if access.KindNouns[kind] == "" || request.GetTeam() == "" {
		return fmt.Errorf("%w: cannot share %q with team %q", rules.ErrInvalid, kind, request.GetTeam())
	}
	if c.Owner(access.Object{Kind: kind, Name: name}, nil).Team == "" {
		return fmt.Errorf("%w: there is no %s %q", rules.ErrNotFound, access.KindNouns[kind], name)
	}
	base := c.ensureBase(kind, name)
	i, found := slices.BinarySearch(base.SharedWith, request.Team)
	switch {
	case request.Ended && found:
		base.SharedWith = slices.Delete(base.SharedWith, i, i+1)
	case !request.Ended && !found && request.Team != access.TeamName(base.Team):
		base.SharedWith = slices.Insert(base.SharedWith, i, request.Team)
	}
	c.lookup.markNameChanged(kind, name)
	return nil
}

// teamForNewObject returns the team that will own a new object: the team of run, or the team of the entry if run is nil. It
// fails if another team owns the name.
func (c change) teamForNewObject(kind, name string, run *weirv1.Run) (team string, err error) {
	if !c.Has(rules.Teams) {
		return "", nil
	}
	team = c.team
	if run != nil {
		team = access.TeamName(run.Team)
	}
	if team == "" { // The coordinators' own entries may modify any team's objects.
		return "", nil
	}
	if kind == access.KindDeployment && c.Has(rules.Scopes) && c.lookup.deployments[name] == nil && !c.mayUse(access.KindModel, name, rbac.Teams{team}) {
		// Gateways serve models and deployments under the same path, so the deployment would hide that team's model.
		if err := c.checkOwner(access.Object{Kind: access.KindModel, Name: name, Create: true}, team); err != nil {
			return "", err
		}
	}
	return team, c.checkOwner(access.Object{Kind: kind, Name: name, Create: true}, team)
}

// CheckClaims returns an error if steps would deploy or export under another team's name, so that the run is rejected
// before it does any work.
func (m *Machine) CheckClaims(steps []*weirv1.Step, team string) error {
	for _, step := range steps {
		object := access.Object{Create: true}
		switch traits := workflow.TraitsOf(step.Operator); {
		case traits.Deploys:
			object.Kind = access.KindDeployment
		case traits.Exports:
			object.Kind = access.KindModel
		default:
			continue
		}
		// Other settings may still be expressions.
		var config struct{ Name string }
		if json.Unmarshal([]byte(step.Config), &config) != nil || config.Name == "" {
			continue
		}
		object.Name = config.Name
		if m.checkOwner(object, team) != nil {
			return fmt.Errorf("step %s: %s", step.Name, access.NameTaken(object))
		}
	}
	return nil
}

// teamOf returns the team of a new run: the team of its parent run or its schedule, or else the team of the entry.
func (c change) teamOf(run *weirv1.Run) string {
	if !c.Has(rules.Teams) {
		return ""
	}
	if parent, _, _ := strings.Cut(run.Parent, "/"); parent != "" {
		return c.run(parent).GetTeam()
	}
	if run.Schedule != "" {
		return c.schedule(run.Schedule).GetTeam()
	}
	return c.team
}

// isTriggerVisible reports whether the team of a schedule may see a trigger. cause is the run that produced the
// trigger, or nil.
func (c change) isTriggerVisible(o intervals.Trigger, cause *weirv1.Run, s *weirv1.Schedule) bool {
	team := rbac.Teams{access.TeamName(s.Team)}
	if o.Kind == access.KindRun {
		return team.Has(cause.GetTeam())
	}
	return c.mayUse(o.Kind, o.Name, team)
}

// teamOfServer returns the team whose work may be named in the wait reasons of a serving process, or "" if several
// teams share the process.
func (m *Machine) teamOfServer(d *weirv1.Deployment) string {
	if deploy.IsPool(d) && access.SeveralTeams(m.state.Access) {
		return ""
	}
	return access.TeamName(d.Team)
}

// NearestTeam returns the team that a mistyped name most likely means, among those that the caller may see, or "".
func (m *Machine) NearestTeam(name string, caller rbac.Caller) string {
	var visible []string
	for _, team := range m.Directory().Teams() {
		if team.Name != rbac.Cluster && caller.CanView(team.Name) {
			visible = append(visible, team.Name)
		}
	}
	return workflow.Closest(name, visible)
}

var digestPattern = lazyregexp.New(`[0-9a-f]{64}`)

// Scope returns which objects a run may read: the objects of its team, and the objects behind the names that other teams
// share with that team. The run need not be in the state. The caller adds key prefixes and buckets.
func (m *Machine) Scope(run *weirv1.Run) *weirv1.TaskScope {
	team := access.TeamName(run.GetTeam())
	scope := &weirv1.TaskScope{Team: team, OnlyTeam: team == rbac.DefaultTeam && !access.SeveralTeams(m.state.Access)}
	if scope.OnlyTeam {
		return scope
	}
	teams := m.state.GetAccess().GetTeams()
	i, found := access.FindTeam(teams, team)
	scope.UnownedObjects = !m.FoundedWith(rules.Scopes) && (!found || !teams[i].OwnershipRecorded)
	for _, use := range m.namesOf(run) {
		owner := m.Owner(access.Object{Kind: use.Kind, Name: use.Name}, nil).Team
		if digests := digestPattern().FindAllString(use.Value, -1); owner != "" && owner != team && len(digests) > 0 {
			scope.Shared = append(scope.Shared, &weirv1.SharedObjects{Team: owner, Digests: digests})
		}
	}
	return scope
}

// ScopeOfTask is Scope for the run of a task. It returns nil for a serving process.
func (m *Machine) ScopeOfTask(taskID string) *weirv1.TaskScope {
	id, _, _ := strings.Cut(taskID, "/")
	if o := m.lookup.runs[id]; o != nil {
		return m.Scope(o.run)
	}
	return nil
}

// namesOf returns the names that a run and its ancestors resolved when they were submitted.
func (m *Machine) namesOf(run *weirv1.Run) (uses []*weirv1.NameUse) {
	for {
		uses = append(uses, run.GetNames()...)
		parent, _, _ := strings.Cut(run.GetParent(), "/")
		o := m.lookup.runs[parent]
		if o == nil {
			return uses
		}
		run = o.run
	}
}

// RunMayUseModel reports whether a model belongs to the team of a run, is shared with it, or was shared with it when the
// run was submitted.
func (m *Machine) RunMayUseModel(runID, name string) bool {
	o := m.lookup.runs[runID]
	return o != nil && m.MayUseModel(o.run, name)
}

// MayUseModel is RunMayUseModel for a run that need not be in the state.
func (m *Machine) MayUseModel(run *weirv1.Run, name string) bool {
	if name == "" {
		return false
	}
	isModel := func(use *weirv1.NameUse) bool { return use.Kind == access.KindModel && use.Name == name }
	return slices.ContainsFunc(m.namesOf(run), isModel) || m.mayUse(access.KindModel, name, rbac.Teams{access.TeamName(run.Team)})
}

// CheckDeployedModel rejects a deploy unless its files belong to a model that the run may use. If there is no run, the
// model must be visible to m instead. The check is needed because the model setting is an ordinary value, in which a user
// can write any prefix or checkpoint.
func (m *Machine) CheckDeployedModel(runID string, config *workflow.DeployConfig) error {
	if !access.SeveralTeams(m.state.Access) || (runID == "" && (m.teams == nil || config.Training != "")) {
		return nil // The leader has looked up the training job among the caller's runs.
	}
	name := config.Model.Name
	usable := m.RunMayUseModel(runID, name) || (runID == "" && m.isNameVisible(access.KindModel, name))
	if usable && access.ModelOfPrefix(config.Model.Prefix) == name && config.Model.Point == "" && config.Training == "" {
		return nil
	}
	if config.Model.Prefix+config.Model.Point+config.Training == "" {
		return nil // It references no files, and is rejected later for that reason.
	}
	return fmt.Errorf("model %s@%d: not found; pass the output of an export step, or a name such as digits@3", name, config.Model.Version)
}
