package dataloader

import (
	"context"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// remoteBlocks is a BlockStore whose reads of blocks take 30 ms. It counts them under the lock of the store.
type remoteBlocks struct {
	*memoryBlocks
	reads, inFlight, peak int
}

func (s *remoteBlocks) Get(ctx context.Context, key string) ([]byte, error) {
	if strings.HasSuffix(key, indexObject) { // It is read under a mutex, whose waiters would stop the simulated clock.
		return s.memoryBlocks.Get(ctx, key)
	}
	s.mu.Lock()
	s.reads++
	s.inFlight++
	s.peak = max(s.peak, s.inFlight)
	s.mu.Unlock()
	time.Sleep(30 * time.Millisecond)
	s.mu.Lock()
	s.inFlight--
	s.mu.Unlock()
	return s.memoryBlocks.Get(ctx, key)
}

func TestPassOverBlocksHasDozensOfReadsInFlight(t *testing.T) {
	useSmallBlocks(t)
	files, store := new(memoryFiles), &remoteBlocks{memoryBlocks: newMemoryBlocks()}
	file := files.add("1.csv", ordersCSV(rand.New(rand.NewPCG(1, 2)), 10_000, ""))
	parts, _ := divideToJSON(t, files.open, ordersOf(file), &BlockCache{Store: store.memoryBlocks})
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		mustOpen(t, files.open, parts.Train.WithBlocks(&BlockCache{Store: store}))
		t.Logf("%s, %d reads, %d in flight", time.Since(start), store.reads, store.peak)
		if store.peak < 24 {
			t.Errorf("%d of %d reads were in flight at once", store.peak, store.reads)
		}
	})
}
