package dataloader

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/model"
)

// In these formats a whole file is one record. Its content is in a column with the name of the format.
const (
	formatImage = "image"
	formatFile  = "file"
)

// PathColumn holds the path of a file that is one record.
const PathColumn = "path"

// MaxFileBytes limits a file that is one record.
const MaxFileBytes = 64 << 20

var imageExtensions = []string{".jpg", ".jpeg", ".png", ".bmp", ".gif", ".webp", ".tif", ".tiff", ".ppm", ".pgm"}

// IsImage reports whether a file's name indicates an image.
func IsImage(name string) bool {
	return slices.Contains(imageExtensions, strings.ToLower(path.Ext(baseName(name))))
}

// AsRecord returns the options with which a file is read as one record. If label is not empty, the record has a column
// of that name with the value class.
func AsRecord(isImage bool, label, class string) *FileOptions {
	options := &FileOptions{Format: formatFile}
	if isImage {
		options.Format = formatImage
	}
	if label != "" {
		options.Constants = []Constant{{Field: Field{Name: label, Storage: StoreText}, Value: class}}
	}
	return options
}

// IsRecord reports whether the whole file is one record.
func (f File) IsRecord() bool { return isRecordFormat(f.options().Format) }

func isRecordFormat(format string) bool { return format == formatImage || format == formatFile }

// recordSource is the tabular.FixedSource of a file that is one record.
type recordSource struct {
	path   string
	values []string
	isRead bool
}

func (in *input) openRecord() (tabular.Reader, error) {
	if in.file.Size() > MaxFileBytes {
		return nil, fmt.Errorf("%s: the file is larger than %d MiB, the limit for one record; reduce or remove it", in.path, MaxFileBytes>>20)
	}
	var content strings.Builder
	content.Grow(int(max(in.file.Size(), 0)))
	if _, err := io.Copy(&content, io.LimitReader(in, MaxFileBytes)); err != nil {
		return nil, err
	}
	columns, values := []string{in.options.Format, PathColumn}, []string{content.String(), shownPath(in.path)}
	for _, c := range in.options.Constants {
		if slices.Contains(columns, c.Name) {
			return nil, fmt.Errorf("label: a directory of files already has the column %q; use another name, such as 'label'", c.Name)
		}
		columns, values = append(columns, c.Name), append(values, c.Value)
	}
	return inBlocks(tabular.NewFixedReader(values[1], columns, &recordSource{path: values[1], values: values}))
}

// shownPath removes the digest from the path of a file in a step output.
func shownPath(name string) string {
	if rest, isStored := strings.CutPrefix(name, "stored:"); isStored {
		_, name, _ = strings.Cut(rest, "/")
	}
	return name
}

func (s *recordSource) Position() string { return s.path }

func (s *recordSource) Next() error {
	if s.isRead {
		return io.EOF
	}
	s.isRead = true
	return nil
}

func (s *recordSource) Value(column int) tabular.Value {
	return tabular.Value{Kind: tabular.String, Str: s.values[column]}
}

func (s *recordSource) Numbers(dst []float32, columns []int) (invalid int, err error) {
	for i, column := range columns {
		if dst[i], err = tabular.ParseNumber(s.values[column]); err != nil {
			return i, err
		}
	}
	return 0, nil
}

// withoutContent returns a stand-in for a file that is one record, so that its label is read without fetching the file.
// It returns other files unchanged.
func withoutContent(open Opener, f File) (Opener, File) {
	if !f.IsRecord() || f.Bytes == 0 {
		return open, f
	}
	f.SHA256 = ""
	return func(context.Context, string) (Input, error) { return memoryInput{bytes.NewReader([]byte{0})}, nil }, f
}

// rawColumns returns the raw columns of a split whose files have the given format.
func (d Description) rawColumns(format string, categories []model.Category) (columns []model.RawColumn, err error) {
	if isRecordFormat(format) {
		columns = append(columns, model.RawColumn{Name: format, Kind: model.KindFile})
	}
	for i, name := range d.Text {
		switch {
		case name == d.Label, slices.Contains(model.Columns(categories), name):
			return nil, fmt.Errorf("text: column %q is also the label or a category; remove it from one of these settings", name)
		case name == model.FeaturesInput:
			return nil, fmt.Errorf("text: the column name %q is reserved for a model's numeric input; rename the column", name)
		case isRecordFormat(format):
			return nil, errors.New("text: the data is a directory of files, not a table; remove 'text'")
		case !slices.Contains(d.Text[:i], name):
			columns = append(columns, model.RawColumn{Name: name, Kind: model.KindRawText})
		}
	}
	return columns, nil
}

// readRaw appends the raw values of the first limit records to the table. They are read in a separate pass, exactly as
// a Source reads them for batch prediction: no value is trimmed or treated as missing.
func (b *builder) readRaw(ctx context.Context, open Opener, limit int) error {
	if len(b.dataset.Schema.Raw) == 0 {
		return nil
	}
	if _, err := b.rawOffsets.extend(1); err != nil { // The first value starts at offset 0.
		return err
	}
	return b.eachRaw(ctx, open, limit, b.addRaw)
}

// eachRaw calls visit with the raw values of the first limit records.
func (b *builder) eachRaw(ctx context.Context, open Opener, limit int, visit func(fields []string) error) error {
	d, index, records := &b.dataset, uint64(0), 0
	for _, f := range d.Files {
		if records == limit {
			break
		}
		skipTo := index + uint64(f.Skip)
		if (f.Skip > 0 && f.Skip == f.Records) || (f.IsRecord() && (f.Records == 0 || !d.Selection.contains(index))) {
			index += uint64(f.Records)
			continue
		}
		err := d.readRawFile(ctx, open, f, func(fields []string) error {
			index++
			if index <= skipTo || !d.Selection.contains(index-1) {
				return nil
			}
			if records == limit {
				return errEnough
			}
			records++
			return visit(fields)
		})
		if err != nil && !errors.Is(err, errEnough) {
			return err
		}
	}
	if records != limit {
		return fmt.Errorf("dataset: record count mismatch: the files have %d records, expected %d", records, limit)
	}
	return nil
}

var errNestedText = errors.New("the value is an object or a nested list, but the model reads this column as strings; " +
	"pass a string, or train a new model on such values once all nodes are upgraded")

// readRawFile calls visit with the raw columns of each valid record of a file, and verifies the file's digest.
func (d *Dataset) readRawFile(ctx context.Context, open Opener, f File, visit func(fields []string) error) error {
	invalid, err := d.invalidRecords(ctx, open, f)
	if err != nil {
		return err
	}
	rules := d.rules()
	rules.Exact, rules.JSON = true, d.Schema.JSONNames()
	rules.NestedAsJSON = true // The reader's own error would advise 'text'.
	in, err := openInput(ctx, open, f, rules)
	if err != nil {
		return err
	}
	defer in.close()
	r, failure := in.newReader()
	if r != nil {
		failure = visitStrings(ctx, r, invalid, d.Schema.RawNames(), func(fields []string, _ int64, at *fieldLocator) error {
			for i, column := range at.columns {
				if r.Columns().Shapes[column] == tabular.Nested && d.Schema.Raw[i].Kind != model.KindJSON {
					return at.wrapError(i, errNestedText)
				}
			}
			return visit(fields)
		})
	}
	if ctx.Err() != nil || errors.Is(failure, errEnough) {
		return failure
	}
	_, err = in.verify(f)
	return cmp.Or(err, failure)
}

func (b *builder) addRaw(fields []string) error {
	for _, field := range fields {
		content, err := b.raw.extend(len(field))
		if err != nil {
			return err
		}
		copy(content, field)
		end, err := b.rawOffsets.extend(1)
		if err != nil {
			return err
		}
		b.rawEnd += uint64(len(field))
		end[0] = b.rawEnd
	}
	return nil
}

// appendRaw appends the raw values of the records [first, end). They refer to the table's memory.
func (t *Table) appendRaw(values []string, first, end int) []string {
	for i := first * t.numRaw; i < end*t.numRaw; i++ {
		values = append(values, stringIn(t.raw[t.rawOffsets[i]:t.rawOffsets[i+1]]))
	}
	return values
}

// rawBytes estimates the size of the selected records' raw values from the size of the files.
func (d Dataset) rawBytes() int64 {
	if len(d.Schema.Raw) == 0 {
		return 0
	}
	var size, records int64
	for _, f := range d.Files {
		size, records = size+f.Bytes, records+int64(f.Records)
	}
	return size / max(records, int64(d.Records), 1) * int64(d.Records) // DescribeLike does not count the records of each file.
}

// FileOf returns the path of the record with the given index. ok is false unless each file is one record.
func (d Dataset) FileOf(record int) (name string, ok bool) {
	if len(d.Files) == 0 || !d.Files[0].IsRecord() {
		return "", false
	}
	// Labels are in the files' options, so only empty files are opened; see withoutContent.
	d, err := d.assigned(context.Background(), func(context.Context, string) (Input, error) { return memoryInput{bytes.NewReader(nil)}, nil })
	if err != nil {
		return "", false
	}
	index := uint64(0)
	for _, f := range d.Files {
		if f.IsRecord() && f.Records > f.Skip && d.Selection.contains(index) {
			record--
			if record < 0 {
				return shownPath(f.Path), true
			}
		}
		index += uint64(f.Records)
	}
	return "", false
}
