package paramserver

import (
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training/codec"
)

// encoder writes gradients in the codec of a training. What it has encoded stays as it is until reset, since large parts of a
// frame are written from where they are.
type encoder struct {
	codec codec.Codec
	// chance is the key of all draws for the contribution in hand.
	chance random.Key
	memory []*codec.Encoded
	used   int
}

func (e *encoder) reset() { e.used = 0 }

// append adds the parts of some values in codec c. The first has draw number first.
func (e *encoder) append(parts [][]byte, c codec.Codec, values []float32, first int) [][]byte {
	if c == codec.None {
		return append(parts, wire.Bytes(values))
	}
	if e.used == len(e.memory) {
		e.memory = append(e.memory, new(codec.Encoded))
	}
	encoded := e.memory[e.used]
	e.used++
	encoded.Encode(c, values, e.chance, uint64(first))
	return appendParts(parts, encoded)
}

// appendParts adds the memory of encoded values in the order in which it travels.
func appendParts(parts [][]byte, e *codec.Encoded) [][]byte {
	return append(parts, wire.Bytes(e.Halves), wire.Bytes(e.Scales), e.Steps, wire.Bytes(e.Places))
}

// decoder reads gradients in the codec of a training.
type decoder struct {
	codec   codec.Codec
	encoded codec.Encoded
	parts   [][]byte
}

// view returns the next values where they lie in shared memory, and nil if they do not, or are encoded. See link.Reader.View.
func (d *decoder) view(r *transport.Reader, c codec.Codec, n int) (values []float32, kept bool) {
	if c != codec.None {
		return nil, false
	}
	view, kept := r.View(4 * n)
	return wire.Floats(view), kept
}

// read takes the next values of a payload, which are in codec c.
func (d *decoder) read(r *transport.Reader, c codec.Codec, dst []float32) error {
	if c == codec.None {
		return r.Part(wire.Bytes(dst))
	}
	d.encoded.Resize(c, len(dst))
	d.parts = appendParts(d.parts[:0], &d.encoded)
	for _, part := range d.parts {
		if err := r.Part(part); err != nil {
			return err
		}
	}
	d.encoded.Decode(c, dst)
	return nil
}
