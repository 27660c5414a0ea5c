package model

import (
	"cmp"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/sparse"
)

// Spellings detects the values of a column that occur in several spellings, such as 7 and 7.0. It tracks up to
// MaxVocabulary values. Beyond that it samples the values whose hashes end in enough zero bits, and extrapolates. The
// zero value is ready to use. It is not safe for concurrent use.
type Spellings struct {
	indices sparse.Index // index in values, by hash
	values  []spelled
	zeros   uint // trailing zero bits that a sampled hash must have
	several int  // values with several spellings
	example [2]string
}

// spelled is a value with its first spelling.
type spelled struct {
	hash    uint64
	text    string // "" if it equals plain, as it usually does
	plain   string
	several bool
}

// MaxVocabulary is the maximum number of values that are tracked per column.
const MaxVocabulary = 4096

// add records one spelling of a value, given the value's hash and canonical form.
func (s *Spellings) add(hash uint64, text, plain string) {
	if hash&(1<<s.zeros-1) != 0 {
		return
	}
	index, isNew := s.indices.Insert(hash)
	if isNew {
		first := ""
		if text != plain {
			first = strings.Clone(text)
		}
		if s.values = append(s.values, spelled{hash: hash, text: first, plain: strings.Clone(plain)}); len(s.values) > MaxVocabulary {
			s.downsample()
		}
		return
	}
	v := &s.values[index]
	if v.several || text == v.text || text == plain && v.text == "" {
		return
	}
	v.several = true
	if s.several++; s.example[0] == "" {
		first := cmp.Or(v.text, plain)
		s.example = [2]string{strings.Clone(first), strings.Clone(text)}
	}
}

// downsample halves the sampling rate.
func (s *Spellings) downsample() {
	s.zeros++
	all := s.values
	s.indices, s.values, s.several = sparse.Index{}, nil, 0
	for _, v := range all {
		if v.hash&(1<<s.zeros-1) != 0 {
			continue
		}
		s.indices.Insert(v.hash)
		if s.values = append(s.values, v); v.several {
			s.several++
		}
	}
}

// Several returns the number of values with several spellings, and two spellings of one of them. The number is an
// estimate if there are more than MaxVocabulary values.
func (s *Spellings) Several() (values int, example [2]string) { return s.several << s.zeros, s.example }

// Vocabulary returns all values in canonical form, sorted. It returns nil if there are too many or none.
func (s *Spellings) Vocabulary() []string {
	if s.zeros > 0 {
		return nil
	}
	var values []string
	for _, v := range s.values {
		values = append(values, v.plain)
	}
	slices.Sort(values)
	return values
}
