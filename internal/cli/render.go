package cli

import (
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
)

// outputFormat is the value of -o.
type outputFormat string

func addOutputFlag(cmd *cobra.Command, format *outputFormat) {
	cmd.Flags().StringVarP((*string)(format), "output", "o", "text", "output format: text, json or yaml")
}

// check refuses a format before there is anything to write.
func (f outputFormat) check() error {
	return f.write(io.Discard, nil, func(io.Writer) error { return nil })
}

// write prints value as JSON or YAML, or calls text.
func (f outputFormat) write(w io.Writer, value any, text func(io.Writer) error) error {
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
		return usageError("unknown output format %q; use text, json or yaml", string(f))
	}
}

// listing is a table with its source.
type listing struct {
	// value is what -o json and -o yaml print.
	value any
	// head names the columns; the first one is the name of a row.
	head []string
	rows [][]string
	// narrow is the number of columns that are shown without -o wide; 0 means all.
	narrow int
	// empty says what to do where there are no rows.
	empty string
}

func addListFlag(cmd *cobra.Command, format *outputFormat) {
	cmd.Flags().StringVarP((*string)(format), "output", "o", "text", "output format: text, wide, name, json or yaml")
}

func (l listing) write(w io.Writer, format outputFormat) error {
	columns := len(l.head)
	switch format {
	case "text", "":
		if l.narrow > 0 {
			columns = l.narrow
		}
	case "wide":
	case "name":
		for _, row := range l.rows {
			fmt.Fprintln(w, row[0])
		}
		return nil
	case "json", "yaml":
		return format.write(w, l.value, nil)
	default:
		return usageError("unknown output format %q; use text, wide, name, json or yaml", string(format))
	}
	if len(l.rows) == 0 {
		_, err := fmt.Fprintln(w, l.empty)
		return err
	}
	rows := [][]string{l.head[:columns]}
	for _, row := range l.rows {
		rows = append(rows, row[:columns])
	}
	return table(w, rows)
}

func messages[M proto.Message](list []M) []any {
	out := make([]any, len(list))
	for i := range list {
		out[i] = list[i]
	}
	return out
}

// word is plain.Enum for a value in hand.
func word(value protoreflect.Enum) string { return apijson.Enum(value.Descriptor(), value.Number()) }

// table prints rows in aligned columns; the first row is the head.
func table(w io.Writer, rows [][]string) error {
	t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	for _, row := range rows {
		fmt.Fprintln(t, strings.Join(row, "\t"))
	}
	return t.Flush()
}

// formatAge says how long ago t was, in one unit.
func formatAge(t *timestamppb.Timestamp, now time.Time) string {
	if t == nil {
		return "-"
	}
	return formatDuration(now.Sub(t.AsTime())) + " ago"
}

func formatDuration(d time.Duration) string { return progress.Duration(d) }

// short is how a digest is shown in tables.
func short(digest string) string {
	if len(digest) > 12 {
		return digest[:12]
	}
	return digest
}

// oneLine makes a text fit for a line of its own: names of columns may have ends of lines in them. No text may steer the terminal.
func oneLine(text string) string {
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }), " ")
}

// maxGlimpse is how much of a long text is shown beside others. Programs get all of it by -o json.
const maxGlimpse = 200

// glimpse is oneLine of no more than maxGlimpse letters.
func glimpse(text string) string { return cut(oneLine(text), maxGlimpse) }

// cut shortens a text to some letters, of which the last one says so.
func cut(text string, most int) string {
	if letters := []rune(text); len(letters) > most {
		return string(letters[:most-1]) + "…"
	}
	return text
}

// threeDigits writes a number with three digits that count, and without an exponent.
func threeDigits(x float64) string {
	rounded, err := strconv.ParseFloat(fmt.Sprintf("%.3g", x), 64)
	if err != nil {
		return fmt.Sprint(x)
	}
	return strconv.FormatFloat(rounded, 'f', -1, 64)
}

// isTerminal reports whether a reader or writer is a terminal.
func isTerminal(stream any) bool {
	file, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}
