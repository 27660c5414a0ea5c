package dataloader

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// ReadOptions is the setting "read" of the operators that read tables. Prepare infers whatever is not set.
type ReadOptions struct {
	// Format is one of Formats. It takes precedence over the names of the files.
	Format string `json:"format,omitempty"`
	// Decimal is the decimal mark, "." or ",". Thousands, the thousands separator, is the other of those two characters,
	// so setting either field implies the other.
	Decimal   string `json:"decimal,omitempty"`
	Thousands string `json:"thousands,omitempty"`
	// Separator is the text between fields, which may be written with escapes such as \x01, or "tab", or "space" for any number of spaces.
	Separator string `json:"separator,omitempty"`
	// Quote is "none" if quotes are ordinary characters, or "double" if they certainly enclose fields.
	Quote string `json:"quote,omitempty"`
	// SkipRows is the number of lines above the header.
	SkipRows *int `json:"skip_rows,omitempty"`
	// Sheet names a sheet of an Excel workbook.
	Sheet string `json:"sheet,omitempty"`
	// DuplicateFiles is "keep" to read files with equal content several times, or "skip".
	DuplicateFiles string `json:"duplicate_files,omitempty"`
}

// KeepDuplicates is the value of ReadOptions.DuplicateFiles that reads every file.
const KeepDuplicates = "keep"

// SeparatorPattern matches the values of ReadOptions.Separator, and SeparatorForm describes them. It excludes letters, which are
// rather a name, such as "comma", or a regular expression.
const (
	SeparatorPattern = `^(tab|space|\\t|\\x[01][0-9a-fA-F]|\\0[0-3][0-7]|[^A-Za-z0-9"\r\n]{1,8})$`
	SeparatorForm    = `tab, space, or up to 8 characters other than letters, digits and quotes, such as "::" or "\x01"`
)

var separatorPattern = lazyregexp.New(SeparatorPattern)

// Quotes are the values of ReadOptions.Quote.
func Quotes() []string { return []string{tabular.QuoteDouble, tabular.QuoteNone} }

// DuplicatePolicies are the values of ReadOptions.DuplicateFiles.
func DuplicatePolicies() []string { return []string{"skip", KeepDuplicates} }

// Separators are the values of ReadOptions.Separator before edition.AnySeparator.
func Separators() []string { return []string{",", ";", "|", "tab"} }

// Validate reports the first invalid option.
func (o ReadOptions) Validate() error {
	marks := []string{"", ".", ","}
	switch {
	case o.Format != "" && !slices.Contains(Formats(), o.Format):
		return fmt.Errorf("unknown 'format' %q (available: %s)", o.Format, strings.Join(Formats(), ", "))
	case !slices.Contains(marks, o.Decimal) || !slices.Contains(marks, o.Thousands):
		return errors.New(`'decimal' and 'thousands' must be "." or ","`)
	case o.Decimal != "" && o.Decimal == o.Thousands:
		return fmt.Errorf("'decimal' and 'thousands' are both %q; set only one of them", o.Decimal)
	case o.Separator != "" && (!separatorPattern().MatchString(o.Separator) || strings.ContainsAny(o.separator(), "\r\n")):
		return fmt.Errorf("'separator' must be %s; got %q", SeparatorForm, o.Separator)
	case o.Quote != "" && !slices.Contains(Quotes(), o.Quote):
		return fmt.Errorf("'quote' must be %s, got %q", strings.Join(Quotes(), " or "), o.Quote)
	case o.DuplicateFiles != "" && !slices.Contains(DuplicatePolicies(), o.DuplicateFiles):
		return fmt.Errorf("'duplicate_files' must be %s, got %q", strings.Join(DuplicatePolicies(), " or "), o.DuplicateFiles)
	case o.SkipRows != nil && *o.SkipRows < 0:
		return fmt.Errorf("'skip_rows' must be at least 0, got %d", *o.SkipRows)
	}
	return nil
}

// checkApplicable rejects options that the format would ignore.
func (o ReadOptions) checkApplicable(name, format string) error {
	switch {
	case o.Format != "" && o.Format != formatZip && storedFormat(o.Format) != format:
		return fmt.Errorf("%s: read.format is %s, but the table in the archive is %s; remove the setting, or unpack the archive", name, o.Format, format)
	case o.Sheet != "" && format != formatXLSX:
		return fmt.Errorf("%s: read.sheet applies only to .xlsx files; remove it", name)
	case o.Separator != "" && format != formatCSV:
		return fmt.Errorf("%s: read.separator applies only to CSV files; remove it", name)
	case o.Quote != "" && format != formatCSV:
		return fmt.Errorf("%s: read.quote applies only to CSV files; remove it", name)
	case o != ReadOptions{Format: o.Format, DuplicateFiles: o.DuplicateFiles} && format != formatCSV && format != formatXLSX:
		return fmt.Errorf("%s: the 'read' setting applies only to CSV and .xlsx files, except for read.format; remove it", name)
	}
	return nil
}

// decimalMark returns the decimal mark that the options specify, or 0.
func (o ReadOptions) decimalMark() byte {
	return cmp.Or(o.Decimal, map[string]string{".": ",", ",": "."}[o.Thousands], "\x00")[0]
}

func (o ReadOptions) separator() string {
	if o.Separator == "tab" || (o.Separator == "" && o.Format == formatTSV) {
		return "\t"
	}
	if o.Separator == "space" {
		return " "
	}
	if unescaped, err := strconv.Unquote(`"` + o.Separator + `"`); err == nil {
		return unescaped
	}
	return o.Separator
}

// withFormat returns the file with the stated format in its options, unless its name indicates the same format. The name
// of a ZIP archive stays in effect, and the stated format must then be that of its table; see checkApplicable.
func (o ReadOptions) withFormat(f File) (File, error) {
	stated, options := storedFormat(o.Format), f.options()
	named, _ := FormatOf(f.Path) // It is empty for an unknown name.
	switch {
	case stated == "" || stated == options.Format:
	case options.Format != "":
		return f, fmt.Errorf("%s: read.format is %s, but the file is %s; remove the setting", baseName(f.Path), o.Format, options.Format)
	case stated != named && named != formatZip:
		options.Format, options.Archive = stated, stated == formatZip
		f.Options = &options
	}
	return f, nil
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

// outerFormat returns the format in which a file is opened. For a ZIP archive, File.format is that of the table inside.
func outerFormat(path string, options FileOptions) (string, error) {
	named, err := FormatOf(path)
	switch {
	case options.Archive || named == formatZip:
		return formatZip, nil
	case options.Format != "":
		return options.Format, nil
	}
	return named, err
}
