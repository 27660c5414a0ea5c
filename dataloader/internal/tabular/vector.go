package tabular

import (
	"fmt"
	"strconv"
	"strings"
)

// A vector is a list of decimals, such as an embedding. Each element becomes a numeric column: the list v yields v0, v1
// and so on, and all its values must have the same length. The category each(v) still treats it as an ordinary list.
// Lists of integers or strings are never vectors.

// VectorElement identifies one element of a vector column.
type VectorElement struct{ Column, Index int }

// ListStats tracks whether the lists of a column are vectors.
type ListStats struct {
	length    int  // length of the first list
	isDecimal bool // Some element has a fraction.
	isOther   bool // Some list has another length, or a non-numeric element.
}

// Add adds the next list of the column, in its joined form.
func (l *ListStats) Add(joined string) {
	if joined == "" || l.isOther { // The list is missing, or the result is already known.
		return
	}
	length := 0
	for text := range strings.SplitSeq(joined, ListSeparator) {
		length++
		if text == "" {
			continue
		}
		if _, err := strconv.ParseFloat(text, 32); err != nil {
			l.isOther = true
			return
		}
		l.isDecimal = l.isDecimal || strings.Contains(text, ".")
	}
	if l.length == 0 {
		l.length = length
	}
	l.isOther = length != l.length
}

// VectorLength returns the length of the lists if they are vectors, or else 0.
func (l *ListStats) VectorLength() int {
	if l == nil || !l.isDecimal || l.isOther || l.length < 2 {
		return 0
	}
	return l.length
}

// elementIndex returns the index of the element if column names an element of vector.
func elementIndex(vector, column string) (index int, ok bool) {
	digits, ok := strings.CutPrefix(column, vector)
	if !ok {
		return 0, false
	}
	index, err := strconv.Atoi(digits)
	return index, err == nil && index >= 0 && index < MaxColumns && digits == strconv.Itoa(index)
}

// LengthError returns the error for a vector with the wrong number of elements.
func LengthError(length, want int) error {
	return fmt.Errorf("the list has %d values, but the lists in other records have %d; only fixed-length lists can be read as numeric columns", length, want)
}

// noteList updates the list statistics of a column while columns are being collected.
func (l *Layout) noteList(column int, joined string) {
	if l.Lists == nil {
		l.Lists = make(map[int]*ListStats)
	}
	if l.Lists[column] == nil {
		l.Lists[column] = new(ListStats)
	}
	l.Lists[column].Add(joined)
}

// SetElementColumn records the column of a vector element, and returns the extended slice. Elements without a column
// are -1.
func SetElementColumn(columns []int, index, column int) []int {
	for len(columns) <= index {
		columns = append(columns, -1)
	}
	columns[index] = column
	return columns
}

// SplitVector distributes the elements of a joined list to their columns in fields.
func SplitVector(fields []string, joined string, columns []int) error {
	if length := strings.Count(joined, ListSeparator) + 1; joined != "" && length != len(columns) {
		return LengthError(length, len(columns))
	}
	for _, column := range columns {
		var text string
		text, joined, _ = strings.Cut(joined, ListSeparator)
		if column >= 0 {
			fields[column] = text
		}
	}
	return nil
}

// ElementName returns the column name for element i of a list of the given length.
func ElementName(name string, i, length int) string {
	if length == 1 {
		return name
	}
	return name + strconv.Itoa(i)
}
