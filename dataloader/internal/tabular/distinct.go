package tabular

import (
	"encoding/binary"
	"math/bits"
	"unsafe"

	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model/sparse"
)

// fieldList holds the fields of a column as a word each, so that the text, in which they are far apart, is read only once.
//
// The word of a short field is its text, little-endian and padded with zeros. A field is short if it has at most 8 bytes, and does
// not end in a zero or in a byte above ASCII. The word of any other field is its hash, with hashedBit set.
type fieldList struct {
	place  int // of the column in a record
	words  []uint64
	hashed []string // the fields that are not short
}

const hashedBit = 1 << 63

// addFields adds a record's field to each list.
func addFields(lists []fieldList, record []string) {
	for i := range lists {
		l := &lists[i]
		field, word := record[l.place], uint64(0)
		text := stringBytes(field)
		switch n := uint(len(text)); {
		case n == 0:
		case n > 8 || int8(text[n-1]) <= 0:
			word, l.hashed = xxhash.Sum64String(field)|hashedBit, append(l.hashed, field)
		case n >= 4: // The two halves may overlap.
			word = uint64(binary.LittleEndian.Uint32(text)) | uint64(binary.LittleEndian.Uint32(text[n-4:]))<<(8*(n-4))
		default:
			word = uint64(text[0]) | uint64(text[n/2])<<(8*(n/2)) | uint64(text[n-1])<<(8*(n-1))
		}
		l.words = append(l.words, word)
	}
}

func (l *fieldList) reset() {
	clear(l.hashed) // They keep the text of their records alive.
	l.words, l.hashed = l.words[:0], l.hashed[:0]
}

// distinctFields holds the buffers for finding the distinct fields of a column.
type distinctFields struct {
	slots []uint32 // hash table: the number of a distinct field, or 0
	// These are indexed by the number of a distinct field, which counts from 1.
	words []uint64
	texts []string
}

// find returns the distinct fields of a list, in the order of their first records. It stores the index of each record's field among
// them in indexes. The slice and its strings are valid until the next call.
func (d *distinctFields) find(l *fieldList, indexes []uint16) []string {
	clear(d.texts) // See fieldList.reset.
	width := bits.Len(uint(len(l.words))) + 1
	d.slots, d.words, d.texts = sparse.Resize(d.slots, 1<<width), sparse.Resize(d.words, len(l.words)+1), sparse.Resize(d.texts, len(l.words)+1)
	clear(d.slots)
	slots, words, texts, hashed := d.slots, d.words, d.texts, l.hashed
	next := uint32(1)
	for i, word := range l.words {
		// Whether a field is new is unpredictable. It is therefore stored as the next distinct one in any case, and an empty slot
		// stands for that one, which takes no branch.
		words[next] = word
		if word >= hashedBit {
			texts[next], hashed = hashed[0], hashed[1:]
		}
		for slot := int(word * goldenRatio >> (64 - width)); ; slot = (slot + 1) & (len(slots) - 1) {
			number := slots[slot]
			isNew := uint32((uint64(number) - 1) >> 63)
			number |= next & -isNew
			if words[number] == word && (word < hashedBit || texts[number] == texts[next]) {
				slots[slot], indexes[i] = number, uint16(number-1)
				next += isNew
				break
			}
		}
	}
	short := unsafe.String(unsafe.SliceData(raw.Bytes(words)), 8*int(next))
	for number := 1; number < int(next); number++ {
		if word := words[number]; word < hashedBit {
			texts[number] = short[8*number:][:(bits.Len64(word)+7)/8]
		}
	}
	d.texts = texts[:min(int(next)+1, len(texts))] // The rest is still empty.
	return texts[1:next]
}
