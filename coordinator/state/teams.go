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

// Runs, deployments, schedules and names belong to teams. A name is that of the first team that uses it. An entry that is made for a team
// changes nothing of another one: for it, what others have does not exist, and their names are taken.

// teamName returns the name of a team as people see it: what is older than teams belongs to the first one.
func teamName(team string) string { return cmp.Or(team, rbac.DefaultTeam) }

// Kinds of what belongs to a team, besides those of names.
const (
	KindRun        = "run"
	KindDeployment = "deployment"
	KindSchedule   = "schedule"
)

// Thing is something that belongs to a team.
type Thing struct {
	Kind string
	// Name is the id of a run.
	Name string
	// Made is set if an entry makes the thing where there is none.
	Made bool
	// Version is set if the entry names one.
	Version uint64
}

// Things returns what an entry changes that belongs to teams.
func Things(entry *weirv1.Entry) (things []Thing) {
	changes := func(kind, name string) { things = append(things, Thing{Kind: kind, Name: name}) }
	makes := func(kind, name string) { things = append(things, Thing{Kind: kind, Name: name, Made: true}) }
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
	case *weirv1.Entry_Scale:
		changes(KindRun, command.Scale.GetRunId())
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
			var w wish
			if json.Unmarshal([]byte(d.GetConfig()), &w.config) == nil {
				makes(KindDeployment, w.name())
			}
		}
	case *weirv1.Entry_AddVersion:
		makes(command.AddVersion.GetKind(), command.AddVersion.GetName())
	case *weirv1.Entry_RemoveVersion:
		things = append(things, Thing{Kind: command.RemoveVersion.GetKind(), Name: command.RemoveVersion.GetName(), Version: command.RemoveVersion.GetVersion()})
	case *weirv1.Entry_SetAlias:
		changes(command.SetAlias.GetKind(), command.SetAlias.GetName())
	case *weirv1.Entry_ShareName:
		changes(command.ShareName.GetKind(), command.ShareName.GetName())
	case *weirv1.Entry_PutSchedule:
		makes(KindSchedule, command.PutSchedule.GetName())
	case *weirv1.Entry_ChangeSchedule:
		changes(KindSchedule, command.ChangeSchedule.GetName())
	}
	return things
}

// Owner is who has something. It has no team if the thing does not exist.
type Owner struct {
	Team string
	// User is the person who has begun a run or a schedule.
	User string
}

// Owner returns who has something that an entry names. A run that comes back with the entry counts as well.
func (m *Machine) Owner(of Thing, entry *weirv1.Entry) Owner {
	switch of.Kind {
	case KindRun:
		var run *weirv1.Run
		if o := m.lookup.runs[of.Name]; o != nil {
			run = o.run
		}
		for _, returning := range entry.GetReturning() {
			if back := returning.GetRecord().GetRun(); run == nil && back.GetId() == of.Name {
				run = back
			}
		}
		if run != nil {
			return Owner{teamName(run.Team), run.User}
		}
	case KindDeployment:
		if o := m.lookup.deployments[of.Name]; o != nil {
			return Owner{Team: teamName(o.deployment.Team)}
		}
	case KindSchedule:
		if s := m.schedule(of.Name); s != nil {
			return Owner{teamName(s.Team), s.User}
		}
	default:
		base := m.base(of.Kind, of.Name)
		if base != nil || of.Kind == KindModel && len(m.lookup.models[of.Name]) > 0 {
			return Owner{Team: teamName(base.GetTeam())}
		}
	}
	return Owner{}
}

// checkTeam refuses an entry that would change what another team has than the one for which it is made.
func (c change) checkTeam(entry *weirv1.Entry) error {
	if entry.GetTeam() == "" || !c.Has(RuleTeams) {
		return nil
	}
	for _, thing := range Things(entry) {
		if err := c.belongs(thing, entry.Team); err != nil {
			return err
		}
	}
	return nil
}

// belongs returns an error if something belongs to another team than this one.
func (m *Machine) belongs(thing Thing, team string) error {
	if owner := m.Owner(thing, nil).Team; owner == "" || owner == team {
		return nil
	}
	return Foreign(thing)
}

// Foreign refuses to change what another team has: in the words for what does not exist, or since its name is taken.
func Foreign(thing Thing) error {
	switch {
	case thing.Made:
		return fmt.Errorf("%w: %s", ErrInvalid, Taken(thing))
	case thing.Version > 0:
		return fmt.Errorf("%w: %s %s@%d", ErrNotFound, nouns[thing.Kind], thing.Name, thing.Version)
	case nouns[thing.Kind] != "":
		return fmt.Errorf("%w: there is no %s %q", ErrNotFound, nouns[thing.Kind], thing.Name)
	}
	return fmt.Errorf("%w: %s %q", ErrNotFound, thing.Kind, thing.Name)
}

// Taken says that a name is that of another team.
func Taken(thing Thing) string {
	return fmt.Sprintf("the name %s is taken: another team has a %s that is called so", thing.Name, cmp.Or(nouns[thing.Kind], thing.Kind))
}

// shareName lets another team use a name, or ends that.
func (c change) shareName(request *weirv1.ShareNameRequest) error {
	kind, name := request.GetKind(), request.GetName()
	if nouns[kind] == "" || request.GetTeam() == "" {
		return fmt.Errorf("%w: cannot share %q with team %q", ErrInvalid, kind, request.GetTeam())
	}
	if c.Owner(Thing{Kind: kind, Name: name}, nil).Team == "" {
		return fmt.Errorf("%w: there is no %s %q", ErrNotFound, nouns[kind], name)
	}
	base := c.needBase(kind, name)
	i, found := slices.BinarySearch(base.SharedWith, request.Team)
	switch {
	case request.Ended && found:
		base.SharedWith = slices.Delete(base.SharedWith, i, i+1)
	case !request.Ended && !found && request.Team != teamName(base.Team):
		base.SharedWith = slices.Insert(base.SharedWith, i, request.Team)
	}
	c.lookup.rename(kind, name)
	return nil
}

// claim gives a new thing of a run, or of whoever the entry is made for, to their team. It refuses the name of something that another
// team has.
func (c change) claim(kind, name string, run *weirv1.Run) (team string, err error) {
	if !c.Has(RuleTeams) {
		return "", nil
	}
	if team = c.team; run != nil {
		team = teamName(run.Team)
	}
	if team == "" { // The coordinators change what there is, whoever has it.
		return "", nil
	}
	if kind == KindDeployment && c.Has(RuleScopes) && c.lookup.deployments[name] == nil && !c.mayUse(KindModel, name, rbac.Teams{team}) {
		// Gateways serve models and deployments under the same path, so the deployment would hide that team's model.
		if err := c.belongs(Thing{Kind: KindModel, Name: name, Made: true}, team); err != nil {
			return "", err
		}
	}
	return team, c.belongs(Thing{Kind: kind, Name: name, Made: true}, team)
}

// Claims refuses a run with steps that would use names of other teams, before it does any work.
func (m *Machine) Claims(steps []*weirv1.Step, team string) error {
	for _, step := range steps {
		thing := Thing{Made: true}
		switch traits := workflow.TraitsOf(step.Operator); {
		case traits.Deploys:
			thing.Kind = KindDeployment
		case traits.Exports:
			thing.Kind = KindModel
		default:
			continue
		}
		// Other settings may still be expressions.
		var config struct{ Name string }
		if json.Unmarshal([]byte(step.Config), &config) != nil || config.Name == "" {
			continue
		}
		thing.Name = config.Name
		if m.belongs(thing, team) != nil {
			return fmt.Errorf("step %s: %s", step.Name, Taken(thing))
		}
	}
	return nil
}

// teamOf returns the team of a new run: that of the run or the schedule that starts it, or else the one for which the entry is made.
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

// reaches reports whether a schedule may know of an occurrence. cause is the run that brought it about, or nil.
func (c change) reaches(o occurrence, cause *weirv1.Run, s *weirv1.Schedule) bool {
	team := rbac.Teams{teamName(s.Team)}
	if o.kind == kindRun {
		return team.Has(cause.GetTeam())
	}
	return c.mayUse(o.kind, o.name, team)
}

// teamOfServer returns the team whose work the reasons of a serving process may name; empty for one that several teams share.
func (m *Machine) teamOfServer(d *weirv1.Deployment) string {
	if isPool(d) && SeveralTeams(m.state.Access) {
		return ""
	}
	return teamName(d.Team)
}
