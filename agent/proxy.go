package agent

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/weir-ml/weir/agent/internal/dispatch"
	"github.com/weir-ml/weir/agent/internal/taskspec"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint/tablestore"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/blob/proxy"
	"github.com/weir-ml/weir/internal/security/scope"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/series/usage"
	"github.com/weir-ml/weir/serve/feedback"
	"github.com/weir-ml/weir/serve/route"
)

// ProxySettings are what `weir task proxy` needs in addition to the task's order. They contain the store's credentials.
type ProxySettings struct {
	Storage string `json:"storage"`
	// Environment has the agent's variables for the cloud SDKs. The proxy's own variables take precedence.
	Environment []string `json:"environment,omitempty"`
	// SpoolBytes limits the disk space for uploads in progress; 0 means no limit. Only the proxy's container knows it.
	SpoolBytes int64 `json:"-"`
}

// ScopeFunc requests the scope of a task from the leader. key is as in weirv1.GetScopeRequest.
type ScopeFunc func(ctx context.Context, spec *weirv1.TaskSpec, key string) (*weirv1.TaskScope, error)

// NewProxy returns the store proxy of a task (EN5). The proxy serves only the parts of the store that the task and its
// runner need.
func NewProxy(ctx context.Context, order Order, store blob.Store, settings ProxySettings, getScope ScopeFunc) (http.Handler, error) {
	spec, err := order.TaskSpec()
	if err != nil {
		return nil, err
	}
	id := spec.GetTaskId()
	statuses := dispatch.StatusPrefix(order.Settings.Reports, id)
	if _, err := store.List(ctx, statuses); err != nil { // Without the store, the runner could not report this error.
		return nil, err
	}
	var confined scope.Confined
	switch role := spec.GetRole(); {
	case role == weirv1.Role_ROLE_SERVE && spec.Scope == nil: // The process loads the models of all teams, and logs their requests.
		spec.Scope = &weirv1.TaskScope{OnlyTeam: true, Readable: []string{"models/", "trainings/", "checkpoints/", tablestore.Root}}
		confined.WriteOnly = []string{"requests/", "trials/"}
	case role == weirv1.Role_ROLE_SERVE: // The model versions change while the process runs (DI3).
		deployment := strings.Split(id, "/")[1]
		confined.WriteOnly = []string{route.RequestLogDir(deployment) + "/", feedback.Dir(feedback.DeploymentID(deployment))}
		confined.Lookup = func(ctx context.Context, key string) (*weirv1.TaskScope, error) { return getScope(ctx, spec, key) }
	case role == weirv1.Role_ROLE_COMMAND:
		if spec.Scope == nil {
			return nil, errors.New("the leader sent no scope for the task")
		}
		spec.Scope.Writable = []string{taskspec.CheckpointsPrefix(id), series.Prefix(taskspec.RunID(id))}
		if saved := spec.GetSaved(); len(saved) > 0 { // The checkpoint of a fork may belong to its parent.
			spec.Scope.Readable = append(spec.Scope.Readable, "checkpoints/"+saved[0].GetTraining()+"/")
		}
	default:
		if spec.Scope, err = getScope(ctx, spec, ""); err != nil {
			return nil, fmt.Errorf("get the task's scope from the leader: %w", err)
		}
	}
	spec.Scope.Writable = append(spec.Scope.Writable, statuses, "logs/"+id+"/", usage.TaskPrefix+id)

	scoped := scope.ForTask(store, spec)
	scoped.Allow(spec.GetJob().GetSpec().GetScriptDigest())
	scoped.Allow(spec.GetJob().GetSpec().GetEnvironmentDigest())
	// This makes the files of a stored list readable. The task reports a missing or damaged object itself.
	if err := scoped.ResolveTask(ctx, spec); err != nil && !cas.IsPermanent(err) {
		return nil, err
	}
	confined.Store = scoped
	return proxy.Handler(confined, scope.Buckets(spec.Scope, settings.Storage), settings.SpoolBytes), nil
}
