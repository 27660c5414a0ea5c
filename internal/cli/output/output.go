// Package output prints the results of commands as text, tables, JSON or YAML.
//
// Format is the value of the -o flag, and List is the result of an ls command. The text helpers shorten and sanitize
// values, so that strings from other users cannot break a table or control the terminal.
package output

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"

	"github.com/goccy/go-yaml"
	"github.com/spf13/cobra"
	"golang.org/x/term"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/weir-ml/weir/internal/apijson"
	"github.com/weir-ml/weir/internal/cli/progress"
	"github.com/weir-ml/weir/internal/exitcode"
)

// Format is the value of -o.
type Format string

// AddFlag defines the flag -o for a command that prints a single value.
func AddFlag(cmd *cobra.Command, format *Format) {
	cmd.Flags().StringVarP((*string)(format), "output", "o", "text", "output format: text, json or yaml")
}

// Validate refuses a format before there is anything to write.
func (f Format) Validate() error {
	return f.Write(io.Discard, nil, func(io.Writer) error { return nil })
}

// Write prints value as JSON or YAML, or calls text.
func (f Format) Write(w io.Writer, value any, text func(io.Writer) error) error {
	switch f {
	case "text", "":
		return text(w)
	case "json":
		encoder := json.NewEncoder(w)
		encoder.SetIndent("", "  ")
		encoder.SetEscapeHTML(false)
		return encoder.Encode(apijson.Value(value))
	case "yaml":
		content, err := yaml.MarshalWithOptions(apijson.Value(value), yaml.UseJSONMarshaler())
		if err != nil {
			return err
		}
		_, err = w.Write(content)
		return err
	default:
		return exitcode.Usagef("unknown output format %q; use text, json or yaml", string(f))
	}
}

// List is a table with its source.
type List struct {
	// Value is what -o json and -o yaml print.
	Value any
	// Header names the columns; the first one is the name of a row.
	Header []string
	Rows   [][]string
	// DefaultColumns is the number of columns that are shown without -o wide; 0 means all.
	DefaultColumns int
	// EmptyMessage says what to do where there are no rows.
	EmptyMessage string
}

// AddListFlag defines the flag -o for a command that prints a List.
func AddListFlag(cmd *cobra.Command, format *Format) {
	cmd.Flags().StringVarP((*string)(format), "output", "o", "text", "output format: text, wide, name, json or yaml")
}

// Write prints the list in the given format.
func (l List) Write(w io.Writer, format Format) error {
	columns := len(l.Header)
	switch format {
	case "text", "":
		if l.DefaultColumns > 0 {
			columns = l.DefaultColumns
		}
	case "wide":
	case "name":
		for _, row := range l.Rows {
			fmt.Fprintln(w, row[0])
		}
		return nil
	case "json", "yaml":
		return format.Write(w, l.Value, nil)
	default:
		return exitcode.Usagef("unknown output format %q; use text, wide, name, json or yaml", string(format))
	}
	if len(l.Rows) == 0 {
		_, err := fmt.Fprintln(w, l.EmptyMessage)
		return err
	}
	rows := [][]string{l.Header[:columns]}
	for _, row := range l.Rows {
		rows = append(rows, row[:columns])
	}
	return Table(w, rows)
}

// Messages converts a slice of messages to a value for Format.Write or List.Value.
func Messages[M proto.Message](list []M) []any {
	out := make([]any, len(list))
	for i := range list {
		out[i] = list[i]
	}
	return out
}

// Table prints rows in aligned columns; the first row is the head.
func Table(w io.Writer, rows [][]string) error {
	t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	for _, row := range rows {
		fmt.Fprintln(t, strings.Join(row, "\t"))
	}
	return t.Flush()
}

// IsTerminal reports whether a reader or writer is a terminal.
func IsTerminal(stream any) bool {
	file, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

// TerminalWidth returns the number of columns of a terminal, or 80 if it is unknown or under 20.
func TerminalWidth(file *os.File) int {
	width, _, err := term.GetSize(int(file.Fd()))
	if err != nil || width < 20 {
		return 80
	}
	return width
}

// Enum is plain.Enum for a value in hand.
func Enum(value protoreflect.Enum) string { return apijson.Enum(value.Descriptor(), value.Number()) }

// Age says how long ago t was, in one unit.
func Age(t *timestamppb.Timestamp, now time.Time) string {
	if t == nil {
		return "-"
	}
	return Duration(now.Sub(t.AsTime())) + " ago"
}

// Duration formats d compactly for tables and progress lines.
func Duration(d time.Duration) string { return progress.Duration(d) }

// ShortDigest is how a digest is shown in tables.
func ShortDigest(digest string) string {
	if len(digest) > 12 {
		return digest[:12]
	}
	return digest
}

// OneLine makes a text fit for a line of its own: names of columns may have ends of lines in them. No text may steer the terminal.
func OneLine(text string) string {
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }), " ")
}

// MaxExcerpt is how much of a long text is shown beside others. Programs get all of it by -o json.
const MaxExcerpt = 200

// Excerpt is OneLine of no more than MaxExcerpt letters.
func Excerpt(text string) string { return Truncate(OneLine(text), MaxExcerpt) }

// Truncate shortens a text to some letters, of which the last one says so.
func Truncate(text string, most int) string {
	if letters := []rune(text); len(letters) > most {
		return string(letters[:most-1]) + "…"
	}
	return text
}

// ThreeDigits writes a number with three digits that count, and without an exponent.
func ThreeDigits(x float64) string {
	rounded, err := strconv.ParseFloat(fmt.Sprintf("%.3g", x), 64)
	if err != nil {
		return fmt.Sprint(x)
	}
	return strconv.FormatFloat(rounded, 'f', -1, 64)
}

// OrDash returns text, or "-" if it is empty.
func OrDash(text string) string { return cmp.Or(text, "-") }

// Join returns a comma-separated list, or "-" if there are no names.
func Join(names []string) string { return OrDash(strings.Join(names, ", ")) }

// JoinFirst is commas for names of which there may be thousands.
func JoinFirst(names []string) string {
	const most = 5
	if len(names) <= most {
		return Join(names)
	}
	return fmt.Sprintf("%s and %d more", Join(names[:most-1]), len(names)-most+1)
}

// ShortJSON keeps a JSON value short enough for a column.
func ShortJSON(value string) string {
	const most = 40
	if value = strings.Trim(value, `"`); len(value) > most {
		return strings.ToValidUTF8(value[:most], "") + "…"
	}
	return value
}

// MaxTitle keeps names on the screen. Those of experiments may have 500 letters.
const MaxTitle = 60

// Printf is fmt.Fprintf for callers that need only the error.
func Printf(w io.Writer, format string, args ...any) error {
	_, err := fmt.Fprintf(w, format, args...)
	return err
}

// Println is fmt.Fprintln for callers that need only the error.
func Println(w io.Writer, args ...any) error {
	_, err := fmt.Fprintln(w, args...)
	return err
}
