package format

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/slurm"
)

// sheet is a list of columns in the table style of sacct and sacctmgr.
type sheet[R any] []sheetField[R]

// sheetField is a column of a sheet.
type sheetField[R any] struct {
	name string
	// width is negative for a left-aligned column.
	width int
	value func(R) string
}

func (f sheetField[R]) size() int { return max(f.width, -f.width) }

// selectColumns returns the columns for a list of items of the form name[%[-]width].
func (s sheet[R]) selectColumns(format string) (columns sheet[R], err error) {
	for _, item := range strings.FieldsFunc(format, func(r rune) bool { return r == ',' || r == ' ' }) {
		name, width, _ := strings.Cut(item, "%")
		found := s.find(strings.ToLower(name))
		if len(found) == 0 {
			return nil, fmt.Errorf("Invalid field requested: %q", name) //lint:ignore ST1005 Slurm's wording
		}
		for _, f := range found {
			if n, _ := strconv.Atoi(width); n != 0 { // Slurm ignores an invalid width.
				f.width = min(max(n, -maxWidth), maxWidth)
			}
			columns = append(columns, f)
		}
	}
	return columns, nil
}

// find returns every field for "all", or else the field with that name, or the first field with that prefix.
func (s sheet[R]) find(name string) sheet[R] {
	if name == "all" {
		return s
	}
	for _, matches := range []func(fieldName, name string) bool{strings.EqualFold, strings.HasPrefix} {
		if idx := slices.IndexFunc(s, func(f sheetField[R]) bool { return matches(strings.ToLower(f.name), name) }); idx >= 0 {
			return s[idx : idx+1]
		}
	}
	return nil
}

// print formats rows according to --noheader, --parsable, --parsable2 and --delimiter.
func (s sheet[R]) print(line slurm.Line, rows []R) string {
	parsable, trailingDelimiter, delimiter := line.Has("parsable") || line.Has("parsable2"), !line.Has("parsable2"), cmp.Or(line.Value("delimiter"), "|")
	var out strings.Builder
	write := func(valueOf func(sheetField[R]) string) {
		for i, f := range s {
			value := valueOf(f)
			if parsable {
				out.WriteString(value)
				if trailingDelimiter || i < len(s)-1 {
					out.WriteString(delimiter)
				}
				continue
			}
			if truncate(value, f.size()) != value {
				value = truncate(value, f.size()-1) + "+"
			}
			out.WriteString(pad(value, f.size(), f.width > 0) + " ")
		}
		out.WriteByte('\n')
	}
	switch {
	case line.Has("noheader"):
	case parsable:
		write(func(f sheetField[R]) string { return f.name })
	default:
		write(func(f sheetField[R]) string { return truncate(f.name, f.size()) })
		write(func(f sheetField[R]) string { return strings.Repeat("-", f.size()) })
	}
	for _, row := range rows {
		write(func(f sheetField[R]) string { return sanitize(f.value(row)) })
	}
	return out.String()
}
