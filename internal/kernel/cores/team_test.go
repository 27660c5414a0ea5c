package cores

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func TestTeamDoesEveryPartOnce(t *testing.T) {
	for _, size := range []int{1, 2, 5} {
		for _, spin := range []time.Duration{0, 20 * time.Microsecond} {
			t.Run(fmt.Sprint(size, " threads that spin for ", spin), func(t *testing.T) {
				team, random := NewTeam(size, spin), rand.New(rand.NewPCG(1, 2))
				defer team.Stop()
				isBusy := make([]atomic.Bool, size)
				for range 1000 {
					items, parts := random.IntN(8), random.IntN(5)
					calls := make([]int, items*parts) // The race detector checks that Each waits for them.
					team.Each(items, func(thread *Thread, item int) {
						if isBusy[thread.Index].Swap(true) {
							t.Errorf("thread %d has two items at once", thread.Index)
						}
						thread.Split(parts, func(part int) { calls[item*parts+part]++ })
						isBusy[thread.Index].Store(false)
					})
					for i, n := range calls {
						if n != 1 {
							t.Fatalf("part %d of item %d was done %d times", i%parts, i/parts, n)
						}
					}
				}
			})
		}
	}
}

// Each part waits for all others, so the test hangs unless sleeping threads are woken for items and for parts.
func TestTeamUsesAllThreads(t *testing.T) {
	const items, parts = 2, 3
	team := NewTeam(items*parts, 0)
	defer team.Stop()
	for range 100 {
		var arrived sync.WaitGroup
		var done atomic.Int32
		arrived.Add(items * parts)
		team.Each(items, func(thread *Thread, _ int) {
			thread.Split(parts, func(int) {
				arrived.Done()
				arrived.Wait()
				done.Add(1)
			})
		})
		if done.Load() != items*parts {
			t.Fatalf("Each returned after %d parts", done.Load())
		}
	}
}
