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

	"github.com/weir-ml/weir/slurm"
)

// maxWidth limits the column width that a format may request.
const maxWidth = 1 << 14

// cell is the value of a field in one row. Cells sort by rank, then by text.
type cell struct {
	text string
	rank int64
	// overflow lets the cell exceed its column, as Slurm's durations do. Other cells are truncated.
	overflow bool
}

func text(s string) cell { return cell{text: s} }

func numberCell[N int | int32 | int64 | uint32 | uint64](n N) cell {
	return cell{text: fmt.Sprint(n), rank: int64(n)}
}

func durationCell(d time.Duration) cell {
	return cell{text: slurm.FormatBrief(d), rank: int64(d), overflow: true}
}

// emptyCell returns a placeholder cell that sorts after all values.
func emptyCell(s string) cell { return cell{text: s, rank: 1<<63 - 1} }

func orNull(s string) string { return cmp.Or(s, "(null)") }

func boolToInt(set bool) int {
	if set {
		return 1
	}
	return 0
}

// field defines a value that squeue or sinfo can show for a row of type R.
type field[R any] struct {
	// letter is the field's name in --format, or 0.
	letter byte
	// names lists the field's names in --Format, in lowercase and separated by spaces.
	names  string
	header string
	value  func(R) cell
}

// constantField returns a value function for a constant field.
func constantField[R any](s string) func(R) cell { return func(R) cell { return text(s) } }

type fields[R any] []field[R]

func (f fields[R]) byLetter(letter byte) (field[R], bool) {
	return f.find(func(field field[R]) bool { return field.letter == letter && letter != 0 })
}

func (f fields[R]) byName(name string) (field[R], bool) {
	return f.find(func(field field[R]) bool { return slices.Contains(strings.Fields(field.names), strings.ToLower(name)) })
}

func (f fields[R]) find(match func(field[R]) bool) (field[R], bool) {
	if idx := slices.IndexFunc(f, match); idx >= 0 {
		return f[idx], true
	}
	return field[R]{}, false
}

// column is a field with its width and alignment. A column without a value prints only its suffix.
type column[R any] struct {
	field[R]
	// A width of 0 means no padding or truncation.
	width      int
	alignRight bool
	suffix     string
}

// layout is a parsed output format.
type layout[R any] struct {
	columns []column[R]
	// unknown lists requested fields that do not exist. Slurm warns about them and prints the rest.
	unknown []string
}

var (
	letterPattern = regexp.MustCompile(`(?s)^(\.?)(\d*)(.?)(.*)$`)
	namePattern   = regexp.MustCompile(`(?s)^(\.?)(\d*)(.*)$`)
)

// parseLetters parses the value of --format: text with fields of the form %[[.]width]letter.
func (f fields[R]) parseLetters(format string) (l layout[R]) {
	if format == "%all" {
		return f.all()
	}
	parts := strings.Split(format, "%")
	l.columns = []column[R]{{suffix: parts[0]}}
	for _, part := range parts[1:] {
		match := letterPattern.FindStringSubmatch(part)
		field, known := f.byLetter((match[3] + "\x00")[0])
		switch {
		case known:
			l.columns = append(l.columns, column[R]{field, parseWidth(match[2]), match[1] != "", match[4]})
		case part != "":
			l.columns = append(l.columns, column[R]{suffix: "%" + part})
			l.unknown = append(l.unknown, match[3])
		}
	}
	return l
}

// parseNames parses the value of --Format: a list of fields of the form name[:[.][width][suffix]].
func (f fields[R]) parseNames(format string) (l layout[R]) {
	if strings.EqualFold(format, "all") {
		return f.all()
	}
	for _, part := range strings.FieldsFunc(format, func(r rune) bool { return r == ',' }) {
		name, size, hasSize := strings.Cut(part, ":")
		if !hasSize {
			size = "20"
		}
		match := namePattern.FindStringSubmatch(size)
		if field, known := f.byName(name); known {
			l.columns = append(l.columns, column[R]{field, parseWidth(match[2]), match[1] != "", match[3]})
		} else {
			l.unknown = append(l.unknown, name)
		}
	}
	return l
}

func parseWidth(digits string) int {
	width, _ := strconv.Atoi(digits) // 0 if empty, and the largest int on overflow
	return min(width, maxWidth)
}

// all returns a layout of every field that has a letter, from a to z and then from A to Z.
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

// parseFormat parses the last --format or --Format option, or else the default format.
func (f fields[R]) parseFormat(line slurm.Line, defaultFormat string) layout[R] {
	for _, setting := range slices.Backward(line.Settings) {
		switch setting.Name {
		case "format":
			return f.parseLetters(setting.Value)
		case "Format":
			return f.parseNames(setting.Value)
		}
	}
	return f.parseLetters(defaultFormat)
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
			content := sanitize(cell.text)
			if c.width > 0 && !cell.overflow {
				content = truncate(content, c.width)
			}
			out.WriteString(pad(content, c.width, c.alignRight))
		}
		out.WriteString(c.suffix)
	}
	out.WriteByte('\n')
}

// truncate shortens s to width. Unlike Slurm, it counts runes instead of bytes, so it never splits a character.
func truncate(s string, width int) string { return fmt.Sprintf("%.*s", width, s) }

func pad(s string, width int, alignRight bool) string {
	spaces := strings.Repeat(" ", max(width-utf8.RuneCountInString(s), 0))
	if alignRight {
		return spaces + s
	}
	return s + spaces
}

// parseOrder parses the value of --sort: field letters, each optionally preceded by "-" for descending order.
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
