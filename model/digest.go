package model

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"hash"
	"math"

	"github.com/weir-ml/weir/model/sparse"
)

// Digest returns the content hash of a trained model: the hexadecimal SHA-256 of all tensors in the order of the flat
// vector (G7). Each tensor contributes the following, with little-endian integers:
//
//	uint32  length of the name, then the name
//	uint32  length of the type, then the type ("float32")
//	uint32  number of dimensions, then each as uint64
//	values, 4 bytes each
//
// Each embedding table follows: its name and type as above, the row dimension as uint64, and the
// order-independent digest of its rows (sparse.Digest). A model with a Base ends with the name of BaseFile and the
// base's digest, each preceded by its length. Processing.Digest, if there is one, follows in the same form,
// and so do the name and digest of CatalogFile.
func (m *Model) Digest(params []float32, tables ...sparse.Digest) string {
	return m.digest(params, nil, tables)
}

// digest implements Digest. If evict is not nil, it is called after each tensor.
func (m *Model) digest(params []float32, evict func(), tables []sparse.Digest) string {
	m.checkLength("params", len(params), m.size)
	h := sha256.New()
	var buffer [4096]byte
	for i := range m.tensors {
		h.Write(m.tensors[i].appendHead(buffer[:0]))
		hashValues(h, buffer[:], m.slice(params, i))
		if evict != nil {
			evict()
		}
	}
	return m.finishDigest(h, tables...)
}

// finishDigest adds what follows the tensors, and returns the digest.
func (m *Model) finishDigest(h hash.Hash, tables ...sparse.Digest) string {
	var buffer [256]byte
	m.checkLength("digests", len(tables), len(m.Tables()))
	for i, t := range m.Tables() {
		head := appendString(buffer[:0], t.Name)
		head = appendString(head, "float32")
		head = binary.LittleEndian.AppendUint64(head, uint64(t.Dimension))
		h.Write(tables[i].Append(head))
	}
	m.base.hashTo(h)
	if m.towers != nil {
		h.Write(appendString(appendString(buffer[:0], CatalogFile), m.towers.catalog))
	}
	if m.processing != nil {
		h.Write(appendString(buffer[:0], m.processing.Digest))
	}
	return hex.EncodeToString(h.Sum(nil))
}

// appendHead appends the part of a tensor's digest input that precedes its values.
func (t *Tensor) appendHead(b []byte) []byte {
	b = appendString(b, t.Name)
	b = appendString(b, "float32")
	b = binary.LittleEndian.AppendUint32(b, uint32(len(t.Shape)))
	for _, n := range t.Shape {
		b = binary.LittleEndian.AppendUint64(b, uint64(n))
	}
	return b
}

func appendString(b []byte, s string) []byte {
	return append(binary.LittleEndian.AppendUint32(b, uint32(len(s))), s...)
}

// hashValues writes the values to h in blocks of buffer's size.
func hashValues(h hash.Hash, buffer []byte, values []float32) {
	for len(values) > 0 {
		n := min(len(values), len(buffer)/4)
		for i, v := range values[:n] {
			binary.LittleEndian.PutUint32(buffer[4*i:], math.Float32bits(v))
		}
		h.Write(buffer[:4*n])
		values = values[n:]
	}
}

// hexDigest returns the SHA-256 digest of content in hexadecimal.
func hexDigest(content []byte) string {
	sum := sha256.Sum256(content)
	return hex.EncodeToString(sum[:])
}
