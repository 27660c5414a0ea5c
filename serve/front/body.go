package front

import (
	"errors"
	"io"
	"net/http"
	"os"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve/mux"
)

// body buffers a request body. Its first mux.SmallBytes are not charged to the limiter, because the number of
// connections already bounds them.
type body struct {
	limiter      *mux.MemoryLimiter
	chargedBytes int
	bytes        []byte
}

// read reads size bytes, or until EOF if size is negative, and fails above limit. A large body is charged to the
// limiter only after its first mux.SmallBytes have arrived, so a client that declares a large size and sends little
// cannot starve others (X1).
func (b *body) read(r io.Reader, size, limit int64) *protocol.StatusError {
	if size > limit {
		return tooLarge(limit)
	}
	initialSize := int64(mux.SmallBytes)
	if size >= 0 {
		initialSize = min(size, initialSize)
	}
	b.bytes = mux.GetBuffer(int(initialSize))[:0]
	for {
		if int64(len(b.bytes)) == size {
			return nil
		}
		if int64(len(b.bytes)) > limit {
			return tooLarge(limit)
		}
		if len(b.bytes) >= mux.SmallBytes && len(b.bytes) >= b.chargedBytes {
			next := int(size)
			if size < 0 {
				next = min(2*len(b.bytes), int(limit)+1)
			}
			if !b.limiter.TryAcquire(next-b.chargedBytes, next) {
				return protocol.Errorf(http.StatusTooManyRequests,
					"the memory limit for in-flight requests was reached; retry, or send fewer records per request")
			}
			b.chargedBytes = next
			grown := append(mux.GetBuffer(next)[:0], b.bytes...)
			mux.PutBuffer(b.bytes)
			b.bytes = grown
		}
		end := cap(b.bytes)
		if size >= 0 {
			end = min(end, int(size))
		} else if b.chargedBytes > 0 {
			end = min(end, b.chargedBytes)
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
			return readError(io.ErrUnexpectedEOF, len(b.bytes))
		default:
			return readError(err, len(b.bytes))
		}
	}
}

// release returns the body's bytes to the limiter, and its buffer to the pool unless the handler may still be reading
// it.
func (b *body) release(inUse bool) {
	b.limiter.Release(b.chargedBytes)
	if !inUse {
		mux.PutBuffer(b.bytes)
	}
	b.bytes, b.chargedBytes = nil, 0
}

func tooLarge(limit int64) *protocol.StatusError {
	return protocol.Errorf(http.StatusRequestEntityTooLarge, "the request is larger than %d bytes; send fewer records per request", limit)
}

// readError converts an error that occurred after n bytes of a body to a client error.
func readError(err error, n int) *protocol.StatusError {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return protocol.Errorf(http.StatusRequestTimeout, "timed out reading the request after %d bytes", n)
	}
	return protocol.Errorf(http.StatusBadRequest, "read the request after %d bytes: %v", n, err)
}
