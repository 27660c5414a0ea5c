package gc

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/blobtest"
)

// The times in this file are those of a simulated clock, so they count round trips.

func TestPassHidesLatency(t *testing.T) {
	const keys = 10_000
	blocks := func(perFile int) func(*fakeCluster, int) {
		return func(c *fakeCluster, i int) { c.write(fmt.Sprintf("decoded/default/%d/%d", i/perFile, i), "x") }
	}
	for name, test := range map[string]struct {
		write     func(c *fakeCluster, i int)
		inBatches bool
		limit     time.Duration
	}{
		"blocks of one file":              {blocks(keys), true, 2 * time.Second},
		"blocks of many files":            {blocks(10), true, 10 * time.Second},
		"blocks in a store without batch": {blocks(keys), false, 10 * time.Second},
		"checkpoints of a lost run":       {func(c *fakeCluster, i int) { c.write(fmt.Sprintf("checkpoints/%s/a/%d", runID(4), i), "x") }, true, 15 * time.Second},
		"objects":                         {func(c *fakeCluster, i int) { c.putContent(fmt.Append(nil, "x", i)) }, true, 20 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newFakeCluster(t, "mem://")
				for i := range keys {
					test.write(c, i)
				}
				time.Sleep(testRetention + day)
				remote := &blobtest.Remote{Store: c.store}
				c.Collector.store = remote
				if test.inBatches {
					c.Collector.store = blobtest.Batching{Remote: remote}
				}
				report := c.run(periodic)
				requests, peak := remote.Counts()
				t.Logf("%s, %d requests, %d in flight", report.Took, requests, peak)
				if left, _ := c.store.List(t.Context(), ""); report.GarbageObjects != keys || len(left) > 0 || report.Took > test.limit || peak > 256 {
					t.Errorf("deleted %d keys and left %d, in %s with %d requests in flight", report.GarbageObjects, len(left), report.Took, peak)
				}
			})
		})
	}
}

// watchedDeletes calls a hook before each deletion.
type watchedDeletes struct {
	blob.Store
	before func(ctx context.Context, key string)
}

func (s watchedDeletes) Delete(ctx context.Context, key string) error {
	s.before(ctx, key)
	return s.Store.Delete(ctx, key)
}

func TestReportDoesNotWaitForACollection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "mem://")
		c.write("results/a", "x")
		time.Sleep(testRetention + day)
		c.Collector.store = watchedDeletes{c.store, func(ctx context.Context, _ string) { <-ctx.Done() }}
		c.start(t)
		c.CollectSoon()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if report, err := c.Do(ctx, DryRun); err != nil || report.GarbageObjects != 1 {
			t.Errorf("got %v, %v", report, err)
		}
	})
}

func TestKeyWrittenAfterTheLastListingIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "mem://")
		const key = "models/m/again/weights"
		c.write(key, "old")
		time.Sleep(testRetention + day)
		c.Collector.store = hookedStore{Store: c.store, stat: func(string) { c.write(key, "new") }}
		if report := c.run(Prune); !c.has(key) || report.GarbageObjects > 0 {
			t.Errorf("deleted %v", report.Garbage)
		}
	})
}

func TestBlocksUsedAfterTheWalkAreKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "mem://")
		c.write("decoded/default/f/0", "x")
		c.write("decoded/default/f/index", "x")
		c.write("results/a", "x")
		time.Sleep(testRetention + day)
		c.Collector.store = watchedDeletes{c.store, func(_ context.Context, key string) {
			if strings.HasPrefix(key, "results/") {
				c.write("decoded/default/f/index", "x")
			}
		}}
		if report := c.run(periodic); !c.has("decoded/default/f/0") || report.GarbageObjects != 1 {
			t.Errorf("deleted %v", report.Garbage)
		}
	})
}
