package dataloader

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/datatype"
	"github.com/weir-ml/weir/dataloader/internal/format/parquet"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// ReadTexts calls visit with the given columns of every record of a dataset, as strings, in the same order as Open.
// Missing values are empty. The fields are valid until visit returns. Unlike Open, it does not verify the files'
// digests. A raw column of model.KindJSON is returned as JSON text.
func ReadTexts(ctx context.Context, open Opener, d Dataset, columns []string, visit func(fields []string) error) error {
	return SkimTexts(ctx, open, d, columns, nil, visit)
}

// SkimTexts is ReadTexts for a caller that needs only some records. If needsNext is not nil and returns false before a record,
// visit may get any fields for it, and errors in it may go unnoticed.
func SkimTexts(ctx context.Context, open Opener, d Dataset, columns []string, needsNext func() bool, visit func(fields []string) error) error {
	d, err := d.assigned(ctx, open)
	if err != nil {
		return err
	}
	markers := d.Schema.Markers()
	inNumbers := make([]bool, len(columns))
	for i, name := range columns {
		isFeature := slices.ContainsFunc(d.Schema.Features, func(f model.Feature) bool { return f.Name == name })
		inNumbers[i] = isFeature || slices.Contains(d.Schema.Quantities, name)
	}
	rules := d.rules()
	rules.JSON = d.Schema.JSONNames()
	index := uint64(0)
	for _, f := range d.Files {
		invalid, err := d.invalidRecords(ctx, open, f)
		if err != nil {
			return err
		}
		skipTo := index + uint64(f.Skip)
		var isWanted func() bool
		if needsNext != nil {
			isWanted = func() bool { return index >= skipTo && needsNext() && d.Selection.contains(index) }
		}
		if err := readStrings(ctx, open, f, rules, invalid, isWanted, columns, func(fields []string, record int64, _ *fieldLocator) error {
			index++
			if index <= skipTo || !d.Selection.contains(index-1) {
				return nil
			}
			for i, field := range fields {
				if field != "" && markers.Missing(strings.TrimSpace(field), inNumbers[i]) {
					fields[i] = ""
				}
			}
			if err := visit(fields); err != nil {
				return fmt.Errorf("%s, record %d: %w", baseName(f.Path), record, err)
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

// ReadRecords calls visit with the given columns of every record in a file of any format, as strings. Columns are
// matched by name; the file may have them in any order, and may have others. If bare is set, or the first line of a CSV
// file names none of the columns, the file has no header and exactly these columns. A file name without a known
// extension means CSV. It is an error if no record of a JSON file has one of the columns, or if one column is requested from
// a CSV file with several others. wrapError prefixes an error with the position of a field.
//
// note receives what is inferred about the file. The columns in verbatim are returned as they are written, and those in asJSON
// as JSON text; see Source.JSON.
func ReadRecords(ctx context.Context, open Opener, path string, columns, verbatim, asJSON []string, bare bool, note func(string),
	visit func(fields []string, wrapError func(field int, err error) error) error,
) error {
	r := tabular.Rules{Edition: edition.Newest, Requested: columns, Note: note, Verbatim: verbatim, JSON: asJSON, KeepsBlankRows: true}
	if bare {
		r.GivenHeader = columns
	}
	presence := newPresenceCheck(columns, verbatim, visit)
	err := readStrings(ctx, open, File{Path: path}, r, nil, nil, columns, func(fields []string, _ int64, at *fieldLocator) error {
		return presence.add(fields, at)
	})
	if err != nil {
		return err
	}
	return presence.finish(note)
}

// ReadRecords is like the function ReadRecords for a file that is read with the settings of p. p.Inputs are the columns to read.
func (p Preparation) ReadRecords(ctx context.Context, open Opener, path string, asJSON []string, note func(string),
	visit func(fields []string, wrapError func(field int, err error) error) error,
) error {
	if err := p.Validate(); err != nil {
		return err
	}
	log := new(noteLog)
	openStart := open
	if p.Trained != nil || len(p.Lists) > 0 { // Both need the start of the file several times.
		file, err := open(ctx, path)
		if err != nil {
			return err
		}
		defer file.Close() // read only
		if file.Size() < 0 {
			if openStart, open, err = replayStart(file); err != nil {
				return err
			}
		}
		if p, err = p.recallForInputs(ctx, openStart, path, log); err != nil {
			return err
		}
	}
	f, err := p.withFormat(File{Path: path})
	if err != nil {
		return err
	}
	s := fileSample{Preparation: p, name: baseName(path), options: f.options(), log: log}
	rules := p.rules()
	rules.Requested, rules.Note, rules.Verbatim, rules.JSON = p.Inputs, note, p.Verbatim, asJSON
	rules.KeepsBlankRows = true
	in, err := s.open(ctx, open, path, rules)
	if err != nil {
		return err
	}
	defer in.close()
	r, err := in.newReader()
	if err != nil {
		return err
	}
	format, _ := f.format() // An unknown name means CSV.
	format = cmp.Or(in.innerFormat, format, formatCSV)
	if r != nil && mayEndInTotals(in, r, format) {
		totals, err := s.findTotals(ctx, open, path, s.options)
		if err != nil {
			return err
		}
		csvReaderOf(r).SkipTotals(totals)
	}
	for _, text := range log.notes {
		note(text)
	}
	rules.Note = nil
	if err := p.checkListsOf(ctx, openStart, File{Path: path, Options: &s.options}, rules); err != nil {
		return err
	}
	presence := newPresenceCheck(p.Inputs, p.Verbatim, visit)
	if r != nil {
		if err := p.checkApplicable(s.name, format); err != nil {
			return err
		}
		add := func(fields []string, _ int64, at *fieldLocator) error { return presence.add(fields, at) }
		if err := visitStrings(ctx, r, nil, p.Inputs, add); err != nil {
			return err
		}
	}
	return presence.finish(note)
}

// recallForInputs is recall for ReadRecords, which also accepts a file without a header line that has exactly p.Inputs.
func (p Preparation) recallForInputs(ctx context.Context, open Opener, path string, log *noteLog) (Preparation, error) {
	recalled, _, err := p.recall(ctx, open, File{Path: path}, log)
	if errors.As(err, new(*layoutError)) {
		inputs := recalled
		inputs.Header = p.Inputs
		if r := (prober{ctx: ctx, opener: open, file: File{Path: path}}); r.probe(inputs).err == nil {
			return recalled, nil
		}
	}
	if err == nil && p.Header == nil && len(recalled.Header) == len(p.Inputs) && !slices.Equal(recalled.Header, p.Inputs) {
		return p, fmt.Errorf("%s: no header line, and its %d fields could be in the order of the model's training files (%.200s) or of its inputs (%.200s); "+
			"add a header line, or set header: [NAMES]", baseName(path), len(p.Inputs), strings.Join(recalled.Header, ","), strings.Join(p.Inputs, ","))
	}
	return recalled, err
}

// replayStart returns two openers for a stream: one for a copy of its start, which may be called repeatedly, and one for all
// of it. The caller closes the stream.
func replayStart(stream Input) (start, whole Opener, err error) {
	head, err := io.ReadAll(io.LimitReader(stream, 4*sampleBytes))
	start = func(context.Context, string) (Input, error) { return memoryInput{bytes.NewReader(head)}, nil }
	whole = func(context.Context, string) (Input, error) {
		return replayedInput{stream, io.MultiReader(bytes.NewReader(head), stream)}, nil
	}
	return start, whole, err
}

type replayedInput struct {
	Input
	content io.Reader
}

func (in replayedInput) Read(p []byte) (int, error) { return in.content.Read(p) }

func (replayedInput) Close() error { return nil }

// Number parses a number as datasets do.
func Number(text string) (float32, error) {
	l := tabular.Layout{Rules: tabular.Rules{Edition: edition.Newest}}
	return l.Number(text)
}

// invalidRecords returns the ascending indexes of the records in a file that Open skips. Reading strings alone cannot
// identify them.
func (d Dataset) invalidRecords(ctx context.Context, open Opener, f File) ([]int64, error) {
	if d.BadRecords == 0 {
		return nil, nil
	}
	b, err := newBuilder(d)
	if err != nil {
		return nil, err
	}
	bad := &tabular.BadRecords{Allowed: d.BadRecords}
	open, f = withoutContent(open, f)
	_, err = scan(ctx, open, f, b.dataset.rules(), b.binder(bad), func(*tabular.Block) error { return nil })
	return bad.Indexes, err
}

// fieldLocator maps the requested fields to the columns of a reader.
type fieldLocator struct {
	reader   tabular.Reader
	columns  []int  // column index of each requested field
	isJSON   []bool // fields that hold the JSON form of their value
	isLogged []bool // fields that are a model's inputs in a request log
}

// jsonReaderOf returns the reader of JSON forms, or nil if the format has none.
func jsonReaderOf(r tabular.Reader) tabular.JSONReader {
	if blocks, ok := r.(*tabular.BlockReader); ok {
		if rows, ok := blocks.RecordReader.(*tabular.RowReader); ok && rows.HasJSON {
			return rows
		}
	}
	reader, _ := r.(tabular.JSONReader) // It is nil for the other formats.
	return reader
}

// project selects the columns that a reader decodes. For the first len(copied) columns, copied specifies whether they are
// read as JSON. For the remaining columns, the reader's rules decide.
func project(r tabular.Reader, columns []string, copied []bool) (*fieldLocator, error) {
	l := r.Columns()
	at := &fieldLocator{r, make([]int, len(columns)), make([]bool, len(columns)), make([]bool, len(columns))}
	l.Projection = []int{}
	for i, name := range columns {
		index, err := l.Column(name)
		if err != nil {
			return nil, err
		}
		asJSON := slices.Contains(l.Rules.JSON, name)
		if i < len(copied) {
			asJSON = copied[i]
		}
		at.columns[i], at.isJSON[i] = index, asJSON && jsonReaderOf(r) != nil
		at.isLogged[i] = at.isJSON[i] && i >= len(copied) && isRequestLog(l)
		if at.isJSON[i] {
			l.JSONProjection = append(l.JSONProjection, index)
		} else {
			l.Projection = append(l.Projection, index)
		}
	}
	return at, nil
}

// markFloat appends ".0" to a large integer that the file stores as a float. A model then rejects it as a categorical value, as
// a split would; see model.CheckNumberName.
func (l *fieldLocator) markFloat(field int, text string) string {
	const minDigits = 16 // of 2^53
	if len(text) < minDigits || strings.Trim(text, "-0123456789") != "" {
		return text
	}
	isFloat := false
	switch r := l.reader.(type) {
	case *parquet.Reader:
		t, _ := r.Type(l.columns[field]) // The column has been read, so its type is valid.
		isFloat = t != nil && t.Kind == datatype.Float
	case *tabular.BlockReader:
		rows, hasTypes := r.RecordReader.(*tabular.RowReader)
		isFloat = hasTypes && rows.Value(l.columns[field]).IsFloat()
	}
	if isFloat {
		return text + ".0"
	}
	return text
}

func (l *fieldLocator) wrapError(field int, err error) error {
	return l.reader.WrapError(l.columns[field], err)
}

// readStrings calls visit for each record of a file with its 1-based number, except for the records whose indexes are
// in invalid. isWanted is as for Source.readFile.
func readStrings(
	ctx context.Context, open Opener, f File, rules tabular.Rules, invalid []int64, isWanted func() bool,
	columns []string, visit func(fields []string, recordNumber int64, at *fieldLocator) error,
) error {
	in, err := openInput(ctx, open, f, rules)
	if err != nil {
		return err
	}
	defer in.close()
	if rules.Note != nil && rules.GivenHeader == nil { // The file may be a stream, which cannot be opened twice.
		in.sample = &fileSample{Preparation: Preparation{Verbatim: rules.Verbatim, Inputs: rules.Requested}, name: baseName(f.Path), log: new(noteLog)}
	}
	r, err := in.newReader()
	if r == nil {
		return err
	}
	if in.sample != nil {
		for _, text := range in.sample.log.notes {
			problem, _, _ := strings.Cut(text, "; ") // The rest suggests a setting that this caller does not have.
			rules.Note(problem)
		}
	}
	skim(r, isWanted)
	return visitStrings(ctx, r, invalid, columns, visit)
}

// visitStrings is readStrings for a file that is already open.
func visitStrings(
	ctx context.Context, r tabular.Reader, bad []int64, columns []string, visit func(fields []string, number int64, at *fieldLocator) error,
) error {
	at, err := project(r, columns, nil)
	if err != nil {
		return err
	}
	return visitFields(ctx, at, bad, visit)
}

// visitFields is visitStrings for a reader whose columns have been selected.
func visitFields(ctx context.Context, at *fieldLocator, bad []int64, visit func(fields []string, number int64, at *fieldLocator) error) error {
	r, forms := at.reader, jsonReaderOf(at.reader)
	fields := make([]string, len(at.columns))
	for number := int64(1); ctx.Err() == nil; number++ {
		record, err := r.ReadStrings()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if len(bad) > 0 && bad[0] == number-1 {
			bad = bad[1:]
			continue
		}
		if err != nil {
			return err
		}
		for i, index := range at.columns {
			switch {
			case at.isLogged[i]:
				fields[i] = loggedJSON(forms.JSON(index))
			case at.isJSON[i]:
				fields[i] = forms.JSON(index)
			case index < len(record):
				fields[i] = record[index]
			default:
				fields[i] = r.Columns().AbsentText()
			}
		}
		if err := visit(fields, number, at); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}
