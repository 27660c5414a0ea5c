package dataloader

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/weir-ml/weir/dataloader/internal/datatype"
	"github.com/weir-ml/weir/dataloader/internal/jsonvalue"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// Copy reads columns of a Source for an Encoder, so that they keep their types and values as far as the output format
// allows (rule D21). The strings of Source.Read cannot do that: they do not distinguish "" from null, or a list from a|b.
type Copy struct {
	// Fields are the columns for NewEncoder.
	Fields []Field
	// Notes report the columns whose type changes.
	Notes []string

	source  Source
	columns []copiedColumn
}

// copiedColumn specifies how one column gets from the reader to the writer.
type copiedColumn struct {
	name    string
	asJSON  bool                         // The reader returns the JSON form.
	convert func(string) (string, error) // nil if the writer receives what the reader returns
	field   Field                        // the zero value if Source.Fields determines it
	note    string
}

// PlanCopy determines how columns are written to a file with the given name. It may read them to find their types. The
// columns in s.JSON are written to CSV as JSON text, in which form a Source reads them again.
func (s Source) PlanCopy(ctx context.Context, open Opener, names []string, to string) (*Copy, error) {
	target, _ := FormatOf(to) // NewEncoder reports an invalid name.
	s.toParquet = target == formatParquet
	c := &Copy{source: s, columns: make([]copiedColumn, len(names))}
	for i, name := range names {
		c.columns[i].name = name
	}
	s.JSON = nil // Types are inferred from the values as they are.
	if err := s.planTyped(ctx, open, c.columns, target); err != nil {
		return nil, err
	}
	if err := s.planStrings(ctx, open, c.columns, target); err != nil {
		return nil, err
	}
	for i := range c.columns {
		column := &c.columns[i]
		if target == formatCSV && slices.Contains(c.source.JSON, column.name) {
			column.asJSON, column.convert = true, nil
		}
		if column.name == "" {
			column.field.Name = IndexName(names)
		}
		c.Fields = append(c.Fields, column.field)
		c.source.copied = append(c.source.copied, column.asJSON)
		if column.note != "" {
			c.Notes = append(c.Notes, column.note)
		}
	}
	return c, nil
}

// planTyped plans the columns of the formats that have more than strings and numbers.
func (s Source) planTyped(ctx context.Context, open Opener, columns []copiedColumn, target string) error {
	if len(columns) == 0 {
		return nil
	}
	format, err := s.Files[0].format()
	switch format {
	case formatParquet:
		return s.planFromParquet(ctx, open, columns, target)
	case formatJSON:
		return s.planFromJSON(ctx, open, columns, target)
	}
	return err
}

// planStrings sets the fields that planTyped has left unset.
func (s Source) planStrings(ctx context.Context, open Opener, columns []copiedColumn, target string) error {
	var names []string
	var undecided []*Field
	for i := range columns {
		if c := &columns[i]; c.field == (Field{}) {
			c.field = Field{Name: c.name, Storage: StoreText}
			names, undecided = append(names, c.name), append(undecided, &c.field)
		}
	}
	if len(names) == 0 || target == formatCSV {
		return nil
	}
	fields, err := s.Fields(ctx, open, names)
	for i, field := range fields {
		*undecided[i] = field
	}
	return err
}

// IndexName returns the name under which a table's unnamed column is written. A Source accepts that name too.
func IndexName(columns []string) string { return tabular.IndexName(columns) }

// IsString reports whether Read returns a copied column as Source.Read does, so that it need not be read a second time.
func (c *Copy) IsString(column int) bool { return !c.columns[column].asJSON }

// Read is like Source.Read. The fields are the copied columns, in the form that Encoder.Add takes, followed by the
// columns named in others. A column may be in both groups.
func (c *Copy) Read(ctx context.Context, open Opener, others []string, visit func(fields []string, at *Place) error) error {
	return c.source.Read(ctx, open, append(namesOf(c.columns), others...), func(fields []string, at *Place) (err error) {
		for i := range c.columns {
			convert := c.columns[i].convert
			if convert == nil {
				continue
			}
			if fields[i], err = convert(fields[i]); err != nil {
				return at.Wrong(i, err)
			}
		}
		return visit(fields, at)
	})
}

func namesOf(columns []copiedColumn) []string {
	names := make([]string, len(columns))
	for i, c := range columns {
		names[i] = c.name
	}
	return names
}

// keepType copies the column to Parquet as type t.
func (c *copiedColumn) keepType(t *datatype.Type) {
	c.asJSON, c.field = true, tabular.JSONField(c.name, t)
}

// keepJSON copies the column to JSON Lines, which needs no type.
func (c *copiedColumn) keepJSON() {
	c.keepType(new(datatype.Type))
	c.convert = func(text string) (string, error) {
		if text == "NaN" { // It is a missing value, and strict parsers would reject the file.
			return "", nil
		}
		return checkUTF8(text)
	}
}

// bytesToJSON copies a column of bytes to JSON Lines as strings.
func (c *copiedColumn) bytesToJSON() {
	c.keepJSON()
	c.convert = func(text string) (string, error) {
		content, err := base64.StdEncoding.DecodeString(strings.Trim(text, `"`))
		if err != nil || text == "" {
			return "", err
		}
		return checkUTF8(string(jsonvalue.AppendString(nil, content)))
	}
}

// flatten copies the column as strings: a list of scalars is joined as each(COLUMN) expects, and a nested value is JSON.
func (c *copiedColumn) flatten() {
	c.asJSON, c.field = true, Field{Name: c.name, Storage: StoreText}
	var parser jsonvalue.Parser
	c.convert = func(text string) (string, error) {
		v, err := parser.Parse(text)
		switch {
		case err != nil, v.Kind() == jsonvalue.Null:
			return "", err
		case v.Kind() == jsonvalue.Array && !isNested(v):
			return joinList(v)
		}
		return v.Text(), nil
	}
}

// isNested reports whether a value is more than a scalar or a list of scalars.
func isNested(v jsonvalue.Value) bool {
	if v.Kind() == jsonvalue.Array {
		for element := range v.Elements() {
			if element.Kind() == jsonvalue.Array || element.Kind() == jsonvalue.Object {
				return true
			}
		}
	}
	return v.Kind() == jsonvalue.Object
}

func joinList(list jsonvalue.Value) (string, error) {
	var texts []string
	for element := range list.Elements() {
		text := element.Text()
		switch {
		case element.Kind() == jsonvalue.Null, element.JSON() == "NaN":
			text = ""
		case element.Kind() == jsonvalue.Number:
			text = strings.TrimSuffix(text, ".0")
		case strings.Contains(text, tabular.ListSeparator):
			return "", fmt.Errorf("the element %s contains %s, which separates the elements of a list in a string; "+
				"write JSON Lines or Parquet, or leave the column out", tabular.Excerpt(text), tabular.ListSeparator)
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, tabular.ListSeparator), nil
}

var errBinary = errors.New("the value has bytes that are not UTF-8 text; write Parquet, or leave the column out")

func checkUTF8(text string) (string, error) {
	if !utf8.ValidString(text) {
		return "", errBinary
	}
	return text, nil
}
