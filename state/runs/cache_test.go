package runs

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
)

// countingStore counts reads.
type countingStore struct {
	blob.Store
	reads atomic.Int64
}

func (s *countingStore) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	s.reads.Add(1)
	return s.Store.Get(ctx, key, limit)
}

func TestRecordIsCached(t *testing.T) {
	store := &countingStore{Store: newStore(t)}
	a := open(t, "", store)
	records := testRecords(1, 20)
	follow(t, a, write(t, a, Head{}, 10, records))
	id := records[3].Run.Id
	for i := range 3 {
		before := store.reads.Load()
		record, err := a.Record(t.Context(), id)
		if err != nil || record.Run.Id != id || record.Run.Note == "changed" {
			t.Fatalf("read %d: %v, %v", i, record, err)
		}
		if reads := store.reads.Load() - before; reads > 0 && i > 0 {
			t.Errorf("read %d fetched %d objects, want 0", i, reads)
		}
		record.Run.Note = "changed" // Callers may modify the record.
	}
}
