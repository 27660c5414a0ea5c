// Package checksum detects accidental damage to stored bytes, with CRC-32C. It is no defense against forgery.
//
// The checksum of a file is an extended attribute. It is thus replaced atomically with the file, and earlier releases
// neither see it nor leave a stale one behind. Start with Of and Attach.
package checksum

import (
	"errors"
	"fmt"
	"hash/crc32"
)

// ErrMismatch means that content has changed since its checksum was computed.
var ErrMismatch = errors.New("checksum mismatch")

// Sum is the CRC-32C and the length of some content, as in "e3069283-9". The empty Sum stands for a missing checksum.
type Sum string

// Of returns the checksum of content.
func Of(content []byte) Sum {
	var h Hash
	_, _ = h.Write(content) // never fails
	return h.Sum()
}

// Contradicts reports whether s is the checksum of other content.
func (s Sum) Contradicts(content []byte) bool { return s != "" && s != Of(content) }

// Hash computes the checksum of what is written to it. The zero value is ready for use.
type Hash struct {
	crc   uint32
	bytes int64
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// stepBytes bounds one call of the CRC's assembly code, which the garbage collector cannot interrupt.
const stepBytes = 1 << 20

func (h *Hash) Write(p []byte) (int, error) {
	for start := 0; start < len(p); start += stepBytes {
		h.crc = crc32.Update(h.crc, castagnoli, p[start:min(start+stepBytes, len(p))])
	}
	h.bytes += int64(len(p))
	return len(p), nil
}

// Sum returns the checksum of the content so far.
func (h *Hash) Sum() Sum { return Sum(fmt.Sprintf("%08x-%d", h.crc, h.bytes)) }
