package blob

import "context"

// CPULimiter is a semaphore that limits how many CPUs some work uses. Its capacity is the number of CPUs.
type CPULimiter chan struct{}

// Acquire waits for a free slot and returns the function that releases it. A nil CPULimiter imposes no limit.
func (l CPULimiter) Acquire() (release func()) {
	if l == nil {
		return func() {}
	}
	l <- struct{}{}
	return func() { <-l }
}

type limiterKey struct{}

// WithCPULimiter returns a context under which writes to a directory store hold a slot of t while they use the CPU:
// creating and filling a file costs as much as hashing it. The slot is released before the fsync.
func WithCPULimiter(ctx context.Context, t CPULimiter) context.Context {
	return context.WithValue(ctx, limiterKey{}, t)
}

func limiterFrom(ctx context.Context) CPULimiter {
	t, _ := ctx.Value(limiterKey{}).(CPULimiter)
	return t
}
