package dataloader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/dialect"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/model"
)

// This file records how a model's training files were read, and decides which of those settings another file needs.

// readSettings returns the value of model.Schema.Read.
func (s *splitter) readSettings() *model.ReadSettings {
	o, ignoresZero := s.Read, s.Edition.Has(edition.CheckedIndexes) && s.ignoresFeatureZero()
	o.DuplicateFiles = "" // It describes one table, not how such files are written.
	if (s.Header == nil && o == ReadOptions{} && !ignoresZero) {
		return nil
	}
	labels := s.Labels
	if labels == nil && s.Label != "" {
		labels = []string{s.Label}
	}
	return &model.ReadSettings{
		Header: s.Header, Labels: labels, IgnoresFeatureZero: ignoresZero,
		Format: o.Format, Decimal: o.Decimal, Thousands: o.Thousands, Separator: o.Separator, Quote: o.Quote, SkipRows: o.SkipRows, Sheet: o.Sheet,
	}
}

// trainedOptions returns the options in p.Trained.
func (p Preparation) trainedOptions() ReadOptions {
	t := p.Trained
	if t == nil {
		return ReadOptions{}
	}
	o := ReadOptions{Format: t.Format, Decimal: t.Decimal, Thousands: t.Thousands, Separator: t.Separator, Quote: t.Quote, SkipRows: t.SkipRows, Sheet: t.Sheet}
	if o.Format == formatTSV {
		o.Format, o.Separator = formatCSV, cmp.Or(o.Separator, "tab")
	}
	return o
}

// recallAll returns the settings of each file, and the header of the table, on which all files must agree.
func (p Preparation) recallAll(ctx context.Context, open Opener, files []File, log *noteLog) (settings []Preparation, header []string, err error) {
	header, first := p.Header, ""
	for _, f := range files {
		recalled, isEmpty, err := p.recall(ctx, open, f, log)
		switch {
		case err != nil:
			return nil, nil, err
		case isEmpty:
		case first == "":
			header, first = recalled.Header, baseName(f.Path)
		case !slices.Equal(header, recalled.Header):
			return nil, nil, fmt.Errorf("%s has %s, but %s has %s; give all files the same layout, or read them separately",
				first, describeHeader(header), baseName(f.Path), describeHeader(recalled.Header))
		}
		settings = append(settings, recalled)
	}
	return settings, header, nil
}

func describeHeader(header []string) string {
	if header == nil {
		return "a header line"
	}
	return "no header line and " + humanize.Amount(len(header), "field")
}

// recall returns p with the settings of p.Trained that a file needs. Explicit settings take precedence, and so does what the
// file itself shows: its name, its magic bytes, and a header line that names a column of the model. The decimal mark is
// left to chooseMarks, which applies it to ambiguous columns.
func (p Preparation) recall(ctx context.Context, open Opener, f File, log *noteLog) (_ Preparation, isEmpty bool, err error) {
	if p.Trained == nil {
		return p, false, nil
	}
	if err := p.trainedOptions().Validate(); err != nil {
		return p, false, fmt.Errorf("the model's read settings: %w", err)
	}
	r := &prober{ctx: ctx, opener: open, file: f, names: slices.Concat(p.Inputs, p.Trained.Header, p.Trained.Labels)}
	recalled := p
	if p.Format == "" {
		recalled.Format = r.recallFormat(p)
	}
	plain := r.probe(recalled)
	if !plain.isEmpty && plain.isDelimited && p.Header == nil {
		recalled, err = r.recallLayout(recalled, plain, log)
	}
	if p.Quote == "" && p.Trained.Quote != "" && err == nil {
		// Files with commas nearly always use quoting, and may come from another tool.
		if separator := r.probe(recalled).separator; separator != "" && separator != "," {
			recalled.Quote = p.Trained.Quote
		}
	}
	return recalled, plain.isEmpty, cmp.Or(r.err, err)
}

// prober tries settings on the start of one file.
type prober struct {
	ctx    context.Context
	opener Opener
	file   File
	names  []string // the columns that the model knows
	err    error    // the first I/O error, which is no evidence against any setting
}

// probe is the result of reading the start of a file.
type probe struct {
	isEmpty     bool
	isDelimited bool   // The file is CSV or a sheet.
	separator   string // empty unless the file is delimited
	header      []string
	record      []string // the first record; nil if there is none, or it is invalid
	err         error    // why the columns could not be determined
}

// recallFormat returns the format to state for a file whose name does not settle it, or "".
func (r *prober) recallFormat(p Preparation) string {
	_, unknown := r.file.format()
	if unknown == nil && !hasExtension(r.file.Path, ".txt") {
		return ""
	}
	if isParquet, _ := IsParquet(r.ctx, r.open, r.file.Path); isParquet { // r.open records an error.
		return ""
	}
	trained := cmp.Or(p.trainedOptions().Format, formatCSV)
	p.Format = formatCSV
	if trained == formatCSV || r.countNames(r.probe(p).header) > 0 {
		return formatCSV
	}
	p.Format = trained
	if found := r.probe(p); found.isEmpty || found.record != nil {
		return trained
	}
	return ""
}

// recallLayout returns p with the separator, title rows, sheet and header that a delimited file needs. plain is the result
// of reading it with p.
func (r *prober) recallLayout(p Preparation, plain probe, log *noteLog) (Preparation, error) {
	o, trained := p.trainedOptions(), p
	trained.SkipRows = cmp.Or(p.SkipRows, o.SkipRows)
	if format, _ := r.file.format(); format == formatXLSX || p.Format == formatXLSX {
		trained.Sheet = cmp.Or(p.Sheet, o.Sheet)
	} else if p.separator() == "" {
		trained.Separator = o.Separator
	}
	plainNames, trainedNames := r.countNames(plain.header), 0
	if trained.ReadOptions != p.ReadOptions {
		trainedNames = r.countNames(r.probe(trained).header)
	}
	switch {
	case trainedNames > plainNames || (trainedNames > 0 && trainedNames == plainNames && trained.Sheet != p.Sheet):
		return trained, nil
	case plainNames > 0 || p.Trained.Header == nil:
		return p, nil
	}
	return r.recallHeader(p, trained, log)
}

// recallHeader names the fields of a file without a header line. It has all columns of the training files, or all but the
// labels. trained is p with the other recorded settings.
func (r *prober) recallHeader(p, trained Preparation, log *noteLog) (Preparation, error) {
	name, all := baseName(r.file.Path), p.Trained.Header
	unlabeled := slices.DeleteFunc(slices.Clone(all), func(column string) bool { return slices.Contains(p.Trained.Labels, column) })
	var first error
	for _, separator := range slices.Compact([]string{trained.Separator, p.Separator}) {
		for _, header := range [][]string{all, unlabeled} {
			trained.Separator, trained.Header = separator, header
			found := r.probe(trained)
			if found.err != nil {
				first = cmp.Or(first, found.err)
				continue
			}
			if r.countNames(found.record) > 0 || (len(found.record) > 0 && strings.HasPrefix(found.record[0], `{"`)) {
				return p, nil // The line is a faulty header, or JSON. Reading it as a header reports the problem.
			}
			if len(header) == 1 && strings.ContainsAny(strings.Join(found.record, ""), dialect.Separators) {
				first = cmp.Or(first, fmt.Errorf("%s: the first record contains a separator", name)) // Any line is one field for some separator.
				continue
			}
			if len(header) == len(all) {
				log.add("%s: no header line, so the fields are read in the order of the model's training files; if that is wrong, set header: [NAMES]", name)
			} else {
				log.add("%s: no header line, so the fields are read in the order of the model's training files, without the label %s; "+
					"if that is wrong, set header: [NAMES]", name, strings.Join(p.Trained.Labels, ", "))
			}
			if p.SkipRows == nil && trained.SkipRows != nil && *trained.SkipRows > 0 {
				log.add("%s: skipped the first %s, as in the model's training files; if that is wrong, set read: {skip_rows: 0}",
					name, humanize.Amount(*trained.SkipRows, "line"))
			}
			return trained, nil
		}
	}
	return p, &layoutError{first}
}

// layoutError reports a file that has neither a header line nor the layout of the training files.
type layoutError struct{ error }

func (e *layoutError) Error() string {
	return e.error.Error() + "; the file has no header line, so it needs the columns of the model's training files, with or without the label; " +
		"add a header line, or set header: [NAMES]"
}

// countNames returns the number of fields that name a column of the model. It ignores case: such a line is still a header,
// and binding the columns then reports the mismatch.
func (r *prober) countNames(fields []string) (count int) {
	isName := make(map[string]bool, len(r.names))
	for _, name := range r.names {
		isName[strings.ToLower(name)] = true
	}
	for _, field := range fields {
		if isName[strings.ToLower(strings.TrimSpace(field))] {
			count++
		}
	}
	return count
}

// probe reads the columns and the first record of the file with the settings of p.
func (r *prober) probe(p Preparation) (found probe) {
	f, err := p.withFormat(r.file)
	if err != nil {
		return probe{err: err}
	}
	s := fileSample{Preparation: p, name: baseName(f.Path), options: f.options(), log: new(noteLog)}
	in, err := s.open(r.ctx, r.open, f.Path, p.rules())
	if err != nil {
		return probe{err: err}
	}
	defer in.close()
	reader, err := in.newReader()
	format, _ := f.format() // It is empty for an unknown name.
	format = cmp.Or(in.innerFormat, format)
	found = probe{isEmpty: reader == nil && err == nil, isDelimited: format == formatCSV || format == formatXLSX, err: err}
	if reader == nil {
		return found
	}
	found.separator = s.separator
	found.header = slices.Clone(reader.Columns().Header)
	if record, err := reader.ReadStrings(); err == nil {
		found.record = append([]string{}, record...)
	}
	return found
}

// open is an Opener that records I/O errors in r.err.
func (r *prober) open(ctx context.Context, path string) (Input, error) {
	file, err := r.opener(ctx, path)
	if err != nil {
		return nil, r.record(err)
	}
	return probedInput{file, r}, nil
}

func (r *prober) record(err error) error {
	if r.err == nil && !errors.Is(err, io.EOF) {
		r.err = err
	}
	return err
}

type probedInput struct {
	Input
	prober *prober
}

func (in probedInput) Read(p []byte) (int, error) {
	n, err := in.Input.Read(p)
	return n, in.prober.record(err)
}

func (in probedInput) ReadAt(p []byte, offset int64) (int, error) {
	n, err := in.Input.ReadAt(p, offset)
	return n, in.prober.record(err)
}
