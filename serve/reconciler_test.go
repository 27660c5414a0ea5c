package serve

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
)

// A version whose files are missing is retried until they appear.
func TestFailedLoadIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := blob.Open(t.Context(), "mem://")
		if err != nil {
			t.Fatal(err)
		}
		p := New(Config{Store: store, Logger: slog.New(slog.DiscardHandler)})
		defer p.Close()
		rec := newReconciler(p)
		orders, statuses := make(chan *weirv1.TaskOrder), make(statusRecorder, 1)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { _ = rec.run(ctx, orders) }) // returns when ctx is done
		wg.Go(func() { rec.statuses.run(ctx, statuses) })
		defer wg.Wait()
		defer cancel()

		desired := &weirv1.ServedVersion{Model: "shapes", Version: 4, Prefix: "models/shapes/4"}
		orders <- &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Held{Held: &weirv1.HeldModels{
			Models: []*weirv1.HeldModel{{Deployment: "shapes", Versions: []*weirv1.ServedVersion{desired}}},
		}}}
		if status := (<-statuses).Models[0]; !strings.Contains(status.Error, "not found") {
			t.Fatalf("status without files: %v", status)
		}
		// The same failure is not reported again.
		time.Sleep(10 * loadBackoff.Max)
		synctest.Wait()
		if len(statuses) != 0 {
			t.Errorf("duplicate report: %v", <-statuses)
		}
		writeModel(t, store, desired.Prefix)
		start := time.Now()
		if status := (<-statuses).Models[0]; status.Version != 4 || status.Error != "" {
			t.Errorf("status with files: %v", status)
		}
		if waited := time.Since(start); waited > loadBackoff.Max {
			t.Errorf("retried after %v, want at most %v", waited, loadBackoff.Max)
		}
	})
}

// The coordinators are notified when a panicking model is blocked, and again when the block expires.
func TestBlockedModelIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := blob.Open(t.Context(), "mem://")
		if err != nil {
			t.Fatal(err)
		}
		p := New(Config{Store: store, Logger: slog.New(slog.DiscardHandler)})
		defer p.Close()
		rec := newReconciler(p)
		orders, statuses := make(chan *weirv1.TaskOrder), make(statusRecorder, 1)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { _ = rec.run(ctx, orders) }) // returns when ctx is done
		wg.Go(func() { rec.statuses.run(ctx, statuses) })
		defer wg.Wait()
		defer cancel()

		version := &weirv1.ServedVersion{Model: "shapes", Version: 4, Prefix: "models/shapes/4"}
		writeModel(t, store, version.Prefix)
		orders <- &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Held{Held: &weirv1.HeldModels{
			Models: []*weirv1.HeldModel{{Deployment: "shapes", Versions: []*weirv1.ServedVersion{version}}},
		}}}
		if m := (<-statuses).GetModels(); len(m) != 1 || m[0].GetError() != "" {
			t.Fatalf("status of a healthy model: %v", m)
		}
		v := p.cache.find(version)
		for range maxPanics {
			v.panics.add(time.Now())
		}
		p.notifyBlocked(v)
		if m := (<-statuses).GetModels(); len(m) != 1 || !strings.Contains(m[0].GetError(), "panicked") {
			t.Errorf("status of a panicking model: %v", m)
		}
		start := time.Now()
		if m := (<-statuses).GetModels(); len(m) != 1 || m[0].GetError() != "" || time.Since(start) != blockDuration {
			t.Errorf("after %v: %v", time.Since(start), m)
		}
	})
}

// statusRecorder is a Session that collects the reported statuses.
type statusRecorder chan *weirv1.ServingStatus

func (statusRecorder) Orders() <-chan *weirv1.TaskOrder { return nil }

func (s statusRecorder) Deliver(_ context.Context, report *weirv1.TaskReport) error {
	s <- report.GetServing()
	return nil
}

func writeModel(t *testing.T, store blob.Store, prefix string) {
	t.Helper()
	writeBundle(t, store, prefix, newBundleOf(t, model.Spec{}, 1, 0))
}

// A lack of memory becomes a warning only if the coordinators do not add any.
func TestLackOfMemoryIsRoutineAtFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		p := New(Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		defer p.Close()
		rec := newReconciler(p)
		for failures, want := range map[int]string{3: "INFO msg=\"asking for more memory", 4: "increase --memory"} {
			log.Reset()
			desired := &desiredVersion{version: &weirv1.ServedVersion{Model: "m"}, failures: failures}
			rec.finishLoad(t.Context(), loadResult{desired: desired, err: &memoryError{bytes: 2 << 20, capacity: 1 << 20}})
			if !strings.Contains(log.String(), want) {
				t.Errorf("after %d failures: logged %q, want %q", failures, &log, want)
			}
		}
	})
}

func TestDirectClientsFollowAChangedLayout(t *testing.T) {
	p := New(Config{Logger: slog.New(slog.DiscardHandler)})
	defer p.Close()
	rec := newReconciler(p)
	rec.setDesired("m", []*weirv1.ServedVersion{{Model: "m", Version: 2, Layout: &weirv1.Layout{Inputs: []string{"b", "a"}}}})
	rec.desired["m"][0].entry = new(cacheEntry) // It has been loaded.
	rec.setDesired("m", []*weirv1.ServedVersion{{Model: "m", Version: 2}})
	if layout := p.index.deployments["m"].versions[0].Layout; layout != nil || len(rec.waiting) != 1 {
		t.Errorf("layout %v and %d loads, want none and 1", layout, len(rec.waiting))
	}
}
