package sparse

import (
	"bytes"
	"slices"

	"github.com/weir-ml/weir/internal/kernel/raw"
)

// Rows holds complete rows of an embedding table at one version, with all the state needed to resume bit for bit.
type Rows struct {
	Keys []uint64
	// Counts holds the Total of each key, and Used the version of its last occurrence, or Pinned.
	Counts, Used []uint64
	// Width is the number of values per row: the model's parameters, followed by the optimizer state.
	Width int
	// Values has Width values for each key.
	Values []float32
}

// Row returns the values of row i.
func (r *Rows) Row(i int) []float32 { return r.Values[i*r.Width : (i+1)*r.Width] }

// Equal reports whether two sets of rows have the same bits, in the same order.
func (r *Rows) Equal(other *Rows) bool {
	return r.Width == other.Width && slices.Equal(r.Keys, other.Keys) && slices.Equal(r.Counts, other.Counts) &&
		slices.Equal(r.Used, other.Used) && bytes.Equal(raw.Bytes(r.Values), raw.Bytes(other.Values))
}

// Resize returns a slice of n elements with unspecified content, reusing s if it has the capacity. A new slice gets 25%
// headroom, because the batches of a training job touch similar numbers of rows.
func Resize[T any](s []T, n int) []T {
	if cap(s) < n {
		return make([]T, n, n+n/4)
	}
	return s[:n]
}
