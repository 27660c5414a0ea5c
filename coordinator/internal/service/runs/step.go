package runs

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/job/journal"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// maxCheckpointBlobBytes bounds one blob of a command's checkpoint: a chunk or a manifest.
const maxCheckpointBlobBytes = 256 << 20

// ReadStep streams the spec of a step, or content that its processes could read.
func (h Handler) ReadStep(request *weirv1.ReadStepRequest, stream weirv1.Control_ReadStepServer) error {
	content, err := h.newCall(stream.Context()).openStep(stream.Context(), request)
	if errors.Is(err, blob.ErrNotFound) {
		return status.Error(codes.NotFound, err.Error())
	} else if err != nil {
		return err
	}
	for {
		chunk, err := io.ReadAll(io.LimitReader(content, fileChunkBytes))
		if err != nil || len(chunk) == 0 {
			return err
		}
		if err := stream.Send(&weirv1.ReadStepResponse{Content: chunk}); err != nil {
			return err
		}
	}
}

func (c *call) openStep(ctx context.Context, request *weirv1.ReadStepRequest) (io.Reader, error) {
	run, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	if err := auth.CallOf(ctx).Caller.Require(rbac.Submitter, access.TeamName(run.Team)); err != nil {
		return nil, status.Error(codes.PermissionDenied, err.Error())
	}
	step, err := debuggableStep(run, request.GetStep())
	if err != nil {
		return nil, err
	}
	if key := request.GetCheckpointKey(); key != "" {
		if blob.CheckKey(key) != nil || !strings.HasPrefix(key, "checkpoints/"+run.Id+"/"+step.Name+"/") {
			return nil, status.Errorf(codes.InvalidArgument, "%q is not part of a checkpoint of step %s", key, step.Name)
		}
		content, err := c.Blobs().Get(ctx, key, maxCheckpointBlobBytes)
		return bytes.NewReader(content), err
	}
	store := ownership.StoreOfRun(c.Term, run)
	store.Allow(run.GetFileList().GetDigest())
	for _, code := range run.Code {
		store.Allow(code.GetContent().GetDigest())
	}
	digest := request.GetDigest()
	if digest != "" && cas.CheckDigest(digest) != nil {
		return nil, status.Errorf(codes.InvalidArgument, "invalid digest %q", digest)
	}
	if digest != "" && store.CheckRead(ctx, digest) == nil { // Most files need no lookup in the file list, which may be long.
		return cas.New(store).Open(ctx, digest)
	}
	spec := stateview.StepSpec(run, step)
	if err := store.ResolveTask(ctx, spec); err != nil {
		return nil, err
	}
	if digest != "" {
		return cas.New(store).Open(ctx, digest)
	}
	spec.Resources = step.Groups[0].Resources // The number of threads affects the result of a reproducible command.
	if before := request.GetBefore(); before > 0 {
		if spec.Saved, err = c.checkpointBefore(ctx, run, step, before); err != nil {
			return nil, err
		}
	}
	content, err := proto.Marshal(spec)
	return bytes.NewReader(content), err
}

// checkpointBefore returns the checkpoint from which a reproducible command reaches a training step soonest, or none if it
// must start at step 1. It ignores the checkpoint that a fork has inherited, which ReadStep does not serve.
func (c *call) checkpointBefore(ctx context.Context, run *weirv1.Run, step *weirv1.Step, before uint64) ([]*weirv1.Checkpoint, error) {
	if step.State == weirv1.StepState_STEP_STATE_SUCCEEDED && step.ReusedFrom == "" {
		last, err := journal.Of(c.Blobs(), run, step).LastStep(ctx)
		if err != nil {
			return nil, err
		}
		if before > last {
			return nil, status.Errorf(codes.InvalidArgument, "there is no step %d, because the job ends with step %d", before, last)
		}
	}
	checkpoints, err := c.runs().Checkpoints(ctx, run.Id)
	if err != nil {
		return nil, err
	}
	checkpoints = slices.DeleteFunc(checkpoints, func(c *weirv1.Checkpoint) bool { return c.Training != run.Id+"/"+step.Name })
	newest, err := journal.NewestCheckpoint(ctx, c.Blobs(), checkpoints, before)
	if err != nil || newest == nil {
		return nil, err
	}
	return []*weirv1.Checkpoint{newest}, nil
}

// debuggableStep returns the named step if it runs user code and its settings are resolved.
func debuggableStep(run *weirv1.Run, name string) (*weirv1.Step, error) {
	step := runview.Step(run, name)
	if step == nil {
		var names []string
		for _, step := range run.Steps {
			names = append(names, step.Name)
		}
		return nil, status.Errorf(codes.NotFound, "run %d has no step %q; its steps are: %s", run.Number, name, strings.Join(names, ", "))
	}
	switch _, runsCode := workflow.CodeOf(step); {
	case step.Children != nil:
		return nil, status.Errorf(codes.InvalidArgument, "step %s consists of child runs; choose one from 'weir run ls --of %d'", name, run.Number)
	case step.Job != nil:
		return nil, status.Errorf(codes.InvalidArgument, "step %s is a batch job, which needs an allocation; use 'salloc' for a shell", name)
	case !runsCode:
		return nil, status.Errorf(codes.InvalidArgument, "step %s runs no user code; see 'weir run logs %d --step %[1]s'", name, run.Number)
	case step.State == weirv1.StepState_STEP_STATE_WAITING || (step.QueuedAt == nil && step.State != weirv1.StepState_STEP_STATE_SUCCEEDED):
		return nil, status.Errorf(codes.FailedPrecondition, "step %s has not been queued, so its inputs are unknown; see 'weir run show %d'", name, run.Number)
	}
	return step, nil
}
