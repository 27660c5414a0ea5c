package runs

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/runs"
	"github.com/weir-ml/weir/state/runview"
)

// RemoveCheckpoints deletes the checkpoints of a finished run and its child runs, under the same conditions as RemoveRun.
// They are unlisted before their files are deleted (I5), and another call finishes an interrupted one.
func (h Handler) RemoveCheckpoints(ctx context.Context, request *weirv1.RemoveCheckpointsRequest) (*weirv1.RemoveCheckpointsResponse, error) {
	c := h.newCall(ctx)
	root, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	if err := c.checkMayChange(root); err != nil {
		return nil, err
	}
	var head runs.Head
	c.View(func(m *state.Machine) { head = lookup.ArchiveHead(m) })
	tree, err := (&call{c.Unscoped(), c.Service}).treeOf(ctx, head, root)
	if err != nil {
		return nil, err
	}
	if err := c.checkCheckpointsUnused(ctx, root, tree, modelRule(request.GetKeepModels())); err != nil {
		return nil, err
	}
	response := new(weirv1.RemoveCheckpointsResponse)
	var ids []string
	for _, run := range tree {
		count, err := c.unlistCheckpoints(ctx, run.Id, request.GetRequestId())
		if err != nil {
			return nil, err
		}
		response.Count += uint32(count)
		ids = append(ids, run.Id)
	}
	return response, c.retention.DeleteCheckpoints(ctx, ids)
}

// checkCheckpointsUnused is checkUnused with a message about checkpoints. It names --keep-models if that would help.
func (c *call) checkCheckpointsUnused(ctx context.Context, root *weirv1.Run, tree []*weirv1.RemovedRun, rule modelRule) error {
	err := c.checkUnused(ctx, root, tree, rule)
	if status.Code(err) != codes.FailedPrecondition {
		return err
	}
	message := "the checkpoints of " + status.Convert(err).Message()
	if rule == modelsBlock && c.checkUnused(ctx, root, tree, modelsStay) == nil {
		message += ", or add --keep-models to give up only its optimizer state"
	}
	return status.Error(codes.FailedPrecondition, message)
}

// unlistCheckpoints removes the checkpoints of one run from the state, and returns their number.
func (c *call) unlistCheckpoints(ctx context.Context, id, requestID string) (int, error) {
	checkpoints, err := c.runs().Checkpoints(ctx, id)
	if err != nil {
		return 0, err
	}
	run, err := c.runs().LoadBare(ctx, id)
	if err != nil || (len(checkpoints) == 0 && !runview.HasCheckpoint(run)) {
		return 0, err
	}
	entry := &weirv1.Entry{Command: &weirv1.Entry_RemoveCheckpoints{RemoveCheckpoints: id}}
	if requestID != "" {
		entry.RequestId = requestID + "/" + id
	}
	_, err = c.runs().Change(ctx, id, entry)
	return len(checkpoints), err
}
