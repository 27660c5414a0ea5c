package model

import "github.com/weir-ml/weir/model/internal/spellings"

// MaxVocabulary is the maximum number of values that are tracked per column.
const MaxVocabulary = spellings.MaxVocabulary

// Spellings detects the values of a column that occur in several spellings, such as 7 and 7.0. It tracks up to
// MaxVocabulary values, and samples beyond that. The zero value is ready to use. It is not safe for concurrent use.
type Spellings struct{ seen spellings.Detector }

// Several returns the number of values with several spellings, and two spellings of one of them. The number is an
// estimate if there are more than MaxVocabulary values.
func (s *Spellings) Several() (values int, example [2]string) { return s.seen.Several() }

// Vocabulary returns all values in canonical form, sorted. It returns nil if there are too many or none.
func (s *Spellings) Vocabulary() []string { return s.seen.Vocabulary() }

// Merge adds the values of other.
func (s *Spellings) Merge(other *Spellings) { s.seen.Merge(&other.seen) }

// MarshalBinary implements encoding.BinaryMarshaler.
func (s *Spellings) MarshalBinary() ([]byte, error) { return s.seen.MarshalBinary() }

// UnmarshalBinary implements encoding.BinaryUnmarshaler.
func (s *Spellings) UnmarshalBinary(encoded []byte) error { return s.seen.UnmarshalBinary(encoded) }
