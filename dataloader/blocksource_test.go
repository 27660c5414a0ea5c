package dataloader

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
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

// manyOrders returns small files.
func manyOrders(files *memoryFiles, n int) (all []File) {
	random := rand.New(rand.NewPCG(1, 2))
	for i := range n {
		all = append(all, files.add(fmt.Sprintf("%03d.csv", i), ordersCSV(random, 20, "")))
	}
	return all
}

// D23: a split finds the last statistics in few rounds of requests, and does not read earlier ones.
func TestSearchForStatisticsDoubles(t *testing.T) {
	keys := make([]string, 300)
	for i := range keys {
		keys[i] = fmt.Sprint(i)
	}
	for _, c := range []struct{ filesPerDay, wantFiles, maxRounds int }{{1, 299, 2}, {2, 298, 3}, {100, 200, 10}, {300, 0, 16}} {
		synctest.Test(t, func(t *testing.T) {
			store := &remoteBlocks{memoryBlocks: newMemoryBlocks()}
			s := new(splitter)
			s.Blocks = &BlockCache{Store: store}
			for n := c.filesPerDay; n < len(keys); n += c.filesPerDay {
				if err := s.Blocks.save(t.Context(), keys[n-1], &statistics{Records: n}); err != nil {
					t.Fatal(err)
				}
			}
			start := time.Now()
			stats, numFiles, err := s.findStatistics(t.Context(), keys)
			if err != nil || numFiles != c.wantFiles || (numFiles > 0 && stats.Records != numFiles) {
				t.Fatalf("%d files a day: got %v for %d files (%v)", c.filesPerDay, stats, numFiles, err)
			}
			if rounds := int(time.Since(start) / (30 * time.Millisecond)); rounds > c.maxRounds || store.reads > 2*c.filesPerDay {
				t.Errorf("%d files a day: %d reads in %d rounds", c.filesPerDay, store.reads, rounds)
			}
		})
	}
}

// gatedBlocks is a BlockStore that counts the requests for indexes, and holds their reads until enough have begun.
type gatedBlocks struct {
	*memoryBlocks
	enough         int64
	opened         context.Context
	open           context.CancelFunc
	reads, touches atomic.Int64
}

func (s *gatedBlocks) Get(ctx context.Context, key string) ([]byte, error) {
	if strings.HasSuffix(key, indexObject) {
		if s.reads.Add(1) == s.enough {
			s.open()
		}
		<-s.opened.Done()
	}
	return s.memoryBlocks.Get(ctx, key)
}

func (s *gatedBlocks) Touch(ctx context.Context, key string) (bool, error) {
	s.touches.Add(1)
	return s.memoryBlocks.Touch(ctx, key)
}

func TestIndexesAreFetchedTogetherAndOnce(t *testing.T) {
	useSmallBlocks(t)
	files, store := new(memoryFiles), &gatedBlocks{memoryBlocks: newMemoryBlocks(), enough: 24}
	parts, _ := divideToJSON(t, files.open, ordersOf(manyOrders(files, 30)...), &BlockCache{Store: store.memoryBlocks})
	store.opened, store.open = context.WithTimeout(t.Context(), 10*time.Second)
	defer store.open()
	cache := &BlockCache{Store: store}
	for range 3 {
		mustOpen(t, refuseFiles, parts.Train.WithBlocks(cache))
	}
	if store.opened.Err() != context.Canceled || store.reads.Load() != 30 || store.touches.Load() != 30 {
		t.Errorf("%d reads and %d touches; gate: %v", store.reads.Load(), store.touches.Load(), store.opened.Err())
	}
}
