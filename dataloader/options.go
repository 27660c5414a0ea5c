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
	// Decimal is the decimal mark, "." or ",". Thousands, the thousands separator, is the other of those two characters,
	// so setting either field implies the other.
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
