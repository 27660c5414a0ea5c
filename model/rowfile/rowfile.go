// Package rowfile stores an embedding table that is too large for one process as a set of files. Start with [Table].
//
// File i of n holds the keys for which sparse.Partition(key, n) is i. It is a safetensors file with two tensors:
//
//	name             type              shape              content
//	categories/keys  U64               [rows]             the keys, in ascending order
//	categories/rows  F16, BF16 or F32  [rows, dimension]  their rows
//
// The type of the rows is the first of the three that represents every value of the file exactly. A table thus keeps
// the precision of its training, and its files depend only on its content. A [File] is searched in place, so a mapped
// file needs no memory on the heap.
//
// In the blob store, a version may have only the [Changes] of each file from an earlier version. They are its layer of a
// [Stack], whose lowest level is the whole files of a base. Readers rebuild the version's own files from those, with [Merge].
// A file of changes has the number of removed keys and those keys in ascending order, as little-endian uint64, followed by
// a row file with the new and the changed rows.
package rowfile

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/model/sparse"
)

const (
	// largeBytes is the size of a model's tables, with float32 values, above which they are stored in row files.
	largeBytes = 64 << 20
	// meanFileBytes is the mean size of a file with float32 values. Sorting a file takes about twice as much.
	meanFileBytes = 16 << 20
	// MaxFileBytes is the size limit that readers apply to a file.
	MaxFileBytes = 1 << 30
)

// ErrDamaged indicates that a row file is not the one that its table lists.
var ErrDamaged = errors.New("row file is damaged")

// TableBytes returns the size of a table with float32 values.
func TableBytes(rows int64, dimension int) int64 { return rows * int64(8+4*dimension) }

// IsLarge reports whether the tables of a model are stored in row files, given the sum of their TableBytes.
func IsLarge(tableBytes int64) bool { return tableBytes > largeBytes }

// NumFiles returns the number of files into which a table is divided.
func NumFiles(rows int64, dimension int) int {
	return int(TableBytes(rows, dimension)/meanFileBytes) + 1
}

// Table lists the files of an embedding table. It is part of a bundle's description.
type Table struct {
	// Index is the position of the table among those of its model.
	Index int `json:"index,omitempty"`
	// Dimension is the number of values in a row.
	Dimension int     `json:"dimension"`
	Files     []Entry `json:"files"`
	// Difference is set if the files are stored as their differences from another version.
	Difference *Difference `json:"difference,omitempty"`
}

// Entry describes one file.
type Entry struct {
	Rows  int64 `json:"rows"`
	Bytes int64 `json:"bytes"`
	// Digest is the hexadecimal sparse.Digest of the rows, which is the file's share of the model digest.
	Digest string `json:"digest"`
	// SHA256 is the hash of the file. Readers check it instead of Digest, which costs one hash per row.
	SHA256 string `json:"sha256"`
}

// Name returns the name of file i in the directory of a bundle.
func (t *Table) Name(i int) string {
	if t.Index == 0 {
		return fmt.Sprintf("rows-%05d.safetensors", i)
	}
	return fmt.Sprintf("rows-%d-%05d.safetensors", t.Index, i)
}

// Rows returns the number of rows in all files.
func (t *Table) Rows() (rows int64) {
	for _, e := range t.Files {
		rows += e.Rows
	}
	return rows
}

// Bytes returns the size of all files.
func (t *Table) Bytes() (bytes int64) {
	for _, e := range t.Files {
		bytes += e.Bytes
	}
	return bytes
}

// Digest validates the entries and returns the digest of all rows.
func (t *Table) Digest() (sum sparse.Digest, err error) {
	if len(t.Files) == 0 {
		return sum, errors.New("the list of row files is empty")
	}
	for i, e := range t.Files {
		encoded, hexErr := hex.DecodeString(e.Digest)
		d, err := sparse.DecodeDigest(encoded)
		hash, hashErr := hex.DecodeString(e.SHA256)
		if errors.Join(hexErr, err, hashErr) != nil || len(hash) != sha256.Size || d.Rows != uint64(e.Rows) ||
			e.Rows < 0 || e.Rows > e.Bytes || e.Bytes > MaxFileBytes {
			return sum, fmt.Errorf("the entry of %s has an invalid size or digest", t.Name(i))
		}
		sum.Join(d)
	}
	return sum, t.checkDifference()
}

// Open verifies that content is file i of the table, and returns it. The File refers to content.
func (t *Table) Open(i int, content []byte) (*File, error) {
	e := t.Files[i]
	if err := checkHash(t.Name(i), content, e.SHA256); err != nil {
		return nil, err
	}
	f, err := Parse(content)
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %w", t.Name(i), ErrDamaged, err)
	}
	if int64(len(f.keys)) != e.Rows || f.dimension != t.Dimension {
		return nil, fmt.Errorf("%s: %w: expected %d rows of %d values, got %d of %d", t.Name(i), ErrDamaged, e.Rows, t.Dimension, len(f.keys), f.dimension)
	}
	for row, key := range f.keys {
		if (row > 0 && key <= f.keys[row-1]) || sparse.Partition(key, len(t.Files)) != i {
			return nil, fmt.Errorf("%s: %w: the key of row %d is out of order or belongs to another file", t.Name(i), ErrDamaged, row)
		}
	}
	return f, nil
}

func checkHash(name string, content []byte, want string) error {
	if sum := sha256.Sum256(content); hex.EncodeToString(sum[:]) != want {
		return fmt.Errorf("%s: %w: expected SHA-256 %.12s…, got %x…; export the model again", name, ErrDamaged, want, sum[:6])
	}
	return nil
}

// Describe returns the entry of a file. It hashes every row.
func Describe(content []byte) (Entry, error) {
	f, err := Parse(content)
	if err != nil {
		return Entry{}, err
	}
	var d sparse.Digest
	var h sparse.Hasher
	row := make([]float32, f.dimension)
	for i, key := range f.keys {
		h.Add(&d, key, f.at(row, i))
	}
	sum := sha256.Sum256(content)
	return Entry{Rows: int64(d.Rows), Bytes: int64(len(content)), Digest: hex.EncodeToString(d.Append(nil)), SHA256: hex.EncodeToString(sum[:])}, nil
}
