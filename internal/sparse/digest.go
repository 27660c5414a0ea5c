package sparse

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/weir-ml/weir/internal/kernel/raw"
)

// DigestBytes is the length of an encoded Digest.
const DigestBytes = 8 + sha256.Size

// Digest identifies a set of rows by content. It is the number of rows and the sum of a hash of each: SHA-256 over key and
// values, little-endian, taken as four uint64 that are added apart. So rows are put in and taken out in any order, and
// digests of disjoint sets are joined without the rows. It tells a damaged or different table from an equal one; it does not
// withstand somebody who searches for two tables with the same digest. The zero value is the empty set.
type Digest struct {
	Rows uint64
	sum  [4]uint64
}

// Hasher adds rows to digests. It keeps a buffer, so that a row allocates nothing; one goroutine uses it at a time.
type Hasher struct{ buffer []byte }

// Add puts a row into the set.
func (h *Hasher) Add(d *Digest, key uint64, values []float32) {
	d.Rows++
	for i, word := range h.hash(key, values) {
		d.sum[i] += word
	}
}

// Remove takes a row out of the set. It has to be there with these very values.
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

// Append adds the DigestBytes bytes of d to b: all numbers little-endian, the rows first.
func (d Digest) Append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, d.Rows)
	for _, word := range d.sum {
		b = binary.LittleEndian.AppendUint64(b, word)
	}
	return b
}

// DecodeDigest reads what Append wrote.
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
