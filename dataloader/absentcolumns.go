package dataloader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// A record of JSON or TFRecord may omit a column, whose value is then missing. A column that all records omit is an error,
// as it is in the formats that have a header.

// recordVisitor receives the fields of a record, and a function that prefixes an error with the position of a field.
type recordVisitor = func(fields []string, wrapError func(field int, err error) error) error

// omittingReaderOf returns the reader behind r if its records may omit columns, and nil otherwise. In LibSVM, an omitted
// column is a zero.
func omittingReaderOf(r tabular.Reader) *tabular.RowReader {
	if blocks, ok := r.(*tabular.BlockReader); ok {
		if rows, ok := blocks.RecordReader.(*tabular.RowReader); ok && rows.OpenEnded && !rows.Sparse {
			return rows
		}
	}
	return nil
}

// columnSearch tracks the requested columns that no record has had so far.
type columnSearch struct {
	absent  []string
	rows    *tabular.RowReader // the reader of the last record; nil before the first
	invalid error              // the first invalid record, which may be the one with the column
}

func (c *columnSearch) add(rows *tabular.RowReader) {
	c.rows = rows
	c.absent = slices.DeleteFunc(c.absent, func(name string) bool { return rows.Value(rows.Index(name)).Kind != tabular.Absent })
}

// result returns an error if there were records, and they all lack a column.
func (c *columnSearch) result() error {
	if c.rows == nil || len(c.absent) == 0 {
		return nil
	}
	if c.invalid != nil {
		return c.invalid
	}
	var others string
	if unknown := c.rows.UnknownFields(); len(unknown) > 0 {
		others = fmt.Sprintf(", only %.200q", strings.Join(unknown, ", "))
	}
	return fmt.Errorf("%s: no record has the column %q%s; columns are matched by name, so add or rename %.200s, with null for a missing value",
		c.rows.Name, c.absent[0], others, strings.Join(c.absent, ", "))
}

// RequireColumns returns an error if no record of the files has one of the columns. It reads only until it has seen them all.
// It accepts the formats with a header, whose readers report an absent column.
func (s Source) RequireColumns(ctx context.Context, open Opener, columns []string) error {
	search := columnSearch{absent: slices.Clone(columns)}
	for _, f := range s.Files {
		format, _ := f.format() // The file's reader reports the error.
		if len(search.absent) == 0 || !formatNamed(format).has(headerless) {
			return nil
		}
		if err := search.addFile(ctx, open, f, s.rules(), columns); err != nil {
			return err
		}
	}
	return search.result()
}

func (c *columnSearch) addFile(ctx context.Context, open Opener, f File, rules tabular.Rules, columns []string) error {
	rules.Requested, rules.NestedAsJSON = columns, true
	in, err := openInput(ctx, open, f, rules)
	if err != nil {
		return err
	}
	defer in.close()
	r, err := in.newReader()
	rows := omittingReaderOf(r)
	if rows == nil {
		return err
	}
	if _, err := project(r, columns, nil); err != nil {
		return err
	}
	for len(c.absent) > 0 && ctx.Err() == nil {
		_, err := r.ReadStrings()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil && !errors.As(err, new(*tabular.RecordError)) { // The caller's own pass reports or skips an invalid record.
			return err
		}
		c.add(rows)
		c.invalid = cmp.Or(c.invalid, err)
	}
	return context.Cause(ctx)
}

// checkTestColumns is RequireColumns for the separate test files of a split.
func (s *splitter) checkTestColumns(ctx context.Context, open Opener, files []File) error {
	if !s.Edition.Has(edition.CompleteTables) {
		return nil
	}
	source := Source{Files: files, MissingValues: s.MissingValues, Edition: s.Edition}
	if err := source.RequireColumns(ctx, open, slices.Concat(s.features, model.Columns(s.categories), s.Text)); err != nil {
		return fmt.Errorf("test: %w", err)
	}
	return nil
}

// maxHeldBytes bounds the records that a presenceCheck holds back.
const maxHeldBytes = 16 << 20

// presenceCheck is RequireColumns for a file that can be read only once. It holds records back until it has seen all columns,
// so that a file with other names yields only an error. Beyond maxHeldBytes, the error follows the records.
type presenceCheck struct {
	columnSearch
	columns   []string
	visit     recordVisitor
	held      []heldRecord
	heldBytes int
	// verbatim names the raw columns. A model cannot distinguish their absence from an empty string, so gaps counts it.
	verbatim   []string
	gaps       map[string]*gap
	numRecords int
}

type heldRecord struct {
	fields   []string
	position string
}

// gap describes the records that lack a column.
type gap struct {
	first      string // the position of the first one
	numRecords int
}

func newPresenceCheck(columns, verbatim []string, visit recordVisitor) *presenceCheck {
	search := columnSearch{absent: slices.Clone(columns)}
	return &presenceCheck{columnSearch: search, columns: columns, visit: visit, verbatim: verbatim, gaps: make(map[string]*gap)}
}

// countGaps records which raw columns the current record lacks.
func (p *presenceCheck) countGaps(rows *tabular.RowReader, at *fieldLocator) {
	p.numRecords++
	for i, name := range p.columns {
		if rows.Values[at.columns[i]].Kind != tabular.Absent || !slices.Contains(p.verbatim, name) {
			continue
		}
		if p.gaps[name] == nil {
			p.gaps[name] = &gap{first: rows.Position()}
		}
		p.gaps[name].numRecords++
	}
}

// add receives the next record of the file.
func (p *presenceCheck) add(fields []string, at *fieldLocator) error {
	for i, field := range fields {
		if marked := at.markFloat(i, field); len(marked) > len(field) && !slices.Contains(p.verbatim, p.columns[i]) {
			fields[i] = marked
		}
	}
	rows := omittingReaderOf(at.reader)
	if rows == nil {
		return p.visit(fields, at.wrapError)
	}
	p.countGaps(rows, at)
	p.columnSearch.add(rows)
	if len(p.absent) > 0 && p.heldBytes < maxHeldBytes {
		p.hold(fields, rows.Position())
		return nil
	}
	for _, record := range p.held {
		wrapError := func(field int, err error) error {
			return fmt.Errorf("%s: column %s: %w", record.position, p.columns[field], err)
		}
		if err := p.visit(record.fields, wrapError); err != nil {
			return err
		}
	}
	p.held = nil
	return p.visit(fields, at.wrapError)
}

func (p *presenceCheck) hold(fields []string, position string) {
	const stringHeaderBytes = 16
	record := heldRecord{position: position}
	for _, field := range fields {
		record.fields = append(record.fields, strings.Clone(field))
		p.heldBytes += stringHeaderBytes + len(field)
	}
	p.held = append(p.held, record)
	p.heldBytes += len(position)
}

// finish returns an error if all records have lacked a column, and notes if only some have had a raw column.
func (p *presenceCheck) finish(note func(string)) error {
	if err := p.result(); err != nil {
		return err
	}
	for _, column := range p.columns {
		if g := p.gaps[column]; g != nil && note != nil {
			note(fmt.Sprintf("%s: the column %q is absent from %d of %d records, starting with this one, and is read as empty there; add or rename it",
				g.first, column, g.numRecords, p.numRecords))
		}
	}
	return nil
}
