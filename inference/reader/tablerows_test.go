package reader

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/sparse"
)

// distantStore takes a second for each read.
type distantStore struct{ blob.Store }

func (s distantStore) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	time.Sleep(time.Second)
	return s.Store.Get(ctx, key, limit)
}

func TestSmallPartitionsShareTheRequestsInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions = 70
		store, err := blob.Open(t.Context(), "mem://")
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		writer, err := checkpoint.NewWriter(store)
		if err != nil {
			t.Fatal(err)
		}
		manifest := &checkpoint.Manifest{Training: "1/train", Version: 1}
		for p := range partitions {
			rows := sparse.Rows{Keys: []uint64{uint64(p)}, Counts: []uint64{1}, Used: []uint64{1}, Width: 1, Values: []float32{1}}
			state := checkpoint.State{Training: "1/train", Version: 1, Partition: uint32(p), Slots: [][]float32{nil}, Tables: []sparse.Rows{rows}}
			part, err := writer.WritePart(t.Context(), state, "")
			if err != nil {
				t.Fatal(err)
			}
			manifest.Parts = append(manifest.Parts, part)
		}
		start, next := time.Now(), uint64(0)
		for rows, err := range tableRows(t.Context(), distantStore{store}, manifest, 0, 1, rowfile.AllKeys, nil) {
			if err != nil || rows.Keys[0] != next {
				t.Fatalf("got %v and the error %v, want the key %d", rows, err, next)
			}
			next++
		}
		if rounds := int(time.Since(start) / time.Second); next != partitions || rounds < 1 || rounds > 3 {
			t.Errorf("read %d of %d partitions in %d rounds", next, partitions, rounds)
		}
	})
}
