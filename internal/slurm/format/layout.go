package format

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/weir-ml/weir/internal/slurm"
)

// maxWidth bounds the width that a format may ask for.
const maxWidth = 1 << 14

// cell is a field of one row. Cells are sorted by rank, then by text.
type cell struct {
	text string
	rank int64
	// whole cells overflow their column, as Slurm's durations do. Others are cut.
	whole bool
}

func text(s string) cell { return cell{text: s} }

func number[N int | int32 | int64 | uint32 | uint64](n N) cell {
	return cell{text: fmt.Sprint(n), rank: int64(n)}
}

func brief(d time.Duration) cell {
	return cell{text: slurm.FormatBrief(d), rank: int64(d), whole: true}
}

// last is a cell without a value, which is sorted after all others.
func last(s string) cell { return cell{text: s, rank: 1<<63 - 1} }

func orNull(s string) string { return cmp.Or(s, "(null)") }

func bit(set bool) int {
	if set {
		return 1
	}
	return 0
}

// field is what a column of squeue or sinfo can show of a row.
type field[R any] struct {
	// letter is its name for --format, or 0.
	letter byte
	// names are those for --Format, in lower case, with spaces between them.
	names  string
	header string
	value  func(R) cell
}

// fixed is the value of a field that is the same in all rows.
func fixed[R any](s string) func(R) cell { return func(R) cell { return text(s) } }

type fields[R any] []field[R]

func (f fields[R]) byLetter(letter byte) (field[R], bool) {
	return f.find(func(field field[R]) bool { return field.letter == letter && letter != 0 })
}

func (f fields[R]) byName(name string) (field[R], bool) {
	return f.find(func(field field[R]) bool { return slices.Contains(strings.Fields(field.names), strings.ToLower(name)) })
}

func (f fields[R]) find(is func(field[R]) bool) (field[R], bool) {
	if at := slices.IndexFunc(f, is); at >= 0 {
		return f[at], true
	}
	return field[R]{}, false
}

// column is a field with its place in a line. One without a value is its suffix alone.
type column[R any] struct {
	field[R]
	// width 0 is as wide as the cell.
	width  int
	right  bool
	suffix string
}

// layout is a line of output.
type layout[R any] struct {
	columns []column[R]
	// unknown are the fields that were asked for and do not exist. Slurm complains of them, and prints the rest.
	unknown []string
}

var (
	letterForm = regexp.MustCompile(`(?s)^(\.?)(\d*)(.?)(.*)$`)
	nameForm   = regexp.MustCompile(`(?s)^(\.?)(\d*)(.*)$`)
)

// parseLetters reads the value of --format: text with fields of the form %[[.]width]letter.
func (f fields[R]) parseLetters(format string) (l layout[R]) {
	if format == "%all" {
		return f.all()
	}
	parts := strings.Split(format, "%")
	l.columns = []column[R]{{suffix: parts[0]}}
	for _, part := range parts[1:] {
		match := letterForm.FindStringSubmatch(part)
		field, known := f.byLetter((match[3] + "\x00")[0])
		switch {
		case known:
			l.columns = append(l.columns, column[R]{field, parseWidth(match[2]), match[1] != "", match[4]})
		case part != "":
			l.columns, l.unknown = append(l.columns, column[R]{suffix: "%" + part}), append(l.unknown, match[3])
		}
	}
	return l
}

// parseNames reads the value of --Format: a list of fields of the form name[:[.][width][suffix]].
func (f fields[R]) parseNames(format string) (l layout[R]) {
	if strings.EqualFold(format, "all") {
		return f.all()
	}
	for _, part := range strings.FieldsFunc(format, func(r rune) bool { return r == ',' }) {
		name, form, formed := strings.Cut(part, ":")
		if !formed {
			form = "20"
		}
		match := nameForm.FindStringSubmatch(form)
		if field, known := f.byName(name); known {
			l.columns = append(l.columns, column[R]{field, parseWidth(match[2]), match[1] != "", match[3]})
		} else {
			l.unknown = append(l.unknown, name)
		}
	}
	return l
}

func parseWidth(digits string) int {
	width, _ := strconv.Atoi(digits) // 0 for none, and the largest int for too many
	return min(width, maxWidth)
}

// all has every field with a letter, from a to z and from A to Z.
func (f fields[R]) all() (l layout[R]) {
	for _, toCase := range []func(rune) rune{unicode.ToLower, unicode.ToUpper} {
		for letter := 'a'; letter <= 'z'; letter++ {
			if field, ok := f.byLetter(byte(toCase(letter))); ok {
				l.columns = append(l.columns, column[R]{field: field, suffix: "|"})
			}
		}
	}
	l.columns[len(l.columns)-1].suffix = ""
	return l
}

// choose reads the last of --format and --Format, or else the default.
func (f fields[R]) choose(line slurm.Line, otherwise string) layout[R] {
	for _, setting := range slices.Backward(line.Settings) {
		switch setting.Name {
		case "format":
			return f.parseLetters(setting.Value)
		case "Format":
			return f.parseNames(setting.Value)
		}
	}
	return f.parseLetters(otherwise)
}

func (l layout[R]) warnings() (warnings []string) {
	for _, name := range l.unknown {
		warnings = append(warnings, "Invalid job format specification: "+name)
	}
	return warnings
}

func (l layout[R]) write(out *strings.Builder, rows []R, header bool) {
	if header {
		l.writeLine(out, func(c column[R]) cell { return text(c.header) })
	}
	for _, row := range rows {
		l.writeLine(out, func(c column[R]) cell { return c.value(row) })
	}
}

func (l layout[R]) writeLine(out *strings.Builder, cellOf func(column[R]) cell) {
	for _, c := range l.columns {
		if c.value != nil {
			cell := cellOf(c)
			content := printable(cell.text)
			if c.width > 0 && !cell.whole {
				content = cut(content, c.width)
			}
			out.WriteString(pad(content, c.width, c.right))
		}
		out.WriteString(c.suffix)
	}
	out.WriteByte('\n')
}

// cut counts characters where Slurm counts bytes, so that it leaves no half of one.
func cut(s string, width int) string { return fmt.Sprintf("%.*s", width, s) }

func pad(s string, width int, right bool) string {
	spaces := strings.Repeat(" ", max(width-utf8.RuneCountInString(s), 0))
	if right {
		return spaces + s
	}
	return s + spaces
}

// parseOrder reads the value of --sort: letters of fields, each with "-" before it for falling order.
func (f fields[R]) parseOrder(order string) (func(a, b R) int, error) {
	var keys []func(a, b R) int
	sign := 1
	for _, letter := range []byte(order) {
		field, known := f.byLetter(letter)
		switch {
		case letter == '-':
			sign = -1
		case known:
			direction := sign
			keys = append(keys, func(a, b R) int {
				x, y := field.value(a), field.value(b)
				return direction * cmp.Or(cmp.Compare(x.rank, y.rank), slurm.CompareHosts(x.text, y.text))
			})
			sign = 1
		case !strings.ContainsRune(",+#", rune(letter)):
			return nil, fmt.Errorf("invalid sort specification: %c", letter)
		}
	}
	return func(a, b R) int {
		for _, key := range keys {
			if order := key(a, b); order != 0 {
				return order
			}
		}
		return 0
	}, nil
}
