package taskscope

import (
	"context"
	"path"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint/tablestore"
	"github.com/weir-ml/weir/model/private"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/deploy"
)

const trainings = "trainings/"

// ResolveKey finds the model version or run to which a key belongs, and returns the part of it that a deployment's
// process may read (DI3). The scope is empty if the process may read nothing. Any error is temporary.
func (r Resolver) ResolveKey(ctx context.Context, taskID, key string) (*weirv1.TaskScope, error) {
	var scope *weirv1.TaskScope
	r.View(func(m *state.Machine) { scope = m.ScopeOfReplica(taskID) })
	parts := strings.Split(key, "/")
	if scope == nil || len(parts) < 3 || parts[1] == "" {
		return new(weirv1.TaskScope), nil
	}
	switch root := parts[0] + "/"; root {
	case checkpointsPrefix, trainings: // The next part is the id or the number of a run.
		team, err := r.TeamOfRun(ctx, parts[1])
		if team == scope.Team {
			scope.Readable = []string{root + parts[1] + "/"}
		}
		return scope, err
	case tablestore.Root: // The next part is a team.
		if parts[1] == scope.Team {
			scope.Readable = []string{tablestore.TeamPrefix(scope.Team)}
		}
	case models:
		prefix := path.Join(parts[:3]...)
		if version, isPrivate := private.ModelOf(prefix); isPrivate {
			prefix = version
		}
		var usable bool
		r.View(func(m *state.Machine) { usable = mayServe(m, taskID, prefix) })
		if usable {
			return scope, scopeBuilder{Resolver: r, scope: scope}.allowVersion(ctx, prefix)
		}
	}
	return scope, nil
}

// mayServe reports whether the deployment of a task may load an exported version. A deployment keeps access to the
// versions that it has deployed, even after their owner has stopped sharing them.
func mayServe(m *state.Machine, taskID, prefix string) bool {
	o, err := m.FindTask(taskID)
	if err != nil {
		return false
	}
	if slices.ContainsFunc(deploy.VersionsOf(o.Deployment), func(v *weirv1.ServedVersion) bool { return v.GetPrefix() == prefix }) {
		return true
	}
	name := access.ModelOfPrefix(prefix)
	isRegistered := slices.ContainsFunc(m.ModelVersions(name), func(v *weirv1.ModelVersion) bool { return v.Prefix == prefix })
	return isRegistered && m.MayUseModel(&weirv1.Run{Team: o.Deployment.Team}, name)
}
