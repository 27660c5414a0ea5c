package serve

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/sparse"
)

// commitRows stores a checkpoint of run 17 with one weight and one optimizer value per key. It returns the number of
// row chunks.
func commitRows(t *testing.T, store *slowStore, version uint64, keys []uint64, weights []float32) (chunks int) {
	t.Helper()
	b := newBundleOf(t, model.Spec{}, 1, 1)
	m, err := model.New(b.Spec, b.Schema)
	if err != nil {
		t.Fatal(err)
	}
	if b.Rows, err = m.NewRows(keys, weights); err != nil {
		t.Fatal(err)
	}
	rows := sparse.Rows{Keys: keys, Counts: make([]uint64, len(keys)), Used: make([]uint64, len(keys)), Width: 2}
	for _, weight := range weights {
		rows.Values = append(rows.Values, weight, -1)
	}
	b.Training = "RUN/train"
	part, err := checkpoint.WritePart(t.Context(), store.Store, checkpoint.State{
		Training: b.Training, Lineage: 1, Version: version, Slots: [][]float32{b.Parameters}, Tables: []sparse.Rows{rows},
	}, "")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := checkpoint.Commit(t.Context(), store.Store, checkpoint.Manifest{
		Training: b.Training, Lineage: 1, Version: version, ModelDigest: m.Digest(b.Parameters, b.Rows.Digest()...), Numerics: kernel.Numerics,
		Created: time.Now(), Parts: []checkpoint.Part{part},
	}); err != nil {
		t.Fatal(err)
	}
	b.Digest = ""
	if err := reader.Describe(t.Context(), store.Store, 17, 1, *b); err != nil {
		t.Fatal(err)
	}
	return len(part.Tables[0].Chunks)
}

// Loading verifies the model digest, so a successful load shows that the reused rows are correct.
func TestOnlyRowsThatChangedAreFetched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newSlowStore(t)
		s := newModelCache(store, 1<<30, imported.Config{})
		defer s.close()
		load := func(version uint64) (v *cacheEntry, chunksOfRows int) {
			clear(store.reads)
			v, err := s.acquire(t.Context(), &weirv1.ServedVersion{Point: fmt.Sprintf("17.1.%d", version)}, true)
			if err != nil {
				t.Fatal(err)
			}
			s.release(v)
			for key := range store.reads {
				if strings.Contains(key, "/chunks/") {
					chunksOfRows++
				}
			}
			return v, chunksOfRows - 1 // One chunk has the dense parameters.
		}
		keys, weights := make([]uint64, 100_000), make([]float32, 100_000)
		for i := range keys {
			keys[i], weights[i] = uint64(i+1), float32(i)
		}
		all := commitRows(t, store, 100, keys, weights)
		first, fetched := load(100)
		if fetched != all || all < 8 {
			t.Fatalf("%d of %d chunks were fetched for the first checkpoint", fetched, all)
		}

		weights[5]++
		keys, weights = slices.Delete(keys, 50_000, 50_001), slices.Delete(weights, 50_000, 50_001)
		commitRows(t, store, 200, append(keys, 1<<60|1), append(weights, 7))
		second, fetched := load(200)
		if fetched != 3 {
			t.Errorf("fetched %d chunks, want 3: one changed, one expired and one new row", fetched)
		}

		s.forget(first)
		s.forget(second)
		if len(s.tables) > 0 {
			t.Error("embedding rows are still cached after their version was evicted")
		}
	})
}
