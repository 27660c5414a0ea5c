package paramserver

import (
	"sync"

	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/codec"
)

// encoder encodes gradients with the job's codec. Its buffers stay unchanged until reset, because large frame parts are
// written without copying.
type encoder struct {
	codec codec.Codec
	// key selects the random stream for the current contribution.
	key     random.Key
	memory  []*codec.Encoded
	numUsed int
}

func (e *encoder) reset() { e.numUsed = 0 }

// append encodes values with c and appends the result to parts. first is the position of the first value in the random
// stream.
func (e *encoder) append(parts [][]byte, c codec.Codec, values []float32, first int) [][]byte {
	if c == codec.None {
		return append(parts, wire.Bytes(values))
	}
	encoded := e.take()
	encoded.Encode(c, values, e.key, uint64(first))
	return appendParts(parts, encoded)
}

func (e *encoder) take() *codec.Encoded {
	if e.numUsed == len(e.memory) {
		e.memory = append(e.memory, new(codec.Encoded))
	}
	e.numUsed++
	return e.memory[e.numUsed-1]
}

// round returns the dense part of a push that is sent over the network. If that differs from the raw gradient, it sets a
// flag in the header.
func (e *encoder) round(h *wire.Header, format codec.Format, gradient []float32) []byte {
	if !format.Rounds() {
		return wire.Bytes(gradient)
	}
	h.Flags |= training.FlagRounded
	buffer := e.take()
	buffer.Steps = sparse.Resize(buffer.Steps, format.Bytes(0, len(gradient)))
	for first := 0; first < len(gradient); first += chunkValues { // Go cannot preempt a kernel.
		end := min(first+chunkValues, len(gradient))
		format.Encode(buffer.Steps[format.Bytes(0, first):format.Bytes(0, end)], gradient[first:end], first)
	}
	return buffer.Steps
}

// chunkValues is how many values are read or converted at once.
const chunkValues = 4 << 10

// readRounded reads the values [first, end) of a partition, and passes them to use in chunks.
func readRounded(r *transport.Reader, format codec.Format, first, end int, use func(from, to int, encoded []byte) error) (err error) {
	buffer := encodedPool.Get().(*codec.Encoded)
	defer encodedPool.Put(buffer)
	for from := first; from < end && err == nil; from += chunkValues {
		to := min(from+chunkValues, end)
		buffer.Steps = sparse.Resize(buffer.Steps, format.Bytes(from, to))
		if err = r.Part(buffer.Steps); err == nil {
			err = use(from, to, buffer.Steps)
		}
	}
	return err
}

// appendParts appends the buffers of e in wire order.
func appendParts(parts [][]byte, e *codec.Encoded) [][]byte {
	return append(parts, wire.Bytes(e.Halves), wire.Bytes(e.Scales), e.Steps, wire.Bytes(e.Indices))
}

// decoder decodes gradients with the job's codec.
type decoder struct {
	codec codec.Codec
	parts [][]byte
}

// encodedPool holds the buffers of encoded gradients, so that only the connections that are being read have one.
var encodedPool = sync.Pool{New: func() any { return new(codec.Encoded) }}

// view returns the next n values without copying if they are unencoded and in shared memory, and nil otherwise. See
// transport.Reader.View.
func (d *decoder) view(r *transport.Reader, c codec.Codec, n int) (values []float32, retained bool) {
	if c != codec.None {
		return nil, false
	}
	view, retained := r.View(4 * n)
	return wire.Floats(view), retained
}

// read decodes the next values of a payload with c.
func (d *decoder) read(r *transport.Reader, c codec.Codec, dst []float32) error {
	if c == codec.None {
		return r.Part(wire.Bytes(dst))
	}
	encoded := encodedPool.Get().(*codec.Encoded)
	defer encodedPool.Put(encoded)
	encoded.Resize(c, len(dst))
	d.parts = appendParts(d.parts[:0], encoded)
	defer clear(d.parts)
	for _, part := range d.parts {
		if err := r.Part(part); err != nil {
			return err
		}
	}
	encoded.Decode(c, dst)
	return nil
}
