// Package wire defines the frame format between workers and parameter servers: a fixed header followed by raw
// little-endian values. Package training defines the meaning of frames, and package transport carries them.
//
// The header is little-endian:
//
//	offset size type     field
//	     0    4 uint32   magic, "WEIR"
//	     4    1 uint8    format number, 3
//	     5    1 uint8    frame type
//	     6    2 uint16   flags
//	     8    8 uint64   request id, echoed in the response
//	    16    8 uint64   fence: Raft index
//	    24    4 uint32   fence: incarnation
//	    28    4 uint32   lineage
//	    32    8 uint64   version, or training step
//	    40    4 uint32   partition
//	    44    4 uint32   first replica of a subtree
//	    48    4 uint32   end of the subtree's replicas (exclusive)
//	    52    4 uint32   records
//	    56    8 float64  loss, summed over the records, or a squared norm
//	    64    8 uint64   digest of a contribution
//	    72    4 uint32   payload size in bytes, at most MaxPayloadBytes
//	    76    8 uint64   payload offset in shared memory (package transport); 0 if the payload follows the header
//	    84    8 uint64   requested offset of the response's payload; 0 if it should follow its header
//	    92    4 uint32   crc32c of the preceding 92 bytes
//
// The header has a checksum so that no length is trusted, and nothing is allocated, before it is verified. The payload
// has none, because it travels either within one machine or over TLS, which guarantees integrity.
package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
)

const (
	magic  = 'W' | 'E'<<8 | 'I'<<16 | 'R'<<24
	format = 3
	// HeaderBytes is the size of an encoded header.
	HeaderBytes = 96

	// MaxPayloadBytes limits the size of a payload, to a partition of 268 million float32 values.
	MaxPayloadBytes = 1 << 30
)

// ErrCorrupt is returned for data that is not a valid frame. The connection is then unusable.
var ErrCorrupt = errors.New("corrupt frame")

// Type identifies the kind of a frame. Package training defines the values.
type Type uint8

// Challenge is the first frame on every connection, sent by the server. Its payload is a nonce.
const Challenge Type = 1

// NonceBytes is the size of the nonce in a Challenge.
const NonceBytes = 32

// Fence is the fencing token of an assignment; see weirv1.Fence.
type Fence struct {
	Incarnation uint32
	Index       uint64
}

// Less reports whether f is older than g.
func (f Fence) Less(g Fence) bool {
	if f.Incarnation != g.Incarnation {
		return f.Incarnation < g.Incarnation
	}
	return f.Index < g.Index
}

func (f Fence) String() string { return fmt.Sprintf("%d.%d", f.Incarnation, f.Index) }

// Header is the fixed part of a frame. Fields that a frame type does not use are 0.
type Header struct {
	Type      Type
	Flags     uint16
	Request   uint64
	Fence     Fence
	Lineage   uint32
	Version   uint64
	Partition uint32
	Lo, Hi    uint32 // subtree of replicas [Lo, Hi)
	Records   uint32
	Loss      float64
	Digest    uint64

	// ResponseOffset is the shared memory offset at which the response's payload is requested, or 0 to request it
	// inline.
	ResponseOffset uint64

	PayloadBytes uint32
	// Offset is the offset of the payload in shared memory, or 0 if the payload follows the header.
	Offset uint64
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Append appends the encoded header to b.
func (h *Header) Append(b []byte) []byte {
	start := len(b)
	le := binary.LittleEndian
	b = le.AppendUint32(b, magic)
	b = append(b, format, byte(h.Type))
	b = le.AppendUint16(b, h.Flags)
	b = le.AppendUint64(b, h.Request)
	b = le.AppendUint64(b, h.Fence.Index)
	b = le.AppendUint32(b, h.Fence.Incarnation)
	b = le.AppendUint32(b, h.Lineage)
	b = le.AppendUint64(b, h.Version)
	b = le.AppendUint32(b, h.Partition)
	b = le.AppendUint32(b, h.Lo)
	b = le.AppendUint32(b, h.Hi)
	b = le.AppendUint32(b, h.Records)
	b = le.AppendUint64(b, math.Float64bits(h.Loss))
	b = le.AppendUint64(b, h.Digest)
	b = le.AppendUint32(b, h.PayloadBytes)
	b = le.AppendUint64(b, h.Offset)
	b = le.AppendUint64(b, h.ResponseOffset)
	return le.AppendUint32(b, crc32.Checksum(b[start:], castagnoli))
}

// Decode parses a header from the first HeaderBytes bytes of b.
func (h *Header) Decode(b []byte) error {
	_ = b[HeaderBytes-1]
	le := binary.LittleEndian
	if got := le.Uint32(b); got != magic {
		return fmt.Errorf("%w: invalid magic number %#08x", ErrCorrupt, got)
	}
	if b[4] != format {
		return fmt.Errorf("%w: unsupported frame format %d; this release uses format %d", ErrCorrupt, b[4], format)
	}
	if crc32.Checksum(b[:HeaderBytes-4], castagnoli) != le.Uint32(b[HeaderBytes-4:]) {
		return fmt.Errorf("%w: header checksum mismatch", ErrCorrupt)
	}
	*h = Header{
		Type:           Type(b[5]),
		Flags:          le.Uint16(b[6:]),
		Request:        le.Uint64(b[8:]),
		Fence:          Fence{Index: le.Uint64(b[16:]), Incarnation: le.Uint32(b[24:])},
		Lineage:        le.Uint32(b[28:]),
		Version:        le.Uint64(b[32:]),
		Partition:      le.Uint32(b[40:]),
		Lo:             le.Uint32(b[44:]),
		Hi:             le.Uint32(b[48:]),
		Records:        le.Uint32(b[52:]),
		Loss:           math.Float64frombits(le.Uint64(b[56:])),
		Digest:         le.Uint64(b[64:]),
		PayloadBytes:   le.Uint32(b[72:]),
		Offset:         le.Uint64(b[76:]),
		ResponseOffset: le.Uint64(b[84:]),
	}
	if h.PayloadBytes > MaxPayloadBytes {
		return fmt.Errorf("%w: payload of %d bytes exceeds the limit of %d", ErrCorrupt, h.PayloadBytes, MaxPayloadBytes)
	}
	return nil
}
