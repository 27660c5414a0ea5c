// Package dataloader turns files into batches of records. A step outputs a Dataset: a description that lists files,
// their digests and a selection of their records, but contains no data. Every process that opens a Dataset gets the
// same records at the same indexes, and a Plan determines which of them a replica uses in each training step. A reader
// therefore has no state to checkpoint.
//
// The package performs no I/O itself: the caller supplies an Opener. The decoders are in internal/format, one
// package per file format, and the variable formats lists them. Start with Describe, Open and Plan.
package dataloader

import (
	"crypto/sha256"
	"encoding/hex"
	"math/bits"
	"slices"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/model"
)

// Dataset describes a set of records without containing them. Steps pass it by value, and every worker that opens it
// gets the same records at the same indexes.
type Dataset struct {
	// Files are sorted by path. Records are numbered consecutively across them.
	Files []File `json:"files"`
	// Format is the format of all files; see FormatOf.
	Format string `json:"format"`
	// Header names the columns of CSV files whose first line is a record.
	Header []string     `json:"header,omitempty"`
	Schema model.Schema `json:"schema"`
	// Selection selects a subset of the records; nil selects all.
	Selection *Selection `json:"selection,omitempty"`
	// Training marks a training set that has no Selection, because the test set has separate files; see IsTrainingSet.
	Training bool `json:"training,omitempty"`
	// Partial marks files that were named one by one or by a glob, so that their directory may have others.
	Partial bool `json:"partial,omitempty"`
	// Records is the number of selected records.
	Records int `json:"records"`
	// BadRecords is the number of invalid records that may be skipped. Skipped records are not numbered.
	BadRecords int `json:"bad_records,omitempty"`
	// UnusedDates are the partition columns that are not features because they are dates, and the row index; see WithDatesOf.
	UnusedDates []string `json:"unused_dates,omitempty"`
	// Stream is nil unless the dataset grows.
	Stream *Stream `json:"stream,omitempty"`
	// Decoding is nil unless the files are large enough to be decoded into blocks; see WithBlocks.
	Decoding *Decoding `json:"decoding,omitempty"`
}

// IsTrainingSet reports whether the dataset is the training set of a split.
func (d Dataset) IsTrainingSet() bool {
	return d.Training || (d.Selection != nil && !d.IsHeldOut())
}

// IsHeldOut reports whether the dataset is a test or validation set that shares its files with a training set.
func (d Dataset) IsHeldOut() bool {
	return d.Selection != nil && (d.Selection.Test || d.Selection.Validates)
}

// TableBytes returns the memory that Open needs for the records.
func (d Dataset) TableBytes() int64 {
	size := recordBytes(len(d.Schema.Features), len(d.Schema.Categories))
	size += 4 * int64(d.Schema.NumTargets()-1)
	if d.HasWeights() {
		size += 4
	}
	if d.Schema.Group != "" {
		size += 8
	}
	return int64(d.Records)*size + d.rawBytes()
}

// Chunk returns the number of records that a Plan should read together. It is 0 for data that fits in the memory of
// most machines.
func (d Dataset) Chunk() int {
	return chunkRecords(d.Records, recordBytes(len(d.Schema.Features), len(d.Schema.Categories)))
}

func recordBytes(features, categories int) int64 { return 4 * int64(features+categories+1) } // including the label

const (
	// maxUnchunkedBytes is the table size above which records are read from disk in chunks.
	maxUnchunkedBytes = 256 << 20
	// chunkBytes is large enough that reading chunks at random is as fast as a sequential read.
	chunkBytes = 64 << 10
)

// chunkRecords returns the number of records per chunk, a power of two, or 0 if the table is not chunked.
func chunkRecords(records int, recordBytes int64) int {
	if int64(records)*recordBytes <= maxUnchunkedBytes {
		return 0
	}
	return 1 << bits.Len64(uint64(chunkBytes/recordBytes))
}

// File identifies an input file and its content at the time the run was submitted.
type File struct {
	Path   string `json:"path"`
	SHA256 string `json:"sha256"`
	Bytes  int64  `json:"bytes"`
	// Labels is the companion label file of an IDX image file.
	Labels *File `json:"labels,omitempty"`
	// Records is the number of readable records, before any selection. A split sets it from edition 3 on.
	Records int `json:"records,omitempty"`
	// Dropped is the number of training records that downsampling removes, regardless of Skip.
	Dropped int `json:"dropped,omitempty"`
	// DroppedByPart divides Dropped among equal, consecutive parts of the file. It is set if the split holds out the last
	// records, because a warm start may then skip a part of the file.
	DroppedByPart *[fileParts]int `json:"dropped_by_part,omitempty"`
	// Skip is the number of leading records to skip; see Dataset.Without.
	Skip int `json:"skip,omitempty"`
	// Period is the logical time of the run whose step has produced the file. Only a split for a chain of warm starts sets it.
	Period string `json:"period,omitempty"`
	// Options is nil if the file needs none; see Preparation.
	Options *FileOptions `json:"options,omitempty"`

	cached *cachedFile // see Dataset.WithBlocks
	sample *newSample  // see Preparation.Blocks
}

// isSkipped reports whether none of the file's records are read.
func (f File) isSkipped() bool { return f.Skip > 0 && f.Skip == f.Records }

// Selection assigns each record to the training, validation or test set, by a keyed hash of its index or by the index
// itself. If it depends on all records, every reader derives the same assignment from the files. The sets of a split
// are therefore disjoint without a stored list of records.
type Selection struct {
	Seed uint64 `json:"seed"`
	// ByFile keys the hash by the digest of a record's file, and applies it to the record's index in that file. The other
	// files then have no effect on a random choice.
	ByFile bool `json:"by_file,omitempty"`
	// Holdout is the fraction of records in the test set, in (0, 1). It is 0 if the test set has separate files.
	Holdout float64 `json:"holdout"`
	// Validation is the fraction of records in the validation set, which are excluded from training.
	Validation float64 `json:"validation,omitempty"`
	// From, if not 0, is the first record of the test set, which extends to the end. Middle is the first record of the
	// validation set, which precedes the test set. If either is set, Seed and the fractions are ignored.
	From   uint64 `json:"from,omitempty"`
	Middle uint64 `json:"middle,omitempty"`
	// Stratify preserves the share of each class, or of each quantile range of a numeric label.
	Stratify bool `json:"stratify,omitempty"`
	// Group names the column that identifies each record's group. Groups stay together, unless Within is set, in which
	// case every group is split. Last holds out the last groups or, with Within, the last records of each group.
	Group  string `json:"group,omitempty"`
	Within bool   `json:"within,omitempty"`
	Last   bool   `json:"last,omitempty"`
	// Folds, if not 0, is the number of folds, and Fold is the 1-based number of the fold that forms the test set.
	// Holdout is then 1/Folds.
	Folds int `json:"folds,omitempty"`
	Fold  int `json:"fold,omitempty"`
	// Downsample maps a class to the share of its records that the training set keeps; see Dataset.Downsampled.
	Downsample map[string]float64 `json:"downsample,omitempty"`
	// Test selects the test set and Validates the validation set. The default is the training set.
	Test      bool `json:"test"`
	Validates bool `json:"validates,omitempty"`
	// Excluded is a bit set of further records to leave out; see Dataset.Excluding.
	Excluded []byte `json:"excluded,omitempty"`

	sets      *[]subset        // the set of each record; see Dataset.assigned
	dropped   []droppedRecords // by file; see Dataset.assigned
	files     []fileKey        // nil without ByFile; see Dataset.located
	unsampled []recordRange    // the records that downsampling does not apply to; see File.sampledFrom
}

// subset is one of the sets into which a Selection divides the records.
type subset = uint8

const (
	trainingSet subset = iota
	validationSet
	testSet
)

// contains reports whether the record with the given index across all files is selected.
func (s *Selection) contains(record uint64) bool {
	if s == nil {
		return true
	}
	want := trainingSet
	switch {
	case s.Test:
		want = testSet
	case s.Validates:
		want = validationSet
	}
	return s.subsetOf(record) == want && !s.isDropped(record) && !s.isExcluded(record)
}

func (s *Selection) subsetOf(record uint64) subset {
	if s.DependsOnAllRecords() {
		if record >= uint64(len(*s.sets)) {
			return trainingSet // A file has changed, which the reader reports at its end.
		}
		return (*s.sets)[record]
	}
	if s.holdsOutLast() {
		switch {
		case s.From > 0 && record >= s.From:
			return testSet
		case s.Middle > 0 && record >= s.Middle:
			return validationSet
		}
		return trainingSet
	}
	u := s.draw(holdOutStream, record)
	switch {
	case u < s.Holdout:
		return testSet
	case u < s.Holdout+s.Validation:
		return validationSet
	}
	return trainingSet
}

// maxListedFiles is the most files for which Contents returns individual digests.
const maxListedFiles = 64

// Contents returns short digests of the dataset's files, which let a caller detect data that it has seen before: one
// per file, or a single combined digest if there are many files.
func (d Dataset) Contents() []string {
	const digits = 16 // 64 bits, so collisions are negligible
	if len(d.Files) > maxListedFiles {
		all := sha256.New()
		for _, f := range d.Files {
			all.Write([]byte(f.SHA256))
		}
		return []string{hex.EncodeToString(all.Sum(nil))[:digits]}
	}
	digests := make([]string, len(d.Files))
	for i, f := range d.Files {
		digests[i] = f.SHA256[:min(digits, len(f.SHA256))]
	}
	return digests
}

// filter removes from b the records that are not selected. first is the dataset-wide index of b's first record.
func (s *Selection) filter(b *tabular.Block, first uint64) {
	if s != nil {
		b.Filter(func(row int) bool { return s.contains(first + uint64(row)) })
	}
}

func (d *Dataset) rules() tabular.Rules {
	return tabular.Rules{Edition: d.Schema.Edition, GivenHeader: d.Header, MissingValues: d.Schema.MissingValues}
}

// Covered returns, for each file, the number of leading records from which the dataset draws. That is all of them,
// unless the last records are held out. It requires File.Records.
func (d Dataset) Covered() []int {
	end := ^uint64(0)
	if s := d.Selection; s != nil && !s.Test {
		if s.From > 0 {
			end = s.From
		}
		if s.Middle > 0 && !s.Validates {
			end = s.Middle
		}
	}
	covered, first := make([]int, len(d.Files)), uint64(0)
	for i, f := range d.Files {
		covered[i] = int(min(uint64(f.Records), end-min(first, end)))
		first += uint64(f.Records)
	}
	return covered
}

// Without returns the dataset without the first skip[i] records of each file i. The other records stay in the same set
// of the split. It requires File.Records, and a selection that does not depend on all records.
func (d Dataset) Without(skip []int) Dataset {
	d.Files = slices.Clone(d.Files)
	for i := range d.Files {
		d.Files[i].Skip = min(skip[i], d.Files[i].Records)
	}
	d.Records = d.countRecords()
	return d
}

// countRecords returns the number of selected records, without reading any. It has the requirements of Without.
func (d Dataset) countRecords() (records int) {
	selection := d.located().Selection
	first := uint64(0)
	for _, f := range d.Files {
		for record := f.Skip; record < f.Records; record++ {
			if selection.contains(first + uint64(record)) {
				records++
			}
		}
		records -= f.droppedAfterSkip()
		first += uint64(f.Records)
	}
	return records
}

// HoldsOutAtRandom reports whether the split holds out records by a hash of their index.
func (d Dataset) HoldsOutAtRandom() bool {
	s := d.Selection
	return s != nil && s.From == 0 && s.Middle == 0 && s.Holdout+s.Validation > 0
}
