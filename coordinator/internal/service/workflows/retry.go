package workflows

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/coordinator/internal/stepcache"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/explain"
	"github.com/weir-ml/weir/state/runnames"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// RetryRun resumes a finished run. It recompiles the steps from the spec, because those in the state have their
// references replaced by the values of the first attempt.
func (h Handler) RetryRun(ctx context.Context, request *weirv1.RetryRunRequest) (*weirv1.RetryRunResponse, error) {
	c := h.newCall(ctx)
	run, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	if err := c.retention.CheckQuota(ctx, run.Team, request.GetRequestId()); err != nil {
		return nil, err
	}
	if workflow.IsJob(run) && request.GetDryRun() {
		return new(weirv1.RetryRunResponse), nil
	} else if workflow.IsJob(run) {
		return c.jobs.RetryJob(ctx, run, request)
	}
	if parent, err := c.waitingParent(ctx, run); err != nil {
		return nil, err
	} else if parent != nil && request.GetStep() == "" {
		run = parent // Retrying the parent retries this child, and then continues.
	}
	retry, err := c.planRetry(ctx, run, request)
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	codeWarnings, err := checkRetryCode(run, retry)
	if err != nil {
		return nil, err
	}
	warnings := append(c.discardWarnings(ctx, run, request, retry), codeWarnings...)
	if request.GetDryRun() {
		return &weirv1.RetryRunResponse{Warnings: warnings}, nil
	}
	if _, err := c.runs().Change(ctx, run.Id, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_Retry{Retry: retry}}); err != nil {
		return nil, err
	}
	run, err = c.runs().Reload(run.Id)
	return &weirv1.RetryRunResponse{Run: run, Warnings: warnings}, err
}

// waitingParent returns the parent of a run if that run is the only reason why the parent did not succeed, or nil.
func (c *call) waitingParent(ctx context.Context, run *weirv1.Run) (*weirv1.Run, error) {
	id, slot, ok := strings.Cut(run.Parent, "/")
	if !ok {
		return nil, nil
	}
	parent, err := c.runs().Load(ctx, id)
	if err != nil {
		return nil, err
	}
	step, _, _ := strings.Cut(slot, "/")
	if err := checkLoopRetry(parent, step); err != nil {
		return nil, err
	}
	if !workflow.OnlyMissing(parent, step, run.Id) {
		return nil, nil
	}
	return parent, nil
}

// planRetry determines which steps of a run must run again.
func (c *call) planRetry(ctx context.Context, run *weirv1.Run, request *weirv1.RetryRunRequest) (*weirv1.RunRetry, error) {
	if run.StartError != "" {
		return nil, errNeverStarted(run)
	}
	if err := checkRevisionRetry(run); err != nil {
		return nil, err
	}
	compiled, _, err := c.recompile(run)
	if err != nil {
		return nil, err
	}
	if uint32(compiled.Edition()) > run.Edition { // A stored workflow may compile to a feature that its run did not need.
		if err := c.requireEdition(ctx, "", compiled); err != nil {
			return nil, err
		}
	}
	retry := &weirv1.RunRetry{RunId: run.Id, Step: request.GetStep(), Steps: compiled.Steps()}
	if err := c.planRewind(ctx, run, request, retry); err != nil {
		return nil, err
	}
	if len(request.GetInputs())+len(request.GetSettings()) > 0 {
		if run.Parent != "" {
			return nil, errors.New("a child run gets its inputs and settings from its parent; retry the parent run")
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
			maps.Copy(other.Inputs, inputs)
			if text != run.Spec {
				other.Spec, retry.Spec, retry.SpecSha256 = text, text, cas.Digest([]byte(text))
			}
		}
		maps.Copy(other.Inputs, request.Inputs)
		if err := workflow.CheckCredentials(fmt.Sprint("spec of run ", run.Number), other.Spec, workflow.Options{Inputs: other.Inputs}); err != nil {
			return nil, err
		}
		other.Names = slices.DeleteFunc(other.Names, func(use *weirv1.NameUse) bool { // A name that is given again is resolved again.
			return runnames.IsIn(use, request.Inputs) || runnames.IsIn(use, request.Settings)
		})
		// The run gains access through its names, so they must be visible to its team, and not only to the caller.
		changed, used, err := c.forTeam(access.OwnerOfRun(run).Team).recompile(other)
		if err == nil {
			err = changed.CheckLocks(run.Code)
		}
		if err != nil {
			return nil, err
		}
		previousFiles, err := cas.New(c.Blobs()).Files(ctx, run)
		if err != nil {
			return nil, err
		}
		retry.Inputs = changed.Values()
		if workflow.NeedsApproval(run.Steps) {
			retry.Editor = auth.CallOf(ctx).User
		}
		retry.Names = stateview.NamesAfterRetry(run, used, retry.Inputs)
		keptFiles := withoutRelisted(previousFiles, retry.Inputs, request.Inputs, request.Files)
		retry.Files = mergeFiles(retry.Inputs, run.Inputs, keptFiles, request.Files)
		retry.Changed, retry.Steps = workflow.Changed(compiled, changed, previousFiles, retry.Files), changed.Steps()
		retry.Changed = append(retry.Changed, runnames.LoopsOfMoved(run, used, retry.Steps)...)
		if err := c.checkRetriedShards(ctx, run, compiled.Steps(), retry); err != nil {
			return nil, err
		}
		retry.Fresh = len(unverifiedReaders(changed, retry.Files)) > 0
		if len(request.Inputs) == 0 && !slices.ContainsFunc(slices.Collect(maps.Keys(request.Settings)), workflow.ChangesWork) {
			retry.Changed = nil // Only resources or limits changed, so successful steps stay valid.
		}
		if run.Packs {
			if retry.Files, retry.FileList, err = cas.New(c.Blobs()).PackFiles(ctx, retry.Files); err != nil {
				return nil, err
			}
		}
	}
	retried := proto.CloneOf(run)
	workflow.ForgetReplays(retried, len(retry.Changed) > 0)
	if err := workflow.Retry(retried, retry.Steps, append([]string{retry.Step}, retry.Changed...)...); err != nil {
		return nil, err
	}
	// Recomputing a lost step repeats the exports and deployments that depend on it, so the user must request it.
	lost, err := c.lostSteps(ctx, retried, run)
	if err != nil {
		return nil, err
	}
	if len(lost) > 0 {
		return nil, fmt.Errorf("step %s: its checkpoint has expired or was removed; rerun the step "+
			"with 'weir run retry %d --step %[1]s', or start a new run with 'weir submit --from-run %[2]d'", lost[0], run.Number)
	}
	return retry, nil
}

// recompile returns the workflow of a run as it was at submission, and the names that its spec resolves.
func (c *call) recompile(run *weirv1.Run) (*workflow.Workflow, []*weirv1.NameUse, error) {
	root, err := c.runs().Root(run)
	if err != nil {
		return nil, nil, err
	}
	names := &nameResolver{call: c, known: slices.Concat(run.Names, root.Names)}
	compiled, err := workflow.CompileRun(run, root, names.find)
	if err != nil {
		return nil, nil, err
	}
	return compiled, names.used, nil
}

// lostSteps returns the succeeded steps of a run that have lost an output that a waiting step needs. An output is lost if
// its checkpoint has expired or belongs to a removed run. source is the run that had the outputs.
func (c *call) lostSteps(ctx context.Context, run, source *weirv1.Run) (lost []string, err error) {
	objects := cas.New(ownership.StoreOfRun(c.Term, source))
	for _, step := range run.Steps {
		if step.State != weirv1.StepState_STEP_STATE_SUCCEEDED {
			continue
		}
		var keys []string
		for _, output := range slices.Sorted(maps.Keys(step.Outputs)) {
			if workflow.Awaited(run, step.Name, output) {
				value, _ := objects.Resolve(ctx, step.Outputs[output]) // The waiting step reports a value that it cannot read.
				keys = append(keys, stepcache.CheckpointKeyPattern.FindAllString(value, -1)...)
			}
		}
		for _, key := range keys {
			if deleted, err := c.isCheckpointGone(ctx, key); err != nil {
				return nil, err
			} else if deleted {
				lost = append(lost, step.Name)
				break
			}
		}
	}
	return lost, nil
}

func (c *call) isCheckpointGone(ctx context.Context, key string) (gone bool, err error) {
	if blob.CheckKey(key) != nil {
		return false, nil // A command wrote an invalid key, which the reading step reports.
	}
	c.View(func(m *state.Machine) {
		gone = slices.ContainsFunc(m.RemovedRuns(), func(run *weirv1.RemovedRun) bool { return strings.HasPrefix(key, "checkpoints/"+run.Id+"/") })
	})
	if gone {
		return true, nil
	}
	if _, err = blob.Stat(ctx, c.Blobs(), key); errors.Is(err, blob.ErrNotFound) {
		return true, nil
	}
	return false, err
}

// errNeverStarted rejects the retry of a run with a start error, whose steps were compiled with placeholders.
func errNeverStarted(run *weirv1.Run) error {
	return fmt.Errorf("run %d: it never started, so it cannot be retried; fix the cause, then run '%s'", run.Number, explain.TriggerCommand(run))
}
