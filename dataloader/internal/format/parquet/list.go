package parquet

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/sparse"
)

// This file decodes lists of scalars for training, block by block. shape.go explains their levels. A list may continue on
// the next page.

// listElements decodes the elements of a list column. The enclosing columnReader assembles them into words for whole
// lists.
type listElements struct {
	columnReader
	presentLevel int   // lowest definition level at which an entry is an element, possibly null
	rows         int64 // unread rows in the current row group
	// perElement means that each element is converted to term values independently. Otherwise the elements are strings,
	// which are joined as in a CSV file.
	perElement bool

	// State of the list that is being read, if any.
	started bool
	isEmpty bool     // The list has no element yet.
	joined  []byte   // the list as a string
	values  []uint64 // words of the finished lists and then of this one, each preceded by its length
	start   int      // offset of this list in values
	err     error    // set if the list is invalid
}

// listShape returns the repeated node of a list column and its element leaf. Both are nil for a scalar column. It
// returns an error for any other nested type.
func listShape(column *parquet.Column) (repeated, elements *parquet.Column, err error) {
	if column.Leaf() {
		if column.Repeated() { // a repeated field, as in Protocol Buffers
			return column, column, nil
		}
		return nil, nil, nil
	}
	switch logicalTypeOf(column).(type) {
	case *format.MapType:
		if !hasOnlyKeys(column) {
			return nil, nil, nestedError("maps")
		}
	case *format.ListType:
	default:
		return nil, nil, nestedError("structs")
	}
	if column.Repeated() || len(column.Columns()) != 1 || !column.Columns()[0].Repeated() {
		return nil, nil, nestedError("lists with an unknown layout")
	}
	repeated = column.Columns()[0]
	if repeated.Leaf() { // the legacy two-level layout
		return repeated, repeated, nil
	}
	if wrapsElement(column, repeated) && repeated.Columns()[0].Leaf() {
		return repeated, repeated.Columns()[0], nil
	}
	return nil, nil, nestedError("lists of lists or structs")
}

// hasOnlyKeys reports whether a map has keys but no values, which makes it a list.
func hasOnlyKeys(column *parquet.Column) bool {
	fields := column.Columns()
	return len(fields) == 1 && len(fields[0].Columns()) == 1
}

func nestedError(description string) error {
	return fmt.Errorf("contains %s, but only scalars and lists of scalars are supported here; %s", description, tabular.NestedAdvice)
}

// newListElements returns a reader for the elements of a list column.
func newListElements(r *Reader, index int, repeated, leaf *parquet.Column) *listElements {
	l := &listElements{columnReader: columnReader{index: index, width: 1}, presentLevel: repeated.MaxDefinitionLevel()}
	l.setLeaf(r, leaf)
	l.decodeAsStrings()
	return l
}

// rowsAhead returns the number of leading entries that start at most rows new rows, and the number of rows that they
// start.
func rowsAhead(repetition []byte, rows int) (entries, started int) {
	for i, level := range repetition {
		if level == 0 {
			if started == rows {
				return i, started
			}
			started++
		}
	}
	return len(repetition), started
}

// readLists implements readWords for a list column.
func (c *columnReader) readLists(rows int) error {
	l := c.elements
	c.words = sparse.Resize(c.words, rows*c.width)
	c.invalid = c.invalid[:0]
	c.done = 0
	c.lists = c.lists[:0]
	c.strings = c.strings[:0]
	l.values = l.values[:0]
	for missing := rows; ; {
		if l.pageRemaining == 0 && l.chunkRemaining > 0 {
			if err := l.nextPage(); err != nil {
				return err
			}
			continue
		}
		entries, started := 0, 0
		if l.pageRemaining > 0 {
			repetition := l.page.RepetitionLevels()
			repetition = repetition[len(repetition)-l.pageRemaining:]
			entries, started = rowsAhead(repetition[:min(l.pageRemaining, tabular.BlockRows)], missing)
		}
		if entries == 0 { // The next list belongs to the next block, or there is none.
			break
		}
		if err := c.readElements(entries); err != nil {
			return err
		}
		missing -= started
	}
	c.endList()
	l.rows -= int64(rows)
	if c.done < rows || (l.rows == 0 && l.pageRemaining+int(l.chunkRemaining) > 0) {
		return errors.New("the file is damaged: row count mismatch between the column and its row group")
	}
	return nil
}

// readElements adds the next entries of a page to their lists.
func (c *columnReader) readElements(entries int) error {
	l := c.elements
	repetition := l.page.RepetitionLevels()
	definition := l.page.DefinitionLevels()
	from := len(repetition) - l.pageRemaining
	if err := l.readWords(entries); err != nil {
		return err
	}
	invalid := l.invalid
	for i, word := range l.words {
		if repetition[from+i] == 0 {
			c.endList()
			l.beginList()
		} else if !l.started {
			return errors.New("the file is damaged: the first row starts inside a list")
		}
		if len(invalid) > 0 && invalid[0].row == i {
			l.err, invalid = invalid[0].err, invalid[1:]
		} else if int(definition[from+i]) >= l.presentLevel {
			l.add(word)
		}
	}
	return nil
}

func (l *listElements) beginList() {
	l.started, l.isEmpty, l.err = true, true, nil
	l.joined = l.joined[:0]
	l.start = len(l.values)
	l.values = append(l.values, 0)
}

// add appends an element to the current list. It enforces the same size limits as the other formats.
func (l *listElements) add(word uint64) {
	if l.isFeature {
		if len(l.values)-l.start > tabular.MaxColumns {
			l.err = fmt.Errorf("the list has more than %d values", tabular.MaxColumns)
			return
		}
		l.values = append(l.values, word)
		return
	}
	if l.perElement {
		values := l.lists[word][1:]
		if len(l.values)-l.start+len(values) > model.MaxListValues+1 {
			l.err = fmt.Errorf("the list has more than %d values", model.MaxListValues)
			return
		}
		l.values = append(l.values, values...)
		return
	}
	text := l.strings[word]
	if len(l.joined)+len(text) >= tabular.MaxRecordBytes {
		l.err = fmt.Errorf("the list is larger than %d MiB", tabular.MaxRecordBytes>>20)
		return
	}
	if !l.isEmpty {
		l.joined = append(l.joined, tabular.ListSeparator...)
	}
	l.joined = append(l.joined, text...)
	l.isEmpty = false
}

// endList computes the words of the current list, if there is one.
func (c *columnReader) endList() {
	l := c.elements
	if !l.started {
		return
	}
	l.started = false
	words := c.words[c.done*c.width : (c.done+1)*c.width]
	err := l.err
	if c.isVector {
		err = cmp.Or(err, c.endVector(words))
	} else if l.perElement {
		listValues := l.values[l.start:]
		listValues[0] = uint64(len(listValues) - 1)
		words[0] = uint64(len(c.lists))
		c.lists = append(c.lists, listValues)
	} else {
		if err != nil { // The words are unused, but must be valid until the record is dropped.
			l.joined = l.joined[:0]
		}
		text := parquet.ByteArrayValue(l.joined)
		err = cmp.Or(err, c.convert(&text, words))
	}
	if err != nil {
		c.reject(0, err)
	}
	c.done++
}

// vectorLength returns the length of a column's first non-empty list if the column is a vector, or else 0.
func (r *Reader) vectorLength(column int) (int, error) {
	if column >= len(r.columns) {
		return 0, nil
	}
	repeated, elements, err := listShape(r.columns[column])
	if err != nil || repeated == nil || !r.hasFractions(elements) {
		return 0, nil // Reading the column reports any error.
	}
	probe := &Reader{in: r.in, file: r.file, columns: r.columns, storedMetadata: r.storedMetadata, maxBytes: r.maxBytes, group: -1}
	probe.Layout = tabular.Layout{Rules: r.Rules, Name: r.Name, Header: r.Header, Label: -1, Projection: []int{column}, Categories: new(model.Keys)}
	for {
		values, err := probe.ReadStrings()
		if errors.Is(err, io.EOF) {
			return 0, nil
		}
		if err != nil {
			return 0, err
		}
		if text := values[column]; text != "" {
			return strings.Count(text, tabular.ListSeparator) + 1, nil
		}
	}
}

// hasFractions reports whether a leaf column has a numeric type that allows fractions.
func (r *Reader) hasFractions(leaf *parquet.Column) bool {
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
func (r *Reader) vectorReader(part tabular.VectorElement, isOptional bool) *columnReader {
	i := slices.IndexFunc(r.featureColumns, func(c *columnReader) bool { return c.isVector && c.index == part.Column })
	if i < 0 {
		i = len(r.featureColumns)
		r.featureColumns = append(r.featureColumns, &columnReader{index: part.Column, isVector: true, isOptional: true})
	}
	c := r.featureColumns[i]
	c.width = max(c.width, part.Index+1)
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
	values := c.elements.values[c.elements.start+1:]
	if len(values) == 0 { // The whole list is missing.
		for i := range words {
			words[i] = uint64(math.Float32bits(tabular.MissingNumber))
		}
	} else if len(values) != len(words) {
		return tabular.LengthError(len(values), len(words))
	}
	copy(words, values)
	for _, word := range words {
		if number := math.Float32frombits(uint32(word)); number != number && !c.isOptional {
			return tabular.ErrMissing
		}
	}
	return nil
}
