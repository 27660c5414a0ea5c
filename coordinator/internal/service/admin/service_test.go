package admin

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestCoalescerSharesFreshResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, computed := newCoalescer[int, time.Time](), 0
		get := func(key int) time.Time {
			result, err := s.get(t.Context(), key, func(now time.Time) (time.Time, error) {
				computed++
				time.Sleep(time.Second)
				return now, nil
			})
			if err != nil {
				t.Error(err)
			}
			return result
		}
		var wg sync.WaitGroup
		for range 50 {
			wg.Go(func() {
				if arrivedAt := time.Now(); get(1).Before(arrivedAt) {
					t.Error("a result was computed before its request")
				}
			})
		}
		wg.Wait()
		if computed != 2 {
			t.Errorf("50 concurrent callers caused %d computations, want 2", computed)
		}
		if arrivedAt := time.Now(); !get(1).Equal(arrivedAt) || !get(2).Equal(arrivedAt.Add(time.Second)) {
			t.Error("a later request, or one for another key, got a stale result")
		}
	})
}
