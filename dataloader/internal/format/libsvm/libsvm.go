// Package libsvm reads the sparse text format of LibSVM, SVMlight and XGBoost:
//
//	label index:value index:value … # comment
//
// The columns are label and f1, f2, … up to the highest index, plus f0 if the indexes start at 0. Features that a
// record omits are 0.
//
// Two more columns exist only if a category requests them. qid is the query id (qid:3). features lists the indexes of a
// record, for each(features); the indexes are then not columns, so there may be millions of distinct ones. Start with
// NewReader.
package libsvm

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/model"
)

// source decodes one line per record.
type source struct {
	tabular.LineReader
	columns   []int // column index of f0, f1, …, or unresolved
	started   bool  // query, list and indexBits are set.
	query     int   // index of the qid column, or -1
	list      int   // index of the features column, or -1
	indexes   []byte
	indexBits int // width of a feature index; see encoding.WideIndexes

	trained *model.IndexRange // nil unless the file is read for a model
	hasZero bool              // a record has had feature 0
	highest uint64            // the highest index so far
}

// Names of the columns other than f0, f1, ….
const (
	LabelColumn   = "label"
	QueryColumn   = "qid"
	IndexesColumn = "features"
	// unresolved marks a feature whose column has not been looked up yet.
	unresolved = -2
)

// NewReader returns a reader for LibSVM text. name is used in messages. If trained is not nil, the reader fails if the file counts
// its features from another number than a model's training files.
func NewReader(name string, content io.Reader, trained *model.IndexRange) *tabular.RowReader {
	r := tabular.NewNamedReader(name, &source{LineReader: tabular.NewLineReader(name, content), trained: trained})
	r.Sparse = true
	return r
}

func (s *source) Next() error {
	for {
		if err := s.LineReader.Next(); errors.Is(err, io.EOF) {
			return cmp.Or(s.checkOneBased(), err)
		} else if err != nil {
			return err
		}
		s.Line, _, _ = strings.Cut(s.Line, "#")
		if strings.TrimSpace(s.Line) != "" {
			return nil
		}
	}
}

// checkOneBased rejects a whole file that lacks the first feature of a zero-based model, and has one more at the end.
func (s *source) checkOneBased() error {
	if s.trained == nil || s.trained.First != 0 || s.hasZero || s.highest != uint64(s.trained.Last)+1 {
		return nil
	}
	return fmt.Errorf("%s: the model has the features 0 to %d, but this file has feature %d and no feature 0; "+
		"if the file is one-based, subtract 1 from all indexes", s.Name, s.trained.Last, s.highest)
}

func (s *source) Decode(r *tabular.RowReader) error {
	label, err := r.Find(LabelColumn)
	if err != nil {
		return err
	}
	if !s.started {
		s.indexBits = 63
		if r.Edition.Has(encoding.WideIndexes) {
			s.indexBits = 64
		}
		s.started, s.query, s.list = true, r.Index(QueryColumn), r.Index(IndexesColumn)
	}
	s.indexes = s.indexes[:0]
	first := true
	for part := range strings.FieldsSeq(s.Line) {
		index, value, isFeature := strings.Cut(part, ":")
		column := label
		switch {
		case first && !isFeature:
			value = part
		case index == QueryColumn && isFeature:
			if err := r.Fill(s.query, tabular.Value{Kind: tabular.Decimal, Str: value}); err != nil {
				return err
			}
			continue
		case !isFeature:
			return fmt.Errorf("invalid feature %s: expected index:value", tabular.Excerpt(part))
		case s.list >= 0:
			if err := s.addIndex(index, value); err != nil {
				return err
			}
			first = false
			continue
		default:
			if column, err = s.findColumn(r, index); err != nil {
				return err
			}
		}
		if err := r.Fill(column, tabular.Value{Kind: tabular.Decimal, Str: value}); err != nil {
			return err
		}
		first = false
	}
	// In a sparse layout, an omitted label or query id would be read as 0.
	if label >= 0 && r.Values[label].Kind == tabular.Absent {
		return errors.New("the label is missing")
	}
	if s.query >= 0 && r.Values[s.query].Kind == tabular.Absent {
		return errors.New("the query id is missing; write qid:number after the label")
	}
	return r.Fill(s.list, tabular.Value{Kind: tabular.List, Str: string(s.indexes)})
}

// addIndex appends a feature index to the record's list if its value is 1. It ignores 0 and rejects other values.
func (s *source) addIndex(text, value string) error {
	index, err := s.parseIndex(text)
	if err != nil {
		return err
	}
	number, err := tabular.ParseNumber(value)
	switch {
	case err != nil:
		return fmt.Errorf("feature %d: %w", index, err)
	case number == 0:
		return nil
	case number != 1:
		return fmt.Errorf("feature %d has the value %s, but each(features) only records whether a feature is present; "+
			"write %d:1, or remove each(features) so that every index up to %d becomes a numeric column",
			index, tabular.Excerpt(value), index, tabular.MaxColumns-1)
	}
	if len(s.indexes) > 0 {
		s.indexes = append(s.indexes, tabular.ListSeparator...)
	}
	s.indexes = strconv.AppendUint(s.indexes, index, 10)
	return nil
}

func (s *source) parseIndex(text string) (uint64, error) {
	index, err := strconv.ParseUint(text, 10, s.indexBits)
	if err != nil {
		return 0, fmt.Errorf("invalid feature index %s: expected a non-negative integer", tabular.Excerpt(text))
	}
	return index, nil
}

// findColumn returns the column of a feature index, or -1 if the caller did not request it.
func (s *source) findColumn(r *tabular.RowReader, text string) (int, error) {
	index, err := s.parseIndex(text)
	if err != nil {
		return 0, err
	}
	if index == 0 && s.trained != nil && s.trained.First == 1 {
		return 0, errors.New("feature indexes must start at 1, but this record has feature 0; if the file is zero-based, add 1 to all indexes")
	}
	s.hasZero, s.highest = s.hasZero || index == 0, max(s.highest, index)
	if index >= tabular.MaxColumns { // No column can have such a high index.
		if r.Collect {
			return 0, fmt.Errorf("feature %d exceeds the limit of %d columns (every index becomes a column); "+
				"for binary indicator features, set categories: [each(features)]", index, tabular.MaxColumns-1)
		}
		return -1, nil
	}
	for from := len(s.columns); from <= int(index); from++ {
		s.columns = append(s.columns, unresolved)
		if from > 0 { // Add all lower features too, so that the columns are dense and in order.
			if s.columns[from], err = r.Find("f" + strconv.Itoa(from)); err != nil {
				return 0, err
			}
		}
	}
	if s.columns[index] == unresolved {
		s.columns[index], err = r.Find("f0")
	}
	return s.columns[index], err
}
