package csv

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
)

// NewReader detects the separator and determines the columns, from the header or from rules. name is used in messages.
// The caller binds the layout next.
func NewReader(name string, text io.Reader, rules tabular.Rules, options tabular.FileOptions) (*Reader, error) {
	c := &Reader{Layout: tabular.Layout{Name: name}, scanner: newScanner(text, options), options: options}
	c.scanner.isSheet = rules.IsSheet
	if rules.Requested != nil && rules.Note != nil {
		c.lines = &lineCheck{note: rules.Note, hasRawColumn: len(rules.Verbatim) > 0}
	}
	if err := c.findColumns(rules); err != nil {
		return nil, err
	}
	if rules.Edition.Has(edition.OnlyRecords) && len(c.Header) > 1 {
		c.filler = newFiller(c.Header, c.scanner.separator, rules)
	}
	return c, nil
}

func newScanner(text io.Reader, options tabular.FileOptions) scanner {
	return scanner{in: Preprocess(text, &options), noQuotes: options.Quote == tabular.QuoteNone}
}

// candidates returns the separators that the file may have.
func (c *Reader) candidates() []string {
	if c.options.Separator != "" {
		return []string{c.options.Separator}
	}
	return separators
}

// findColumns sets the separator and the layout.
func (c *Reader) findColumns(rules tabular.Rules) (err error) {
	name, options := c.Name, c.options
	lenient := rules.Edition.Has(encoding.LooseText)
	givenHeader := rules.GivenHeader
	if givenHeader == nil && rules.Requested != nil && !c.scanner.firstLineHasAny(rules.Requested, c.candidates()) {
		c.scanner.lenient = lenient
		return c.useRequested(rules)
	}
	if len(givenHeader) > 0 {
		c.scanner.lenient = lenient
		return c.useHeader(givenHeader)
	}
	if options.Separator != "" {
		c.scanner.separator, c.scanner.lenient = options.Separator, lenient
	} else if c.scanner.separator, err = detectSeparator(name, &c.scanner, lenient, c.lines != nil && c.lines.hasRawColumn); err != nil {
		return err
	}
	first, second := c.scanner.peek(c.scanner.separator)
	if givenHeader != nil {
		for i := range first {
			first[i] = "column" + strconv.Itoa(i+1)
		}
		c.Layout, err = tabular.NewLayout(name, first)
		return err
	}
	columns, err := c.readHeader()
	if err != nil {
		return err
	}
	if lenient {
		columns = trimTrailingColumns(columns, second)
	}
	c.Layout, err = tabular.NewLayout(name, columns)
	return err
}

// readHeader returns the column names in the first line.
func (c *Reader) readHeader() ([]string, error) {
	fields, err := c.readFields()
	if errors.Is(err, io.EOF) {
		return nil, &tabular.EmptyFileError{Text: c.Name + " is empty; it needs a header line with the column names"}
	}
	if err != nil {
		return nil, err
	}
	columns := make([]string, len(fields))
	for i, column := range fields {
		columns[i] = strings.Clone(strings.TrimSpace(column))
	}
	return columns, checkNames(c.Name, columns)
}

// useHeader names the columns of a file whose first line is a record.
func (c *Reader) useHeader(columns []string) (err error) {
	if c.scanner.separator, err = separatorFor(c.Name, &c.scanner, columns, c.candidates()); err != nil {
		return err
	}
	c.Layout, err = tabular.NewLayout(c.Name, columns)
	return err
}

// trimTrailingColumns drops the trailing columns that have neither a name nor a value in the first record. Spreadsheets
// write such trailing separators.
func trimTrailingColumns(columns, below []string) []string {
	end := len(columns)
	for end > 1 && columns[end-1] == "" {
		end--
	}
	if len(below) > end && slices.ContainsFunc(below[end:], tabular.IsNonBlank) {
		return columns // The first line may be a title above the header.
	}
	return columns[:end]
}

// checkNames rejects a header that shows that the file is not plain CSV.
func checkNames(file string, columns []string) error {
	if strings.HasPrefix(columns[0], "sep=") {
		return fmt.Errorf("%s:1: the line %s is a spreadsheet directive; delete it so that the header comes first", file, tabular.Excerpt(columns[0]))
	}
	if strings.HasPrefix(columns[0], `{"`) || strings.HasPrefix(columns[0], `[{"`) {
		return fmt.Errorf("%s contains JSON, not CSV; rename it to end in .json or .jsonl", file)
	}
	for _, column := range columns {
		switch {
		case strings.Contains(column, "\x00"):
			return fmt.Errorf("%s is not a text file; export it as UTF-8 CSV", file)
		case strings.Contains(column, "\r"):
			return fmt.Errorf("%s: the lines end in a bare carriage return; save the file with Unix or Windows line endings", file)
		}
	}
	return nil
}
