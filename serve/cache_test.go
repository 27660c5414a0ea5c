package serve

import (
	"context"
	"errors"
	"fmt"
	goruntime "runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
)

// slowStore counts reads and delays each by a second.
type slowStore struct {
	blob.Store
	mu    sync.Mutex
	reads map[string]int
}

func (s *slowStore) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	s.mu.Lock()
	s.reads[key]++
	s.mu.Unlock()
	select {
	case <-time.After(time.Second):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	return s.Store.Get(ctx, key, limit)
}

func (s *slowStore) count(v *weirv1.ServedVersion) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reads[v.GetPrefix()+"/model.json"]
}

func newSlowStore(t *testing.T) *slowStore {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	return &slowStore{Store: store, reads: make(map[string]int)}
}

// versions stores count model versions and returns them.
func (s *slowStore) versions(t *testing.T, count int) []*weirv1.ServedVersion {
	t.Helper()
	list := make([]*weirv1.ServedVersion, count)
	for i := range list {
		list[i] = &weirv1.ServedVersion{Model: "shapes", Version: uint64(i + 1), Prefix: fmt.Sprintf("models/shapes/%d", i+1)}
		writeModel(t, s.Store, list[i].Prefix)
	}
	return list
}

func TestAVersionIsLoadedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newSlowStore(t)
		version := store.versions(t, 1)[0]
		s := newModelCache(store, 1<<30, imported.Config{})
		defer s.close()
		// The first caller cancels. The others share the load that it started.
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := s.acquire(ctx, version, true); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v", err)
		}
		var all sync.WaitGroup
		for range 100 {
			all.Go(func() {
				v, err := s.acquire(t.Context(), version, true)
				if err != nil {
					t.Error(err)
					return
				}
				s.release(v)
			})
		}
		all.Wait()
		if n := store.count(version); n != 1 {
			t.Errorf("read %d times", n)
		}
	})
}

// newCacheFor returns a cache with enough memory for count versions of the given size.
func newCacheFor(store blob.Store, t *testing.T, version *weirv1.ServedVersion, count int64) *modelCache {
	t.Helper()
	s := newModelCache(store, 1<<30, imported.Config{})
	defer s.close()
	v, err := s.acquire(t.Context(), version, true)
	if err != nil {
		t.Fatal(err)
	}
	return &modelCache{store: store, limit: count*s.bytesOf(v) + 100, loadSem: make(chan struct{}, maxLoads), entries: make(map[cacheKey]*cacheEntry)}
}

func TestCacheEvictsLeastRecentlyUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newSlowStore(t)
		versions := store.versions(t, 5)
		s := newCacheFor(store, t, versions[4], 3)
		defer s.close()
		use := func(i int) *cacheEntry {
			t.Helper()
			v, err := s.acquire(t.Context(), versions[i], true)
			if err != nil {
				t.Fatal(err)
			}
			return v
		}
		inUse := use(0)
		s.release(use(1))
		s.release(use(2))
		s.release(use(1))
		s.release(use(3)) // evicts version 2
		s.release(use(1))
		s.release(use(0))
		for i, want := range []int{1, 1, 1, 1} {
			if got := store.count(versions[i]); got != want {
				t.Errorf("version %d was read %d times, want %d", i, got, want)
			}
		}
		s.release(use(2))
		if got := store.count(versions[2]); got != 2 {
			t.Errorf("the evicted version was read %d times, want 2", got)
		}
		// Nothing can be evicted while all entries are in use.
		others := []*cacheEntry{use(1), use(2)}
		if _, err := s.acquire(t.Context(), versions[3], true); err == nil || !strings.Contains(err.Error(), "other models that are in use leave too little free") {
			t.Errorf("got %v", err)
		}
		for _, v := range append(others, inUse) {
			s.release(v)
		}
		time.Sleep(failureTTL)
		synctest.Wait()
		s.release(use(3))
	})
}

func TestOversizedVersionErrorStatesItsSize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newSlowStore(t)
		version := store.versions(t, 1)[0]
		if err := store.Put(t.Context(), version.Prefix+"/"+model.WeightsFile, make([]byte, 7<<20)); err != nil {
			t.Fatal(err)
		}
		s := newModelCache(store, 8<<20, imported.Config{})
		defer s.close()
		_, err := s.acquire(t.Context(), version, true)
		if memErr := (*memoryError)(nil); !errors.As(err, &memErr) || memErr.bytes < 7<<20 || !strings.Contains(err.Error(), "needs 8 MiB of memory, but this process has 6 MiB") {
			t.Errorf("got %v", err)
		}
		if store.reads[version.Prefix+"/"+model.WeightsFile] != 0 {
			t.Error("the weights were read although they do not fit")
		}
	})
}

// A pinned version is evicted for a request, but not for another preload.
func TestPinnedVersionIsEvictedOnlyForRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newSlowStore(t)
		versions := store.versions(t, 3)
		s := newCacheFor(store, t, versions[2], 1)
		defer s.close()
		held, err := s.acquire(t.Context(), versions[0], false)
		if err != nil {
			t.Fatal(err)
		}
		s.pin(held, 1)
		s.release(held)
		if _, err := s.acquire(t.Context(), versions[1], false); !errors.As(err, new(*memoryError)) {
			t.Errorf("second preload: got %v, want a memory error", err)
		}
		v, err := s.acquire(t.Context(), versions[1], true)
		if err != nil {
			t.Fatalf("a request: %v", err)
		}
		s.release(v)
		if s.find(versions[0]) != nil {
			t.Error("the pinned version was not evicted")
		}
	})
}

// The cache's memory estimates must be close to the real heap use for tiny, wide and embedding models.
func TestMemoryEstimatesMatchHeap(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		bundle *model.Bundle
		count  int64
	}{
		"tiny": {newBundleOf(t, model.Spec{}, 2, 0), 300},
		"wide": {newBundleOf(t, model.Spec{}, 3000, 0), 20},
		"rows": {newBundleOf(t, model.Spec{}, 2, 50_000), 5},
	} {
		t.Run(name, func(t *testing.T) {
			versions := make([]*weirv1.ServedVersion, c.count)
			for i := range versions {
				versions[i] = &weirv1.ServedVersion{Prefix: fmt.Sprintf("%s/%d", name, i)}
				writeBundle(t, store, versions[i].Prefix, c.bundle)
			}
			s := newModelCache(store, 1<<40, imported.Config{})
			defer s.close()
			before := heap()
			for _, version := range versions {
				v, err := s.acquire(t.Context(), version, true)
				if err != nil {
					t.Fatal(err)
				}
				s.release(v)
			}
			allocated := heap() - before
			_, estimated := s.size()
			t.Logf("a version takes %d bytes, counted %d", allocated/c.count, estimated/c.count)
			if allocated > estimated+estimated/20 || estimated > 4*allocated {
				t.Errorf("estimated %d bytes, measured %d", estimated, allocated)
			}
		})
	}
}

// heap returns the size of the live heap.
func heap() int64 {
	var stats goruntime.MemStats
	goruntime.GC()
	goruntime.GC() // It takes two collections to empty a sync.Pool.
	goruntime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// newBundleOf returns a model with the given numbers of features and embedding rows.
func newBundleOf(t testing.TB, spec model.Spec, features, rows int) *model.Bundle {
	t.Helper()
	b := &model.Bundle{Name: "shapes", Spec: spec, Schema: model.Schema{Label: "shape", Classes: []string{"flat", "tall"}}}
	for i := range features {
		b.Schema.Features = append(b.Schema.Features, model.Feature{Name: fmt.Sprintf("feature %d", i), Offset: 0.123, Scale: 4.567})
	}
	if rows > 0 {
		b.Schema.Categories = []string{"city"}
	}
	m, err := model.New(b.Spec, b.Schema)
	if err != nil {
		t.Fatal(err)
	}
	b.Parameters = make([]float32, m.NumParameters())
	if rows > 0 {
		keys := make([]uint64, rows)
		for i := range keys {
			keys[i] = uint64(i) << 40
		}
		if b.Rows, err = m.NewRows(keys, make([]float32, rows*m.Tables()[0].Dimension)); err != nil {
			t.Fatal(err)
		}
	}
	b.Digest = m.Digest(b.Parameters, b.Rows.Digest()...)
	return b
}

func writeBundle(t testing.TB, store blob.Store, prefix string, b *model.Bundle) {
	t.Helper()
	description, weights, err := b.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string][]byte{model.DescriptionFile: description, model.WeightsFile: weights} {
		if err := store.Put(t.Context(), prefix+"/"+name, content); err != nil {
			t.Fatal(err)
		}
	}
}

// slowCloseEngine is an engine that takes a minute to close.
type slowCloseEngine struct{ engine }

func (e slowCloseEngine) close() { time.Sleep(time.Minute) }

func TestSlowCloseDoesNotBlockEviction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newSlowStore(t)
		versions := store.versions(t, 2)
		s := newModelCache(store, 1<<30, imported.Config{})
		for _, version := range versions {
			v, err := s.acquire(t.Context(), version, true)
			if err != nil {
				t.Fatal(err)
			}
			v.engine = slowCloseEngine{v.engine}
			s.release(v)
		}
		start := time.Now()
		s.forget(s.find(versions[0]))
		if s.find(versions[0]) != nil || s.find(versions[1]) == nil || time.Since(start) != 0 {
			t.Errorf("eviction took %v", time.Since(start))
		}
		s.close()
		if time.Since(start) < time.Minute {
			t.Error("close returned before the models were closed")
		}
	})
}
