package coordinator

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"path"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/coordinator/internal/taskscope"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/scope"
	"github.com/weir-ml/weir/internal/state/stateview"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// This file limits a task to its run: in the blob store, and in what it reports. The token of a task in a pod is within
// reach of user code, so its reports may be forged (EN5).

// GetScope returns the scope of the calling worker or parameter server.
func (s *taskService) GetScope(ctx context.Context, _ *weirv1.GetScopeRequest) (*weirv1.TaskScope, error) {
	l, id := leaderOf(ctx), auth.CallOf(ctx).TaskID
	var task stateview.Task
	var err error
	l.ViewAll(func(m *state.Machine) { task, err = stateview.TaskOf(m, id) })
	if err != nil {
		return nil, status.Error(codes.NotFound, err.Error())
	}
	limits, err := l.scopeOfTask(ctx, task)
	if err == nil && limits == nil {
		err = status.Errorf(codes.NotFound, "task %s belongs to no run", id)
	}
	return limits, err
}

// scopeOfTask returns the team data that a worker or parameter server may access, or nil for a serving process.
func (l *leaderState) scopeOfTask(ctx context.Context, task stateview.Task) (*weirv1.TaskScope, error) {
	ctx, cancel := context.WithTimeout(ctx, consensus.RPCTimeout)
	defer cancel()
	limits, err := taskscope.Resolver{View: l.ViewAll, Blobs: l.Blobs(), TeamOfRun: l.runs().TeamOf}.Resolve(ctx, task)
	if err != nil {
		return nil, status.Errorf(codes.Unavailable, "look up the inputs of task %s: %v", task.Spec.GetTaskId(), err)
	}
	if limits != nil && task.Spec.GetRole() == weirv1.Role_ROLE_WORKER {
		ownership.AddBuckets(l.Term, limits)
	}
	return limits, nil
}

// isConfined reports whether the task reaches the store through a proxy, which records the ownership of what it stores.
func (c *taskSession) isConfined() (confined bool) {
	c.ViewAll(func(m *state.Machine) {
		confined = c.sent.Spec == nil || m.Node(c.sent.Node).GetEngine() == "kubernetes"
	})
	return confined
}

// checkTraining rejects a report about the training job of another run.
func checkTraining(taskID string, report *weirv1.TaskReport) error {
	training := cmp.Or(report.GetPart().GetTraining(), report.GetDigest().GetTraining(), report.GetDamage().GetTraining(), report.GetCopy().GetTraining())
	if run, _, _ := strings.Cut(taskID, "/"); training != "" && !strings.HasPrefix(training, run+"/") {
		return status.Errorf(codes.PermissionDenied, "task %s does not belong to training job %q", taskID, training)
	}
	return nil
}

// checkExport rejects the outputs of an export step if they would register files that the task may not read.
func checkExport(spec *weirv1.TaskSpec, outputs map[string]string) error {
	if !workflow.TraitsOf(spec.GetOperator()).Exports {
		return nil
	}
	var exported model.Exported
	_ = json.Unmarshal([]byte(outputs["model"]), &exported) // The state machine rejects an invalid value.
	if exported.Prefix != "" && !scope.MayRead(spec.GetScope(), path.Join(exported.Prefix, model.DescriptionFile)) {
		return fmt.Errorf("model %s: not found", exported.Prefix)
	}
	return nil
}
