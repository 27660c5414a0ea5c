package parquet

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weir-ml/weir/dataloader/internal/lz4page"
)

// This file rewrites, in memory, the parts of valid or common Parquet files that parquet-go v0.32 cannot read.

// keyValueLists are the paths of Thrift field ids from FileMetaData to the lists of KeyValue: one for the file, and
// one for each column chunk.
var keyValueLists = [][]int{{5}, {4, 1, 3, 8}}

// addMissingValues gives an empty value to each key without one, which the format allows. b is a struct that
// thriftLength has validated, and path leads from it to a list of KeyValue.
func addMissingValues(b []byte, path []int) (fixed []byte) {
	for id := 0; ; {
		head, n := b[0], 1
		if head == 0 {
			if len(path) == 0 && id == 1 {
				fixed = append(fixed, 1<<4|thriftBinary, 0) // the next field, with a length of 0
			}
			return append(fixed, 0)
		}
		if id += int(head >> 4); head>>4 == 0 {
			fieldID, size := binary.Varint(b[1:])
			id, n = int(fieldID), n+size
		}
		kind, size := head&0xf, 0
		if kind != thriftTrue && kind != thriftFalse {
			size, _ = thriftLength(b[n:], kind, 0)
		}
		value := b[n : n+size]
		fixed, b = append(fixed, b[:n]...), b[n+size:]
		switch isOnPath := len(path) > 0 && id == path[0]; {
		case isOnPath && kind == thriftStruct:
			value = addMissingValues(value, path[1:])
		case isOnPath && kind == thriftList && value[0]&0xf == thriftStruct:
			start := 1
			if value[0]>>4 == 0xf {
				_, size := binary.Uvarint(value[1:])
				start += size
			}
			for fixed, value = append(fixed, value[:start]...), value[start:]; len(value) > 0; {
				size, _ := thriftLength(value, thriftStruct, 0)
				fixed, value = append(fixed, addMissingValues(value[:size], path[1:])...), value[size:]
			}
		}
		fixed = append(fixed, value...)
	}
}

// decodeFooter returns the metadata of a file, and a replacement footer if the library needs one. The replacement marks
// LZ4 chunks as uncompressed, because chunk.inflate decompresses them.
func decodeFooter(footer []byte) (metadata *format.FileMetaData, replacement []byte, err error) {
	metadata = new(format.FileMetaData)
	_, err = decodeThrift(footer, metadata)
	if missing := (*thrift.MissingField)(nil); errors.As(err, &missing) {
		for _, path := range keyValueLists {
			footer = addMissingValues(footer, path)
		}
		metadata, replacement = new(format.FileMetaData), footer
		_, err = decodeThrift(footer, metadata)
	}
	if err != nil {
		return nil, nil, err
	}
	patched, changed := *metadata, false
	patched.RowGroups = slices.Clone(patched.RowGroups)
	for i := range patched.RowGroups {
		group := &patched.RowGroups[i]
		if !slices.ContainsFunc(group.Columns, func(c format.ColumnChunk) bool { return isLZ4(c.MetaData.Codec) }) {
			continue
		}
		group.Columns, changed = slices.Clone(group.Columns), true
		for j := range group.Columns {
			if codec := &group.Columns[j].MetaData.Codec; isLZ4(*codec) {
				*codec = format.Uncompressed
			}
		}
	}
	if changed {
		replacement, err = thrift.Marshal(new(thrift.CompactProtocol), &patched)
	}
	return metadata, replacement, err
}

func isLZ4(codec format.CompressionCodec) bool { return codec == format.Lz4Raw || codec == format.Lz4 }

// patchedFile is a file whose content from offset on is replaced by end.
type patchedFile struct {
	file   io.ReaderAt
	offset int64
	end    []byte
}

func (f patchedFile) ReadAt(p []byte, offset int64) (int, error) {
	n := int(min(max(f.offset-offset, 0), int64(len(p))))
	if n > 0 {
		if read, err := f.file.ReadAt(p[:n], offset); read < n || n == len(p) {
			return read, err
		}
	}
	more, err := bytes.NewReader(f.end).ReadAt(p[n:], offset+int64(n)-f.offset)
	return n + more, err
}

// omittedBytes returns the size of the dictionary page header if the chunk's last page is short by exactly that much,
// or else 0. parquet-mr before 1.2.9 excluded that header from the chunk size (PARQUET-816).
func (c *chunk) omittedBytes() int {
	omitted, pos := 0, 0
	for pos < len(c.data) {
		var header format.PageHeader
		n, err := decodeThrift(c.data[pos:], &header)
		if err != nil || header.CompressedPageSize < 0 {
			return 0
		}
		if pos == 0 && header.DictionaryPageHeader.Valid {
			omitted = n
		}
		pos += n + int(header.CompressedPageSize)
	}
	if pos-len(c.data) != omitted {
		return 0
	}
	return omitted
}

// inflate decompresses all pages of an LZ4 chunk that checkPages has accepted.
func (c *chunk) inflate(framed bool, checkMemory func(needed int64) error) error {
	var decompressed []byte
	for rest := c.data; len(rest) > 0; {
		var header format.PageHeader
		n, err := decodeThrift(rest, &header)
		if err != nil {
			return err
		}
		page, levelBytes := rest[n:n+int(header.CompressedPageSize)], 0
		rest = rest[n+len(page):]
		if err := checkMemory(int64(len(c.data)+len(decompressed)) + int64(header.UncompressedPageSize)); err != nil {
			return err
		}
		if header.CRC != 0 && uint32(header.CRC) != crc32.ChecksumIEEE(page) {
			return errors.New("a page is damaged: its checksum does not match")
		}
		v2 := header.DataPageHeaderV2
		if v2.Valid { // The levels of a version 2 page are never compressed.
			if levelBytes = int(v2.V.RepetitionLevelsByteLength) + int(v2.V.DefinitionLevelsByteLength); levelBytes < 0 || levelBytes > len(page) {
				return fmt.Errorf("corrupt Parquet file: a page of %d bytes declares %d bytes of repetition and definition levels", len(page), levelBytes)
			}
		}
		values := page[levelBytes:]
		if !v2.Valid || !v2.V.IsCompressed.Valid || v2.V.IsCompressed.V {
			if values, err = lz4page.Decode(values, int(header.UncompressedPageSize)-levelBytes, framed); err != nil {
				return err
			}
		}
		header.CRC, header.CompressedPageSize = 0, int32(levelBytes+len(values))
		encoded, err := thrift.Marshal(new(thrift.CompactProtocol), &header)
		if err != nil {
			return err
		}
		decompressed = append(append(append(decompressed, encoded...), page[:levelBytes]...), values...)
	}
	c.data = decompressed
	return nil
}

// emptyPage is a version 2 data page in which all values are null.
type emptyPage struct {
	offset int // offset of the page header in the chunk
	length int // size of the page header
	header format.PageHeader
}

// isEmpty reports whether a page has no data after its levels but is marked as compressed. Some writers produce such
// pages, and the library fails trying to decompress them (parquet-go v0.32, Column.decodeDataPageV2).
func isEmpty(header *format.PageHeader) bool {
	page := header.DataPageHeaderV2
	return page.Valid && (!page.V.IsCompressed.Valid || page.V.IsCompressed.V) && page.V.NumNulls == page.V.NumValues &&
		int64(header.CompressedPageSize) == int64(page.V.DefinitionLevelsByteLength)+int64(page.V.RepetitionLevelsByteLength)
}

// fixEmptyPages rewrites the headers of empty pages to mark them as uncompressed.
func (c *chunk) fixEmptyPages(pages []emptyPage) error {
	if len(pages) == 0 {
		return nil
	}
	var fixed bytes.Buffer
	from := 0
	for _, page := range pages {
		fixed.Write(c.data[from:page.offset])
		from = page.offset + page.length
		v2 := &page.header.DataPageHeaderV2.V
		v2.IsCompressed, v2.Encoding, v2.Statistics = thrift.New(false), format.Plain, format.Statistics{}
		header, err := thrift.Marshal(new(thrift.CompactProtocol), &page.header)
		if err != nil {
			return err
		}
		fixed.Write(header)
	}
	fixed.Write(c.data[from:])
	c.data = fixed.Bytes()
	return nil
}
