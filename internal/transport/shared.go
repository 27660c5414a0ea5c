package transport

import (
	"fmt"
	"unsafe"

	"github.com/weir-ml/weir/internal/transport/wire"
)

// Shared is memory that both ends of a connection have: the worker gives it, the server uses it. Places count from 1, through
// Scratch and then through Vectors.
type Shared struct {
	// Scratch holds payloads on their way.
	Scratch []byte
	// Vectors is where the worker keeps its parameters and gradients. They are read and written in place.
	Vectors []byte
}

// at returns the bytes at a place.
func (s *Shared) at(place uint64, size int) ([]byte, error) {
	memory, first := s.Scratch, place-1 // wraps around for 0, which is no place
	if first >= uint64(len(memory)) {
		memory, first = s.Vectors, first-uint64(len(memory))
	}
	if place == 0 || first >= uint64(len(memory)) || uint64(size) > uint64(len(memory))-first {
		return nil, fmt.Errorf("%w: %d bytes at offset %d are outside the %d bytes of shared memory", wire.ErrCorrupt, size, place, len(s.Scratch)+len(s.Vectors))
	}
	return memory[first:][:size:size], nil
}

// vector returns the place of bytes that lie in Vectors, and 0 for all others.
func (s *Shared) vector(b []byte) uint64 {
	if len(b) == 0 || len(s.Vectors) == 0 {
		return 0
	}
	first := uintptr(unsafe.Pointer(unsafe.SliceData(b))) - uintptr(unsafe.Pointer(unsafe.SliceData(s.Vectors)))
	if first >= uintptr(len(s.Vectors)) {
		return 0
	}
	return uint64(len(s.Scratch)) + uint64(first) + 1
}

// same reports whether two slices begin in the same place.
func same(a, b []byte) bool { return unsafe.SliceData(a) == unsafe.SliceData(b) }
