package dataloader

import (
	"errors"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// invalidRecords lists the records of a file that its blocks omit, so that a reader can report them as parsing would.
type invalidRecords struct {
	Indexes []int64
	Kinds   []uint8 // parallel to Indexes: indexes into invalidKinds
	// Messages has the errors of the first records of each kind, without the name of the file, by position in Indexes.
	Messages map[int]string
}

// invalidKinds are the errors that callers distinguish, most specific first. The last stands for all others.
var invalidKinds = [...]error{tabular.ErrPlaceholder, tabular.ErrUnlabeled, nil}

const (
	// maxInvalidRecords bounds the index of a file. A file with more has no blocks.
	maxInvalidRecords = 1 << 22
	// maxInvalidMessages is more than any caller shows.
	maxInvalidMessages = 100
)

// collect returns the BadRecords of a decoder. The caller must copy their indexes to r at the end.
func (r *invalidRecords) collect(path string) *tabular.BadRecords {
	var counts [len(invalidKinds)]int
	r.Messages = make(map[int]string)
	return &tabular.BadRecords{Allowed: maxInvalidRecords, Report: func(err error) {
		kind := 0
		for invalidKinds[kind] != nil && !errors.Is(err, invalidKinds[kind]) {
			kind++
		}
		counts[kind]++
		if counts[kind] <= maxInvalidMessages {
			r.Messages[len(r.Kinds)] = strings.TrimPrefix(err.Error(), baseName(path))
		}
		r.Kinds = append(r.Kinds, uint8(kind))
	}}
}

// replay passes the records to the BadRecords of a reader.
func (r *invalidRecords) replay(path string, bad *tabular.BadRecords) error {
	for i, index := range r.Indexes {
		message, isKept := r.Messages[i]
		if !isKept {
			message = ": invalid record"
		}
		if err := bad.Skip(index, &tabular.RecordError{Err: replayedError{baseName(path) + message, invalidKinds[r.Kinds[i]]}}); err != nil {
			return err
		}
	}
	return nil
}

type replayedError struct {
	message string
	kind    error
}

func (e replayedError) Error() string { return e.message }

func (e replayedError) Unwrap() error { return e.kind }
