package transport

import (
	"bufio"
	"errors"
	"fmt"
	"io"

	"github.com/weir-ml/weir/internal/transport/wire"
)

// readBufferBytes has room for the headers of a burst. What is read into the buffer is copied from there, so a large payload should not be.
const readBufferBytes = 16 << 10

// Reader reads frames from a connection: Next, then the whole payload by Payload, by one or more calls of Part, or Discard.
type Reader struct {
	r      *bufio.Reader
	left   int    // bytes of payload not read yet
	shared Shared // with the sender; may be empty
	placed []byte // what is left of a payload that lies there
	kept   bool   // in Vectors
}

// NewReader returns a reader with a buffer of its own.
func NewReader(r io.Reader) *Reader { return &Reader{r: bufio.NewReaderSize(r, readBufferBytes)} }

// Share tells the reader of memory that payloads may lie in.
func (r *Reader) Share(memory Shared) { r.shared = memory }

// Next reads a header. The end of the stream between two frames is io.EOF. After a timeout it can be called again:
// nothing is lost.
func (r *Reader) Next(h *wire.Header) error {
	if r.left != 0 {
		panic(fmt.Sprintf("link: %d bytes of the last payload were not read", r.left))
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
	r.placed = nil
	if h.Place != 0 {
		if r.placed, err = r.shared.at(h.Place, int(h.PayloadBytes)); err != nil {
			return err
		}
		r.kept = h.Place > uint64(len(r.shared.Scratch))
	}
	// Discard cannot fail: the bytes are buffered.
	_, _ = r.r.Discard(wire.HeaderBytes)
	r.left = int(h.PayloadBytes)
	return nil
}

// Payload reads the payload of the last header into dst, which must have its length.
func (r *Reader) Payload(dst []byte) error {
	if len(dst) != r.left {
		panic(fmt.Sprintf("link: cannot read a payload of %d bytes into a buffer of %d bytes", r.left, len(dst)))
	}
	return r.Part(dst)
}

// Part reads the next bytes of the payload, of which there must be as many. After an error the connection is of no further use.
func (r *Reader) Part(dst []byte) error {
	if len(dst) > r.left {
		panic(fmt.Sprintf("link: cannot read %d bytes when only %d remain in the payload", len(dst), r.left))
	}
	r.left -= len(dst)
	if r.placed != nil {
		if !same(dst, r.placed) {
			copy(dst, r.placed)
		}
		r.placed = r.placed[len(dst):]
		return nil
	}
	_, err := io.ReadFull(r.r, dst)
	return unexpected(err)
}

// View returns the next bytes of the payload where they lie in shared memory, and nil if they do not: then Part reads them. They
// are the caller's until the frame is answered, and those that are kept, since they lie in Vectors, until the version is published
// that they help to make.
func (r *Reader) View(size int) (view []byte, kept bool) {
	if r.placed == nil || size > r.left {
		return nil, false
	}
	view = r.placed[:size:size]
	r.placed, r.left = r.placed[size:], r.left-size
	return view, r.kept
}

// At returns shared memory at a place that the sender has named, such as the room for its answer.
func (r *Reader) At(place uint64, size int) ([]byte, error) { return r.shared.at(place, size) }

// Discard skips what is left of the payload.
func (r *Reader) Discard() error {
	n := r.left
	r.left = 0
	if r.placed != nil {
		return nil
	}
	_, err := r.r.Discard(n)
	return unexpected(err)
}

// Idle reports whether the next frame, or the payload of the last header, may have to be waited for.
func (r *Reader) Idle() bool {
	if r.left > 0 {
		return r.placed == nil && r.r.Buffered() < r.left
	}
	return r.r.Buffered() < wire.HeaderBytes
}

func unexpected(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
