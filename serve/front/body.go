package front

import (
	"errors"
	"io"
	"net/http"
	"os"

	"github.com/weir-ml/weir/internal/serve/mux"
	"github.com/weir-ml/weir/serve/protocol"
)

// body is what has come of a request. The first bytes are not counted: their number follows from that of the connections.
type body struct {
	room  *mux.Room
	taken int
	bytes []byte
}

// read reads size bytes, or all there are if size is below 0, and at most limit. A large body takes room when its beginning is there, so
// that a client that promises much and sends little takes nothing from others.
func (b *body) read(r io.Reader, size, limit int64) *protocol.Refusal {
	if size > limit {
		return tooLarge(limit)
	}
	first := int64(mux.SmallBytes)
	if size >= 0 {
		first = min(size, first)
	}
	b.bytes = mux.Borrow(int(first))[:0]
	for {
		if int64(len(b.bytes)) == size {
			return nil
		}
		if int64(len(b.bytes)) > limit {
			return tooLarge(limit)
		}
		if len(b.bytes) >= mux.SmallBytes && len(b.bytes) >= b.taken {
			next := int(size)
			if size < 0 {
				next = min(2*len(b.bytes), int(limit)+1)
			}
			if !b.room.Take(next-b.taken, next) {
				return protocol.Refuse(http.StatusTooManyRequests, "the memory limit for in-flight requests was reached; retry, or send fewer records per request")
			}
			b.taken = next
			larger := append(mux.Borrow(next)[:0], b.bytes...)
			mux.Return(b.bytes)
			b.bytes = larger
		}
		end := cap(b.bytes)
		if size >= 0 {
			end = min(end, int(size))
		} else if b.taken > 0 {
			end = min(end, b.taken)
		}
		n, err := r.Read(b.bytes[len(b.bytes):end])
		b.bytes = b.bytes[:len(b.bytes)+n]
		switch {
		case err == nil || int64(len(b.bytes)) == size:
		case err == io.EOF && size < 0:
			if int64(len(b.bytes)) > limit {
				return tooLarge(limit)
			}
			return nil
		case err == io.EOF:
			return readRefusal(io.ErrUnexpectedEOF, len(b.bytes))
		default:
			return readRefusal(err, len(b.bytes))
		}
	}
}

// release gives back the room when the request has been answered, and the memory unless somebody may still look at it.
func (b *body) release(inUse bool) {
	b.room.Give(b.taken)
	if !inUse {
		mux.Return(b.bytes)
	}
	b.bytes, b.taken = nil, 0
}

func tooLarge(limit int64) *protocol.Refusal {
	return protocol.Refuse(http.StatusRequestEntityTooLarge, "the request is larger than %d bytes; send fewer records per request", limit)
}

// readRefusal says why a body could not be read after some bytes.
func readRefusal(err error, n int) *protocol.Refusal {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, os.ErrDeadlineExceeded):
		return protocol.Refuse(http.StatusRequestTimeout, "timed out reading the request after %d bytes", n)
	}
	return protocol.Refuse(http.StatusBadRequest, "read the request after %d bytes: %v", n, err)
}
