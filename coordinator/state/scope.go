package state

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/workflow"
)

var digestPattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`[0-9a-f]{64}`) })

// Scope returns which objects a run may read: those of its team, and those of the names that other teams share with it.
// The run need not be in the state. The caller adds key prefixes and buckets.
func (m *Machine) Scope(run *weirv1.Run) *weirv1.TaskScope {
	team := teamName(run.GetTeam())
	scope := &weirv1.TaskScope{Team: team, OnlyTeam: team == rbac.DefaultTeam && !SeveralTeams(m.state.Access)}
	if scope.OnlyTeam {
		return scope
	}
	teams := m.state.GetAccess().GetTeams()
	i, found := findTeam(teams, team)
	scope.UnownedObjects = !m.FoundedWith(RuleScopes) && (!found || !teams[i].OwnershipRecorded)
	for _, use := range m.namesOf(run) {
		owner := m.Owner(Object{Kind: use.Kind, Name: use.Name}, nil).Team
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

// ModelOfPrefix returns the model whose directory in the blob store contains a prefix, or "" if the prefix is not of the
// form models/NAME/VERSION.
func ModelOfPrefix(prefix string) string {
	parts := strings.Split(prefix, "/")
	if len(parts) < 3 || parts[0] != "models" || path.Clean(prefix) != prefix {
		return ""
	}
	return parts[1]
}

// RunMayUseModel reports whether a model belongs to the team of a run, is shared with it, or was shared with it when the
// run was submitted.
func (m *Machine) RunMayUseModel(runID, name string) bool {
	o := m.lookup.runs[runID]
	if o == nil || name == "" {
		return false
	}
	isModel := func(use *weirv1.NameUse) bool { return use.Kind == KindModel && use.Name == name }
	return slices.ContainsFunc(m.namesOf(o.run), isModel) || m.mayUse(KindModel, name, rbac.Teams{teamName(o.run.Team)})
}

// CheckDeployedModel rejects a deploy whose files do not belong to a model that the run may use or, without a run, that
// is visible to m. The check is needed because the model setting is an ordinary value, in which a user can write any
// prefix or checkpoint.
func (m *Machine) CheckDeployedModel(runID string, config *workflow.DeployConfig) error {
	if !SeveralTeams(m.state.Access) || runID == "" && (m.teams == nil || config.Training != "") {
		return nil // The leader has looked up the training job among the caller's runs.
	}
	name := config.Model.Name
	usable := m.RunMayUseModel(runID, name) || runID == "" && m.isNameVisible(KindModel, name)
	if usable && ModelOfPrefix(config.Model.Prefix) == name && config.Model.Point == "" && config.Training == "" {
		return nil
	}
	if config.Model.Prefix+config.Model.Point+config.Training == "" {
		return nil // It references no files, and is rejected later for that reason.
	}
	return fmt.Errorf("model %s@%d: not found; pass the output of an export step, or a name such as digits@3", name, config.Model.Version)
}
