package dataloader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/format/parquet"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/model"
)

// Source reads a table's values exactly as they are written, for display or for copying to another file: 007 stays 007,
// 1.10 does not become 1.1, and a time keeps its fractional seconds and its zone. Lists are strings such as
// comedy|drama, as in a CSV file.
type Source struct {
	// Files have the same format and the same columns, in any column order.
	Files []File
	// Header names the columns of CSV files whose first line is a record.
	Header []string
	// MissingValues are the strings that denote a missing value; nil selects the defaults.
	MissingValues []string
	// Edition selects the rules. The default is the newest edition, and the earliest that Source implements is 2.
	Edition edition.Edition
	// JSON names columns that Read returns as the JSON text of their values, with "" for null. Other formats than JSON and
	// Parquet return the field as it is.
	JSON []string
	// NestedAsJSON makes Read return the objects and nested lists of other columns as JSON text. Otherwise they are errors.
	NestedAsJSON bool

	// Needs, if not nil, reports whether the caller needs the record of a dataset with the given index. Read may pass empty
	// fields for the others.
	Needs func(record int) bool

	dataset *Dataset // selects the records; nil selects all
	segment *Segment // see Only
	// copied specifies for the first columns of a Read whether they are read as JSON, so that a Copy can read a column in
	// both forms.
	copied    []bool
	toParquet bool // see tabular.Rules
}

// Source returns a Source for the dataset's records, in the same order as Open. It has all columns of the files.
func (d Dataset) Source() Source {
	return Source{Files: d.Files, Header: d.Header, MissingValues: d.Schema.MissingValues, dataset: &d}
}

// Place identifies the current record of a Source, for use in errors about its fields.
type Place struct {
	fieldLocator
	name   string
	record int64
}

// Wrong prefixes err with the position of a field in the current record.
func (p *Place) Wrong(field int, err error) error { return p.wrapError(field, err) }

// NewSource returns a Source for files, which it sorts as a Dataset does.
func NewSource(files []File, header, missingValues []string) (Source, error) {
	if len(files) == 0 {
		return Source{}, errors.New("data: no files to read")
	}
	sorted, err := sortFiles(files, edition.Newest)
	if err != nil {
		return Source{}, err
	}
	_, err = commonFormat(sorted)
	return Source{Files: sorted, Header: header, MissingValues: missingValues}, err
}

func (s Source) rules() tabular.Rules {
	rules := tabular.Rules{Edition: max(cmp.Or(s.Edition, edition.Newest), encoding.MissingMarkers), GivenHeader: s.Header, MissingValues: s.MissingValues}
	rules.KeepsBlankRows = true
	if s.dataset != nil { // Records must be numbered as the split numbered them.
		rules = s.dataset.rules()
	}
	rules.Exact, rules.JSON, rules.ToParquet = true, s.JSON, s.toParquet
	rules.NestedAsJSON = s.NestedAsJSON
	return rules
}

// Markers returns the strings that denote a missing value.
func (s Source) Markers() model.Markers { return s.rules().MissingMarkers() }

// Names returns the names of all columns, in the order of the first non-empty file. Headerless files are read
// completely to find them.
func (s Source) Names(ctx context.Context, open Opener) ([]string, error) {
	format, err := s.Files[0].format()
	if err != nil {
		return nil, err
	}
	if formatNamed(format).has(headerless) {
		names, _, err := collectColumns(ctx, open, s.Files, s.rules(), 0)
		return names, err
	}
	for _, f := range s.Files {
		names, err := s.header(ctx, open, f)
		if err != nil || names != nil {
			return names, err
		}
	}
	return nil, errAllEmpty(s.Files[0].Path)
}

// header returns the columns of a file, or nil if it is empty.
func (s Source) header(ctx context.Context, open Opener, f File) ([]string, error) {
	in, err := openInput(ctx, open, f, s.rules())
	if err != nil {
		return nil, err
	}
	defer in.close()
	r, err := in.newReader()
	if r == nil {
		return nil, err
	}
	return slices.Clone(r.Columns().Header), nil
}

// Read calls visit with the given columns of every record, in order. The slice is valid until visit returns; its
// strings remain valid. If a file has changed since the run was submitted, Read fails after reading that file.
func (s Source) Read(ctx context.Context, open Opener, columns []string, visit func(fields []string, pos *Place) error) error {
	if s.dataset != nil {
		return s.readSelected(ctx, open, columns, visit)
	}
	for _, f := range s.Files {
		if err := s.readFile(ctx, open, f, nil, nil, columns, visit); err != nil {
			return err
		}
	}
	return nil
}

// ErrRecordCount means that the Source of a dataset has visited all its records, but not as many as the dataset states.
var ErrRecordCount = errors.New("dataset: record count mismatch")

// readSelected is Read for the Source of a dataset.
func (s Source) readSelected(ctx context.Context, open Opener, columns []string, visit func(fields []string, at *Place) error) error {
	g, err := s.selected(ctx, open)
	if err != nil {
		return err
	}
	d, index, records := g.dataset, g.offset, 0
	for _, f := range s.Files {
		if f.IsRecord() && (f.Records == 0 || !d.Selection.contains(index)) {
			index += uint64(f.Records)
			continue
		}
		invalid, err := d.invalidRecords(ctx, open, f)
		if err != nil {
			return err
		}
		skipTo := index + uint64(f.Skip)
		isWanted := func() bool {
			return index >= skipTo && d.Selection.contains(index) && (s.Needs == nil || s.Needs(g.First+records))
		}
		if err := s.readFile(ctx, open, f, invalid, isWanted, columns, func(fields []string, at *Place) error {
			index++
			if index <= skipTo || !d.Selection.contains(index-1) {
				return nil
			}
			records++
			return visit(fields, at)
		}); err != nil {
			return err
		}
	}
	if records != g.Records {
		return fmt.Errorf("%w: the files have %d records, expected %d", ErrRecordCount, records, g.Records)
	}
	return nil
}

// readFile visits the records of a file, except those whose indexes are in invalid. If isWanted is not nil and returns
// false before a record, its fields may be empty.
func (s Source) readFile(
	ctx context.Context, open Opener, f File, invalid []int64, isWanted func() bool, columns []string, visit func(fields []string, at *Place) error,
) error {
	in, err := openInput(ctx, open, f, s.rules())
	if err != nil {
		return err
	}
	defer in.close()
	r, err := in.newReader()
	if r == nil {
		return err
	}
	skim(r, isWanted)
	locator, failure := project(r, columns, s.copied)
	if failure == nil {
		at := &Place{fieldLocator: *locator, name: r.Columns().Name}
		failure = visitFields(ctx, locator, invalid, func(fields []string, recordNumber int64, _ *fieldLocator) error {
			at.record = recordNumber
			return visit(fields, at)
		})
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if failure != nil && f.SHA256 == "" {
		return failure
	}
	_, err = in.verify(f)
	return cmp.Or(err, failure)
}

// skim lets a reader of CSV skip the fields of the records that are not wanted. isWanted may be nil.
func skim(r tabular.Reader, isWanted func() bool) {
	if lines := csvReaderOf(r); lines != nil && isWanted != nil {
		lines.Skim(isWanted)
	}
}

// IsPlainParquet reports whether the table consists of all records of Parquet files outside archives, so that another
// program can read their copies. The constants in a file's options add columns to it.
func (s Source) IsPlainParquet() bool {
	return s.dataset == nil && !slices.ContainsFunc(s.Files, func(f File) bool {
		format, _ := f.format()
		return format != formatParquet || f.Skip > 0 || f.options().Archive || hasExtension(f.Path, ".zip")
	})
}

// Copy writes the bytes of a file to w. It fails afterward if the file has changed since the run was submitted. A file whose
// durations must be converted is encoded again.
func (f File) Copy(ctx context.Context, open Opener, w io.Writer) error {
	if units := f.options().DurationUnits; units != nil {
		f.Options = &FileOptions{Format: formatParquet, DurationUnits: units}
		return Source{Files: []File{f}}.writeTable(ctx, open, "copy.parquet", w)
	}
	in, err := openInput(ctx, open, f, tabular.Rules{})
	if err != nil {
		return err
	}
	defer in.close()
	if _, err = io.Copy(w, in); err == nil {
		_, err = in.verify(f)
	}
	return err
}

// HasEmptyStrings reports whether an empty string has been read so far from the field's column in a Parquet file. Parquet
// distinguishes an empty string from null, but Read returns both as "".
func (p *Place) HasEmptyStrings(field int) bool {
	r, ok := p.reader.(*parquet.Reader)
	return ok && r.HasEmptyStrings(p.columns[field])
}

// Plain returns a field of the record in the canonical form that datasets use, which is the form that a model was
// trained on.
func (p *Place) Plain(field int, text string) string {
	if p.isJSON[field] {
		return text
	}
	switch r := p.reader.(type) {
	case *tabular.BlockReader:
		if rows, ok := r.RecordReader.(*tabular.RowReader); ok {
			return p.markFloat(field, rows.PlainText(p.columns[field], text))
		}
	case *parquet.Reader:
		text = strings.TrimSpace(text)
		if dot := strings.LastIndexByte(text, '.'); dot > len("15:04:05")-1 && text[dot-3] == ':' && text[dot-6] == ':' { // Drop fractional seconds.
			zone := strings.TrimLeft(text[dot+1:], "0123456789")
			return text[:dot] + zone
		}
		return p.markFloat(field, text)
	}
	return text
}

// Number parses a field of the record as datasets do. It returns NaN if the value is missing.
func (p *Place) Number(field int, text string) (float32, error) {
	if number, ok := tabular.ParseSmallInt(text); ok && text != "" {
		return number, nil
	}
	l := p.reader.Columns()
	text = strings.TrimSpace(text)
	if l.Markers.Missing(text, true) {
		return tabular.MissingNumber, nil
	}
	number, err := l.Number(model.BooleanAsInteger(text))
	if err != nil {
		return 0, p.Wrong(field, err)
	}
	return number, nil
}

// Later returns the record's position in a form that stays valid after the reader has advanced.
func (p *Place) Later() RecordPlace { return RecordPlace{p.name, p.record} }

// RecordPlace is the 1-based number of a record in its file.
type RecordPlace struct {
	File   string
	Record int64
}

func (p RecordPlace) String() string { return fmt.Sprintf("%s, record %d", p.File, p.Record) }

// Quantity parses a number at float64 precision, in any notation that datasets accept. It returns NaN if the value is
// missing.
func Quantity(text string, markers *model.Markers) (float64, error) {
	if x, ok := tabular.ParseSmallInt(text); ok && text != "" && !markers.HasNumbers() {
		return float64(x), nil
	}
	if x, err := strconv.ParseFloat(text, 64); err == nil && !math.IsInf(x, 0) && !math.IsNaN(x) && !markers.HasNumbers() {
		return x, nil
	}
	text = strings.TrimSpace(text)
	if markers.Missing(text, true) {
		return math.NaN(), nil
	}
	for _, candidate := range []string{text, model.Amount(text)} {
		if x, err := strconv.ParseFloat(candidate, 64); err == nil && !math.IsInf(x, 0) {
			return x, nil
		}
	}
	return 0, tabular.NumberError(text, strconv.ErrSyntax)
}

// Where returns the file and the line or row of a field.
func (p *Place) Where(field int) string {
	location, _, _ := strings.Cut(p.Wrong(field, tabular.ErrMissing).Error(), ": column ")
	return location
}
