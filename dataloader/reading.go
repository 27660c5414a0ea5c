package dataloader

import (
	"bufio"
	"io"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// Rules are the dataset-wide settings for interpreting files.
type rules struct {
	edition edition.Edition
	// GivenHeader names the columns of CSV files whose first line is a record. It is nil if the files have a header
	// line.
	givenHeader []string
	// MissingValues, if not nil, replaces the default strings that denote a missing value.
	missingValues []string
	// Requested lists the columns that the caller reads by name. If the first line of a CSV file contains none of them,
	// it is a record with these columns.
	requested []string
	// Note, if not nil, enables inferring a file's options while it is read as strings, and receives the resulting
	// notes.
	note func(string)
	// Exact preserves values as they are written; see dataloader.Source.
	exact bool
}

func (d *Description) rules() rules {
	return rules{edition: d.Edition, givenHeader: d.Header, missingValues: d.MissingValues}
}

func (d *Dataset) rules() rules {
	return rules{edition: d.Schema.Edition, givenHeader: d.Header, missingValues: d.Schema.MissingValues}
}

// MissingMarkers returns the strings that denote a missing value under these rules.
func (r rules) missingMarkers() model.Markers { return model.NewMarkers(r.edition, r.missingValues) }

// DecodeText returns the content of a line-based format, converted by ToUTF8 in the editions that do so.
func (r rules) decodeText(content *bufio.Reader) io.Reader {
	if r.edition.Has(edition.LooseText) {
		return ToUTF8(content)
	}
	return content
}
