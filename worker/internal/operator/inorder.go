package operator

import (
	"context"
	"sync"
)

// inOrder runs a pipeline whose result does not depend on the number of threads. One goroutine calls produce, which sends
// items. Each of the threads calls newWorker once, and its result for some of the items. The caller's goroutine passes the
// finished items to consume, in the order in which they were sent. The error is the first in that order.
//
// send waits while all threads are busy, or while two items per thread wait for consume.
func inOrder[T any](
	ctx context.Context, threads int,
	produce func(ctx context.Context, send func(T) error) error, newWorker func() func(context.Context, T) error, consume func(T) error,
) error {
	type pending struct {
		item T
		done chan error
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	work, order := make(chan pending), make(chan pending, 2*threads)
	var produceErr error // set before order is closed
	running.Go(func() {
		defer close(work)
		defer close(order)
		produceErr = produce(ctx, func(item T) error {
			next := pending{item, make(chan error, 1)}
			for _, queue := range []chan pending{order, work} {
				select {
				case queue <- next:
				case <-ctx.Done():
					return context.Cause(ctx)
				}
			}
			return context.Cause(ctx)
		})
	})
	for range threads {
		running.Go(func() {
			process := newWorker()
			for next := range work {
				err := process(ctx, next.item)
				next.done <- err
				if err != nil {
					return // The pipeline ends at this item at the latest.
				}
			}
		})
	}
	for next := range order {
		select {
		case err := <-next.done:
			if err != nil {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if err := consume(next.item); err != nil {
			return err
		}
	}
	return produceErr
}
