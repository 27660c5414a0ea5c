package dataloader

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// ReadOptions is the setting "read" of the operators that read tables. Prepare infers whatever is not set.
type ReadOptions struct {
	// Decimal is the decimal mark, "." or ",". Thousands is the other one; either implies the other.
	Decimal   string `json:"decimal,omitempty"`
	Thousands string `json:"thousands,omitempty"`
	// Separator is the character between fields, or "tab".
	Separator string `json:"separator,omitempty"`
	// SkipRows is the number of lines above the header.
	SkipRows *int `json:"skip_rows,omitempty"`
	// Sheet names a sheet of an Excel workbook.
	Sheet string `json:"sheet,omitempty"`
}

// Separators are the values of ReadOptions.Separator.
func Separators() []string { return []string{",", ";", "|", "tab"} }

// Validate reports the first invalid option.
func (o ReadOptions) Validate() error {
	marks := []string{"", ".", ","}
	switch {
	case !slices.Contains(marks, o.Decimal) || !slices.Contains(marks, o.Thousands):
		return errors.New(`'decimal' and 'thousands' must be "." or ","`)
	case o.Decimal != "" && o.Decimal == o.Thousands:
		return fmt.Errorf("'decimal' and 'thousands' are both %q; set only one of them", o.Decimal)
	case o.Separator != "" && !slices.Contains(Separators(), o.Separator):
		return fmt.Errorf("'separator' must be one of %q", Separators())
	case o.SkipRows != nil && *o.SkipRows < 0:
		return fmt.Errorf("'skip_rows' must be at least 0, got %d", *o.SkipRows)
	}
	return nil
}

// checkApplicable rejects options that the format would ignore.
func (o ReadOptions) checkApplicable(name, format string) error {
	switch {
	case o.Sheet != "" && format != formatXLSX:
		return fmt.Errorf("%s: read.sheet applies only to .xlsx files; remove it", name)
	case o.Separator != "" && format != formatCSV:
		return fmt.Errorf("%s: read.separator applies only to CSV files; remove it", name)
	case o != ReadOptions{} && format != formatCSV && format != formatXLSX:
		return fmt.Errorf("%s: the 'read' setting applies only to CSV and .xlsx files; remove it", name)
	}
	return nil
}

// decimalMark returns the decimal mark that the options specify, or 0.
func (o ReadOptions) decimalMark() byte {
	return cmp.Or(o.Decimal, map[string]string{".": ",", ",": "."}[o.Thousands], "\x00")[0]
}

func (o ReadOptions) separator() string { return strings.Replace(o.Separator, "tab", "\t", 1) }

// FileOptions records what was determined about one file, so that every reader of a dataset gets the same records. A
// file without any is read as in editions 1 and 2.
type FileOptions struct {
	// Format is set if the file's name does not identify it, as for a ZIP archive.
	Format string `json:"format,omitempty"`
	Sheet  string `json:"sheet,omitempty"`
	// Separator is empty if the header determines it.
	Separator string `json:"separator,omitempty"`
	SkipLines int    `json:"skip_lines,omitempty"`
	// CarriageReturns means that lines end in a carriage return alone.
	CarriageReturns bool `json:"carriage_returns,omitempty"`
	// DecimalComma and DecimalPoint are the indexes of the columns whose numbers are rewritten to the form 1234.5.
	DecimalComma []int `json:"decimal_comma,omitempty"`
	DecimalPoint []int `json:"decimal_point,omitempty"`
	// Constants are appended to every record, unless the file has a column of the same name.
	Constants []Constant `json:"constants,omitempty"`
	// Schema lists the columns of the Delta Lake table to which the file belongs. Only Prepare uses it.
	Schema []Field `json:"-"`
}

// Constant is a column that a file does not store: a partition column, or one that only other files have.
type Constant struct {
	// Field has no Storage if the files that store the column determine it.
	Field
	// Value is empty if it is missing.
	Value string `json:"value,omitempty"`
}

func (f File) options() FileOptions {
	if f.Options == nil {
		return FileOptions{}
	}
	return *f.Options
}

func (f File) format() (string, error) {
	if format := f.options().Format; format != "" {
		return format, nil
	}
	return FormatOf(f.Path)
}

// AddConstants appends to the header the constant columns that the file does not store.
func (l *layout) addConstants(constants []Constant) {
	for _, c := range constants {
		if _, stored := l.lookup(c.Name); !stored {
			l.header, l.constants = append(slices.Clip(l.header), c.Name), append(l.constants, c)
		}
	}
}

// constantAt returns the constant at a column index, or nil if the file stores that column.
func (r *parquetReader) constantAt(place int) *Constant {
	if i := place - len(r.file.Root().Columns()); i >= 0 && i < len(r.constants) {
		return &r.constants[i]
	}
	return nil
}

// fillConstants adds the constants that the current record does not name.
func (r *rowReader) fillConstants() error {
	for _, c := range r.constants {
		place, err := r.find(c.Name)
		if err != nil {
			return err
		}
		if place < 0 || r.values[place].kind != Absent {
			continue
		}
		value := Value{kind: String, str: c.Value}
		if c.Value == "" {
			value.kind = Null
		} else if c.Storage != StoreText && isJSONNumber(c.Value) {
			value.kind = Decimal
		}
		if err := r.fill(place, value); err != nil {
			return err
		}
	}
	return nil
}
