package parquet

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"runtime/debug"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weir-ml/weir/dataloader/internal/lz4page"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// Magic is the signature at the start and the end of a Parquet file.
const Magic = "PAR1"

// maxFooterBytes limits the size of the metadata. The library trusts the sizes that a file declares and allocates memory
// for them, so this package checks every size against the available bytes first.
const maxFooterBytes = 64 << 20

// maxGroupBytes returns the memory limit for a row group: three quarters of GOMEMLIMIT if that is set, so that a large
// group causes an error rather than an OOM kill.
func maxGroupBytes() int64 {
	if limit := debug.SetMemoryLimit(-1); limit < math.MaxInt64 { // A negative argument only queries the limit.
		return limit / 4 * 3
	}
	return tabular.MaxLoadedBytes
}

// openFooter reads the footer, which describes all columns and row groups. storedMetadata is the metadata as written,
// whereas in the metadata of the returned file, a chunk's size changes when the chunk is repaired.
func openFooter(in tabular.Input) (file *parquet.File, storedMetadata *format.FileMetaData, err error) {
	defer recoverCorruption(&err)
	size := in.Size()
	tail := make([]byte, 8) // footer length and magic number
	if size < int64(len(Magic)+len(tail)) {
		return nil, nil, fmt.Errorf("the file is too short for a Parquet file (%d bytes)", size)
	}
	if _, err := in.ReadAt(tail, size-int64(len(tail))); err != nil {
		return nil, nil, err
	}
	if magic := string(tail[4:]); magic != Magic {
		return nil, nil, fmt.Errorf("not a Parquet file, or truncated: the last bytes are %q instead of %q", magic, Magic)
	}
	length := int64(binary.LittleEndian.Uint32(tail))
	if length > min(maxFooterBytes, size-int64(len(Magic)+len(tail))) {
		return nil, nil, fmt.Errorf("invalid Parquet footer: its size of %d bytes exceeds the file size or the limit of %d MiB", length, maxFooterBytes>>20)
	}
	footer := make([]byte, length)
	if _, err := in.ReadAt(footer, size-int64(len(tail))-length); err != nil {
		return nil, nil, err
	}
	var metadata format.FileMetaData
	if _, err := decodeThrift(footer, &metadata); err != nil {
		return nil, nil, fmt.Errorf("the footer is damaged: %w", err)
	}
	if n := len(metadata.Schema); n > 4*tabular.MaxColumns { // The schema also lists the groups of nested columns.
		return nil, nil, fmt.Errorf("too many columns and column groups: got %d, the limit is %d", n, 4*tabular.MaxColumns)
	}
	file, err = parquet.OpenFile(in, size, parquet.SkipPageIndex(true), parquet.SkipBloomFilters(true), parquet.FileCompressionCodecs(new(lz4page.Codec)))
	return file, &metadata, err
}

// recoverCorruption converts a panic, which the library can raise on a corrupt file, to an error. It must be deferred.
func recoverCorruption(err *error) {
	if reason := recover(); reason != nil {
		*err = fmt.Errorf("the file is damaged: %v", reason)
	}
}

// chunk holds the raw bytes of a column chunk: one column of one row group.
type chunk struct {
	offset int64 // offset in the file
	data   []byte
	// encodings has the encoding of each data page. checkPages sets it.
	encodings []format.Encoding
}

// ReadAt implements io.ReaderAt. offset is relative to the file, not to the chunk.
func (c *chunk) ReadAt(p []byte, offset int64) (int, error) {
	if offset < c.offset || offset-c.offset > int64(len(c.data)) {
		return 0, errors.New("corrupt Parquet file: a page starts outside its column chunk")
	}
	n := copy(p, c.data[offset-c.offset:])
	if n < len(p) {
		return n, errors.New("corrupt Parquet file: a page extends past the end of its column chunk")
	}
	return n, nil
}

// chunkRange returns the offset and size of a column chunk, after checking that it is inside the file.
func chunkRange(column *format.ColumnMetaData, fileBytes int64) (offset, size int64, err error) {
	offset, size = column.DataPageOffset, column.TotalCompressedSize
	offset = cmp.Or(column.DictionaryPageOffset, offset)
	if offset < 0 || size < 0 || offset > fileBytes || size > fileBytes-offset {
		return 0, 0, fmt.Errorf("corrupt Parquet file: the column's byte range %d to %d is outside the file (%d bytes)", offset, offset+size, fileBytes)
	}
	return offset, size, nil
}

// checkPages validates the headers of all pages in the chunk and fixes empty pages. It returns the number of values,
// and the memory needed to decode the dictionary and the largest page. entryBytes is the caller's overhead per
// dictionary entry.
func (c *chunk) checkPages(entryBytes int64) (values, decodedBytes int64, err error) {
	const valueBytes = 8 // minimum decoded size, however well the page compresses
	var maxPageBytes, dictionaryBytes int64
	var empty []emptyPage
	c.encodings = c.encodings[:0]
	for rest := c.data; len(rest) > 0; {
		var header format.PageHeader
		n, err := decodeThrift(rest, &header)
		if err != nil {
			return 0, 0, fmt.Errorf("corrupt Parquet page header: %w", err)
		}
		if isEmpty(&header) || hasNoEntries(&header) {
			empty = append(empty, emptyPage{len(c.data) - len(rest), n, header})
		}
		rest = rest[n:]
		if header.CompressedPageSize < 0 || int(header.CompressedPageSize) > len(rest) || header.UncompressedPageSize < 0 {
			return 0, 0, fmt.Errorf("corrupt Parquet file: a page of %d bytes exceeds the remaining %d bytes of its column chunk",
				header.CompressedPageSize, len(rest))
		}
		rest = rest[header.CompressedPageSize:]
		count := int64(0)
		switch {
		case header.DictionaryPageHeader.Valid:
			if header.DictionaryPageHeader.V.NumValues > header.UncompressedPageSize { // Each value takes at least one byte.
				return 0, 0, fmt.Errorf("corrupt Parquet file: a dictionary page of %d bytes is too small for its %d declared values",
					header.UncompressedPageSize, header.DictionaryPageHeader.V.NumValues)
			}
			dictionaryBytes += int64(header.UncompressedPageSize) + (valueBytes+entryBytes)*int64(header.DictionaryPageHeader.V.NumValues)
			continue
		case header.DataPageHeader.Valid:
			count = int64(header.DataPageHeader.V.NumValues)
			c.encodings = append(c.encodings, header.DataPageHeader.V.Encoding)
		case header.DataPageHeaderV2.Valid:
			count = int64(header.DataPageHeaderV2.V.NumValues)
			c.encodings = append(c.encodings, header.DataPageHeaderV2.V.Encoding)
		}
		if count < 0 {
			return 0, 0, fmt.Errorf("corrupt Parquet file: a page declares a negative number of values (%d)", count)
		}
		values += count
		maxPageBytes = max(maxPageBytes, int64(header.UncompressedPageSize)+valueBytes*count)
	}
	return values, maxPageBytes + dictionaryBytes, c.fixEmptyPages(empty)
}

// decodeThrift decodes the struct at the start of b into target and returns its encoded length.
func decodeThrift(b []byte, target any) (length int, err error) {
	defer recoverCorruption(&err)
	if length, err = thriftLength(b, thriftStruct, 0); err != nil {
		return 0, err
	}
	protocol := new(thrift.CompactProtocol)
	return length, thrift.NewDecoder(protocol.NewReaderFromBytes(b[:length])).Decode(target)
}

// Type codes of the Thrift compact protocol, in which Parquet encodes its metadata.
const (
	thriftTrue   = 1
	thriftFalse  = 2
	thriftByte   = 3
	thriftInt16  = 4
	thriftInt32  = 5
	thriftInt64  = 6
	thriftDouble = 7
	thriftBinary = 8
	thriftList   = 9
	thriftSet    = 10
	thriftMap    = 11
	thriftStruct = 12

	maxThriftDepth = 32
)

var errThrift = errors.New("a length field exceeds the remaining bytes")

// thriftLength returns the encoded length of the value at the start of b. It fails if a declared length or element
// count exceeds the remaining bytes, so that the Thrift decoder cannot be made to allocate much more than the input.
func thriftLength(b []byte, kind byte, depth int) (int, error) {
	if depth > maxThriftDepth {
		return 0, fmt.Errorf("more than %d levels of nesting", maxThriftDepth)
	}
	fixedSizes := map[byte]int{thriftTrue: 1, thriftFalse: 1, thriftByte: 1, thriftDouble: 8}
	switch kind {
	case thriftInt16, thriftInt32, thriftInt64:
		_, n := binary.Uvarint(b)
		if n <= 0 {
			return 0, errThrift
		}
		return n, nil
	case thriftBinary:
		size, n := binary.Uvarint(b)
		if n <= 0 || size > uint64(len(b)-n) {
			return 0, errThrift
		}
		return n + int(size), nil
	case thriftList, thriftSet:
		return thriftListLength(b, depth)
	case thriftStruct:
		return thriftStructLength(b, depth)
	}
	n, known := fixedSizes[kind]
	if !known || n > len(b) {
		return 0, errThrift // Parquet metadata contains no maps.
	}
	return n, nil
}

func thriftListLength(b []byte, depth int) (int, error) {
	if len(b) == 0 {
		return 0, errThrift
	}
	pos, size, kind := 1, uint64(b[0]>>4), b[0]&0xf
	if size == 0xf {
		var n int
		if size, n = binary.Uvarint(b[1:]); n <= 0 {
			return 0, errThrift
		}
		pos += n
	}
	if size > uint64(len(b)-pos) {
		return 0, errThrift
	}
	for range size {
		n, err := thriftLength(b[pos:], kind, depth+1)
		if err != nil {
			return 0, err
		}
		pos += n
	}
	return pos, nil
}

func thriftStructLength(b []byte, depth int) (int, error) {
	for pos := 0; pos < len(b); {
		head := b[pos]
		pos++
		if head == 0 { // stop field
			return pos, nil
		}
		if head>>4 == 0 { // long form: the field id follows
			_, n := binary.Uvarint(b[pos:])
			if n <= 0 {
				return 0, errThrift
			}
			pos += n
		}
		kind := head & 0xf
		if kind == thriftTrue || kind == thriftFalse {
			continue // A boolean's value is in its type code.
		}
		n, err := thriftLength(b[pos:], kind, depth+1)
		if err != nil {
			return 0, err
		}
		pos += n
	}
	return 0, errThrift
}
