//go:build !linux

package program

// discard does nothing: the memory is a temporary file, whose pages the system can evict.
func discard([]byte) {}
