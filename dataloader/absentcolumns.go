package dataloader

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// recordVisitor receives the fields of a record, and a function that prefixes an error with the position of a field.
type recordVisitor = func(fields []string, wrapError func(field int, err error) error) error

// presenceCheck finds the requested columns that no record of a JSON file has, and which would be read as missing values.
// It passes no record on until some record has a requested column, so that a file with other names yields only an error.
type presenceCheck struct {
	columns []string
	visit   recordVisitor
	rows    *tabular.RowReader // nil for the formats that declare their columns
	// isPresent has the columns that a record has had. held counts the records before the first such record.
	isPresent map[string]bool
	held      int
	// verbatim names the raw columns. A model cannot distinguish their absence from an empty string, so gaps counts it.
	verbatim   []string
	gaps       map[string]*gap
	numRecords int
}

// gap describes the records that lack a column.
type gap struct {
	first      string // the position of the first one
	numRecords int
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
	rows, isRows := jsonReaderOf(at.reader).(*tabular.RowReader)
	if !isRows || !rows.OpenEnded {
		return p.visit(fields, at.wrapError)
	}
	p.countGaps(rows, at)
	if len(p.isPresent) == len(p.columns) {
		return p.visit(fields, at.wrapError)
	}
	p.rows = rows
	for i, column := range at.columns {
		if rows.Values[column].Kind != tabular.Absent {
			p.isPresent[p.columns[i]] = true
		}
	}
	if len(p.isPresent) == 0 {
		p.held++
		return nil
	}
	for record := range p.held {
		wrapError := func(field int, err error) error {
			return fmt.Errorf("%s: record %d: column %s: %w", rows.Name, record+1, p.columns[field], err)
		}
		if err := p.visit(make([]string, len(fields)), wrapError); err != nil {
			return err
		}
	}
	p.held = 0
	return p.visit(fields, at.wrapError)
}

// finish returns an error if the records have had none of the columns, and notes if they have had only some, or
// if only some records have had a raw column.
func (p *presenceCheck) finish(note func(string)) error {
	var absent []string
	for _, column := range p.columns {
		if !p.isPresent[column] {
			absent = append(absent, column)
		} else if g := p.gaps[column]; g != nil && note != nil {
			note(fmt.Sprintf("%s: the column %q is absent from %d of %d records, starting with this one, and is read as empty there; add or rename it",
				g.first, column, g.numRecords, p.numRecords))
		}
	}
	if p.rows == nil || len(absent) == 0 {
		return nil
	}
	if p.held > 0 {
		return fmt.Errorf("%s: no record has the column %q, only %.200q; columns are matched by name, so rename them to %.200s",
			p.rows.Name, absent[0], strings.Join(p.rows.UnknownFields(), ", "), strings.Join(absent, ", "))
	}
	if note != nil {
		note(fmt.Sprintf("%s: no record has the columns %.200s, so their values are missing; add or rename them", p.rows.Name, strings.Join(absent, ", ")))
	}
	return nil
}
