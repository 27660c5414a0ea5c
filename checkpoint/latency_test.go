package checkpoint_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/checkpoint"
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
		expect("rows", nil, overlaps)
		expect("verify", m.Verify(t.Context(), remote), overlaps)

		next := liveState([]*sparse.Rows{pieces[0]}, new([]int))
		next.Version++
		_, err := checkpoint.Sweep(t.Context(), blobtest.Batching{Remote: remote}, m.Training, []string{write(t, store, []checkpoint.State{next}).Key()})
		expect("sweep", err, func(requests, _ int) bool { return requests < 10 })
	})
}
