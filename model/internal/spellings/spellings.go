// Package spellings detects the values of a column that occur in several spellings, such as 7 and 7.0.
package spellings

import (
	"cmp"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/model/sparse"
)

// A Detector tracks up to MaxVocabulary values. Beyond that it samples the values whose hashes end in enough zero bits,
// and extrapolates. The zero value is ready to use. It is not safe for concurrent use.
type Detector struct {
	indices      sparse.Index // index in values, by hash
	values       []spellingEntry
	sampleBits   uint // trailing zero bits that a sampled hash must have
	numAmbiguous int  // values with several spellings
	example      [2]string
}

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
	if hash&(1<<s.sampleBits-1) != 0 {
		return
	}
	index, isNew := s.indices.Insert(hash)
	if isNew {
		first := ""
		if text != canonical {
			first = strings.Clone(text)
		}
		s.values = append(s.values, spellingEntry{hash: hash, text: first, canonical: strings.Clone(canonical)})
		if len(s.values) > MaxVocabulary {
			s.downsample()
		}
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
	s.indices, s.values, s.numAmbiguous = sparse.Index{}, nil, 0
	for _, v := range all {
		if v.hash&(1<<s.sampleBits-1) != 0 {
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
	return s.numAmbiguous << s.sampleBits, s.example
}

// Vocabulary returns all values in canonical form, sorted. It returns nil if there are too many or none.
func (s *Detector) Vocabulary() []string {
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
