package parquet

import (
	"bytes"

	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
)

// This file rewrites, in memory, the parts of valid or common Parquet files that parquet-go v0.34 cannot read.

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

// emptyPage is a version 2 data page that has no entries, or only nulls.
type emptyPage struct {
	offset int // offset of the page header in the chunk
	length int // size of the page header
	header format.PageHeader
}

// isEmpty reports whether a page has no data after its levels but is marked as compressed. Some writers produce such
// pages, and the library fails trying to decompress them (parquet-go v0.34, Column.decodeDataPageV2).
func isEmpty(header *format.PageHeader) bool {
	page := header.DataPageHeaderV2
	return page.Valid && (!page.V.IsCompressed.Valid || page.V.IsCompressed.V) && page.V.NumNulls == page.V.NumValues &&
		int64(header.CompressedPageSize) == int64(page.V.DefinitionLevelsByteLength)+int64(page.V.RepetitionLevelsByteLength)
}

// hasNoEntries reports whether a version 2 page has neither values nor levels. The library panics on such a page, which
// PyArrow can write for a list column.
func hasNoEntries(header *format.PageHeader) bool {
	return header.DataPageHeaderV2.Valid && header.DataPageHeaderV2.V.NumValues == 0
}

// fixEmptyPages removes the pages without entries, and marks the others as uncompressed.
func (c *chunk) fixEmptyPages(pages []emptyPage) error {
	if len(pages) == 0 {
		return nil
	}
	var fixed bytes.Buffer
	from := 0
	for _, page := range pages {
		fixed.Write(c.data[from:page.offset])
		from = page.offset + page.length
		if hasNoEntries(&page.header) {
			from += int(page.header.CompressedPageSize)
			continue
		}
		v2 := &page.header.DataPageHeaderV2.V
		v2.IsCompressed = thrift.New(false)
		v2.Encoding = format.Plain
		v2.Statistics = format.Statistics{}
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
