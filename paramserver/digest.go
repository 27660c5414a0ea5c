package paramserver

import (
	"unsafe"

	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/transport/wire"
)

// digestOf returns a checksum of the concatenated parts, each padded to a multiple of four bytes.
func digestOf(parts ...[]byte) uint64 {
	var f kernel.Fingerprint
	size := uint32(0)
	for _, part := range parts {
		words := len(part) / 4
		f.Add(unsafe.Slice((*uint32)(unsafe.Pointer(unsafe.SliceData(part))), words))
		if rest := part[4*words:]; len(rest) > 0 {
			var last [1]uint32
			copy(wire.Bytes(last[:]), rest)
			f.Add(last[:])
		}
		size = 31*size + uint32(len(part))
	}
	f.Add([]uint32{size})
	return xxhash.Sum64(wire.Bytes(f[:]))
}
