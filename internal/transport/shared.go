package transport

import (
	"fmt"
	"unsafe"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/transport/wire"
)

// Shared is memory mapped by both ends of a connection: the worker provides it and the server uses it. Offsets into it
// are 1-based, so that 0 means none, and run through Scratch and then Vectors.
type Shared struct {
	// Scratch holds payloads in transit.
	Scratch []byte
	// Vectors holds the worker's parameters and gradients, which are read and written in place.
	Vectors []byte
}

// slice returns size bytes at a 1-based offset.
func (s *Shared) slice(offset uint64, size int) ([]byte, error) {
	memory, start := s.Scratch, offset-1 // wraps around for the invalid offset 0
	if start >= uint64(len(memory)) {
		memory, start = s.Vectors, start-uint64(len(memory))
	}
	if offset == 0 || start >= uint64(len(memory)) || uint64(size) > uint64(len(memory))-start {
		return nil, fmt.Errorf("%w: %d bytes at offset %d are outside the %d bytes of shared memory",
			wire.ErrCorrupt, size, offset, len(s.Scratch)+len(s.Vectors))
	}
	return memory[start:][:size:size], nil
}

// vectorOffset returns the offset of b if it is in Vectors, and otherwise 0.
func (s *Shared) vectorOffset(b []byte) uint64 {
	if len(b) == 0 || len(s.Vectors) == 0 {
		return 0
	}
	start := uintptr(unsafe.Pointer(unsafe.SliceData(b))) - uintptr(unsafe.Pointer(unsafe.SliceData(s.Vectors)))
	if start >= uintptr(len(s.Vectors)) {
		return 0
	}
	return uint64(len(s.Scratch)) + uint64(start) + 1
}

// sameStart reports whether two slices start at the same address.
func sameStart(a, b []byte) bool { return unsafe.SliceData(a) == unsafe.SliceData(b) }

// copyPayload copies a part of a payload to the start of dst.
func copyPayload(dst, part []byte) {
	if len(part) <= CopyBytes || len(part)%4 != 0 {
		copy(dst, part)
		return
	}
	to, from := raw.Floats(dst), raw.Floats(part)
	raw.InBlocks(len(from), func(first, end int) { kernel.Copy(to[first:end], from[first:end]) })
}
