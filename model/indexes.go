package model

import (
	"errors"
	"strconv"
)

// IndexRange has the lowest and the highest index of the features of a LibSVM file. Some tools count them from 0 and others
// from 1, and a file does not record which.
type IndexRange struct {
	First int `json:"first"`
	Last  int `json:"last"`
}

// IndexesOf returns the range of the columns f0 or f1, f2 and so on, or nil if there is no f1.
func IndexesOf(columns []string) *IndexRange {
	isColumn := make(map[string]bool, len(columns))
	for _, name := range columns {
		isColumn[name] = true
	}
	if !isColumn["f1"] {
		return nil
	}
	indexes := &IndexRange{First: 1, Last: 1}
	if isColumn["f0"] {
		indexes.First = 0
	}
	for isColumn["f"+strconv.Itoa(indexes.Last+1)] {
		indexes.Last++
	}
	return indexes
}

func (s Schema) indexes() *IndexRange {
	names := make([]string, len(s.Features))
	for i, f := range s.Features {
		names[i] = f.Name
	}
	return IndexesOf(names)
}

// checkIndexes rejects the data of a warm start if its features are those of the earlier model, shifted by one.
func (s Schema) checkIndexes(earlier Schema) error {
	now, before := s.indexes(), earlier.indexes()
	if now == nil || before == nil || now.First == before.First || now.Last-now.First != before.Last-before.First {
		return nil
	}
	if now.First == 0 {
		return errors.New("from: the data counts its features from 0, and the earlier model from 1; add 1 to all indexes")
	}
	return errors.New("from: the data counts its features from 1, and the earlier model from 0; subtract 1 from all indexes")
}
