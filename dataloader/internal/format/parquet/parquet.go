// Package parquet reads and writes Parquet files. It uses parquet-go to decompress and decode pages, but validates all
// declared sizes first, converts the library's panics to errors, and repairs files that the library cannot read. Start with
// NewReader and NewWriter.
//
// There are two ways to read a column. A columnReader converts scalars and lists of scalars to numbers, keys or strings,
// block by block, and converts each dictionary entry only once. An assembler returns values of any type without loss, as
// JSON, which a shredder can write again.
package parquet

import (
	"fmt"
	"io"
	"maps"
	"math"
	"slices"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/model/sparse"
)

// Reader reads a Parquet file one row group at a time. It implements tabular.Reader. Messages number rows and row
// groups from 0, as other tools do.
type Reader struct {
	tabular.Layout
	in             tabular.Input
	file           *parquet.File
	columns        []*parquet.Column    // the stored columns of the header
	storedMetadata *format.FileMetaData // see openFooter
	schema         *fileSchema          // built when it is first needed
	maxBytes       int64                // memory limit for a row group

	featureColumns []*columnReader // feature columns; a vector column provides several features
	sources        []featureSource // one per feature
	termColumns    []*columnReader // categorical columns, in the order of model.Keys
	labelColumn    *columnReader   // nil if the label is numeric
	values         [][]uint64      // words of each column in termColumns
	assemblers     []*assembler    // columns that ReadStrings decodes as JSON
	stringRows     *stringRows     // nil unless ReadStrings is used

	group          int   // index of the current row group
	row            int64 // index in the file of the next row
	groupRemaining int64 // unread rows in the current row group
}

// featureSource locates a feature: a column, and the index of a word in each of its rows.
type featureSource struct {
	*columnReader
	word int
}

// NewReader reads the footer of a file. name is used in messages, and the hidden columns are treated as absent. The caller
// binds the layout next.
func NewReader(name string, in tabular.Input, hidden ...string) (*Reader, error) {
	file, storedMetadata, err := openFooter(in)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if len(file.Root().Columns()) == 0 && file.NumRows() > 0 {
		return nil, fmt.Errorf("%s: the file has %d records, but no columns; write it again with at least one", name, file.NumRows())
	}
	r := &Reader{in: in, file: file, storedMetadata: storedMetadata, maxBytes: maxGroupBytes(), group: -1}
	var names []string
	for _, column := range file.Root().Columns() {
		if !slices.Contains(hidden, column.Name()) {
			r.columns, names = append(r.columns, column), append(names, column.Name())
		}
	}
	r.Layout, err = tabular.NewLayout(name, names)
	r.Layout.VectorLength = r.vectorLength
	return r, err
}

// Columns implements tabular.Reader.
func (r *Reader) Columns() *tabular.Layout { return &r.Layout }

// errorAt prefixes err with the row and the column of a value.
func (r *Reader) errorAt(column int, row int64, err error) error {
	return fmt.Errorf("%s, row %d (row group %d): column %s: %w", r.Name, row, r.group, r.Header[column], err)
}

// ReadBlock implements tabular.Reader. It decodes column by column, and a block never spans row groups.
func (r *Reader) ReadBlock(b *tabular.Block) error {
	for r.groupRemaining == 0 {
		if err := r.nextGroup(); err != nil {
			return err
		}
	}
	rows := int(min(r.groupRemaining, tabular.BlockRows))
	for _, c := range r.activeColumns() {
		if err := c.readWords(rows); err != nil {
			return r.errorAt(c.index, r.row+int64(c.done), err)
		}
	}
	r.fillBlock(b, rows)
	err := r.dropInvalid(b)
	r.groupRemaining -= int64(rows)
	r.row += int64(rows)
	return err
}

// dropInvalid removes the records that have an invalid value, as far as the bad-record limit allows.
func (r *Reader) dropInvalid(b *tabular.Block) error {
	var invalid map[int]error
	for _, c := range r.activeColumns() {
		for _, w := range c.invalid {
			if invalid == nil {
				invalid = make(map[int]error)
			}
			if invalid[w.row] == nil {
				invalid[w.row] = &tabular.RecordError{Err: r.errorAt(c.index, r.row+int64(w.row), w.err), Advice: r.LabelAdvice(c.index)}
			}
		}
	}
	if invalid == nil {
		return nil
	}
	for _, row := range slices.Sorted(maps.Keys(invalid)) {
		if err := r.Bad.Skip(r.row+int64(row), invalid[row]); err != nil {
			return err
		}
	}
	b.Filter(func(row int) bool { return invalid[row] == nil })
	return nil
}

// fillBlock transposes the words of the columns into a block.
func (r *Reader) fillBlock(b *tabular.Block, rows int) {
	b.Rows = rows
	b.Features = sparse.Resize(b.Features, rows*len(r.sources))
	for i, c := range r.sources {
		if c.isVector {
			for row := range rows {
				b.Features[row*len(r.sources)+i] = math.Float32frombits(uint32(c.words[row*c.width+c.word]))
			}
			continue
		}
		for row, bits := range c.words {
			b.Features[row*len(r.sources)+i] = math.Float32frombits(uint32(bits))
		}
	}
	b.Classes = b.Classes[:0]
	if r.labelColumn != nil {
		for _, class := range r.labelColumn.words {
			b.Classes = append(b.Classes, int32(class))
		}
	}
	b.Keys = b.Keys[:0]
	b.Counts = b.Counts[:0]
	b.ListWeights = b.ListWeights[:0]
	b.Times = b.Times[:0]
	if r.Categories.HasLists() {
		r.appendListKeys(b)
		return
	}
	for i, c := range r.termColumns {
		r.values[i] = c.words
	}
	b.Keys = r.Categories.AppendRows(b.Keys, rows, r.values)
	b.Times = r.Categories.AppendRowTimes(b.Times, rows, r.values)
}

// appendListKeys computes the keys of a block whose categories may be lists.
func (r *Reader) appendListKeys(b *tabular.Block) {
	for row := range b.Rows {
		for i, c := range r.termColumns {
			r.Categories.Restore(i, c.lists[c.words[row]])
		}
		b.Keys, b.Times = r.Categories.Append(b.Keys), r.Categories.AppendTimes(b.Times)
		b.Counts = r.Categories.AppendCounts(b.Counts)
		b.ListWeights = r.Categories.AppendWeights(b.ListWeights)
		if index, err := r.Categories.Check(); err != nil {
			c := r.termColumns[slices.IndexFunc(r.termColumns, func(c *columnReader) bool { return c.index == index })]
			c.reject(row-c.done, err)
		}
	}
}

// nextGroup loads the next row group. It returns io.EOF after the last one.
func (r *Reader) nextGroup() error {
	if r.group < 0 {
		if err := r.initColumns(); err != nil {
			return err
		}
	}
	groups := r.file.Metadata().RowGroups
	r.group++
	if r.group == len(groups) {
		return io.EOF
	}
	r.groupRemaining = groups[r.group].NumRows
	if r.groupRemaining == 0 { // The chunks of an empty group may have invalid offsets.
		return nil
	}
	columns := slices.DeleteFunc(slices.Clone(r.activeColumns()), func(c *columnReader) bool { return c.constant != nil })
	for _, a := range r.assemblers {
		for _, leaf := range a.leaves {
			columns = append(columns, &leaf.columnReader)
		}
	}
	var storedBytes int64
	for _, c := range columns {
		_, size, err := chunkRange(c.metadata(r), r.in.Size())
		if err != nil {
			return r.groupError(c, err)
		}
		storedBytes += size
	}
	if err := r.checkMemory(storedBytes); err != nil {
		return err
	}
	for _, c := range columns {
		decodedBytes, err := c.load(r)
		if err != nil {
			return r.groupError(c, err)
		}
		storedBytes += decodedBytes
	}
	return r.checkMemory(storedBytes)
}

func (r *Reader) groupError(c *columnReader, err error) error {
	return fmt.Errorf("%s, row group %d, column %s: %w", r.Name, r.group, r.Header[c.index], err)
}

func (r *Reader) checkMemory(neededBytes int64) error {
	if neededBytes > r.maxBytes {
		return fmt.Errorf("%s: row group %d needs %d MiB of memory, the limit is %d MiB; "+
			"write the file with smaller row groups, or raise this step's resources.memory",
			r.Name, r.group, neededBytes>>20, r.maxBytes>>20)
	}
	return nil
}

// initColumns creates a columnReader for each column that the layout selects.
func (r *Reader) initColumns() error {
	for i, index := range r.Features {
		if part, ok := r.Elements[index]; ok {
			r.sources = append(r.sources, featureSource{r.vectorReader(part, r.IsAllowedMissing(i, tabular.MissingNumber)), part.Index})
			continue
		}
		c := &columnReader{index: index, width: 1, isFeature: true, isOptional: r.IsAllowedMissing(i, tabular.MissingNumber)}
		c.convert = c.convertNumber
		if r.stringRows != nil {
			c.decodeAsStrings()
		}
		r.featureColumns = append(r.featureColumns, c)
		r.sources = append(r.sources, featureSource{c, 0})
	}
	for i := range r.Categories.NumColumns() {
		c := &columnReader{index: r.Categories.Place(i)}
		r.decodeAsTerms(c, i)
		r.termColumns = append(r.termColumns, c)
	}
	r.values = make([][]uint64, len(r.termColumns))
	if r.Label >= 0 {
		r.labelColumn = &columnReader{index: r.Label, width: 1}
		r.decodeAsClasses(r.labelColumn)
	}
	for _, c := range r.activeColumns() {
		if err := r.resolveColumn(c); err != nil {
			return fmt.Errorf("%s: column %s: %w", r.Name, r.Header[c.index], err)
		}
	}
	for i, c := range r.termColumns {
		if c.elements != nil && r.Separable[i] {
			c.elements.perElement = true
			r.decodeAsTerms(&c.elements.columnReader, i)
		}
	}
	return nil
}

// convertNumber converts a value to the bits of a float32.
func (c *columnReader) convertNumber(v *parquet.Value, words []uint64) error {
	number, err := c.number(v)
	if v.Kind() == parquet.ByteArray && err != nil && err != tabular.ErrMissing {
		number, err = c.layout.Number(string(v.ByteArray()))
	}
	if err == nil && c.layout.Markers.MissingNumber(number) {
		number, err = tabular.MissingNumber, tabular.ErrMissing
	}
	words[0] = uint64(math.Float32bits(number))
	if c.isAllowedMissing(words[0]) {
		return nil
	}
	return err
}

// setTerms passes a value of categorical column i to the categories.
func (r *Reader) setTerms(c *columnReader, i int, v *parquet.Value) error {
	if r.Nominal[i] {
		if err := c.checkName(v); err != nil {
			return err
		}
	}
	return r.SetCategory(i, c.text(v))
}

// decodeAsTerms makes c convert values to the term values of categorical column i.
func (r *Reader) decodeAsTerms(c *columnReader, i int) {
	// The values are in UTC, but pandas and Arrow show them in their zone.
	if t, _ := r.Type(r.Categories.Place(i)); t != nil && !slices.Contains([]string{"", "Etc/UTC", "+00:00"}, t.Zone) {
		r.NoteOffset(i)
	}
	if r.Categories.HasLists() { // A value has a variable number of term values, so its word indexes c.lists.
		c.width = 1
		c.convert = func(v *parquet.Value, words []uint64) error {
			err := r.setTerms(c, i, v)
			words[0] = uint64(len(c.lists))
			c.lists = append(c.lists, slices.Clone(r.Categories.Values(i)))
			return err
		}
		return
	}
	c.width = len(r.Categories.Values(i))
	c.convert = func(v *parquet.Value, words []uint64) error {
		err := r.setTerms(c, i, v)
		copy(words, r.Categories.Values(i))
		return err
	}
}

// decodeAsClasses makes c convert values to class indexes.
func (r *Reader) decodeAsClasses(c *columnReader) {
	c.convert = func(v *parquet.Value, words []uint64) error {
		text, err := r.Class(c.text(v))
		if err != nil {
			return err
		}
		class, err := r.Classify(text)
		words[0] = uint64(class)
		return err
	}
}

// resolveColumn finds the leaf that holds a column's values, or returns an error if its type is unsupported.
func (r *Reader) resolveColumn(c *columnReader) error {
	c.constant = r.constantAt(c.index)
	if c.constant != nil {
		c.layout, c.edition = &r.Layout, r.Edition
		return nil
	}
	column := r.columns[c.index]
	if r.DurationUnits[column.Name()] > 0 { // setLeaf needs the scales of the schema.
		if _, err := r.shapeOf(c.index); err != nil {
			return err
		}
	}
	repeated, elements, err := listShape(column)
	switch {
	case err != nil:
		return err
	case repeated == nil:
		c.setLeaf(r, column)
	case c.isFeature:
		return tabular.ErrList
	default:
		c.elements = newListElements(r, c.index, repeated, elements)
		c.layout, c.leaf = &r.Layout, elements
		if c.isVector {
			c.elements.decodeAsNumbers()
		}
	}
	return nil
}

// activeColumns returns the readers of all selected columns.
func (r *Reader) activeColumns() []*columnReader {
	all := append(r.featureColumns[:len(r.featureColumns):len(r.featureColumns)], r.termColumns...)
	if r.labelColumn != nil {
		all = append(all, r.labelColumn)
	}
	return all
}

// constantAt returns the constant at a column index, or nil if the file stores that column.
func (r *Reader) constantAt(index int) *tabular.Constant {
	if i := index - len(r.columns); i >= 0 && i < len(r.Constants) {
		return &r.Constants[i]
	}
	return nil
}

// Metadata returns the value of a key in the file's key-value metadata, or "".
func (r *Reader) Metadata(key string) string {
	value, _ := r.file.Lookup(key)
	return value
}

// DescribeField fills in the declared type of a column. It leaves f unchanged for lists and nested columns.
func (r *Reader) DescribeField(column int, f *tabular.Field) {
	if constant := r.constantAt(column); constant != nil {
		*f = constant.Field
	} else if leaves := r.columns; column < len(leaves) && leaves[column].Leaf() && !leaves[column].Repeated() {
		var c columnReader
		c.setLeaf(r, leaves[column])
		c.describe(f)
	}
}
