// Package dataloader turns files into batches of records. What a step hands on is a Dataset: a description that names
// files, their content and a part of their records, and holds none. Any process that opens it has the same records under
// the same numbers, and a Plan says which of them a replica uses in a training step. So a reader has no state worth saving.
//
// The package decodes and decides; files are opened by an Opener that the caller gives. Start with Describe, Open and Plan.
package dataloader

import (
	"crypto/sha256"
	"encoding/hex"
	"math/bits"

	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/model"
)

// Dataset describes records; it holds none. Steps hand it on as a value, and every worker that opens it sees the same
// records under the same numbers.
type Dataset struct {
	// Files in sorted path order; their records are numbered through.
	Files []File `json:"files"`
	// Format of all files, see FormatOf.
	Format string `json:"format"`
	// Header names the columns of CSV files whose first line is a record.
	Header []string     `json:"header,omitempty"`
	Schema model.Schema `json:"schema"`
	// Selection keeps a part of the records; nil keeps all.
	Selection *Selection `json:"selection,omitempty"`
	// Records is their number after the selection.
	Records int `json:"records"`
	// BadRecords is how many records of the files may be left out since they cannot be read. They have no number.
	BadRecords int `json:"bad_records,omitempty"`
}

// TableBytes is the memory that Open takes for the records.
func (d Dataset) TableBytes() int64 {
	return int64(d.Records) * recordBytes(len(d.Schema.Features), len(d.Schema.Categories))
}

// Chunk is the number of records that a Plan should read together. It is 0 for data that fits into the memory of most machines.
func (d Dataset) Chunk() int {
	return chunkRecords(d.Records, recordBytes(len(d.Schema.Features), len(d.Schema.Categories)))
}

func recordBytes(features, categories int) int64 { return 4 * int64(features+categories+1) } // with the label

const (
	// wholeBytes is the size of a table from which on it is read from a disk in chunks.
	wholeBytes = 256 << 20
	// chunkBytes is so much that a disk reads chunks from anywhere as fast as a file from front to back.
	chunkBytes = 64 << 10
)

// chunkRecords returns a power of two, or 0.
func chunkRecords(records int, recordBytes int64) int {
	if int64(records)*recordBytes <= wholeBytes {
		return 0
	}
	return 1 << bits.Len64(uint64(chunkBytes/recordBytes))
}

// File is an input file with the content it had when the run was submitted.
type File struct {
	Path   string `json:"path"`
	SHA256 string `json:"sha256"`
	Bytes  int64  `json:"bytes"`
	// Labels is the file with the labels of an IDX file, which has images alone.
	Labels *File `json:"labels,omitempty"`
	// Records is the number of readable records, before any selection. A split records it since edition 3.
	Records int `json:"records,omitempty"`
	// Skip is the number of leading records that are left out, see Dataset.Without.
	Skip int `json:"skip,omitempty"`
	// Options is nil for a file that needs none, see Preparation.
	Options *FileOptions `json:"options,omitempty"`
}

// Selection divides records by a keyed hash of their number, or by the number itself, so that all parts of a split agree
// without a list.
type Selection struct {
	Seed uint64 `json:"seed"`
	// Holdout is the share of records that belongs to the test half, in (0, 1); 0 if that has files of its own.
	Holdout float64 `json:"holdout"`
	// Validation is the share of records that belongs to the validation part, and not to those to train on.
	Validation float64 `json:"validation,omitempty"`
	// From, if it is not 0, is the first record of the test half, which has all that follow, and Middle that of the validation part, which
	// comes before it. With one of them Seed and the shares say nothing.
	From   uint64 `json:"from,omitempty"`
	Middle uint64 `json:"middle,omitempty"`
	// Test selects the held-out half, and Validates the validation part, instead of the rest.
	Test      bool `json:"test"`
	Validates bool `json:"validates,omitempty"`
}

// part is one of those that a selection makes of all records.
type part int

const (
	trainingPart part = iota
	validationPart
	testPart
)

// contains reports whether the selection keeps a record, by its number among all records of the files.
func (s *Selection) contains(record uint64) bool {
	if s == nil {
		return true
	}
	wanted := trainingPart
	switch {
	case s.Test:
		wanted = testPart
	case s.Validates:
		wanted = validationPart
	}
	return s.partOf(record) == wanted
}

func (s *Selection) partOf(record uint64) part {
	if s.From > 0 || s.Middle > 0 {
		switch {
		case s.From > 0 && record >= s.From:
			return testPart
		case s.Middle > 0 && record >= s.Middle:
			return validationPart
		}
		return trainingPart
	}
	// 53 bits are a float64 exactly, so the comparison is the same everywhere.
	draw := float64(random.Uint64(random.Key{Seed: s.Seed, Purpose: random.Split}, record)>>11) / (1 << 53)
	switch {
	case draw < s.Holdout:
		return testPart
	case draw < s.Holdout+s.Validation:
		return validationPart
	}
	return trainingPart
}

// fewFiles are told apart by Contents.
const fewFiles = 64

// Contents returns digests of what a data set consists of, so that others can tell whether they know it: one for each file, or a single one
// for all if there are many.
func (d Dataset) Contents() []string {
	const digits = 16 // as much as nobody meets twice by chance
	if len(d.Files) > fewFiles {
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
