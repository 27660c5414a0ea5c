package coordinator

import (
	"context"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/coordinator/internal/taskscope"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/stateview"
)

// GetScope returns the scope of the calling task.
func (s *taskService) GetScope(ctx context.Context, request *weirv1.GetScopeRequest) (*weirv1.TaskScope, error) {
	l, id := leaderOf(ctx), auth.CallOf(ctx).TaskID
	var task stateview.Task
	var err error
	l.ViewAll(func(m *state.Machine) { task, err = stateview.TaskOf(m, id) })
	if err != nil {
		if !l.IsConfirmed() {
			return nil, raft.ErrNotLeader
		}
		return nil, status.Error(codes.NotFound, err.Error())
	}
	if task.Spec.Role == weirv1.Role_ROLE_SERVE {
		limits, err := l.scopeResolver().ResolveKey(ctx, id, request.GetKey())
		if err != nil {
			return nil, status.Errorf(codes.Unavailable, "look up a model for task %s: %v", id, err)
		}
		return limits, nil
	}
	limits, err := l.scopeOfTask(ctx, task)
	if err == nil && limits == nil {
		err = status.Errorf(codes.NotFound, "task %s belongs to no run", id)
	}
	return limits, err
}

func (l *leaderState) scopeResolver() taskscope.Resolver {
	return taskscope.Resolver{View: l.ViewAll, Blobs: l.Blobs(), TeamOfRun: l.runs().TeamOf}
}

// scopeOfTask returns the team data that a worker or parameter server may access, or nil for a serving process.
func (l *leaderState) scopeOfTask(ctx context.Context, task stateview.Task) (*weirv1.TaskScope, error) {
	ctx, cancel := context.WithTimeout(ctx, consensus.RPCTimeout)
	defer cancel()
	limits, err := l.scopeResolver().Resolve(ctx, task)
	if err != nil {
		return nil, status.Errorf(codes.Unavailable, "look up the inputs of task %s: %v", task.Spec.GetTaskId(), err)
	}
	if limits != nil && task.Spec.GetRole() == weirv1.Role_ROLE_WORKER {
		ownership.AddBuckets(l.Term, limits)
	}
	return limits, nil
}
