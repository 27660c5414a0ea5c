package parquet

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model/sparse"
)

// columnReader decodes the values of one column to 64-bit words: the bits of a feature, a class index, or the values of
// a category's terms. Each dictionary entry is converted once per row group, however many records use it.
type columnReader struct {
	index     int // index in the header
	leaf      *parquet.Column
	logical   format.LogicalTypeValue // nil for plain numbers and bytes
	edition   edition.Edition
	scale     int  // power of ten by which a duration is multiplied
	width     int  // words per value
	isFeature bool // The word holds the bits of a float32.
	isVector  bool // Each word holds the float32 bits of one list element.
	// hasEmptyString is set once an empty string has been converted exactly.
	hasEmptyString bool
	// isOptional means that a value may be missing. Its word then holds the bits of NaN.
	isOptional bool
	layout     *tabular.Layout // nil if the conversion does not depend on it
	// convert computes the words of a value. An error means that the value is invalid.
	convert func(v *parquet.Value, words []uint64) error
	lists   [][]uint64 // indexed by the word, if values convert to a variable number of words
	strings []string   // indexed by the word, if the column is read as strings
	words   []uint64   // output of the last readWords
	invalid []invalidValue
	done    int // rows of words that are complete

	constant *tabular.Constant // set instead of leaf for a column that the file does not store
	elements *listElements     // set for a list column, whose pages it reads

	chunk          chunk // the column chunk of the current row group
	pages          *parquet.FilePages
	page           parquet.Page // nil before the first page
	pageRemaining  int          // unread values in the current page
	chunkRemaining int64        // values in later pages
	// The rest of the current page is in one of three forms.
	entries       []int32 // dictionary indexes
	packedNumbers []byte  // packed little-endian numbers
	valueReader   parquet.ValueReader

	dictionary      parquet.Dictionary
	dictionaryWords []uint64      // words of each dictionary entry
	known           []bool        // which entries have been converted
	cache           tabular.Cache // for values that are not in a dictionary
	bits            [tabular.BlockRows]uint64

	values  []parquet.Value
	scratch []byte
}

// invalidValue is a value that could not be converted, with its row in the output of readWords.
type invalidValue struct {
	row int
	err error
}

// setLeaf sets the leaf column to read and determines its logical type.
func (c *columnReader) setLeaf(r *Reader, leaf *parquet.Column) {
	c.layout, c.leaf, c.edition = &r.Layout, leaf, r.Edition
	c.logical = logicalTypeOf(leaf)
	if r.schema != nil {
		c.scale = r.schema.scales[leaf.Index()]
	}
}

func (c *columnReader) metadata(r *Reader) *format.ColumnMetaData {
	return &r.storedMetadata.RowGroups[r.group].Columns[c.leaf.Index()].MetaData
}

// load reads the column chunk of the current row group and validates its page headers. It returns the memory needed to
// decode it.
func (c *columnReader) load(r *Reader) (decodedBytes int64, err error) {
	defer recoverCorruption(&err)
	if c.elements != nil {
		c.elements.rows = r.groupRemaining
		return c.elements.load(r)
	}
	offset, size, err := chunkRange(c.metadata(r), r.in.Size())
	if err != nil {
		return 0, err
	}
	c.chunk.offset, c.chunk.data = offset, sparse.Resize(c.chunk.data, int(size))
	if _, err := r.in.ReadAt(c.chunk.data, offset); err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}
	entryBytes := int64(8*c.width + 1)
	if r.Categories.HasLists() && !c.isFeature {
		entryBytes += listBytes
	}
	c.chunkRemaining, decodedBytes, err = c.chunk.checkPages(entryBytes)
	if err != nil && c.chunk.omittedBytes() > 0 {
		rest := make([]byte, c.chunk.omittedBytes())
		if n, _ := r.in.ReadAt(rest, offset+size); n == len(rest) { // Otherwise keep the first error.
			c.chunk.data = append(c.chunk.data, rest...)
			c.chunkRemaining, decodedBytes, err = c.chunk.checkPages(entryBytes)
		}
	}
	if err != nil {
		return 0, err
	}
	if err := c.chunk.rewriteDeltas(c.leaf, r.checkMemory); err != nil {
		return 0, err
	}
	patched := &r.file.Metadata().RowGroups[r.group].Columns[c.leaf.Index()].MetaData
	patched.TotalCompressedSize = int64(len(c.chunk.data)) // Repairs may have enlarged the chunk.
	// A list column has one value per element, and one for each empty list.
	if isList := c.leaf.MaxRepetitionLevel() > 0; c.chunkRemaining != r.groupRemaining && !(isList && c.chunkRemaining > r.groupRemaining) {
		return 0, fmt.Errorf("corrupt Parquet file: the row group has %d rows, but the column has %d values", r.groupRemaining, c.chunkRemaining)
	}
	column, ok := r.file.RowGroups()[r.group].ColumnChunks()[c.leaf.Index()].(*parquet.FileColumnChunk)
	if !ok {
		return 0, errors.New("the column is not in the file")
	}
	c.release()
	c.pages = column.PagesFrom(&c.chunk)
	c.clearRetained()
	return decodedBytes, nil
}

// listBytes is the approximate memory of a short entry in columnReader.lists.
const listBytes = 48

// maxRetained limits the lists or strings that a column retains for repeated values, in addition to the entries of its
// dictionary.
const maxRetained = 1 << 16

// clearRetained drops the retained lists or strings, and the cached words that index them.
func (c *columnReader) clearRetained() {
	if c.lists != nil || c.strings != nil {
		c.lists = c.lists[:0]
		c.strings = c.strings[:0]
		c.cache = tabular.Cache{}
		clear(c.known)
	}
}

// release returns the memory of the current page to the library.
func (c *columnReader) release() {
	if c.page != nil {
		parquet.Release(c.page)
	}
	c.page = nil
	c.pageRemaining = 0
	c.entries = nil
	c.packedNumbers = nil
	c.valueReader = nil
}

// readWords decodes the next rows into c.words and lists invalid values in c.invalid. An error means that the file is
// corrupt after the first c.done rows.
func (c *columnReader) readWords(rows int) (err error) {
	defer recoverCorruption(&err)
	if c.elements != nil {
		return c.readLists(rows)
	}
	if len(c.strings) > maxRetained || len(c.lists) > maxRetained+len(c.known) {
		c.clearRetained()
	}
	c.words = sparse.Resize(c.words, rows*c.width)
	c.invalid = c.invalid[:0]
	c.done = 0
	if c.constant != nil {
		c.readConstant(rows)
	}
	for c.done < rows {
		for c.pageRemaining == 0 {
			if err := c.nextPage(); err != nil {
				return err
			}
		}
		if c.entries == nil && c.cache.Keys == nil {
			c.cache = tabular.NewCache(c.width)
		}
		n := min(c.pageRemaining, rows-c.done)
		words := c.words[c.done*c.width : (c.done+n)*c.width]
		switch {
		case c.entries != nil:
			c.readEntries(words, c.entries[:n])
			c.entries = c.entries[n:]
		case c.packedNumbers != nil:
			c.readNumbers(words, n)
		default:
			if err := c.readOthers(words, n); err != nil {
				return err
			}
		}
		c.pageRemaining -= n
		c.done += n
	}
	return nil
}

// reject marks the value at an offset from c.done as invalid.
func (c *columnReader) reject(index int, err error) {
	c.invalid = append(c.invalid, invalidValue{c.done + index, err})
	clear(c.words[(c.done+index)*c.width:][:c.width])
}

// readPage makes the next page the current one.
func (c *columnReader) readPage() error {
	c.release()
	page, err := c.pages.ReadPage()
	if err != nil {
		return fmt.Errorf("the file is damaged: %w", err)
	}
	c.page, c.pageRemaining = page, int(page.NumValues())
	c.chunkRemaining -= page.NumValues()
	return nil
}

// nextPage is readPage, and selects the form in which readWords decodes the page.
func (c *columnReader) nextPage() error {
	if err := c.readPage(); err != nil {
		return err
	}
	page := c.page
	switch dictionary := page.Dictionary(); {
	case dictionary != nil:
		c.useDictionary(dictionary)
		data := page.Data()
		c.entries = data.Int32()
		if page.NumNulls() > 0 {
			c.entries = withNulls(c.entries, page.DefinitionLevels(), byte(c.leaf.MaxDefinitionLevel()), int32(dictionary.Len()))
		}
	case page.NumNulls() == 0 && numberBytes(c.leaf.Type().Kind()) > 0:
		data := page.Data()
		c.packedNumbers, _ = data.Data()
	default:
		c.valueReader = page.Values()
	}
	return nil
}

// useDictionary allocates words for the entries of a dictionary, plus a final entry for null.
func (c *columnReader) useDictionary(dictionary parquet.Dictionary) {
	if c.dictionary == dictionary {
		return
	}
	c.dictionary = dictionary
	c.dictionaryWords = sparse.Resize(c.dictionaryWords, (dictionary.Len()+1)*c.width)
	c.known = sparse.Resize(c.known, dictionary.Len()+1)
	clear(c.known)
}

// withNulls expands entries to one per definition level, inserting missing for each null.
func withNulls(entries []int32, levels []byte, presentLevel byte, missing int32) []int32 {
	all := make([]int32, len(levels))
	for i, level := range levels {
		all[i] = missing
		if level == presentLevel {
			all[i], entries = entries[0], entries[1:]
		}
	}
	return all
}

// readEntries decodes dictionary indexes, converting each entry on first use.
func (c *columnReader) readEntries(words []uint64, entries []int32) {
	var v parquet.Value // v escapes, so declaring it per entry would allocate each time.
	for i, entry := range entries {
		if !c.known[entry] {
			v = parquet.Value{}
			if int(entry) < c.dictionary.Len() {
				v = c.dictionary.Index(entry)
			}
			if err := c.convert(&v, c.dictionaryWords[int(entry)*c.width:][:c.width]); err != nil {
				c.reject(i, err)
				continue
			}
			c.known[entry] = true
		}
	}
	if c.width == 1 {
		for i, entry := range entries {
			words[i] = c.dictionaryWords[entry]
		}
		return
	}
	for i, entry := range entries {
		copy(words[i*c.width:(i+1)*c.width], c.dictionaryWords[int(entry)*c.width:])
	}
}

// numberBytes returns the stored size of a numeric kind, or 0 for other kinds.
func numberBytes(kind parquet.Kind) int {
	switch kind {
	case parquet.Int32, parquet.Float:
		return 4
	case parquet.Int64, parquet.Double:
		return 8
	}
	return 0
}

// readNumbers decodes rows of a page of packed numbers.
func (c *columnReader) readNumbers(words []uint64, rows int) {
	kind := c.leaf.Type().Kind()
	size := numberBytes(kind)
	data := c.packedNumbers[:rows*size]
	c.packedNumbers = c.packedNumbers[rows*size:]
	if c.isFeature && c.isPlain() && !c.layout.Markers.HasNumbers() {
		for index := 0; index < rows; index++ {
			read, err := plainFeatures(words[index:], data[index*size:], kind, c.isUnsigned())
			index += read
			if err != nil && !c.isAllowedMissing(words[index]) {
				c.reject(index, err)
			}
		}
		return
	}
	numbers := c.bits[:rows]
	if size == 4 {
		for i := range numbers {
			numbers[i] = uint64(binary.LittleEndian.Uint32(data[4*i:]))
		}
	} else {
		for i := range numbers {
			numbers[i] = binary.LittleEndian.Uint64(data[8*i:])
		}
	}
	seen := c.cache.Keys
	var cachedWords *[tabular.CacheSlots]uint64 // the cache's words, in the common case of one word per value
	if c.width == 1 {
		cachedWords = (*[tabular.CacheSlots]uint64)(c.cache.Words)
	}
	for i, number := range numbers {
		if entry := tabular.SlotOf(number); cachedWords != nil && seen[entry] == number {
			words[i] = cachedWords[entry]
			continue
		}
		known, ok := c.cache.Find(number, nil)
		if !ok {
			v := numberValue(kind, number)
			if err := c.convert(&v, known); err != nil {
				c.cache.Invalidate(number)
				c.reject(i, err)
				continue
			}
			c.cache.Store(number, nil)
		}
		copy(words[i*c.width:(i+1)*c.width], known)
	}
}

// plainFeatures is the fast path of columnReader.number for numbers without a logical type other than integer. It stops
// at the first invalid value and returns its index.
func plainFeatures(words []uint64, data []byte, kind parquet.Kind, unsigned bool) (read int, err error) {
	for i := range words {
		var x float32
		switch kind {
		case parquet.Int32:
			v := binary.LittleEndian.Uint32(data[4*i:])
			if unsigned {
				x = float32(v)
			} else {
				x = float32(int32(v))
			}
		case parquet.Int64:
			v := binary.LittleEndian.Uint64(data[8*i:])
			if unsigned {
				x = float32(v)
			} else {
				x = float32(int64(v))
			}
		case parquet.Float:
			x, err = tabular.Finite(float64(math.Float32frombits(binary.LittleEndian.Uint32(data[4*i:]))))
		default:
			x, err = tabular.Finite(math.Float64frombits(binary.LittleEndian.Uint64(data[8*i:])))
		}
		words[i] = uint64(math.Float32bits(x))
		if err != nil {
			return i, err
		}
	}
	return len(words), nil
}

// isAllowedMissing reports whether word is a missing number in an optional column.
func (c *columnReader) isAllowedMissing(word uint64) bool {
	return c.isOptional && math.IsNaN(float64(math.Float32frombits(uint32(word))))
}

// readOthers decodes rows of a page that has strings, nulls or an uncommon type.
func (c *columnReader) readOthers(words []uint64, rows int) error {
	c.values = sparse.Resize(c.values, rows)
	for read := 0; read < rows; {
		n, end := c.valueReader.ReadValues(c.values[:rows-read])
		for i := range c.values[:n] {
			if err := c.convertCached(&c.values[i], words[read*c.width:(read+1)*c.width]); err != nil {
				c.reject(read, err)
			}
			read++
		}
		if end != nil && read < rows { // The last values are returned together with io.EOF.
			return fmt.Errorf("the file is damaged: %w", end)
		}
	}
	return nil
}

// convertCached is convert with a cache.
func (c *columnReader) convertCached(v *parquet.Value, words []uint64) error {
	number, text, cacheable := cacheKey(v)
	if !cacheable {
		return c.convert(v, words)
	}
	known, ok := c.cache.Find(number, text)
	if !ok {
		if err := c.convert(v, known); err != nil {
			c.cache.Invalidate(number)
			return err
		}
		c.cache.Store(number, text)
	}
	copy(words, known)
	return nil
}

// readConstant fills the words of the next rows of a constant column.
func (c *columnReader) readConstant(rows int) {
	var value parquet.Value
	if c.constant.Value != "" {
		value = parquet.ByteArrayValue([]byte(c.constant.Value))
	}
	if c.isFeature && c.constant.Storage == tabular.StoreBoolean && !value.IsNull() {
		value = parquet.BooleanValue(c.constant.Value == "true")
	}
	err := c.convert(&value, c.words[:c.width])
	for row := range rows {
		copy(c.words[row*c.width:], c.words[:c.width])
		if err != nil {
			c.reject(row, err)
		}
	}
	c.done = rows
}
