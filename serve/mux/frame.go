package mux

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"
)

// A connection starts as HTTP and is upgraded to this protocol.
const (
	upgradePath = "/weir/link"
	upgradeTo   = "weir-link/1"
	// metadataHeader is in the upgrade response. Without it, a gateway of release 1.3.0 sends no request metadata.
	metadataHeader = "Weir-Link-Metadata"
)

// headerBytes is the size of a frame header.
//
// A message is a request or a response. Content larger than maxChunkBytes is split into several frames. Frames of
// different messages interleave, so that small requests do not wait for large ones (X4).
//
// Each frame starts with this little-endian header:
//
//	offset size type    field
//	     0    1 uint8   kind
//	     2    2 uint16  index of the message's template, see requestTemplate
//	     4    4 uint32  request id, unique per connection and repeated in the response
//	     8    4 uint32  payload length of this frame, at most maxChunkBytes
//	    12    4 uint32  content length of the whole message
//	    16    4 int32   length of the body's JSON part, or -1 if it is all JSON
//	    20    4 uint32  request: timeout, 0 for none; response: computation time; in microseconds
//	    24    4 uint32  request: length of the feedback token that precedes the body; response: running requests
//	    28    4 uint32  request: lengths of the metadata between token and body, see metadata; response: queued requests
const headerBytes = 32

const (
	// maxChunkBytes is the maximum payload of a frame.
	maxChunkBytes = 64 << 10
	// maxTemplates is the size of a connection's template table. When it is full, a new template replaces the oldest.
	maxTemplates = 1024
)

type kind uint8

const (
	frameTemplate kind = iota + 1 // assigns an index to a template
	frameMessage                  // first frame of a request or response
	frameMore                     // continuation of a message
	frameCancel                   // the client has abandoned the request
	framePing                     // liveness probe
	framePong                     // reply to a ping
	frameGoodbye                  // the process is draining: it completes pending requests, and the client must send no more
)

type header struct {
	kind      kind
	template  uint16
	request   uint32
	size      uint32
	total     uint32
	jsonBytes int32
	time      uint32
	a, b      uint32
}

var errCorrupt = errors.New("mux: corrupt frame")

func (h *header) append(b []byte) []byte {
	le := binary.LittleEndian
	b = append(b, byte(h.kind), 0)
	b = le.AppendUint16(b, h.template)
	b = le.AppendUint32(b, h.request)
	b = le.AppendUint32(b, h.size)
	b = le.AppendUint32(b, h.total)
	b = le.AppendUint32(b, uint32(h.jsonBytes))
	b = le.AppendUint32(b, h.time)
	b = le.AppendUint32(b, h.a)
	return le.AppendUint32(b, h.b)
}

// micros converts a duration to a header's time field, clamping it to the range.
func micros(d time.Duration) uint32 { return uint32(min(max(d.Microseconds(), 0), math.MaxUint32)) }

// decode reads a header from headerBytes bytes.
func (h *header) decode(b []byte) error {
	_ = b[headerBytes-1]
	le := binary.LittleEndian
	*h = header{
		kind: kind(b[0]), template: le.Uint16(b[2:]), request: le.Uint32(b[4:]), size: le.Uint32(b[8:]), total: le.Uint32(b[12:]),
		jsonBytes: int32(le.Uint32(b[16:])), time: le.Uint32(b[20:]), a: le.Uint32(b[24:]), b: le.Uint32(b[28:]),
	}
	switch {
	case h.kind < frameTemplate || h.kind > frameGoodbye:
		return fmt.Errorf("%w: unknown frame type %d", errCorrupt, h.kind)
	case h.size > maxChunkBytes:
		return fmt.Errorf("%w: the frame is too large: got %d bytes, the limit is %d", errCorrupt, h.size, maxChunkBytes)
	case h.kind == frameMessage && h.size > h.total:
		return fmt.Errorf("%w: the frame has %d bytes, but the whole message has only %d", errCorrupt, h.size, h.total)
	}
	return nil
}
