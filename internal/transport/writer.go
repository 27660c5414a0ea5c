package transport

import (
	"fmt"
	"io"
	"net"

	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/internal/telemetry/timing/stopwatch"
	"github.com/weir-ml/weir/internal/transport/wire"
)

// CopyBytes is the largest payload part that Frame copies. Larger parts are written directly from the caller's buffer.
const CopyBytes = 16 << 10

// Writer batches frames, so that many small frames take one system call and large payloads are not copied.
type Writer struct {
	// Meter, if not nil, counts the payloads and the time of Flush.
	Meter *stopwatch.Meter

	w       io.Writer
	socket  *socket // for nonblocking writes to w; nil if unsupported
	copyBuf []byte  // headers and small payloads
	from    int     // first byte of copyBuf that is not in vector yet
	vector  [][]byte
	// buffers is consumed by WriteTo. It is a field because a local variable would be allocated on every Flush.
	buffers net.Buffers

	shared      Shared // memory shared with the reader; may be empty
	scratchUsed int    // bytes of Scratch allocated since Reuse

	pending int // payload bytes added since the last Flush
}

// PipelineBytes is the amount of pending payload that justifies a Flush: enough for the reader to work on while the
// writer continues.
const PipelineBytes = 128 << 10

// NewWriter returns a Writer. Nothing is written until Flush.
func NewWriter(w io.Writer) *Writer {
	if client, ok := w.(*ClientConn); ok {
		secureConn, ok := client.Conn.(*tlsConn)
		if !ok {
			return &Writer{w: Direct(client.Conn)}
		}
		w = secureConn // A tlsConn can batch a header with its payload.
	}
	return &Writer{w: w, socket: newSocket(w)}
}

// Share sets the memory shared with the reader. Payloads are passed through it as long as they fit.
func (w *Writer) Share(memory Shared) { w.shared, w.scratchUsed = memory, 0 }

// ShareForResponses sets shared memory in which the writer uses only the response buffers that the peer has reserved.
func (w *Writer) ShareForResponses(memory Shared) {
	w.shared, w.scratchUsed = memory, len(memory.Scratch)
}

// Reuse frees all of Scratch. Call it when every frame that uses it has received its response.
func (w *Writer) Reuse() { w.scratchUsed = 0 }

// alignment is the alignment of payloads in shared memory: one cache line.
const alignment = 64

// Reserve allocates size bytes of Scratch, typically for the payload of a response, and returns their offset. It
// returns 0 if they do not fit.
func (w *Writer) Reserve(size int) (offset uint64) {
	start := (w.scratchUsed + alignment - 1) &^ (alignment - 1)
	if size == 0 || size > len(w.shared.Scratch)-start {
		return 0
	}
	w.scratchUsed = start + size
	return uint64(start) + 1
}

// ResponseOffset returns the shared offset for a response payload. If the given slice is in Vectors and has the given
// size, it returns the offset of that slice. Otherwise it reserves new space.
func (w *Writer) ResponseOffset(memory []byte, size int) (offset uint64) {
	offset = w.shared.vectorOffset(memory)
	if offset != 0 && size == len(memory) {
		return offset
	}
	return w.Reserve(size)
}

// OffsetOf returns the shared offset of memory if it is in Vectors, and otherwise 0.
func (w *Writer) OffsetOf(memory []byte) uint64 { return w.shared.vectorOffset(memory) }

// Frame adds a frame whose payload is the concatenation of parts, at most wire.MaxPayloadBytes in total. Parts longer
// than CopyBytes must not be modified until Flush returns. A part in Vectors must not be modified until the response
// arrives.
func (w *Writer) Frame(h *wire.Header, parts ...[]byte) {
	size := w.setPayloadSize(h, parts)
	defer func() { w.Meter.CountSent(size, h.Offset != 0) }()
	if offset := w.shared.vectorOffset(firstPart(parts)); offset != 0 && size == len(parts[0]) {
		h.Offset = offset
		w.copyBuf = h.Append(w.copyBuf)
		return
	}
	if offset := w.Reserve(size); offset != 0 {
		w.addShared(h, w.shared.Scratch[offset-1:], offset, parts)
		return
	}
	h.Offset = 0
	w.copyBuf = h.Append(w.copyBuf)
	for _, part := range parts {
		if len(part) <= CopyBytes {
			w.copyBuf = append(w.copyBuf, part...)
			continue
		}
		w.endSegment()
		w.vector = append(w.vector, part)
	}
}

// Respond adds a frame whose payload goes to the shared buffer that the request specified.
func (w *Writer) Respond(offset uint64, h *wire.Header, parts ...[]byte) error {
	to, err := w.shared.slice(offset, w.setPayloadSize(h, parts))
	if err == nil {
		w.addShared(h, to, offset, parts)
		w.Meter.CountSent(len(to), true)
	}
	return err
}

func firstPart(parts [][]byte) []byte {
	if len(parts) == 0 {
		return nil
	}
	return parts[0]
}

// setPayloadSize stores the total size of parts in h, counts it as pending, and returns it.
func (w *Writer) setPayloadSize(h *wire.Header, parts [][]byte) int {
	size := 0
	for _, part := range parts {
		size += len(part)
	}
	if size > wire.MaxPayloadBytes {
		panic(fmt.Sprintf("transport: a payload of %d bytes is too large", size))
	}
	h.PayloadBytes = uint32(size)
	w.pending += size
	return size
}

// addShared adds a frame and copies its payload into shared memory.
func (w *Writer) addShared(h *wire.Header, to []byte, offset uint64, parts [][]byte) {
	h.Offset = offset
	for _, part := range parts {
		if !sameStart(part, to) { // Otherwise the part was built in place.
			copyPayload(to, part)
		}
		to = to[len(part):]
	}
	w.copyBuf = h.Append(w.copyBuf)
}

// endSegment appends the bytes copied since the last call to vector. If copyBuf is reallocated later, vector keeps
// referencing the old array.
func (w *Writer) endSegment() {
	if w.from < len(w.copyBuf) {
		w.vector = append(w.vector, w.copyBuf[w.from:])
		w.from = len(w.copyBuf)
	}
}

// Pending returns the number of payload bytes added since the last Flush.
func (w *Writer) Pending() int { return w.pending }

// CanTry reports whether the connection supports TryFlush.
func (w *Writer) CanTry() bool {
	secureConn, ok := w.w.(*tlsConn)
	return w.socket != nil || (ok && secureConn.records.socket != nil)
}

// TryFlush writes as much as it can without blocking, and reports whether everything was written. Flush writes the
// rest. TryFlush writes nothing if a payload part exceeds CopyBytes.
func (w *Writer) TryFlush() bool {
	if len(w.vector) > 0 || !w.CanTry() {
		return false
	}
	n, hasPending := 0, false
	if secureConn, ok := w.w.(*tlsConn); ok {
		n, hasPending = secureConn.tryWrite(w.copyBuf)
	} else {
		n = w.socket.tryWrite(w.copyBuf)
	}
	w.copyBuf, w.pending = w.copyBuf[:copy(w.copyBuf, w.copyBuf[n:])], 0
	return len(w.copyBuf) == 0 && !hasPending
}

// Flush writes all frames. After an error the connection is unusable.
func (w *Writer) Flush() error {
	defer w.Meter.End(w.Meter.Begin(timing.Send))
	w.endSegment()
	var err error
	if secureConn, ok := w.w.(*tlsConn); ok {
		err = secureConn.writeAll(w.vector)
	} else {
		w.buffers = w.vector
		_, err = w.buffers.WriteTo(w.w)
	}
	clear(w.vector) // Release the references to the payloads.
	w.vector = w.vector[:0]
	w.copyBuf = w.copyBuf[:0]
	w.from = 0
	w.pending = 0
	return err
}
