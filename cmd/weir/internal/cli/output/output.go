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

	"github.com/weir-ml/weir/cmd/weir/internal/cli/progress"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/text/apijson"
)

// Format is the value of -o.
type Format string

// AddFlag defines the flag -o for a command that prints a single value.
func AddFlag(cmd *cobra.Command, format *Format) {
	cmd.Flags().StringVarP((*string)(format), "output", "o", "text", "output format: text, json or yaml")
}

// Validate rejects an unknown format, so that a command can fail before it has any effect.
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

// List is a table, together with the value from which it was built.
type List struct {
	// Value is what -o json and -o yaml print.
	Value any
	// Header names the columns. The first column identifies a row, and is what -o name prints.
	Header []string
	Rows   [][]string
	// DefaultColumns is the number of columns that are shown without -o wide; 0 means all.
	DefaultColumns int
	// EmptyMessage is printed instead of a table without rows.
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
		return Println(w, l.EmptyMessage)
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

// Table prints rows in aligned columns.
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

// Enum returns the name of an enum value as it appears in the JSON API.
func Enum(value protoreflect.Enum) string { return apijson.Enum(value.Descriptor(), value.Number()) }

// Age formats the time since t, as in "5m02s ago", or returns "-" if t is nil.
func Age(t *timestamppb.Timestamp, now time.Time) string {
	if t == nil {
		return "-"
	}
	return Duration(now.Sub(t.AsTime())) + " ago"
}

// Duration formats d compactly for tables and progress lines.
func Duration(d time.Duration) string { return progress.Duration(d) }

// ShortDigest abbreviates a digest for tables.
func ShortDigest(digest string) string {
	if len(digest) > 12 {
		return digest[:12]
	}
	return digest
}

// OneLine replaces each run of whitespace and control characters with one space. User data, such as column names, may
// contain newlines or terminal escape sequences.
func OneLine(text string) string {
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }), " ")
}

// MaxExcerpt is the number of characters of a long string that text output shows. -o json prints all of it.
const MaxExcerpt = 200

// Excerpt returns OneLine(text), truncated to MaxExcerpt characters.
func Excerpt(text string) string { return humanize.Truncate(OneLine(text), MaxExcerpt) }

// OrDash returns text, or "-" if it is empty.
func OrDash(text string) string { return cmp.Or(text, "-") }

// Join returns a comma-separated list, or "-" if there are no names.
func Join(names []string) string { return OrDash(strings.Join(names, ", ")) }

// JoinFirst is like Join, but abbreviates a long list to its first names and a count.
func JoinFirst(names []string) string {
	const limit = 5
	if len(names) <= limit {
		return Join(names)
	}
	return fmt.Sprintf("%s and %d more", Join(names[:limit-1]), len(names)-limit+1)
}

// ShortJSON unquotes and truncates a JSON value for a table column.
func ShortJSON(value string) string {
	const limit = 40
	return humanize.Excerpt(strings.Trim(value, `"`), limit)
}

// MaxTitle is the number of characters of a name that tables show. Experiment names may have up to 500.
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

// Warnings prints each warning on its own line.
func Warnings(w io.Writer, warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintln(w, "warning:", warning)
	}
}
