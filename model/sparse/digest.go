package sparse

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/weir-ml/weir/internal/kernel/raw"
)

// DigestBytes is the length of an encoded Digest.
const DigestBytes = 8 + sha256.Size

// Digest is an incremental, order-independent hash of a set of rows. It consists of the row count and the sum of the
// row hashes: each is the SHA-256 of the little-endian key and values, split into four uint64 words that are summed
// separately. Rows can thus be added and removed in any order, and the digests of disjoint sets can be combined without
// the rows. It detects accidental corruption and differences, but is not collision resistant against an adversary. The
// zero value is the empty set.
type Digest struct {
	Rows uint64
	sum  [4]uint64
}

// Hasher adds rows to digests. It reuses a buffer to avoid allocation, and is not safe for concurrent use.
type Hasher struct{ buffer []byte }

// Add adds a row to the digest.
func (h *Hasher) Add(d *Digest, key uint64, values []float32) {
	d.Rows++
	for i, word := range h.hash(key, values) {
		d.sum[i] += word
	}
}

// Remove removes a row from the digest. The row must have been added with exactly these values.
func (h *Hasher) Remove(d *Digest, key uint64, values []float32) {
	d.Rows--
	for i, word := range h.hash(key, values) {
		d.sum[i] -= word
	}
}

func (h *Hasher) hash(key uint64, values []float32) (words [4]uint64) {
	h.buffer = binary.LittleEndian.AppendUint64(h.buffer[:0], key)
	h.buffer = append(h.buffer, raw.Bytes(values)...)
	sum := sha256.Sum256(h.buffer)
	for i := range words {
		words[i] = binary.LittleEndian.Uint64(sum[8*i:])
	}
	return words
}

// Join adds the rows of a disjoint set.
func (d *Digest) Join(other Digest) {
	d.Rows += other.Rows
	for i, word := range other.sum {
		d.sum[i] += word
	}
}

// Append appends the DigestBytes-byte encoding of d to b: the row count, then the sum, all little-endian.
func (d Digest) Append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, d.Rows)
	for _, word := range d.sum {
		b = binary.LittleEndian.AppendUint64(b, word)
	}
	return b
}

// DecodeDigest decodes the output of Append.
func DecodeDigest(b []byte) (Digest, error) {
	if len(b) != DigestBytes {
		return Digest{}, fmt.Errorf("invalid embedding table digest: got %d bytes, expected %d", len(b), DigestBytes)
	}
	d := Digest{Rows: binary.LittleEndian.Uint64(b)}
	for i := range d.sum {
		d.sum[i] = binary.LittleEndian.Uint64(b[8+8*i:])
	}
	return d, nil
}
