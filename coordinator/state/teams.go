package state

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/workflow"
)

// Runs, deployments, schedules and names belong to teams. A name belongs to the first team that uses it. An entry
// proposed for one team cannot modify the objects of another: they appear not to exist, except that their names are
// taken.

// teamName returns the effective name of a team. Objects that predate teams belong to the default team.
func teamName(team string) string { return cmp.Or(team, rbac.DefaultTeam) }

// Kinds of team-owned objects, in addition to KindModel, KindData and KindWorkflow.
const (
	KindRun        = "run"
	KindDeployment = "deployment"
	KindSchedule   = "schedule"
)

// Object identifies something that belongs to a team.
type Object struct {
	Kind string
	// Name is the object's name, or the id of a run.
	Name string
	// Create is set if the entry creates the object when it does not exist.
	Create bool
	// Version is set if the entry refers to a specific version.
	Version uint64
}

// Objects returns the team-owned objects that an entry modifies.
func Objects(entry *weirv1.Entry) (objects []Object) {
	changes := func(kind, name string) { objects = append(objects, Object{Kind: kind, Name: name}) }
	creates := func(kind, name string) { objects = append(objects, Object{Kind: kind, Name: name, Create: true}) }
	switch command := entry.GetCommand().(type) {
	case *weirv1.Entry_Submit:
		if parent, _, _ := strings.Cut(command.Submit.GetParent(), "/"); parent != "" {
			changes(KindRun, parent)
		}
	case *weirv1.Entry_Cancel:
		changes(KindRun, command.Cancel)
	case *weirv1.Entry_ChangeJobs:
		for _, target := range command.ChangeJobs.GetTargets() {
			changes(KindRun, target.GetRunId())
		}
	case *weirv1.Entry_Retry:
		changes(KindRun, command.Retry.GetRunId())
	case *weirv1.Entry_DecideApproval:
		changes(KindRun, command.DecideApproval.GetRunId())
	case *weirv1.Entry_Scale:
		changes(KindRun, command.Scale.GetRunId())
	case *weirv1.Entry_EndStream:
		changes(KindRun, command.EndStream.GetRunId())
	case *weirv1.Entry_SetPriority:
		changes(KindRun, command.SetPriority.GetRun())
	case *weirv1.Entry_Labels:
		changes(KindRun, command.Labels.GetRunId())
	case *weirv1.Entry_LogRun:
		changes(KindRun, command.LogRun.GetRunId())
		if parent, _, _ := strings.Cut(command.LogRun.GetParent(), "/"); parent != "" {
			changes(KindRun, parent)
		}
	case *weirv1.Entry_DeleteDeployment:
		changes(KindDeployment, command.DeleteDeployment)
	case *weirv1.Entry_ChangeDeployments:
		for _, request := range command.ChangeDeployments.GetChanges() {
			changes(KindDeployment, request.GetName())
		}
	case *weirv1.Entry_ScaleDeployments:
		for _, scale := range command.ScaleDeployments.GetScales() {
			changes(KindDeployment, scale.GetDeployment())
		}
	case *weirv1.Entry_Deploys:
		for _, d := range command.Deploys.GetDeployments() {
			var req deployRequest
			if json.Unmarshal([]byte(d.GetConfig()), &req.config) == nil {
				creates(KindDeployment, req.name())
			}
		}
	case *weirv1.Entry_AddVersion:
		creates(command.AddVersion.GetKind(), command.AddVersion.GetName())
	case *weirv1.Entry_RemoveVersion:
		objects = append(objects, Object{Kind: command.RemoveVersion.GetKind(), Name: command.RemoveVersion.GetName(), Version: command.RemoveVersion.GetVersion()})
	case *weirv1.Entry_SetAlias:
		changes(command.SetAlias.GetKind(), command.SetAlias.GetName())
	case *weirv1.Entry_ShareName:
		changes(command.ShareName.GetKind(), command.ShareName.GetName())
	case *weirv1.Entry_PutSchedule:
		creates(KindSchedule, command.PutSchedule.GetName())
	case *weirv1.Entry_ChangeSchedule:
		changes(KindSchedule, command.ChangeSchedule.GetName())
	case *weirv1.Entry_ChangeBackfill:
		changes(KindSchedule, command.ChangeBackfill.GetSchedule())
	}
	return objects
}

// Owner identifies the owner of an object. Team is empty if the object does not exist.
type Owner struct {
	Team string
	// User is the user who created a run or schedule.
	User string
}

// Owner returns the owner of an object. It also finds an archived run that entry restores. entry may be nil.
func (m *Machine) Owner(object Object, entry *weirv1.Entry) Owner {
	switch object.Kind {
	case KindRun:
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
			return Owner{teamName(run.Team), run.User}
		}
	case KindDeployment:
		if o := m.lookup.deployments[object.Name]; o != nil {
			return Owner{Team: teamName(o.deployment.Team)}
		}
	case KindSchedule:
		if s := m.schedule(object.Name); s != nil {
			return Owner{teamName(s.Team), s.User}
		}
	default:
		base := m.nameRecord(object.Kind, object.Name)
		if base != nil || object.Kind == KindModel && len(m.lookup.models[object.Name]) > 0 {
			return Owner{Team: teamName(base.GetTeam())}
		}
	}
	return Owner{}
}

// checkTeam rejects an entry that would modify an object of a team other than the entry's.
func (c change) checkTeam(entry *weirv1.Entry) error {
	if entry.GetTeam() == "" || !c.Has(RuleTeams) {
		return nil
	}
	for _, object := range Objects(entry) {
		if err := c.checkOwner(object, entry.Team); err != nil {
			return err
		}
	}
	return nil
}

// checkOwner returns an error if an object belongs to a team other than team.
func (m *Machine) checkOwner(object Object, team string) error {
	if owner := m.Owner(object, nil).Team; owner == "" || owner == team {
		return nil
	}
	return CrossTeamError(object)
}

// CrossTeamError returns the error for an attempt to modify another team's object. It reads like ErrNotFound, so that
// it reveals nothing, unless the attempt would create the object.
func CrossTeamError(object Object) error {
	switch {
	case object.Create:
		return fmt.Errorf("%w: %s", ErrInvalid, NameTaken(object))
	case object.Version > 0:
		return fmt.Errorf("%w: %s %s@%d", ErrNotFound, kindNouns[object.Kind], object.Name, object.Version)
	case kindNouns[object.Kind] != "":
		return fmt.Errorf("%w: there is no %s %q", ErrNotFound, kindNouns[object.Kind], object.Name)
	}
	return fmt.Errorf("%w: %s %q", ErrNotFound, object.Kind, object.Name)
}

// NameTaken returns the message for a name that belongs to another team.
func NameTaken(object Object) string {
	return fmt.Sprintf("the name %s is taken: another team has a %s that is called so", object.Name, cmp.Or(kindNouns[object.Kind], object.Kind))
}

// shareName shares a name with another team, or revokes the share.
func (c change) shareName(request *weirv1.ShareNameRequest) error {
	kind, name := request.GetKind(), request.GetName()
	if kindNouns[kind] == "" || request.GetTeam() == "" {
		return fmt.Errorf("%w: cannot share %q with team %q", ErrInvalid, kind, request.GetTeam())
	}
	if c.Owner(Object{Kind: kind, Name: name}, nil).Team == "" {
		return fmt.Errorf("%w: there is no %s %q", ErrNotFound, kindNouns[kind], name)
	}
	base := c.ensureBase(kind, name)
	i, found := slices.BinarySearch(base.SharedWith, request.Team)
	switch {
	case request.Ended && found:
		base.SharedWith = slices.Delete(base.SharedWith, i, i+1)
	case !request.Ended && !found && request.Team != teamName(base.Team):
		base.SharedWith = slices.Insert(base.SharedWith, i, request.Team)
	}
	c.lookup.markNameChanged(kind, name)
	return nil
}

// teamForNewObject returns the team that will own a new object: that of run, or that of the entry if run is nil. It
// fails if another team owns the name.
func (c change) teamForNewObject(kind, name string, run *weirv1.Run) (team string, err error) {
	if !c.Has(RuleTeams) {
		return "", nil
	}
	if team = c.team; run != nil {
		team = teamName(run.Team)
	}
	if team == "" { // The coordinators' own entries may modify any team's objects.
		return "", nil
	}
	if kind == KindDeployment && c.Has(RuleScopes) && c.lookup.deployments[name] == nil && !c.mayUse(KindModel, name, rbac.Teams{team}) {
		// Gateways serve models and deployments under the same path, so the deployment would hide that team's model.
		if err := c.checkOwner(Object{Kind: KindModel, Name: name, Create: true}, team); err != nil {
			return "", err
		}
	}
	return team, c.checkOwner(Object{Kind: kind, Name: name, Create: true}, team)
}

// CheckClaims returns an error if steps would deploy or export under another team's name, so that the run is rejected
// before it does any work.
func (m *Machine) CheckClaims(steps []*weirv1.Step, team string) error {
	for _, step := range steps {
		object := Object{Create: true}
		switch traits := workflow.TraitsOf(step.Operator); {
		case traits.Deploys:
			object.Kind = KindDeployment
		case traits.Exports:
			object.Kind = KindModel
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
			return fmt.Errorf("step %s: %s", step.Name, NameTaken(object))
		}
	}
	return nil
}

// teamOf returns the team of a new run: that of its parent run or its schedule, or else that of the entry.
func (c change) teamOf(run *weirv1.Run) string {
	if !c.Has(RuleTeams) {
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
func (c change) isTriggerVisible(o trigger, cause *weirv1.Run, s *weirv1.Schedule) bool {
	team := rbac.Teams{teamName(s.Team)}
	if o.kind == kindRun {
		return team.Has(cause.GetTeam())
	}
	return c.mayUse(o.kind, o.name, team)
}

// teamOfServer returns the team whose work may be named in the wait reasons of a serving process, or "" if several
// teams share the process.
func (m *Machine) teamOfServer(d *weirv1.Deployment) string {
	if isPool(d) && SeveralTeams(m.state.Access) {
		return ""
	}
	return teamName(d.Team)
}

// NearestTeam returns the team that a mistyped name most likely means, among those that the caller may see, or "".
func (m *Machine) NearestTeam(name string, caller rbac.Caller) string {
	var visible []string
	for _, team := range m.Teams() {
		if team.Name != rbac.Cluster && caller.CanView(team.Name) {
			visible = append(visible, team.Name)
		}
	}
	return workflow.Closest(name, visible)
}

// UnknownTeamError is the ErrNotFound for a team.
type UnknownTeamError struct {
	Name string
	// Nearest is a similar name, or empty. Transitions leave it empty, because it depends on what the caller may see.
	Nearest string
}

func (e *UnknownTeamError) Error() string {
	hint := ""
	if e.Nearest != "" {
		hint = fmt.Sprintf(" (did you mean %q?)", e.Nearest)
	}
	return fmt.Sprintf("team %q does not exist%s; 'weir team ls' lists the teams, and 'weir team add %s' creates it", e.Name, hint, e.Name)
}

// Unwrap returns ErrNotFound.
func (e *UnknownTeamError) Unwrap() error { return ErrNotFound }
