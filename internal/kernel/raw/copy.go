package raw

// The Go runtime cannot preempt a goroutine inside copy, clear or assembly code. A garbage collection that starts
// meanwhile stops all other goroutines until that call ends, which takes seconds if it touches hundreds of megabytes
// for the first time. The process then misses liveness probes. The functions in this file work in blocks instead.

// blockValues is the length of a block: at most a megabyte of float32 values.
const blockValues = 1 << 18

// InBlocks calls f for consecutive ranges that cover 0 to n. The goroutine can be preempted between two calls.
func InBlocks(n int, f func(first, end int)) {
	for first := 0; first < n; first += blockValues {
		preemptible(f, first, min(first+blockValues, n))
	}
}

// preemptible calls f. Its prologue checks the stack, which is where the runtime preempts a goroutine.
//
//go:noinline
func preemptible(f func(first, end int), first, end int) { f(first, end) }

// Copy is copy for slices of a model's size. They must not overlap, unless they start at the same address.
func Copy[T byte | float32](dst, src []T) {
	InBlocks(min(len(dst), len(src)), func(first, end int) { copy(dst[first:end], src[first:end]) })
}

// Clear is clear for a slice of a model's size.
func Clear[T byte | float32](values []T) {
	InBlocks(len(values), func(first, end int) { clear(values[first:end]) })
}

// Clone is slices.Clone for a slice of a model's size.
func Clone[T byte | float32](values []T) []T { return CloneInto(nil, values) }

// CloneInto is like Clone, but reuses buffer if it is large enough.
func CloneInto[T byte | float32](buffer, values []T) []T {
	if cap(buffer) < len(values) {
		buffer = make([]T, len(values))
	}
	Copy(buffer[:len(values)], values)
	return buffer[:len(values)]
}
