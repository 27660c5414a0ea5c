package transport

import (
	"bufio"
	"errors"
	"fmt"
	"io"

	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/internal/telemetry/timing/stopwatch"
	"github.com/weir-ml/weir/internal/transport/wire"
)

// readBufferBytes holds the headers of a burst of frames. It is small because buffered data is copied again, which
// large payloads should avoid.
const readBufferBytes = 16 << 10

// Reader reads frames from a connection. Call Next, and then consume the whole payload with Payload, one or more calls
// of Part, or Discard.
type Reader struct {
	// Meter, if not nil, counts the payloads and measures the time spent waiting for them.
	Meter *stopwatch.Meter

	r             *bufio.Reader
	remaining     int    // unread bytes of the current payload
	shared        Shared // memory shared with the sender; may be empty
	sharedPayload []byte // unread part of the payload, if it is in shared memory
	inVectors     bool   // whether the payload is in Shared.Vectors
}

// NewReader returns a buffered Reader.
func NewReader(r io.Reader) *Reader { return &Reader{r: bufio.NewReaderSize(r, readBufferBytes)} }

// Share sets the shared memory that payloads may be stored in.
func (r *Reader) Share(memory Shared) { r.shared = memory }

// Next reads a frame header. It returns io.EOF if the stream ends between frames. After a timeout, Next can be retried
// without losing data.
func (r *Reader) Next(h *wire.Header) error {
	if r.remaining != 0 {
		panic(fmt.Sprintf("transport: %d bytes of the last payload were not read", r.remaining))
	}
	b, err := r.r.Peek(wire.HeaderBytes)
	if err != nil {
		if errors.Is(err, io.EOF) && len(b) > 0 {
			return io.ErrUnexpectedEOF
		}
		return err
	}
	if err := h.Decode(b); err != nil {
		return err
	}
	r.sharedPayload = nil
	if h.Offset != 0 {
		if r.sharedPayload, err = r.shared.slice(h.Offset, int(h.PayloadBytes)); err != nil {
			return err
		}
		r.inVectors = h.Offset > uint64(len(r.shared.Scratch))
	}
	// Discard cannot fail: the bytes are buffered.
	_, _ = r.r.Discard(wire.HeaderBytes)
	r.remaining = int(h.PayloadBytes)
	r.Meter.CountReceived(r.remaining, h.Offset != 0)
	return nil
}

// Payload reads the whole payload of the current frame into dst, which must have exactly the payload's length.
func (r *Reader) Payload(dst []byte) error {
	if len(dst) != r.remaining {
		panic(fmt.Sprintf("transport: cannot read a payload of %d bytes into a buffer of %d bytes", r.remaining, len(dst)))
	}
	return r.Part(dst)
}

// Part reads the next len(dst) bytes of the payload, and panics if fewer remain. After an error the connection is
// unusable.
func (r *Reader) Part(dst []byte) error {
	if len(dst) > r.remaining {
		panic(fmt.Sprintf("transport: cannot read %d bytes when only %d remain in the payload", len(dst), r.remaining))
	}
	r.remaining -= len(dst)
	if r.sharedPayload != nil {
		if !sameStart(dst, r.sharedPayload) {
			copyPayload(dst, r.sharedPayload[:len(dst)])
		}
		r.sharedPayload = r.sharedPayload[len(dst):]
		return nil
	}
	if r.r.Buffered() < len(dst) {
		defer r.Meter.End(r.Meter.Begin(timing.Send))
	}
	_, err := io.ReadFull(r.r, dst)
	return noEOF(err)
}

// View returns the next size bytes of the payload without copying if they are in shared memory. Otherwise it returns
// nil, and the caller must use Part. The view is valid until the response to the frame is sent. If persistent is true,
// the view is in Shared.Vectors and stays valid until the version that it contributes to is published.
func (r *Reader) View(size int) (view []byte, persistent bool) {
	if r.sharedPayload == nil || size > r.remaining {
		return nil, false
	}
	view = r.sharedPayload[:size:size]
	r.sharedPayload = r.sharedPayload[size:]
	r.remaining = r.remaining - size
	return view, r.inVectors
}

// At returns the shared memory at an offset that the sender specified, such as the buffer for its response.
func (r *Reader) At(offset uint64, size int) ([]byte, error) { return r.shared.slice(offset, size) }

// Discard skips the rest of the payload.
func (r *Reader) Discard() error {
	n := r.remaining
	r.remaining = 0
	if r.sharedPayload != nil {
		return nil
	}
	if r.r.Buffered() < n {
		defer r.Meter.End(r.Meter.Begin(timing.Send))
	}
	_, err := r.r.Discard(n)
	return noEOF(err)
}

// Idle reports whether reading the rest of the current payload, or else the next header, may block.
func (r *Reader) Idle() bool {
	if r.remaining > 0 {
		return r.sharedPayload == nil && r.r.Buffered() < r.remaining
	}
	return r.r.Buffered() < wire.HeaderBytes
}

func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
