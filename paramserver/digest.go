package paramserver

import (
	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/shard"
)

// describePush sets the digest of a push, and marks its dense gradient as finite if known. That gradient is the first part of
// the payload, and scan describes it or is zero.
func describePush(h *wire.Header, scan shard.Scan, format codec.Format, parts ...[]byte) {
	if !scan.IsFinite {
		h.Digest = digestOf(parts...)
		return
	}
	h.Digest = finishDigest(scan.Fingerprint, uint32(len(parts[0])), parts[1:])
	if !format.Rounds() { // Rounding may make a square overflow.
		h.Flags |= training.FlagFinite
	}
}

// digestOf returns a checksum of the concatenated parts, each padded to a multiple of four bytes.
func digestOf(parts ...[]byte) uint64 { return finishDigest(kernel.Fingerprint{}, 0, parts) }

// finishDigest is digestOf after a first part, which has the given fingerprint and size in bytes.
func finishDigest(f kernel.Fingerprint, size uint32, parts [][]byte) uint64 {
	for _, part := range parts {
		words := raw.Words(part)
		f.Add(words)
		if rest := part[4*len(words):]; len(rest) > 0 {
			var last [1]uint32
			copy(wire.Bytes(last[:]), rest)
			f.Add(last[:])
		}
		size = 31*size + uint32(len(part))
	}
	f.Add([]uint32{size})
	return xxhash.Sum64(wire.Bytes(f[:]))
}
