package access

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
)

// Kinds of named objects. Each kind has its own namespace.
const (
	KindModel    = "model"
	KindData     = "data"
	KindWorkflow = "workflow"
)

// Kinds of team-owned objects, in addition to KindModel, KindData and KindWorkflow.
const (
	KindRun        = "run"
	KindDeployment = "deployment"
	KindSchedule   = "schedule"
)

// KindNouns holds the word for each kind in messages.
var KindNouns = map[string]string{KindModel: "model", KindData: "data set", KindWorkflow: "workflow"}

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
	creates := func(kind, name string) {
		objects = append(objects, Object{Kind: kind, Name: name, Create: true})
	}
	switch command := entry.GetCommand().(type) {
	case *weirv1.Entry_Submit:
		if parent, _, _ := strings.Cut(command.Submit.GetParent(), "/"); parent != "" {
			changes(KindRun, parent)
		}
	case *weirv1.Entry_Cancel:
		changes(KindRun, command.Cancel)
	case *weirv1.Entry_RemoveCheckpoints:
		changes(KindRun, command.RemoveCheckpoints)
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
			var config workflow.DeployConfig
			if json.Unmarshal([]byte(d.GetConfig()), &config) == nil {
				creates(KindDeployment, cmp.Or(config.Name, config.Model.Name))
			}
		}
	case *weirv1.Entry_AddVersion:
		creates(command.AddVersion.GetKind(), command.AddVersion.GetName())
	case *weirv1.Entry_RemoveVersion:
		request := command.RemoveVersion
		objects = append(objects, Object{Kind: request.GetKind(), Name: request.GetName(), Version: request.GetVersion()})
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

// OwnerOfRun returns the owner of a run, which need not be in the state.
func OwnerOfRun(run *weirv1.Run) Owner { return Owner{Team: TeamName(run.Team), User: run.User} }

// TeamName returns the effective name of a team. Objects that predate teams belong to the default team.
func TeamName(team string) string { return cmp.Or(team, rbac.DefaultTeam) }

// ModelOfPrefix returns the model whose directory in the blob store contains a prefix, or "" if the prefix is not of the
// form models/NAME/VERSION.
func ModelOfPrefix(prefix string) string {
	parts := strings.Split(prefix, "/")
	if len(parts) < 3 || parts[0] != "models" || path.Clean(prefix) != prefix {
		return ""
	}
	return parts[1]
}

// CrossTeamError returns the error for an attempt to modify another team's object. It reads like ErrNotFound, so that
// it reveals nothing, unless the attempt would create the object.
func CrossTeamError(object Object) error {
	switch {
	case object.Create:
		return fmt.Errorf("%w: %s", rules.ErrInvalid, NameTaken(object))
	case object.Version > 0:
		return fmt.Errorf("%w: %s %s@%d", rules.ErrNotFound, KindNouns[object.Kind], object.Name, object.Version)
	case KindNouns[object.Kind] != "":
		return fmt.Errorf("%w: there is no %s %q", rules.ErrNotFound, KindNouns[object.Kind], object.Name)
	}
	return fmt.Errorf("%w: %s %q", rules.ErrNotFound, object.Kind, object.Name)
}

// NameTaken returns the message for a name that belongs to another team.
func NameTaken(object Object) string {
	return fmt.Sprintf("the name %s is taken: another team has a %s that is called so", object.Name, cmp.Or(KindNouns[object.Kind], object.Kind))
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
func (e *UnknownTeamError) Unwrap() error { return rules.ErrNotFound }
