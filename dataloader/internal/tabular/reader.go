// Package tabular defines the interface between package dataloader and the file formats, and the decoding that all
// formats share: binding columns, parsing numbers, recognizing missing values, and skipping invalid records. Because
// that code is shared, equal values yield identical records in every format (rule D3). The package opens no files, and
// its readers are not safe for concurrent use.
//
// Start with Reader and Layout. A row-oriented format implements only FixedSource or NamedSource; RowReader and
// BlockReader turn that into a Reader. A columnar format implements Reader directly.
package tabular

import (
	"io"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// Input is an open input file, local or remote. Read is sequential; ReadAt does not change its position. An Input is
// used by one goroutine at a time.
type Input interface {
	io.ReadCloser
	io.ReaderAt
	// Size returns the size in bytes.
	Size() int64
}

// Reader reads the records of one file in order. It is the interface between package dataloader and a file format. A
// caller uses either ReadBlock or ReadStrings, not both.
type Reader interface {
	// Columns returns the layout, through which the caller selects columns before it reads the first record.
	Columns() *Layout
	// ReadBlock overwrites b with the next records. b is empty if all of them were skipped as invalid. After the last
	// record, ReadBlock returns io.EOF.
	ReadBlock(b *Block) error
	// ReadStrings returns the next record with one string per column, regardless of which features are bound. The slice
	// is valid until the next call.
	ReadStrings() ([]string, error)
	// WrapError prefixes err with the position of a column in the last record that ReadStrings returned.
	WrapError(column int, err error) error
}

// JSONReader is implemented by the readers of formats with nested values.
type JSONReader interface {
	// JSON returns a column of Layout.JSONProjection in the last record that ReadStrings returned, or "" if it is null or
	// absent. Unlike the string, it loses nothing: see datatype.Kind.
	JSON(column int) string
}

// RecordReader reads one record at a time. BlockReader adapts it to Reader.
type RecordReader interface {
	Columns() *Layout
	ReadStrings() ([]string, error)
	// ReadRecord stores the features of the next record in dst and its category keys in Layout.Keys, and returns its
	// label. After the last record, it returns io.EOF.
	ReadRecord(dst []float32) (label string, err error)
	// Errorf returns a RecordError for a column of the last record.
	Errorf(column int, format string, args ...any) error
}

// Limits on the input. Anything larger is rejected before memory is allocated for it.
const (
	MaxRecordBytes = 1 << 20
	maxLabelBytes  = 256
	// MaxColumns is limited because the schema names every column and is stored with the run.
	MaxColumns = 1 << 14
	// MaxLoadedBytes limits the part of a file that must be in memory at once, such as a Parquet row group, in a process
	// without a memory limit.
	MaxLoadedBytes = 1 << 30
)

// Rules are the dataset-wide settings for interpreting files.
type Rules struct {
	Edition edition.Edition
	// GivenHeader names the columns of CSV files whose first line is a record. It is nil if the files have a header
	// line.
	GivenHeader []string
	// MissingValues, if not nil, replaces the default strings that denote a missing value.
	MissingValues []string
	// Requested lists the columns that the caller reads by name. If the first line of a CSV file contains none of them,
	// it is a record with these columns.
	Requested []string
	// Note, if not nil, enables inferring a file's options while it is read as strings, and receives the resulting
	// notes.
	Note func(string)
	// Exact preserves values as they are written; see dataloader.Source.
	Exact bool
	// Verbatim names columns that are read as with Exact, and whose numbers are never rewritten.
	Verbatim []string
	// JSON names columns that are read as the JSON form of their values. Formats without nested values return the string.
	JSON []string
	// NestedAsJSON makes a nested value readable as a string, in its JSON form. Otherwise, reading a nested value as a
	// string is an error.
	NestedAsJSON bool
	// ToParquet means that JSON forms are only written to Parquet again, so they need not be readable.
	ToParquet bool
	// IsSheet means that CSV text comes from a spreadsheet.
	IsSheet bool
	// KeepsBlankRows reads a row of separators as a record of missing values, for output that must line up with the input.
	KeepsBlankRows bool
}

// MissingMarkers returns the strings that denote a missing value under these rules.
func (r Rules) MissingMarkers() model.Markers { return model.NewMarkers(r.Edition, r.MissingValues) }
