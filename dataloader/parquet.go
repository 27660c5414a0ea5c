package dataloader

import (
	"fmt"
	"io"
	"maps"
	"math"
	"slices"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weir-ml/weir/internal/sparse"
)

// Reader reads a Parquet file one row group at a time. It implements tabular.Reader. Messages number rows and row
// groups from 0, as other tools do.
type parquetReader struct {
	layout
	in       Input
	file     *parquet.File
	stored   *format.FileMetaData // see openFile
	maxBytes int64                // memory limit for a row group

	numbers     []*columnReader // feature columns; a vector column provides several features
	sources     []featureSource // one per feature
	terms       []*columnReader // categorical columns, in the order of model.Keys
	labelColumn *columnReader   // nil if the label is numeric
	values      [][]uint64      // words of each column in terms
	stringRows  *stringRows     // nil unless ReadStrings is used

	group int   // index of the current row group
	row   int64 // index in the file of the next row
	left  int64 // unread rows in the current row group
}

// featureSource locates a feature: a column, and the index of a word in each of its rows.
type featureSource struct {
	*columnReader
	word int
}

// NewReader reads the footer of a file. name is used in messages. The caller binds the layout next.
func newParquetReader(name string, in Input) (*parquetReader, error) {
	file, stored, err := openFooter(in)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	var names []string
	for _, column := range file.Root().Columns() {
		names = append(names, column.Name())
	}
	r := &parquetReader{in: in, file: file, stored: stored, maxBytes: maxGroupBytes(), group: -1}
	r.layout, err = newLayout(name, names)
	r.layout.vectorLength = r.vectorLength
	return r, err
}

// Columns implements tabular.Reader.
func (r *parquetReader) Columns() *layout { return &r.layout }

// errorAt prefixes err with the row and the column of a value.
func (r *parquetReader) errorAt(column int, row int64, err error) error {
	return fmt.Errorf("%s, row %d (row group %d): column %s: %w", r.name, row, r.group, r.header[column], err)
}

// ReadBlock implements tabular.Reader. It decodes column by column, and a block never spans row groups.
func (r *parquetReader) ReadBlock(b *block) error {
	for r.left == 0 {
		if err := r.nextGroup(); err != nil {
			return err
		}
	}
	rows := int(min(r.left, blockRows))
	for _, c := range r.activeColumns() {
		if err := c.readWords(rows); err != nil {
			return r.errorAt(c.index, r.row+int64(c.done), err)
		}
	}
	r.fillBlock(b, rows)
	err := r.dropInvalid(b)
	r.left -= int64(rows)
	r.row += int64(rows)
	return err
}

// dropInvalid removes the records that have an invalid value, as far as the bad-record limit allows.
func (r *parquetReader) dropInvalid(b *block) error {
	var wrong map[int]error
	for _, c := range r.activeColumns() {
		for _, w := range c.invalid {
			if wrong == nil {
				wrong = make(map[int]error)
			}
			if wrong[w.row] == nil {
				wrong[w.row] = &recordError{r.errorAt(c.index, r.row+int64(w.row), w.err), r.isLabel(c.index)}
			}
		}
	}
	if wrong == nil {
		return nil
	}
	for _, row := range slices.Sorted(maps.Keys(wrong)) {
		if err := r.bad.skip(r.row+int64(row), wrong[row]); err != nil {
			return err
		}
	}
	b.filter(func(row int) bool { return wrong[row] == nil })
	return nil
}

// fillBlock transposes the words of the columns into a block.
func (r *parquetReader) fillBlock(b *block, rows int) {
	b.rows = rows
	b.features = sparse.Resize(b.features, rows*len(r.sources))
	for i, c := range r.sources {
		if c.isVector {
			for row := range rows {
				b.features[row*len(r.sources)+i] = math.Float32frombits(uint32(c.words[row*c.width+c.word]))
			}
			continue
		}
		for row, bits := range c.words {
			b.features[row*len(r.sources)+i] = math.Float32frombits(uint32(bits))
		}
	}
	b.classes = b.classes[:0]
	if r.labelColumn != nil {
		for _, class := range r.labelColumn.words {
			b.classes = append(b.classes, int32(class))
		}
	}
	b.keys, b.counts = b.keys[:0], b.counts[:0]
	if r.categories.HasLists() {
		r.appendListKeys(b)
		return
	}
	for i, c := range r.terms {
		r.values[i] = c.words
	}
	b.keys = r.categories.AppendRows(b.keys, rows, r.values)
}

// appendListKeys computes the keys of a block whose categories may be lists.
func (r *parquetReader) appendListKeys(b *block) {
	for row := range b.rows {
		for i, c := range r.terms {
			r.categories.Restore(i, c.lists[c.words[row]])
		}
		b.keys = r.categories.Append(b.keys)
		b.counts = r.categories.AppendCounts(b.counts)
	}
}

// nextGroup loads the next row group. It returns io.EOF after the last one.
func (r *parquetReader) nextGroup() error {
	if r.group < 0 {
		if err := r.initColumns(); err != nil {
			return err
		}
	}
	groups := r.file.Metadata().RowGroups
	if r.group++; r.group == len(groups) {
		return io.EOF
	}
	if r.left = groups[r.group].NumRows; r.left == 0 { // The chunks of an empty group may have invalid offsets.
		return nil
	}
	columns := slices.DeleteFunc(slices.Clone(r.activeColumns()), func(c *columnReader) bool { return c.constant != nil })
	var stored int64
	for _, c := range columns {
		_, size, err := chunkRange(c.metadata(r), r.in.Size())
		if err != nil {
			return r.groupError(c, err)
		}
		stored += size
	}
	if err := r.checkMemory(stored); err != nil {
		return err
	}
	for _, c := range columns {
		decoded, err := c.load(r)
		if err != nil {
			return r.groupError(c, err)
		}
		stored += decoded
	}
	return r.checkMemory(stored)
}

func (r *parquetReader) groupError(c *columnReader, err error) error {
	return fmt.Errorf("%s, row group %d, column %s: %w", r.name, r.group, r.header[c.index], err)
}

func (r *parquetReader) checkMemory(needed int64) error {
	if needed > r.maxBytes {
		return fmt.Errorf("%s: row group %d needs %d MiB of memory, the limit is %d MiB; write the file with smaller row groups, or raise this step's resources.memory",
			r.name, r.group, needed>>20, r.maxBytes>>20)
	}
	return nil
}

// initColumns creates a columnReader for each column that the layout selects.
func (r *parquetReader) initColumns() error {
	for i, place := range r.features {
		if part, ok := r.elements[place]; ok {
			r.sources = append(r.sources, featureSource{r.vectorReader(part, r.isAllowedMissing(i, missingNumber)), part.index})
			continue
		}
		c := &columnReader{index: place, width: 1, isFeature: true, isOptional: r.isAllowedMissing(i, missingNumber)}
		c.convert = c.convertNumber
		if r.stringRows != nil {
			c.decodeAsStrings()
		}
		r.numbers = append(r.numbers, c)
		r.sources = append(r.sources, featureSource{c, 0})
	}
	for i := range r.categories.NumColumns() {
		c := &columnReader{index: r.categories.Place(i)}
		r.decodeAsTerms(c, i)
		r.terms = append(r.terms, c)
	}
	r.values = make([][]uint64, len(r.terms))
	if r.label >= 0 {
		r.labelColumn = &columnReader{index: r.label, width: 1}
		r.decodeAsClasses(r.labelColumn)
	}
	for _, c := range r.activeColumns() {
		if err := r.resolveColumn(c); err != nil {
			return fmt.Errorf("%s: column %s: %w", r.name, r.header[c.index], err)
		}
	}
	for i, c := range r.terms {
		if c.elements != nil && r.separable[i] {
			c.elements.separate = true
			r.decodeAsTerms(&c.elements.columnReader, i)
		}
	}
	return nil
}

// convertNumber converts a value to the bits of a float32.
func (c *columnReader) convertNumber(v *parquet.Value, words []uint64) error {
	number, err := c.number(v)
	if v.Kind() == parquet.ByteArray && err != nil && err != errMissing {
		number, err = c.layout.number(string(v.ByteArray()))
	}
	if err == nil && c.layout.markers.MissingNumber(number) {
		number, err = missingNumber, errMissing
	}
	if words[0] = uint64(math.Float32bits(number)); c.isAllowedMissing(words[0]) {
		return nil
	}
	return err
}

// setTerms passes a value of categorical column i to the categories.
func (r *parquetReader) setTerms(c *columnReader, i int, v *parquet.Value) error {
	if r.nominal[i] {
		if err := c.checkName(v); err != nil {
			return err
		}
	}
	return r.setCategory(i, c.text(v))
}

// decodeAsTerms makes c convert values to the term values of categorical column i.
func (r *parquetReader) decodeAsTerms(c *columnReader, i int) {
	if r.categories.HasLists() { // A value has a variable number of term values, so its word indexes c.lists.
		c.width = 1
		c.convert = func(v *parquet.Value, words []uint64) error {
			err := r.setTerms(c, i, v)
			words[0] = uint64(len(c.lists))
			c.lists = append(c.lists, slices.Clone(r.categories.Values(i)))
			return err
		}
		return
	}
	c.width = len(r.categories.Values(i))
	c.convert = func(v *parquet.Value, words []uint64) error {
		err := r.setTerms(c, i, v)
		copy(words, r.categories.Values(i))
		return err
	}
}

// decodeAsClasses makes c convert values to class indexes.
func (r *parquetReader) decodeAsClasses(c *columnReader) {
	c.convert = func(v *parquet.Value, words []uint64) error {
		text, err := r.class(c.text(v))
		if err != nil {
			return err
		}
		class, err := r.classify(text)
		words[0] = uint64(class)
		return err
	}
}

// resolveColumn finds the leaf that holds a column's values, or returns an error if its type is unsupported.
func (r *parquetReader) resolveColumn(c *columnReader) error {
	if c.constant = r.constantAt(c.index); c.constant != nil {
		c.layout, c.edition = &r.layout, r.edition
		return nil
	}
	column := r.file.Root().Columns()[c.index]
	repeated, elements, err := listShape(column)
	switch {
	case err != nil:
		return err
	case repeated == nil:
		c.setLeaf(r, column)
	case c.isFeature:
		return errList
	default:
		c.elements = newListElements(r, c.index, repeated, elements)
		c.layout, c.leaf = &r.layout, elements
		if c.isVector {
			c.elements.decodeAsNumbers()
		}
	}
	return nil
}

// activeColumns returns the readers of all selected columns.
func (r *parquetReader) activeColumns() []*columnReader {
	all := append(r.numbers[:len(r.numbers):len(r.numbers)], r.terms...)
	if r.labelColumn != nil {
		all = append(all, r.labelColumn)
	}
	return all
}
