package dataloader

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash"
	"io"
	"reflect"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/datatype"
	"github.com/weir-ml/weir/dataloader/internal/dialect"
	"github.com/weir-ml/weir/dataloader/internal/format/csv"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// Preparation holds the user's settings for reading the files of a table.
type Preparation struct {
	ReadOptions
	// Header has the same meaning as Look.Header.
	Header []string
	// Verbatim names columns whose values are never rewritten.
	Verbatim []string
	// Lists has the columns of lists, in which 101,205 and 101 205 are two values and not a formatted number, with their
	// separators. A separator is empty if it is unknown.
	Lists map[string]string
	// Trained, if not nil, has the settings with which a model's training files were read. They apply to the files that
	// need them; see recall. Inputs names columns of that model, by which a header line is recognized.
	Trained *model.ReadSettings
	Inputs  []string
	// Edition selects the rules. The default is the newest edition.
	Edition edition.Edition
	// Blocks, if not nil, has the samples of the files that earlier splits have decoded.
	Blocks *BlockCache `json:"-"`
}

func (p Preparation) edition() edition.Edition { return cmp.Or(p.Edition, edition.Newest) }

// rules returns the rules for sampling a file. Editions before the last release sample as that one does.
func (p Preparation) rules() tabular.Rules {
	return tabular.Rules{Edition: max(p.edition(), edition.Released), GivenHeader: p.Header}
}

// Prepare samples the start of each file and returns the files, in reading order, with the options that they need: title
// rows, number format, sheet, and the columns that only later files have. The notes report what was inferred or is
// ambiguous, once for each kind. It implements encoding.SniffedFiles.
func (p Preparation) Prepare(ctx context.Context, open Opener, files []File) (_ []File, notes []string, err error) {
	files, _, notes, err = p.PrepareWithHeader(ctx, open, files)
	return files, notes, err
}

// PrepareWithHeader is like Prepare, and also returns the header with which the files must be read: p.Header, or names
// from p.Trained if the files have no header line.
func (p Preparation) PrepareWithHeader(ctx context.Context, open Opener, files []File) (_ []File, header, notes []string, err error) {
	if err := p.Validate(); err != nil {
		return nil, nil, nil, fmt.Errorf("read: %w", err)
	}
	if p.Separator != "" && !slices.Contains(Separators(), p.Separator) && !p.edition().Has(edition.AnySeparator) {
		return nil, nil, nil, fmt.Errorf("read: the separator %q requires Weir edition %d; upgrade all nodes", p.Separator, edition.AnySeparator)
	}
	if files, err = sortFiles(files, edition.Newest); err != nil {
		return nil, nil, nil, err
	}
	log := new(noteLog)
	if files, err = p.dropCopies(ctx, open, files, log); err != nil {
		return nil, nil, nil, err
	}
	samples := make([]fileSample, len(files))
	settings, header, err := p.recallAll(ctx, open, files, log)
	if err != nil {
		return nil, nil, nil, err
	}
	var evidence dialect.Evidence
	budget := searchBytes
	keys, stored := loadSamples(ctx, p.Blocks, files, settings)
	for i, f := range files {
		if f, err = settings[i].withFormat(f); err != nil {
			return nil, nil, nil, err
		}
		samples[i] = fileSample{Preparation: settings[i], name: baseName(f.Path), options: f.options(), log: log}
		if evidence == (dialect.Evidence{}) && p.decimalMark() == 0 {
			samples[i].budget = &budget
		}
		if files[i].sample, err = samples[i].readOrRestore(ctx, open, f, len(files) > 1, keys[i], stored[i]); err != nil {
			return nil, nil, nil, err
		}
		samples[i].hideOutsideSchema()
		evidence.Add(samples[i].columns)
	}
	if err := addLaterColumns(samples); err != nil {
		return nil, nil, nil, err
	}
	unifyDurations(samples)
	for i := range samples {
		samples[i].chooseMarks(evidence)
		options := samples[i].options
		options.Schema, files[i].Options = nil, nil
		if samples[i].mayHaveTotals {
			if options.TotalLines, err = samples[i].findTotals(ctx, open, files[i].Path, options); err != nil {
				return nil, nil, nil, err
			}
		}
		if !reflect.ValueOf(options).IsZero() {
			files[i].Options = &options
		}
		if err := p.checkListsOf(ctx, open, files[i], settings[i].rules()); err != nil {
			return nil, nil, nil, err
		}
	}
	return files, header, log.notes, nil
}

// noteLog keeps the first note of each format string, because a table may have thousands of similar files.
type noteLog struct{ formats, notes []string }

func (l *noteLog) add(format string, args ...any) {
	l.addAll([]string{format}, []string{fmt.Sprintf(format, args...)})
}

func (l *noteLog) addAll(formats, notes []string) {
	for i, format := range formats {
		if !slices.Contains(l.formats, format) {
			l.formats, l.notes = append(l.formats, format), append(l.notes, notes[i])
		}
	}
}

// fileSample holds what is inferred from the start of one file.
type fileSample struct {
	Preparation
	name       string
	options    FileOptions
	header     []string                  // nil for an empty file, and for formats without a header
	durations  map[string]*datatype.Type // see durationsOf
	separator  string
	columns    []dialect.Column // set for text files
	log        *noteLog
	numSampled int  // number of records added to columns
	budget     *int // bytes that searchMark may still read in this table; nil if the decimal mark is known

	mayHaveTotals bool // see mayEndInTotals

	hash  hash.Hash64 // if not nil, receives the bytes that read reads
	input *input      // that read has read, if there is a hash
}

func (s *fileSample) isList(column int) bool {
	_, isList := s.Lists[s.header[column]]
	return isList
}

// read samples a file, if its format needs that, and validates the user's options against the format.
func (s *fileSample) read(ctx context.Context, open Opener, f File, hasSiblings bool) error {
	format, err := f.format()
	if err != nil {
		if err := RequireParquet(ctx, open, f.Path); err != nil {
			return fmt.Errorf("data: %w", err)
		}
		format, s.options.Format = formatParquet, formatParquet
	}
	needsHeader := format == formatParquet && (hasSiblings || s.options.Schema != nil)
	if format == formatCSV || format == formatXLSX || format == formatZip || needsHeader {
		s.options.Sheet = s.Sheet
		in, err := s.open(ctx, open, f.Path, s.rules())
		if err != nil {
			return err
		}
		defer in.close()
		in.hash = nil
		if s.hash != nil {
			in.hash, s.input = s.hash, in
		}
		r, err := in.newReader()
		if r == nil {
			return err
		}
		if format == formatZip {
			format, s.options.Format = in.innerFormat, in.innerFormat
		}
		if formatNamed(format).has(hasHeader) {
			s.header = slices.Clone(r.Columns().Header)
			s.durations = durationsOf(r)
		}
		s.mayHaveTotals = s.edition().Has(edition.CheckedLines) && s.options.TotalLines == nil && mayEndInTotals(in, r, format)
		if s.budget != nil && s.columns != nil && s.separator != "," {
			s.searchMark(ctx, r)
		}
	}
	if format == formatLibSVM && s.edition().Has(edition.CheckedIndexes) {
		s.options.Indexes = s.trainedIndexes()
	}
	if s.options.Constants != nil && format != formatJSON && !formatNamed(format).has(hasHeader) {
		s.log.add("%s: key=value directories are not read as columns for the format %s; store the values in the files", s.name, format)
		s.options.Constants = nil
	}
	return s.checkApplicable(s.name, format)
}

// open opens a file without its constants, so that creating its reader infers the options.
func (s *fileSample) open(ctx context.Context, open Opener, path string, rules tabular.Rules) (*input, error) {
	options := FileOptions{Format: s.options.Format, Archive: s.options.Archive, Sheet: s.Sheet, Hidden: s.options.Hidden}
	in, err := openInput(ctx, open, File{Path: path, Options: &options}, rules)
	if err != nil {
		return nil, err
	}
	in.sample = s
	return in, nil
}

// Limits on the sample of a text file.
const (
	sampleBytes   = 256 << 10
	sampleRecords = 5000
	// searchBytes limits how much of a table is searched for a decimal mark if the samples contain none.
	searchBytes = 64 << 20
)

// searchMark extends the sample until a value reveals the decimal mark. Otherwise a late 1.200 would be read as a
// fraction in a file that starts with integers.
func (s *fileSample) searchMark(ctx context.Context, r tabular.Reader) {
	markers := r.Columns().Markers
	hasMark := func(value string) bool { return strings.ContainsAny(value, ".,") }
	lines := csvReaderOf(r)
	for n := 0; *s.budget > 0; n++ {
		if n%sampleRecords == 0 {
			var evidence dialect.Evidence
			evidence.Add(s.columns)
			if evidence != (dialect.Evidence{}) || ctx.Err() != nil {
				return
			}
		}
		if lines != nil && n >= s.numSampled {
			if size := lines.SkipUnmarked(len(s.columns)); size > 0 {
				*s.budget -= size
				continue
			}
		}
		fields, err := r.ReadStrings()
		if recordErr := (*tabular.RecordError)(nil); err != nil && !errors.As(err, &recordErr) {
			return // The full pass reports the error.
		}
		if n < s.numSampled {
			continue
		}
		*s.budget -= len(s.columns)
		fields = fields[:min(len(fields), len(s.columns))] // without constants
		for _, value := range fields {
			*s.budget -= len(value)
		}
		if !slices.ContainsFunc(fields, hasMark) {
			continue
		}
		for i, value := range fields {
			value = strings.TrimSpace(value)
			if !markers.Missing(value, true) {
				s.columns[i].Add(value)
			}
		}
	}
}

// sniff infers the options of a text file. It returns a reader that is positioned at the start of the text.
func (s *fileSample) sniff(name string, text io.Reader, rules tabular.Rules) io.Reader {
	buffered := bufio.NewReaderSize(text, sampleBytes)
	start, err := buffered.Peek(sampleBytes) // The next read repeats an error.
	head, o := string(start), &s.options
	o.CarriageReturns = strings.Contains(head, "\r") && !strings.Contains(head, "\n")
	if o.CarriageReturns {
		head = strings.ReplaceAll(head, "\r", "\n")
	}
	if err == nil {
		head = head[:strings.LastIndexByte(head, '\n')+1]
	}
	markers := rules.MissingMarkers()
	missing := func(value string) bool { return markers.Missing(value, true) }
	s.findLayout(name, head, rules, missing)
	rules.Note = nil // The full pass reports the same notes.
	r, err := csv.NewReader(name, strings.NewReader(head), rules, FileOptions{Separator: o.Separator, Quote: o.Quote, SkipLines: o.SkipLines})
	if err != nil || (rules.IsSheet && s.decimalMark() == 0) { // The full pass reports the error. A sheet's numbers need no inference.
		return buffered
	}
	r.Edition, s.separator, s.header, s.columns = rules.Edition, r.Separator(), r.Header, make([]dialect.Column, len(r.Header))
	for i := range s.columns {
		s.columns[i].Separator = s.separator[0]
	}
	for ; s.numSampled < sampleRecords; s.numSampled++ {
		fields, err := r.ReadStrings()
		if bad := (*tabular.RecordError)(nil); err != nil && !errors.As(err, &bad) {
			break
		}
		for i, value := range fields {
			value = strings.TrimSpace(value)
			if !missing(value) && !s.isList(i) && !(rules.IsSheet && tabular.IsJSONNumber(value)) {
				s.columns[i].Add(value)
			}
		}
	}
	return buffered
}

// findLayout sets the options for the separator, the quotes and the title rows of a file that starts with head.
func (s *fileSample) findLayout(name, head string, rules tabular.Rules, missing func(string) bool) {
	o := &s.options
	o.Separator, o.Quote = s.ReadOptions.separator(), s.Quote
	if rules.IsSheet {
		o.Separator, o.Quote = ",", ""
	}
	if declared := dialect.Declared(head); declared != 0 && !rules.IsSheet {
		o.SkipLines = 1
		o.Separator = cmp.Or(o.Separator, string(declared))
	}
	if s.SkipRows != nil {
		o.SkipLines = max(o.SkipLines, *s.SkipRows)
	}
	isOneColumn := len(rules.Requested) == 1 || len(s.Inputs) == 1 // Any text may then be one value.
	if o.Separator == "" && rules.Edition.Has(edition.AnySeparator) {
		rare := csv.FindRareSeparator(head, len(rules.GivenHeader), FileOptions{Quote: o.Quote, SkipLines: o.SkipLines})
		if !isOneColumn || rare != " " {
			o.Separator = rare
		}
	}
	// Title rows come from spreadsheets, which quote, and separate by one character.
	if s.SkipRows != nil || rules.GivenHeader != nil || len(o.Separator) > 1 || o.Separator == " " || o.Quote == tabular.QuoteNone {
		return
	}
	rest, _ := io.ReadAll(csv.Preprocess(strings.NewReader(head), o)) // Reading from memory cannot fail.
	if skip, separator := dialect.FindHeader(string(rest), cmp.Or(o.Separator, dialect.Separators), missing); skip > 0 {
		o.SkipLines, o.Separator = skip, string(separator)
		s.log.add("%s: line %d is read as the header, and the lines above it are skipped; if that is wrong, set read: {skip_rows: N}", name, skip+1)
	}
}

// chooseMarks decides which columns have their numbers rewritten. A file without evidence follows the rest of the table.
func (s *fileSample) chooseMarks(table dialect.Evidence) {
	var evidence dialect.Evidence
	evidence.Add(s.columns)
	if evidence == (dialect.Evidence{}) {
		evidence = table
	}
	var commas, points, ambiguous []string
	example := ""
	for i := range s.columns {
		d := s.columns[i].Infer(evidence)
		if mark := s.decimalMark(); mark != 0 {
			d = s.columns[i].Given(mark)
		} else if mark := s.trainedOptions().decimalMark(); mark != 0 && d.Ambiguous != "" && !slices.Contains(s.Verbatim, s.header[i]) {
			s.log.add(`%s: a value such as %s is ambiguous, and is read with the decimal mark of the model's training files, %q; `+
				`if that is wrong, set read: {decimal: MARK}`, s.name, tabular.Excerpt(d.Ambiguous), string(mark))
			d = s.columns[i].Given(mark)
		}
		indexes, names := &s.options.DecimalPoint, &points
		if d.Mark == ',' {
			indexes, names = &s.options.DecimalComma, &commas
		}
		switch {
		case slices.Contains(s.Verbatim, s.header[i]), s.isList(i):
		case d.Ambiguous != "":
			ambiguous = append(ambiguous, s.header[i])
			if example == "" {
				example = d.Ambiguous
			}
		case d.Mark != 0:
			*indexes = append(*indexes, i)
			if d.Changes {
				*names = append(*names, s.header[i])
			}
		}
	}
	if commas != nil {
		s.log.add(`%s: %s read with a decimal comma (1.234,5 is 1234.5); if that is wrong, set read: {decimal: "."}`, s.name, columnsAre(commas))
	}
	if points != nil {
		s.log.add(`%s: %s read with thousands separators (1,234.5 is 1234.5); if that is wrong, set read: {decimal: ","}`, s.name, columnsAre(points))
	}
	isUnknown := evidence == (dialect.Evidence{}) && s.budget != nil && *s.budget <= 0
	switch {
	case strings.Contains(example, "."):
		s.log.add(`%s: %s read with a decimal point, but a value such as %s is ambiguous; `+
			`set read: {decimal: ","} if 1.234 means 1234, or read: {decimal: "."} if it is a decimal number`,
			s.name, columnsAre(ambiguous), tabular.Excerpt(example))
	case ambiguous == nil && isUnknown && s.separator == ";":
		s.log.add(`%s: the first %d MiB of the table do not reveal the decimal separator, so a later value such as 1.234 is read as a decimal number; `+
			`set read: {decimal: ","} if it means 1234, or else read: {decimal: "."}`, s.name, searchBytes>>20)
	case ambiguous != nil:
		s.log.add(`%s: %s left unchanged, because a value such as %s is ambiguous; `+
			`set read: {decimal: "."} if 1,234 means 1234, or read: {decimal: ","} if it means 1.234`, s.name, columnsAre(ambiguous), tabular.Excerpt(example))
	}
}

// columnsAre formats names as the subject and verb of a note, such as: column "a" is.
func columnsAre(names []string) string {
	const maxListed = 5
	switch {
	case len(names) == 1:
		return fmt.Sprintf("column %q is", names[0])
	case len(names) > maxListed:
		return fmt.Sprintf("columns %s and %d more are", strings.Join(names[:maxListed], ", "), len(names)-maxListed)
	}
	return fmt.Sprintf("columns %s are", strings.Join(names, ", "))
}

// addLaterColumns adds the columns that the first file lacks to every file without them, as missing values. A file that
// lacks a column of the first file remains an error, because that usually indicates a renamed column or a broken
// export. The files of a Delta Lake table get all columns of its schema.
func addLaterColumns(samples []fileSample) error {
	var extra []Field
	var found map[string]bool
	for _, s := range samples {
		isFirst := found == nil && s.header != nil
		if isFirst {
			found = make(map[string]bool)
		}
		for _, name := range s.names() {
			if !isFirst && !found[name] && s.options.Schema == nil {
				extra = append(extra, Field{Name: name})
			}
			found[name] = true
		}
		if len(found) > tabular.MaxColumns {
			return fmt.Errorf("%s: the files have more than %d different columns; check that each starts with a header", s.name, tabular.MaxColumns)
		}
	}
	for i := range samples {
		s := &samples[i]
		if s.header == nil || (extra == nil && s.options.Schema == nil) {
			continue
		}
		seen, folded := make(map[string]bool), make(map[string]string)
		for _, name := range s.names() {
			seen[name], folded[strings.ToLower(name)] = true, name
		}
		var added []string
		for _, f := range slices.Concat(extra, s.options.Schema) {
			if seen[f.Name] {
				continue
			}
			if other, ok := folded[strings.ToLower(f.Name)]; ok {
				if s.options.Schema != nil {
					return fmt.Errorf("%s: column %q is spelled %q in the Delta Lake schema; rewrite the table so that the names match in case",
						s.name, other, f.Name)
				}
				continue // A reader that needs the column reports both spellings.
			}
			s.options.Constants = append(slices.Clip(s.options.Constants), Constant{Field: f})
			added = append(added, f.Name)
		}
		if added != nil && s.options.Schema == nil {
			s.log.add("%s: %s present only in other files; in this file, the values are treated as missing", s.name, columnsAre(added))
		}
	}
	return nil
}

// names returns the columns of a file with a header, including its constants.
func (s *fileSample) names() []string {
	if s.header == nil {
		return nil
	}
	names := slices.Clone(s.header)
	for _, c := range s.options.Constants {
		names = append(names, c.Name)
	}
	return names
}
