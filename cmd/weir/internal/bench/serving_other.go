//go:build !linux

package bench

// reserveCPU only calls start, because only Linux has CPU affinity.
func reserveCPU(start func() error) (restore func(), err error) { return func() {}, start() }
