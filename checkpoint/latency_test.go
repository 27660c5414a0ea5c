package checkpoint_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/checkpoint/tablestore"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/blobtest"
	"github.com/weir-ml/weir/model/sparse"
)

func TestPassesHideLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const chunks = 200
		store, boundaries := openMemory(t), make([]int, chunks-1)
		for i := range boundaries {
			boundaries[i] = i + 1
		}
		pieces := splitAt(tableRows(chunks), boundaries...)
		m := write(t, store, []checkpoint.State{liveState(pieces, new([]int))})
		remote, start := &blobtest.Remote{Store: store}, time.Now()
		expect := func(pass string, err error, isWanted func(requests, peak int) bool) {
			t.Helper()
			requests, peak := remote.Counts()
			t.Logf("%s: %s, %d requests, %d in flight", pass, time.Since(start), requests, peak)
			start = time.Now()
			if err != nil || !isWanted(requests, peak) {
				t.Errorf("%s: %d requests, %d in flight, error %v", pass, requests, peak, err)
			}
		}
		overlaps := func(_, peak int) bool { return peak >= 24 }
		checkPieces(t, m.Rows(t.Context(), remote, 0, 0), pieces)
		expect("rows", nil, func(_, peak int) bool { return peak >= 60 }) // Small chunks take little of the budget.
		expect("verify", m.Verify(t.Context(), remote), overlaps)

		next := liveState([]*sparse.Rows{pieces[0]}, new([]int))
		next.Version++
		_, err := checkpoint.Sweep(t.Context(), blobtest.Batching{Remote: remote}, m.Training, []string{write(t, store, []checkpoint.State{next}).Key()})
		expect("sweep", err, func(requests, _ int) bool { return requests < 10 })
	})
}

// anchorCounter counts the writes of anchors.
type anchorCounter struct {
	blob.Store
	writes int
}

func (s *anchorCounter) Put(ctx context.Context, key string, content []byte) error {
	if tablestore.IsAnchor(key) {
		s.writes++
	}
	return s.Store.Put(ctx, key, content)
}

func TestThePartsOfACheckpointShareAnAnchor(t *testing.T) {
	store := &anchorCounter{Store: openMemory(t)}
	w, err := checkpoint.NewWriter(store)
	if err != nil {
		t.Fatal(err)
	}
	const versions, partitions = 2, 5
	for i := range versions * partitions {
		s := liveState(splitAt(tableRows(3)), new([]int))
		s.Training, s.Version, s.Partition = "run/train", uint64(1+i/partitions), uint32(i%partitions)
		s.Live.Tables[0].Dir = string(tablestore.DirOf("team", s.Training))
		if _, err := w.WritePart(t.Context(), s, ""); err != nil {
			t.Fatal(err)
		}
	}
	if store.writes != versions {
		t.Errorf("%d checkpoints wrote %d anchors", versions, store.writes)
	}
}
