package lookup

import (
	"context"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/runs"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// PageBytes limits the summaries in a response, and separately the full runs. Their sum is well below the message
// limit.
const PageBytes = 6 << 20

const (
	// syncBatch is how many runs are indexed per read of the state, and syncTimeout bounds one SyncIndex call.
	syncBatch   = 500
	syncTimeout = 5 * time.Second
)

// SyncIndex brings the run index up to date with the state. If it cannot, warning tells the user which runs are
// missing.
func (v View) SyncIndex(ctx context.Context) (warning string, err error) {
	v = v.finder.For(v.term.Unscoped()) // The index covers all teams.
	var head runs.Head
	if err := v.term.Read(ctx, func(m *state.Machine) { head = ArchiveHead(m) }); err != nil {
		return "", err
	}
	older, err := v.syncArchived(ctx, head)
	if err != nil {
		return "", err
	}
	// Index the newest runs first, in small batches, because reading the state blocks applying entries.
	unindexed := v.finder.takeUnindexed()
	defer func() { v.finder.restoreUnindexed(unindexed) }()
	for start := time.Now(); ; {
		changed := 0
		var indexed []*weirv1.Run
		var parametersErr error
		err := v.term.Archive().SyncLive(ctx, func(seen map[string]uint64) (live runs.Live) {
			v.term.View(func(m *state.Machine) {
				live.Changed, live.Revisions, live.Gone = stateview.ChangedRuns(m, seen, unindexed, syncBatch)
				live.Head = ArchiveHead(m)
			})
			if err := v.AddLatestMetrics(ctx, live.Changed...); err != nil {
				v.term.Logger().Warn("cannot read the latest metrics for run lists", "error", err)
			}
			if parametersErr = v.AddHyperparameters(ctx, live.Changed...); parametersErr != nil {
				clear(live.Revisions) // The next list indexes them again.
			}
			indexed = live.Changed
			changed, head = len(live.Changed), live.Head
			return live
		})
		if err != nil && ctx.Err() == nil { // such as a full disk
			return "the newest runs are missing: " + err.Error(), nil
		}
		if err != nil {
			return "", err
		}
		if parametersErr != nil {
			return "recent runs lack their hyperparameters: " + parametersErr.Error(), nil
		}
		for _, run := range indexed {
			delete(unindexed, run.Id)
		}
		if changed < syncBatch {
			clear(unindexed) // The rest have been archived, with all their values.
			break
		}
		if time.Since(start) > syncTimeout {
			return "some active runs are missing because there are too many to index in time; try again", nil
		}
	}
	if older != "" {
		return older, nil
	}
	return v.syncArchived(ctx, head) // Pick up the runs that were archived in the meantime.
}

// ArchiveHead returns the last batch of runs that has moved to the archive.
func ArchiveHead(m *state.Machine) (head runs.Head) {
	head.Number, head.Digest = m.Archive()
	return head
}

// syncArchived brings the index up to an archive batch. If it cannot, it returns a warning for the user.
func (v View) syncArchived(ctx context.Context, head runs.Head) (warning string, err error) {
	if err := v.AwaitIndex(ctx, head); ctx.Err() != nil {
		return "", context.Cause(ctx)
	} else if err != nil {
		return "older runs are missing: " + status.Convert(err).Message(), nil
	}
	return "", nil
}

// Expand returns the runs of the summaries, without their specs and events.
func (v View) Expand(ctx context.Context, summaries []*weirv1.RunSummary) ([]*weirv1.Run, error) {
	full := make([]*weirv1.Run, len(summaries))
	var archived []string
	v.term.View(func(m *state.Machine) {
		for i, summary := range summaries {
			if run, err := m.FindRun(summary.Id); err == nil {
				full[i] = run
			} else {
				archived = append(archived, summary.Id)
			}
		}
	})
	records, err := v.term.Archive().Records(ctx, archived)
	if err != nil {
		return nil, err
	}
	for i, summary := range summaries {
		if full[i] == nil {
			full[i] = records[summary.Id].GetRun()
		}
		run := full[i]
		if run == nil { // It was restored to the state concurrently.
			run = &weirv1.Run{Id: summary.Id, Number: summary.Number, Workflow: summary.Workflow, State: summary.State}
			full[i] = run
		}
		run.Spec, run.Events = "", nil
	}
	_ = v.AddHyperparameters(ctx, full...) // SyncIndex has reported a failure.
	return full, nil
}

// CountFitting returns how many leading runs fit into PageBytes. The result is at least 1 unless the list is empty.
func CountFitting(full []*weirv1.Run) int {
	size := 0
	for i, run := range full {
		size += proto.Size(run)
		if size > PageBytes {
			return max(i, 1)
		}
	}
	return len(full)
}
