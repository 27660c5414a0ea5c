package dataloader

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/edition"
)

// source decodes one line per record.
type libsvmSource struct {
	lineReader
	columns []int // column index of f0, f1, …, or unresolved
	started bool  // query, list and bits are set.
	query   int   // index of the qid column, or -1
	list    int   // index of the features column, or -1
	indexes []byte
	bits    int // width of a feature index; see edition.WideIndexes
}

// Names of the columns other than f0, f1, ….
const (
	libsvmLabel   = "label"
	libsvmQuery   = "qid"
	libsvmIndexes = "features"
	// unresolved marks a feature whose column has not been looked up yet.
	unresolved = -2
)

// NewReader returns a reader for LibSVM text. name is used in messages.
func newLibSVMReader(name string, content io.Reader) *rowReader {
	r := newNamedReader(name, &libsvmSource{lineReader: newLineReader(name, content)})
	r.sparse = true
	return r
}

func (s *libsvmSource) Next() error {
	for {
		if err := s.lineReader.Next(); err != nil {
			return err
		}
		s.line, _, _ = strings.Cut(s.line, "#")
		if strings.TrimSpace(s.line) != "" {
			return nil
		}
	}
}

func (s *libsvmSource) Decode(r *rowReader) error {
	label, err := r.find(libsvmLabel)
	if err != nil {
		return err
	}
	if !s.started {
		if s.bits = 63; r.edition.Has(edition.WideIndexes) {
			s.bits = 64
		}
		s.started, s.query, s.list = true, r.index(libsvmQuery), r.index(libsvmIndexes)
	}
	s.indexes = s.indexes[:0]
	first := true
	for part := range strings.FieldsSeq(s.line) {
		index, value, isFeature := strings.Cut(part, ":")
		place := label
		switch {
		case first && !isFeature:
			value = part
		case index == libsvmQuery && isFeature:
			if err := r.fill(s.query, Value{kind: Decimal, str: value}); err != nil {
				return err
			}
			continue
		case !isFeature:
			return fmt.Errorf("invalid feature %s: expected index:value", excerpt(part))
		case s.list >= 0:
			if err := s.addIndex(index, value); err != nil {
				return err
			}
			first = false
			continue
		default:
			if place, err = s.findColumn(r, index); err != nil {
				return err
			}
		}
		if err := r.fill(place, Value{kind: Decimal, str: value}); err != nil {
			return err
		}
		first = false
	}
	// In a sparse layout, an omitted label or query id would be read as 0.
	if label >= 0 && r.values[label].kind == Absent {
		return errors.New("the label is missing")
	}
	if s.query >= 0 && r.values[s.query].kind == Absent {
		return errors.New("the query id is missing; write qid:number after the label")
	}
	return r.fill(s.list, Value{kind: List, str: string(s.indexes)})
}

// addIndex appends a feature index to the record's list if its value is 1. It ignores 0 and rejects other values.
func (s *libsvmSource) addIndex(text, value string) error {
	index, err := s.parseIndex(text)
	if err != nil {
		return err
	}
	number, err := parseNumber(value)
	switch {
	case err != nil:
		return fmt.Errorf("feature %d: %w", index, err)
	case number == 0:
		return nil
	case number != 1:
		return fmt.Errorf("feature %d has the value %s, but each(features) only records whether a feature is present; write %d:1, or remove each(features) so that every index up to %d becomes a numeric column",
			index, excerpt(value), index, maxColumns-1)
	}
	if len(s.indexes) > 0 {
		s.indexes = append(s.indexes, listSeparator...)
	}
	s.indexes = strconv.AppendUint(s.indexes, index, 10)
	return nil
}

func (s *libsvmSource) parseIndex(text string) (uint64, error) {
	index, err := strconv.ParseUint(text, 10, s.bits)
	if err != nil {
		return 0, fmt.Errorf("invalid feature index %s: expected a non-negative integer", excerpt(text))
	}
	return index, nil
}

// findColumn returns the column of a feature index, or -1 if the caller did not request it.
func (s *libsvmSource) findColumn(r *rowReader, text string) (int, error) {
	index, err := s.parseIndex(text)
	if err != nil {
		return 0, err
	}
	if index >= maxColumns { // No column can have such a high index.
		if r.collect {
			return 0, fmt.Errorf("feature %d exceeds the limit of %d columns (every index becomes a column); for binary indicator features, set categories: [each(features)]", index, maxColumns-1)
		}
		return -1, nil
	}
	for from := len(s.columns); from <= int(index); from++ {
		s.columns = append(s.columns, unresolved)
		if from > 0 { // Add all lower features too, so that the columns are dense and in order.
			if s.columns[from], err = r.find("f" + strconv.Itoa(from)); err != nil {
				return 0, err
			}
		}
	}
	if s.columns[index] == unresolved {
		if s.columns[index], err = r.find("f0"); s.columns[index] < 0 && r.rules.requested != nil && r.index("f1") >= 0 {
			return 0, errors.New("feature indexes must start at 1, but this record has feature 0; if the file is zero-based, add 1 to all indexes")
		}
	}
	return s.columns[index], err
}
