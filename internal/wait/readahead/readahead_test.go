package readahead

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func checkBudgetIsFree(t *testing.T) {
	t.Helper()
	if !budget.TryAcquire(budgetBytes) {
		t.Fatal("a part of the budget was not released")
	}
	budget.Release(budgetBytes)
}

func TestResultsAreOrderedAndBoundedByBytes(t *testing.T) {
	for size, want := range map[int64]int64{0: maxReads, 1 << 20: minReads + budgetBytes>>20, 2 * budgetBytes: minReads} {
		synctest.Test(t, func(t *testing.T) {
			var started atomic.Int64
			var next, peak int64
			for i, err := range InOrder(t.Context(), 500, AtMost(size), func(_ context.Context, i int) (int64, error) {
				started.Add(1)
				time.Sleep(time.Duration(1 + i*7%13))
				return int64(i), nil
			}) {
				if i != next || err != nil {
					t.Fatalf("got %d, %v; want %d", i, err, next)
				}
				synctest.Wait()
				peak = max(peak, started.Load()-next)
				next++
			}
			if next != 500 || peak != want {
				t.Errorf("%d bytes each: %d results, and %d held at once; want 500 and %d", size, next, peak, want)
			}
			checkBudgetIsFree(t)
		})
	}
}

func TestPassesShareTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const passes = 10
		ctx, cancel := context.WithCancel(t.Context())
		var started atomic.Int64
		var wg sync.WaitGroup
		for range passes {
			wg.Go(func() {
				if err := Each(ctx, 100, AtMost(1<<20), func(ctx context.Context, _ int) error {
					started.Add(1)
					<-ctx.Done()
					return ctx.Err()
				}); !errors.Is(err, context.Canceled) {
					t.Errorf("got %v", err)
				}
			})
		}
		synctest.Wait()
		if got, want := started.Load(), int64(passes*minReads+budgetBytes>>20); got != want {
			t.Errorf("%d reads are in flight, want %d", got, want)
		}
		cancel()
		wg.Wait()
		checkBudgetIsFree(t)
	})
}

func TestErrorWithLowestIndexEndsAllReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := errors.New("slow")
		var running atomic.Int64
		err := Each(t.Context(), 100, AtMost(1), func(ctx context.Context, i int) error {
			running.Add(1)
			defer running.Add(-1)
			switch i {
			case 0:
				time.Sleep(time.Second)
				return slow
			case 1:
				return errors.New("fast")
			}
			<-ctx.Done()
			time.Sleep(time.Second)
			return nil
		})
		if err != slow || running.Load() != 0 {
			t.Errorf("got %v, with %d reads still running", err, running.Load())
		}
		checkBudgetIsFree(t)
	})
}
