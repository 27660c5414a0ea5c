package coordinator

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// RetryRun lets an ended run go on. Its steps come from its spec again, since those in the state have their references
// replaced by the values of the first try.
func (s *controlService) RetryRun(ctx context.Context, request *weirv1.RetryRunRequest) (*weirv1.RetryRunResponse, error) {
	t := callOf(ctx).term
	run, err := t.findRun(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	if err := t.checkStoreQuota(ctx, run.Team, request.GetRequestId()); err != nil {
		return nil, err
	}
	if workflow.IsJob(run) {
		return t.retryJob(ctx, run, request)
	}
	if parent, err := t.waitingParent(ctx, run); err != nil {
		return nil, err
	} else if parent != nil && request.GetStep() == "" {
		run = parent // Its step begins this run again, and then it goes on.
	}
	retry, err := t.planRetry(ctx, run, request)
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if _, err := t.changeRun(ctx, run.Id, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_Retry{Retry: retry}}); err != nil {
		return nil, err
	}
	run, err = t.changedRun(run.Id)
	return &weirv1.RetryRunResponse{Run: run}, err
}

// waitingParent returns the run that a run has kept from succeeding, if nothing else has.
func (t *term) waitingParent(ctx context.Context, run *weirv1.Run) (*weirv1.Run, error) {
	id, place, ok := strings.Cut(run.Parent, "/")
	if !ok {
		return nil, nil
	}
	parent, err := t.loadRun(ctx, id)
	if err != nil {
		return nil, err
	}
	step, _, _ := strings.Cut(place, "/")
	if !workflow.OnlyMissing(parent, step, run.Id) {
		return nil, nil
	}
	return parent, nil
}

// planRetry finds out which steps a run has to try again.
func (t *term) planRetry(ctx context.Context, run *weirv1.Run, request *weirv1.RetryRunRequest) (*weirv1.RunRetry, error) {
	if run.StartError != "" {
		return nil, errNeverStarted(run)
	}
	compiled, _, err := t.recompile(run)
	if err != nil {
		return nil, err
	}
	retry := &weirv1.RunRetry{RunId: run.Id, Step: request.GetStep(), Steps: compiled.Steps()}
	if len(request.GetInputs())+len(request.GetSettings()) > 0 {
		if run.Parent != "" {
			return nil, errors.New("a child run gets its inputs and settings from its parent; retry the parent run")
		}
		if !t.soonHas(t.ctx, state.RuleChildren) {
			return nil, errors.New("changing inputs or settings is not supported until all coordinators are upgraded")
		}
		other := proto.CloneOf(run)
		if other.Inputs == nil {
			other.Inputs = make(map[string]string)
		}
		if len(request.Settings) > 0 {
			text, inputs, err := workflow.WriteSettings(run.Spec, request.Settings)
			if err != nil {
				return nil, err
			}
			if maps.Copy(other.Inputs, inputs); text != run.Spec {
				sum := sha256.Sum256([]byte(text))
				other.Spec, retry.Spec, retry.SpecSha256 = text, text, hex.EncodeToString(sum[:])
			}
		}
		maps.Copy(other.Inputs, request.Inputs)
		// The run gains access through its names, so they must be visible to its team, and not only to the caller.
		changed, used, err := t.within(state.OwnerOfRun(run).Team).recompile(other)
		if err != nil {
			return nil, err
		}
		before, err := cas.In(t.blobs).Files(ctx, run)
		if err != nil {
			return nil, err
		}
		retry.Inputs = changed.Values()
		if t.has(state.RuleScopes) {
			retry.Names = state.NamesAfterRetry(run, used, retry.Inputs)
		}
		retry.Files = filesOf(retry.Inputs, run.Inputs, before, request.Files)
		retry.Changed, retry.Steps = workflow.Changed(compiled, changed, before, retry.Files), changed.Steps()
		retry.Fresh = t.has(state.RuleFlow) && len(unverifiedReaders(changed, retry.Files)) > 0
		if len(request.Inputs) == 0 && !slices.ContainsFunc(slices.Collect(maps.Keys(request.Settings)), workflow.ChangesWork) {
			retry.Changed = nil // Steps that succeeded have had enough memory and time.
		}
		if run.Packs {
			if retry.Files, retry.FileList, err = cas.In(t.blobs).PackFiles(ctx, retry.Files); err != nil {
				return nil, err
			}
		}
	}
	retried := proto.CloneOf(run)
	if err := workflow.Retry(retried, retry.Steps, append([]string{retry.Step}, retry.Changed...)...); err != nil {
		return nil, err
	}
	// Computing a lost step again repeats the exports and deployments that depend on it, so the user has to ask for that.
	lost, err := t.lostSteps(ctx, retried, run)
	if err != nil {
		return nil, err
	}
	if len(lost) > 0 {
		return nil, fmt.Errorf("step %s: its checkpoint has expired or was removed with its run; rerun the step "+"with 'weir run retry %d --step %[1]s', or start a new run with 'weir submit --from-run %[2]d'", lost[0], run.Number)
	}
	return retry, nil
}

// recompile returns the workflow of a run as it was when it began, and the names that its spec resolves.
func (t *term) recompile(run *weirv1.Run) (*workflow.Workflow, []*weirv1.NameUse, error) {
	origin, err := t.origin(run)
	if err != nil {
		return nil, nil, err
	}
	names := &names{t: t, known: slices.Concat(run.Names, origin.Names)}
	compiled, err := workflow.CompileRun(run, origin, names.find)
	if err != nil {
		return nil, nil, err
	}
	return compiled, names.used, t.withoutNews(&weirv1.Run{Steps: compiled.Steps()})
}
