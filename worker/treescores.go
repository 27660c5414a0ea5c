package worker

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/boost"
	"github.com/weir-ml/weir/training/shard"
)

const (
	// minRebuildWork is the minimum work, in rows times trees, at which storing scores is worthwhile.
	minRebuildWork = 20_000_000
	maxScoreBytes  = 2 << 30
)

// scoreStore caches scores in the blob store (GB6). There is one object per replica, so that they stay useful when the
// replicas are regrouped. Each is a boost snapshot followed by its SHA-256.
type scoreStore struct {
	store blob.Store
	dir   string
}

func newScoreStore(store blob.Store, run uint64, a *weirv1.Assignment) scoreStore {
	return scoreStore{store, path.Join(model.TrainingsOf(run), path.Base(a.GetTraining()), "scores") + "/"}
}

func (s scoreStore) key(replica int) string { return s.dir + strconv.Itoa(replica) }

// get returns nil if the replica has no stored scores.
func (s scoreStore) get(ctx context.Context, replica int) ([]byte, error) {
	content, err := s.store.Get(ctx, s.key(replica), maxScoreBytes)
	if errors.Is(err, blob.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	snapshot := content[:max(len(content)-sha256.Size, 0)]
	if sum := sha256.Sum256(snapshot); !bytes.Equal(sum[:], content[len(snapshot):]) {
		return nil, fmt.Errorf("%s: checksum mismatch", s.key(replica))
	}
	return snapshot, nil
}

// put stores the snapshot of a subtree of replicas.
func (s scoreStore) put(ctx context.Context, d *treeData, subtree shard.Subtree, snapshot []byte) error {
	for replica := subtree.Lo; replica < subtree.Hi; replica++ {
		span := func(table *dataloader.Table) boost.Span {
			if table == nil {
				return boost.Span{}
			}
			origin, _ := d.rangeOf(table, subtree)
			first, end := d.rangeOf(table, shard.Subtree{Lo: replica, Hi: replica + 1})
			return boost.Span{First: first - origin, End: end - origin}
		}
		part := boost.SliceSnapshot(snapshot, d.config.PerRound(), span(d.training), span(d.validation))
		sum := sha256.Sum256(part)
		if err := s.store.PutUnsynced(ctx, s.key(replica), append(part, sum[:]...)); err != nil {
			return err
		}
	}
	return nil
}

func (t *treeTrainer) scores() scoreStore {
	return newScoreStore(t.cfg.Store, t.step.Spec.GetRunNumber(), t.assignment)
}

// isSlowToRebuild reports whether recomputing the given numbers of rounds and rows is slow enough to justify storing the
// scores.
func (t *treeTrainer) isSlowToRebuild(rounds, rows int) bool {
	return t.step.Spec.GetRunNumber() != 0 && rounds*t.data.config.PerRound()*rows >= minRebuildWork
}

// saveScores is called when a version is being checkpointed. It stores the scores in the background once the checkpoint
// has committed, so that the job never rolls back to a version older than the stored scores.
func (t *treeTrainer) saveScores(ctx context.Context, version uint64) {
	rounds, rows := t.ranges[0].Rounds(), 0
	for _, r := range t.ranges {
		rows += r.rows
	}
	if !t.isSlowToRebuild(rounds-t.savedRounds, rows) || len(t.saving) > 0 {
		return
	}
	t.saving <- struct{}{}
	t.savedRounds = rounds
	scores, snapshots := t.scores(), make(map[shard.Subtree][]byte)
	for _, r := range t.ranges {
		snapshots[r.Subtree] = r.Snapshot()
	}
	t.inBackground(func() {
		defer func() { <-t.saving }()
		_, err := t.orders.awaitCheckpoint(ctx, version)
		for subtree, snapshot := range snapshots {
			if err == nil {
				err = scores.put(ctx, t.data, subtree, snapshot)
			}
		}
		if err != nil && ctx.Err() == nil {
			t.cfg.Logger.Warn("cannot store the scores; recovery from a failure will take longer", "error", err)
		}
	})
}

// deleteScores deletes the stored scores of a job that has ended. Any remaining scores are deleted with the run.
func (t *treeTrainer) deleteScores(ctx context.Context) {
	if !t.isSlowToRebuild(t.ranges[0].Rounds(), t.data.training.Records()) {
		return
	}
	select {
	case t.saving <- struct{}{}:
		<-t.saving
	case <-ctx.Done():
		return
	}
	if err := blob.DeleteAll(ctx, t.cfg.Store, t.scores().dir); err != nil && ctx.Err() == nil {
		t.cfg.Logger.Warn("cannot delete the stored scores", "error", err)
	}
}

// scoredSubtree is a subtree of replicas with its stored scores, which may be nil.
type scoredSubtree struct {
	shard.Subtree
	scores []byte
}

// loadScores returns the subtrees with their stored scores.
func (t *treeTrainer) loadScores(ctx context.Context, subtrees []shard.Subtree) (scored []scoredSubtree) {
	for _, s := range subtrees {
		snapshots := make([][]byte, s.Hi-s.Lo)
		for i := 0; i < len(snapshots) && t.isSlowToRebuild(t.lastRound, t.data.training.Records()); i++ {
			var err error
			if snapshots[i], err = t.scores().get(ctx, s.Lo+i); err != nil && ctx.Err() == nil {
				t.cfg.Logger.Warn("cannot read the stored scores; recomputing them", "error", err)
			}
		}
		scored = append(scored, joinScores(s, snapshots, t.data.config.PerRound())...)
	}
	return scored
}

// joinScores joins the snapshots of a subtree's replicas. It splits the subtree where the snapshots are from different
// rounds.
func joinScores(s shard.Subtree, snapshots [][]byte, outputs int) []scoredSubtree {
	joined := boost.JoinSnapshots(snapshots, outputs)
	if joined != nil || len(snapshots) == 1 || !slices.ContainsFunc(snapshots, func(b []byte) bool { return b != nil }) {
		return []scoredSubtree{{s, joined}}
	}
	left, right := s.Split()
	return append(joinScores(left, snapshots[:left.Hi-s.Lo], outputs), joinScores(right, snapshots[left.Hi-s.Lo:], outputs)...)
}
