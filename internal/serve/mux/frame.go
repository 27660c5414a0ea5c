package mux

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"
)

// A connection begins as HTTP, which both sides leave by an upgrade to this protocol.
const (
	upgradePath = "/weir/link"
	upgradeTo   = "weir-link/1"
)

// A message is a request or an answer. Its first frame has the header below; if its content is larger than a piece, more frames
// follow, and those of other messages may come between them, so that small requests do not wait for large ones.
//
// The header of a frame, little-endian:
//
//	offset size type     field
//	     0    1 uint8    kind
//	     2    2 uint16   form: what the message has in common with others, see weirv1.RequestForm
//	     4    4 uint32   number of the request on this connection; its answer has the same
//	     8    4 uint32   bytes that follow the header, at most maxPieceBytes
//	    12    4 uint32   bytes of the whole content, all frames together
//	    16    4 int32    where JSON ends in the body; -1 if nothing else follows
//	    20    4 uint32   request: how long the caller waits, 0 for ever; answer: how long it took to compute; in microseconds
//	    24    4 uint32   request: bytes at the start of the content that name the prediction; answer: requests in work
//	    28    4 uint32   answer: requests that wait
const headerBytes = 32

const (
	// maxPieceBytes is how much of a message goes at once.
	maxPieceBytes = 64 << 10
	// maxForms is how many forms a connection has at a time. A further one takes the number of the oldest.
	maxForms = 1024
)

type kind uint8

const (
	frameForm    kind = iota + 1 // a form gets a number
	frameMessage                 // the first of a request or an answer
	frameMore                    // more of its content
	frameCancel                  // nobody waits for the answer any more
	framePing                    // asks for a sign of life
	framePong                    // is one
	frameGoodbye                 // the process ends: it answers what it has, and takes nothing new
)

type header struct {
	kind      kind
	form      uint16
	request   uint32
	size      uint32
	total     uint32
	jsonBytes int32
	time      uint32
	a, b      uint32
}

var errCorrupt = errors.New("link: corrupt frame")

func (h *header) append(b []byte) []byte {
	le := binary.LittleEndian
	b = append(b, byte(h.kind), 0)
	b = le.AppendUint16(b, h.form)
	b = le.AppendUint32(b, h.request)
	b = le.AppendUint32(b, h.size)
	b = le.AppendUint32(b, h.total)
	b = le.AppendUint32(b, uint32(h.jsonBytes))
	b = le.AppendUint32(b, h.time)
	b = le.AppendUint32(b, h.a)
	return le.AppendUint32(b, h.b)
}

// micros returns a time as headers have it.
func micros(d time.Duration) uint32 { return uint32(min(max(d.Microseconds(), 0), math.MaxUint32)) }

// decode reads a header from headerBytes bytes.
func (h *header) decode(b []byte) error {
	_ = b[headerBytes-1]
	le := binary.LittleEndian
	*h = header{
		kind: kind(b[0]), form: le.Uint16(b[2:]), request: le.Uint32(b[4:]), size: le.Uint32(b[8:]), total: le.Uint32(b[12:]),
		jsonBytes: int32(le.Uint32(b[16:])), time: le.Uint32(b[20:]), a: le.Uint32(b[24:]), b: le.Uint32(b[28:]),
	}
	switch {
	case h.kind < frameForm || h.kind > frameGoodbye:
		return fmt.Errorf("%w: unknown frame type %d", errCorrupt, h.kind)
	case h.size > maxPieceBytes:
		return fmt.Errorf("%w: the frame is too large: got %d bytes, the limit is %d", errCorrupt, h.size, maxPieceBytes)
	case h.kind == frameMessage && h.size > h.total:
		return fmt.Errorf("%w: the frame has %d bytes, but the whole message has only %d", errCorrupt, h.size, h.total)
	}
	return nil
}
