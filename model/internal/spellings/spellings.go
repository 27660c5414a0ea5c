// Package spellings detects the values of a column that occur in several spellings, such as 7 and 7.0.
package spellings

import (
	"bytes"
	"cmp"
	"encoding/gob"
	"errors"
	"slices"
	"strings"

	"github.com/weir-ml/weir/model/sparse"
)

// A Detector tracks up to MaxVocabulary values. Beyond that it samples the values whose hashes end in enough zero bits,
// and extrapolates. The zero value is ready to use. It is not safe for concurrent use.
type Detector struct {
	indices      sparse.Index // index in values, by hash
	values       []spellingEntry
	sampleBits   uint // trailing zero bits that a sampled hash must have
	numAmbiguous int  // values with several spellings
	example      [2]string
	hasOthers    bool // some value has been added in a spelling that is not canonical
	pending      pending
}

// pending holds values in their canonical spelling that have not been looked up yet. Most are known, and looking up many at
// once overlaps their cache misses.
type pending struct {
	hashes []uint64
	texts  []byte
	ends   []int // of each text
}

const maxPending = 128

// spellingEntry is a value with its first spelling.
type spellingEntry struct {
	hash      uint64
	text      string // "" if it equals canonical, as it usually does
	canonical string
	ambiguous bool
}

// MaxVocabulary is the maximum number of values that are tracked per column.
const MaxVocabulary = 4096

// Add records one spelling of a value, given the value's hash and canonical form.
func (s *Detector) Add(hash uint64, text, canonical string) {
	if text == canonical {
		s.AddCanonical(hash, text)
	} else if s.samples(hash) {
		s.flush()
		s.add(hash, text, canonical, strings.Clone)
	}
}

// AddCanonical is Add for a value in its canonical form.
func (s *Detector) AddCanonical(hash uint64, text string) {
	if s.samples(hash) {
		s.addSampled(hash, text)
	}
}

func (s *Detector) samples(hash uint64) bool { return hash&(1<<s.sampleBits-1) == 0 }

func (s *Detector) addSampled(hash uint64, text string) {
	if s.hasOthers {
		s.flush()
		s.add(hash, text, text, strings.Clone)
		return
	}
	p := &s.pending
	p.hashes, p.texts = append(p.hashes, hash), append(p.texts, text...)
	p.ends = append(p.ends, len(p.texts))
	if len(p.hashes) == maxPending {
		s.flush()
	}
}

// flush adds the pending values.
func (s *Detector) flush() {
	p := &s.pending
	if len(p.hashes) == 0 {
		return
	}
	var slots [maxPending]uint32
	s.indices.FindAll(slots[:], p.hashes)
	start := 0
	for i, end := range p.ends {
		if slots[i] == sparse.NoSlot {
			text := string(p.texts[start:end])
			s.add(p.hashes[i], text, text, shared)
		}
		start = end
	}
	p.hashes, p.texts, p.ends = p.hashes[:0], p.texts[:0], p.ends[:0]
}

// shared is the argument of add for strings that are no part of a larger text.
func shared(text string) string { return text }

// add is Add when no value is pending. keep returns a string that the Detector may retain.
func (s *Detector) add(hash uint64, text, canonical string, keep func(string) string) {
	if !s.samples(hash) {
		return
	}
	index := s.indices.Find(hash)
	s.hasOthers = s.hasOthers || text != canonical
	switch {
	case index < 0 && len(s.values) == MaxVocabulary:
		s.downsample()
		s.add(hash, text, canonical, keep)
		return
	case index < 0:
		first := ""
		if text != canonical {
			first = keep(text)
		}
		s.indices.Insert(hash)
		s.values = append(s.values, spellingEntry{hash: hash, text: first, canonical: keep(canonical)})
		return
	}
	v := &s.values[index]
	if v.ambiguous || text == v.text || (text == canonical && v.text == "") {
		return
	}
	v.ambiguous = true
	s.numAmbiguous++
	if s.example[0] == "" {
		first := cmp.Or(v.text, canonical)
		s.example = [2]string{strings.Clone(first), strings.Clone(text)}
	}
}

// downsample halves the sampling rate.
func (s *Detector) downsample() {
	s.sampleBits++
	all := s.values
	s.indices.Clear()
	s.values, s.numAmbiguous = all[:0], 0
	for _, v := range all {
		if !s.samples(v.hash) {
			continue
		}
		s.indices.Insert(v.hash)
		s.values = append(s.values, v)
		if v.ambiguous {
			s.numAmbiguous++
		}
	}
}

// Several returns the number of values with several spellings, and two spellings of one of them. The number is an
// estimate if there are more than MaxVocabulary values.
func (s *Detector) Several() (values int, example [2]string) {
	s.flush()
	return s.numAmbiguous << s.sampleBits, s.example
}

// Vocabulary returns all values in canonical form, sorted. It returns nil if there are too many or none.
func (s *Detector) Vocabulary() []string {
	s.flush()
	if s.sampleBits > 0 {
		return nil
	}
	var values []string
	for _, v := range s.values {
		values = append(values, v.canonical)
	}
	slices.Sort(values)
	return values
}

// Merge adds the values of another Detector.
func (s *Detector) Merge(other *Detector) {
	s.flush()
	other.flush()
	for s.sampleBits < other.sampleBits {
		s.downsample()
	}
	s.indices.Reserve(len(other.values))
	s.values = slices.Grow(s.values, max(len(other.values)-len(s.values), 0))
	for _, v := range other.values {
		s.add(v.hash, cmp.Or(v.text, v.canonical), v.canonical, shared)
		if !v.ambiguous {
			continue
		}
		if index := s.indices.Find(v.hash); index >= 0 && !s.values[index].ambiguous {
			s.values[index].ambiguous = true
			s.numAmbiguous++
		}
	}
	if s.example[0] == "" {
		s.example = other.example
	}
}

// stored is the encoded form of a Detector.
type stored struct {
	Hashes           []uint64
	Texts, Canonical []string
	Ambiguous        []bool
	SampleBits       uint
	Example          [2]string
}

// MarshalBinary implements encoding.BinaryMarshaler.
func (s *Detector) MarshalBinary() ([]byte, error) {
	s.flush()
	n := len(s.values)
	all := stored{make([]uint64, n), make([]string, n), make([]string, n), make([]bool, n), s.sampleBits, s.example}
	for i, v := range s.values {
		all.Hashes[i], all.Texts[i], all.Canonical[i], all.Ambiguous[i] = v.hash, v.text, v.canonical, v.ambiguous
	}
	var encoded bytes.Buffer
	err := gob.NewEncoder(&encoded).Encode(all)
	return encoded.Bytes(), err
}

// UnmarshalBinary implements encoding.BinaryUnmarshaler.
func (s *Detector) UnmarshalBinary(encoded []byte) error {
	var all stored
	if err := gob.NewDecoder(bytes.NewReader(encoded)).Decode(&all); err != nil {
		return err
	}
	if n := len(all.Hashes); len(all.Texts) != n || len(all.Canonical) != n || len(all.Ambiguous) != n || all.SampleBits >= 64 {
		return errors.New("spellings: invalid encoding")
	}
	*s = Detector{sampleBits: all.SampleBits, example: all.Example, values: make([]spellingEntry, 0, len(all.Hashes))}
	s.indices.Reserve(len(all.Hashes))
	for i, hash := range all.Hashes {
		if _, isNew := s.indices.Insert(hash); !isNew {
			continue
		}
		s.values = append(s.values, spellingEntry{hash: hash, text: all.Texts[i], canonical: all.Canonical[i], ambiguous: all.Ambiguous[i]})
		s.hasOthers = s.hasOthers || all.Texts[i] != ""
		if all.Ambiguous[i] {
			s.numAmbiguous++
		}
	}
	return nil
}
