package cmdline

import (
	"errors"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weir-ml/weir/dataloader"
)

// AddReadFlags adds the flags that correspond to the settings "header" and "read" of a step.
func AddReadFlags(cmd *cobra.Command, header *[]string, read *dataloader.ReadOptions) {
	flags := cmd.Flags()
	flags.StringVar(&read.Format, "format", "", "format of the files: "+strings.Join(dataloader.Formats(), ", ")+" (default: from their names)")
	flags.StringSliceVar(header, "header", nil, "column names, such as a,b,c, for CSV files without a header row")
	flags.StringVar(&read.Decimal, "decimal", "", "decimal mark: '.' or ',' (default: inferred)")
	flags.StringVar(&read.Thousands, "thousands", "", "thousands separator: '.' or ',' (default: inferred)")
	flags.StringVar(&read.Separator, "separator", "", `text between the fields, such as ';', '::' or '\x01', or tab or space (default: inferred)`)
	flags.StringVar(&read.Quote, "quote", "", "none if quotes are ordinary characters, or double (default: double, unless quotes join records)")
	flags.StringVar(&read.DuplicateFiles, "duplicate-files", "", "keep to read files with equal content several times (default: skip)")
	flags.StringVar(&read.Sheet, "sheet", "", "sheet to read from an .xlsx file (default: the first)")
	flags.Func("skip-rows", "`number` of lines to skip before the header (default: inferred)", func(value string) error {
		rows, err := strconv.Atoi(value)
		read.SkipRows = &rows
		return err
	})
}

var readAdvice = regexp.MustCompile(`read: \{(\w+): ([^}]+)\}`)

// AsReadFlags rewrites advice of the forms "read: {name: value}" and "header: [NAMES]" as the equivalent flags.
func AsReadFlags(text string) string {
	text = strings.ReplaceAll(text, "header: [NAMES]", "--header NAMES")
	return readAdvice.ReplaceAllStringFunc(text, func(setting string) string {
		match := readAdvice.FindStringSubmatch(setting)
		return "--" + strings.ReplaceAll(match[1], "_", "-") + " " + match[2]
	})
}

// WithReadFlags applies AsReadFlags to an error, which may be nil.
func WithReadFlags(err error) error {
	if err == nil || AsReadFlags(err.Error()) == err.Error() {
		return err
	}
	return errors.New(AsReadFlags(err.Error()))
}
