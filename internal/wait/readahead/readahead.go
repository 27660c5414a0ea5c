// Package readahead hides the latency of a store from a sequential pass. Start with InOrder.
package readahead

import (
	"context"
	"iter"
	"sync"

	"golang.org/x/sync/semaphore"
)

const (
	// A pass always has minReads in flight, and up to maxReads while the budget lasts.
	minReads, maxReads = 4, 64
	// budgetBytes in flight sustain a gigabyte per second at 30 ms per request.
	budgetBytes = 32 << 20
)

// budget is shared by all passes of the process, so that a server that restores a thousand partitions at once does not
// need a thousand times the memory. No pass ever waits for it.
var budget = semaphore.NewWeighted(budgetBytes)

// pending is a read that has begun, and whose result has not been consumed.
type pending[T any] struct {
	done     chan struct{}
	value    T
	err      error
	reserved int64 // bytes of the budget
}

// InOrder yields the results of read for the indexes 0 to n-1, in order, and stops after the first error. It calls read
// concurrently for the next indexes. size returns the memory that a result takes, in bytes. The iterator returns only
// after all calls of read have returned; it cancels those whose results are not needed.
func InOrder[T any](ctx context.Context, n int, size func(i int) int64, read func(ctx context.Context, i int) (T, error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		var reads sync.WaitGroup
		var window []*pending[T]
		defer func() {
			cancel()
			reads.Wait()
			for _, p := range window {
				budget.Release(p.reserved)
			}
		}()
		unreserved := 0 // reads of the window that are exempt from the budget
		for first := range n {
			for i := first + len(window); i < min(n, first+maxReads); i++ {
				p := &pending[T]{done: make(chan struct{})}
				if unreserved < minReads {
					unreserved++
				} else {
					p.reserved = max(size(i), 1)
					if !budget.TryAcquire(p.reserved) {
						break
					}
				}
				window = append(window, p)
				reads.Go(func() {
					defer close(p.done)
					if p.err = ctx.Err(); p.err == nil {
						p.value, p.err = read(ctx, i)
					}
				})
			}
			p := window[0]
			<-p.done
			if !yield(p.value, p.err) || p.err != nil {
				return
			}
			if p.reserved == 0 {
				unreserved--
			}
			budget.Release(p.reserved)
			window[0], window = nil, window[1:]
		}
	}
}

// Each is InOrder for reads without a result. It returns the error with the lowest index.
func Each(ctx context.Context, n int, size func(i int) int64, read func(ctx context.Context, i int) error) error {
	for _, err := range InOrder(ctx, n, size, func(ctx context.Context, i int) (struct{}, error) { return struct{}{}, read(ctx, i) }) {
		if err != nil {
			return err
		}
	}
	return nil
}

// AtMost returns the size function for results that take at most the given bytes each.
func AtMost(bytes int64) func(int) int64 { return func(int) int64 { return bytes } }
