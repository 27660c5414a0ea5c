package dataloader

import (
	"fmt"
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
}

// add receives the next record of the file.
func (p *presenceCheck) add(fields []string, at *fieldLocator) error {
	rows, isRows := jsonReaderOf(at.reader).(*tabular.RowReader)
	if !isRows || !rows.OpenEnded || len(p.isPresent) == len(p.columns) {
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

// finish returns an error if the records have had none of the columns, and notes if they have had only some.
func (p *presenceCheck) finish(note func(string)) error {
	var absent []string
	for _, column := range p.columns {
		if !p.isPresent[column] {
			absent = append(absent, column)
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
