package dataloader

import (
	"context"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
)

// slowWrites is a BlockStore whose writes take 30 ms. It counts them under the lock of the store.
type slowWrites struct {
	*memoryBlocks
	inFlight, peak int
	beforeIndex    int // the other writes in flight when that of the index began
}

func (s *slowWrites) Put(ctx context.Context, key string, content []byte) error {
	s.mu.Lock()
	if strings.HasSuffix(key, indexObject) {
		s.beforeIndex = s.inFlight
	}
	s.inFlight++
	s.peak = max(s.peak, s.inFlight)
	s.mu.Unlock()
	time.Sleep(30 * time.Millisecond)
	s.mu.Lock()
	s.inFlight--
	s.mu.Unlock()
	return s.memoryBlocks.Put(ctx, key, content)
}

// D22: one thread keeps dozens of writes in flight, and the index follows all others.
func TestDecoderHasDozensOfWritesInFlight(t *testing.T) {
	decoder, err := (&Decoding{BlockRecords: 16, Label: "bought", Categories: []string{"user"}}).parse(edition.Newest)
	if err != nil {
		t.Fatal(err)
	}
	for _, flaw := range []string{"", "two lines"} {
		synctest.Test(t, func(t *testing.T) {
			files, store := new(memoryFiles), &slowWrites{memoryBlocks: newMemoryBlocks()}
			file := files.add("1.csv", ordersCSV(rand.New(rand.NewPCG(1, 2)), 10_000, flaw))
			f := (&BlockCache{Store: store}).attach([]File{file}, tabular.Rules{Edition: edition.Newest}, decoder)[0].cached.decodings[0]
			if index, err := f.open(t.Context(), files.open, true); err != nil || index.Records != 10_000 {
				t.Fatalf("got %+v, %v", index, err)
			}
			if store.peak < 24 || store.peak > maxUploads+1 || store.beforeIndex > 0 {
				t.Errorf("flaw %q: %d writes were in flight at once, and %d beside the index", flaw, store.peak, store.beforeIndex)
			}
		})
	}
}
