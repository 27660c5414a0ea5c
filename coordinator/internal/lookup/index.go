package lookup

import (
	"context"
	"time"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/runs"
	"github.com/weir-ml/weir/coordinator/state"
)

// PageBytes bounds the summaries in a message, and as much again the runs: together they are well below what a connection takes.
const PageBytes = 6 << 20

const (
	// syncBatch is how many runs of the state are taken into the index at once, and syncTimeout how long a call does so.
	syncBatch   = 500
	syncTimeout = 5 * time.Second
)

// SyncIndex brings the index up to the state. behind says for people what is missing.
func (v View) SyncIndex(ctx context.Context) (behind string, err error) {
	v = v.finder.For(v.term.Unscoped()) // The index has the runs of all teams, whoever asks.
	var head runs.Head
	if err := v.term.Read(ctx, func(m *state.Machine) { head = ArchiveHead(m) }); err != nil {
		return "", err
	}
	older, err := v.syncArchived(ctx, head)
	if err != nil {
		return "", err
	}
	// The newest runs come first. Each look at the state is short, since nothing is decided meanwhile.
	unseen := v.finder.takeUnindexed()
	defer func() { v.finder.restoreUnindexed(unseen) }()
	for began := time.Now(); ; {
		changed := 0
		var looked []*weirv1.Run
		err := v.term.Archive().Reflect(ctx, func(seen map[string]uint64) (live runs.Live) {
			v.term.View(func(m *state.Machine) {
				live.Changed, live.Revisions, live.Gone = m.ChangedRuns(seen, unseen, syncBatch)
				live.Head = ArchiveHead(m)
			})
			if err := v.AddLatestMetrics(ctx, live.Changed...); err != nil {
				v.term.Logger().Warn("cannot read the latest metrics for run lists", "error", err)
			}
			looked = live.Changed
			changed, head = len(live.Changed), live.Head
			return live
		})
		if err != nil && ctx.Err() == nil { // such as a full disk
			return "the newest runs are missing: " + err.Error(), nil
		}
		if err != nil {
			return "", err
		}
		for _, run := range looked {
			delete(unseen, run.Id)
		}
		if changed < syncBatch {
			clear(unseen) // Others have left the state, and their records have all.
			break
		}
		if time.Since(began) > syncTimeout {
			return "some active runs are missing because there are too many to index in time; try again", nil
		}
	}
	if older != "" {
		return older, nil
	}
	return v.syncArchived(ctx, head) // what has left the state before the last look
}

// ArchiveHead returns the last batch of runs that has moved to the archive.
func ArchiveHead(m *state.Machine) (head runs.Head) {
	head.Number, head.Digest = m.Archive()
	return head
}

// syncArchived brings the index up to a batch. behind says for people that it could not.
func (v View) syncArchived(ctx context.Context, head runs.Head) (behind string, err error) {
	if err := v.AwaitIndex(ctx, head); ctx.Err() != nil {
		return "", context.Cause(ctx)
	} else if err != nil {
		return "older runs are missing: " + status.Convert(err).Message(), nil
	}
	return "", nil
}

// Expand returns runs without specs and events.
func (v View) Expand(ctx context.Context, summaries []*weirv1.RunSummary) ([]*weirv1.Run, error) {
	whole := make([]*weirv1.Run, len(summaries))
	var left []string
	v.term.View(func(m *state.Machine) {
		for i, summary := range summaries {
			if run, err := m.FindRun(summary.Id); err == nil {
				whole[i] = run
			} else {
				left = append(left, summary.Id)
			}
		}
	})
	records, err := v.term.Archive().Records(ctx, left)
	if err != nil {
		return nil, err
	}
	for i, summary := range summaries {
		if whole[i] == nil {
			whole[i] = records[summary.Id].GetRun()
		}
		run := whole[i]
		if run == nil { // it came back in between
			run = &weirv1.Run{Id: summary.Id, Number: summary.Number, Workflow: summary.Workflow, State: summary.State}
			whole[i] = run
		}
		run.Spec, run.Events = "", nil
	}
	return whole, nil
}

// CountFitting returns how many of the first runs fit into a message: at least one, if there is any.
func CountFitting(whole []*weirv1.Run) int {
	size := 0
	for i, run := range whole {
		if size += proto.Size(run); size > PageBytes {
			return max(i, 1)
		}
	}
	return len(whole)
}
