package dataloader

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weir-ml/weir/model"
)

// A vector is a list of decimals, such as an embedding. Each element becomes a numeric column: the list v yields v0, v1
// and so on, and all its values must have the same length. The category each(v) still treats it as an ordinary list.
// Lists of integers or strings are never vectors.

// VectorElement identifies one element of a vector column.
type vectorElement struct{ column, index int }

// ListStats tracks whether the lists of a column are vectors.
type listStats struct {
	length    int  // length of the first list
	isDecimal bool // Some element has a fraction.
	isOther   bool // Some list has another length, or a non-numeric element.
}

// Add adds the next list of the column, in its joined form.
func (l *listStats) add(joined string) {
	if joined == "" || l.isOther { // The list is missing, or the result is already known.
		return
	}
	length := 0
	for text := range strings.SplitSeq(joined, listSeparator) {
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
func (l *listStats) vectorLength() int {
	if l == nil || !l.isDecimal || l.isOther || l.length < 2 {
		return 0
	}
	return l.length
}

// expandVectors replaces the name of each vector with the names of its elements. lengthOf returns 0 for other columns.
func expandVectors(names []string, lengthOf func(name string) (int, error)) ([]string, error) {
	var columns []string
	for _, name := range names {
		length, err := lengthOf(name)
		if err != nil {
			return nil, err
		}
		if length == 0 {
			columns = append(columns, name)
		}
		for i := range length {
			columns = append(columns, elementName(name, i, length))
		}
	}
	return columns, nil
}

// elementIndex returns the index of the element if column names an element of vector.
func elementIndex(vector, column string) (place int, ok bool) {
	digits, ok := strings.CutPrefix(column, vector)
	if !ok {
		return 0, false
	}
	place, err := strconv.Atoi(digits)
	return place, err == nil && place >= 0 && place < maxColumns && digits == strconv.Itoa(place)
}

// LengthError returns the error for a vector with the wrong number of elements.
func lengthError(length, want int) error {
	return fmt.Errorf("the list has %d values, but the lists in other records have %d; only fixed-length lists can be read as numeric columns", length, want)
}

// noteList updates the list statistics of a column while columns are being collected.
func (l *layout) noteList(column int, joined string) {
	if l.lists == nil {
		l.lists = make(map[int]*listStats)
	}
	if l.lists[column] == nil {
		l.lists[column] = new(listStats)
	}
	l.lists[column].add(joined)
}

// SetElementColumn records the column of a vector element, and returns the extended slice. Elements without a column
// are -1.
func setElementColumn(columns []int, place, column int) []int {
	for len(columns) <= place {
		columns = append(columns, -1)
	}
	columns[place] = column
	return columns
}

// SplitVector distributes the elements of a joined list to their columns in fields.
func splitVector(fields []string, joined string, columns []int) error {
	if length := strings.Count(joined, listSeparator) + 1; joined != "" && length != len(columns) {
		return lengthError(length, len(columns))
	}
	for _, column := range columns {
		var text string
		if text, joined, _ = strings.Cut(joined, listSeparator); column >= 0 {
			fields[column] = text
		}
	}
	return nil
}

// FillVector sets the requested element columns of a vector in the current record.
func (r *rowReader) fillVector(vector, joined string) error {
	places, known := r.vectors[vector]
	if !known {
		for i, column := range r.header {
			if place, ok := elementIndex(vector, column); ok {
				places = setElementColumn(places, place, i)
			}
		}
		if r.vectors == nil {
			r.vectors = make(map[string][]int)
		}
		r.vectors[strings.Clone(vector)] = places
	}
	if len(places) == 0 || joined == "" {
		return nil
	}
	if length := strings.Count(joined, listSeparator) + 1; length != len(places) {
		return lengthError(length, len(places))
	}
	for _, place := range places {
		value := Value{kind: Decimal}
		if value.str, joined, _ = strings.Cut(joined, listSeparator); value.str == "" {
			value.kind = Null
		}
		if err := r.fill(place, value); err != nil {
			return err
		}
	}
	return nil
}

// vectorLength returns the length of a column's first non-empty list if the column is a vector, or else 0.
func (r *parquetReader) vectorLength(column int) (int, error) {
	if column >= len(r.file.Root().Columns()) {
		return 0, nil
	}
	repeated, elements, err := listShape(r.file.Root().Columns()[column])
	if err != nil || repeated == nil || !r.hasFractions(elements) {
		return 0, nil // Reading the column reports any error.
	}
	first := &parquetReader{in: r.in, file: r.file, stored: r.stored, maxBytes: r.maxBytes, group: -1}
	first.layout = layout{rules: r.rules, name: r.name, header: r.header, label: -1, projection: []int{column}, categories: new(model.Keys)}
	for {
		texts, err := first.ReadStrings()
		if errors.Is(err, io.EOF) {
			return 0, nil
		}
		if err != nil {
			return 0, err
		}
		if text := texts[column]; text != "" {
			return strings.Count(text, listSeparator) + 1, nil
		}
	}
}

// hasFractions reports whether a leaf column has a numeric type that allows fractions.
func (r *parquetReader) hasFractions(leaf *parquet.Column) bool {
	var c columnReader
	c.setLeaf(r, leaf)
	switch logical := c.logical.(type) {
	case nil:
		return leaf.Type().Kind() == parquet.Float || leaf.Type().Kind() == parquet.Double
	case *format.DecimalType:
		return logical.Scale > 0
	}
	return c.isFloat16()
}

// vectorReader returns the reader of the vector that contains an element, creating it if necessary.
func (r *parquetReader) vectorReader(part vectorElement, isOptional bool) *columnReader {
	i := slices.IndexFunc(r.numbers, func(c *columnReader) bool { return c.isVector && c.index == part.column })
	if i < 0 {
		i = len(r.numbers)
		r.numbers = append(r.numbers, &columnReader{index: part.column, isVector: true, isOptional: true})
	}
	c := r.numbers[i]
	c.width = max(c.width, part.index+1)
	c.isOptional = c.isOptional && isOptional
	return c
}

// decodeAsNumbers makes l convert elements to the bits of a float32.
func (l *listElements) decodeAsNumbers() {
	l.isFeature, l.isOptional = true, true
	l.convert = l.convertNumber
}

// endVector stores the elements of the finished list in words.
func (c *columnReader) endVector(words []uint64) error {
	values := c.elements.values[c.elements.begin+1:]
	if len(values) == 0 { // The whole list is missing.
		for i := range words {
			words[i] = uint64(math.Float32bits(missingNumber))
		}
	} else if len(values) != len(words) {
		return lengthError(len(values), len(words))
	}
	copy(words, values)
	for _, word := range words {
		if number := math.Float32frombits(uint32(word)); number != number && !c.isOptional {
			return errMissing
		}
	}
	return nil
}
