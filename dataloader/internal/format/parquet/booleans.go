package parquet

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math/bits"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
)

var errBooleans = errors.New("corrupt Parquet file: a page of booleans is truncated")

// unpackBooleans rewrites the run-length encoded pages of a boolean chunk, which checkPages has accepted, in the plain
// encoding. The library returns wrong values for them without an error (parquet-go v0.32, rle.decodeBits).
func (c *chunk) unpackBooleans(leaf *parquet.Column, compression format.CompressionCodec, checkMemory func(needed int64) error) error {
	var fixed []byte
	for rest := c.data; len(rest) > 0; {
		var header format.PageHeader
		n, err := decodeThrift(rest, &header)
		if err != nil {
			return err
		}
		whole := rest[:n+int(header.CompressedPageSize)]
		page, v1, v2 := whole[n:], &header.DataPageHeader.V, &header.DataPageHeaderV2.V
		rest = rest[len(whole):]
		codec, start, count := parquet.LookupCompressionCodec(compression), 0, 0
		switch {
		case header.Type == format.DataPage && v1.Encoding == format.RLE:
			v1.Encoding, count = format.Plain, int(v1.NumValues)
		case header.Type == format.DataPageV2 && v2.Encoding == format.RLE:
			v2.Encoding, count = format.Plain, int(v2.NumValues)
			start = int(v2.RepetitionLevelsByteLength) + int(v2.DefinitionLevelsByteLength) // These are never compressed.
			if v2.IsCompressed.Valid && !v2.IsCompressed.V {
				codec = &parquet.Uncompressed
			}
		default:
			fixed = append(fixed, whole...)
			continue
		}
		if err := checkMemory(int64(len(c.data)+len(fixed)+count/8) + int64(header.UncompressedPageSize)); err != nil {
			return err
		}
		if header.CRC != 0 && uint32(header.CRC) != crc32.ChecksumIEEE(page) {
			return errors.New("a page is damaged: its checksum does not match")
		}
		if start < 0 || start > len(page) {
			return errBooleans
		}
		content, err := codec.Decode(nil, page[start:])
		if err != nil {
			return err
		}
		runs := content
		if header.Type == format.DataPage {
			runs = skipLevels(runs, v1.RepetitionLevelEncoding, leaf.MaxRepetitionLevel(), count)
			runs = skipLevels(runs, v1.DefinitionLevelEncoding, leaf.MaxDefinitionLevel(), count)
		}
		values, err := decodeBooleans(runs, count)
		if err != nil {
			return err
		}
		content = append(content[:len(content)-len(runs)], values...)
		compressed, err := codec.Encode(nil, content)
		if err != nil {
			return err
		}
		header.CRC, header.UncompressedPageSize, header.CompressedPageSize = 0, int32(start+len(content)), int32(start+len(compressed))
		encoded, err := thrift.Marshal(new(thrift.CompactProtocol), &header)
		if err != nil {
			return err
		}
		fixed = append(append(append(fixed, encoded...), page[:start]...), compressed...)
	}
	c.data = fixed
	return nil
}

// skipLevels returns what follows count levels in a version 1 page, or nothing if the page is too short.
func skipLevels(page []byte, encoding format.Encoding, maxLevel, count int) []byte {
	size := (uint64(count)*uint64(bits.Len(uint(maxLevel))) + 7) / 8
	if maxLevel > 0 && encoding == format.RLE && len(page) >= 4 {
		size = 4 + uint64(binary.LittleEndian.Uint32(page))
	}
	return page[min(size, uint64(len(page))):]
}

// decodeBooleans converts at most limit values from runs, which start with their size, to one bit each.
func decodeBooleans(runs []byte, limit int) (packed []byte, _ error) {
	if len(runs) < 4 || uint64(binary.LittleEndian.Uint32(runs)) > uint64(len(runs)-4) {
		return nil, errBooleans
	}
	runs = runs[4:][:binary.LittleEndian.Uint32(runs)]
	for done := 0; len(runs) > 0 && done < limit; {
		head, n := binary.Uvarint(runs)
		count, size, isPacked := head>>1, uint64(1), head&1 != 0
		if isPacked {
			count, size = 8*count, count
		}
		if n <= 0 || size > uint64(len(runs)-n) {
			return nil, errBooleans
		}
		run := runs[n:][:size]
		runs = runs[n+len(run):]
		for i := range min(count, uint64(limit-done)) {
			if done%8 == 0 {
				packed = append(packed, 0)
			}
			if isPacked && run[i/8]>>(i%8)&1 != 0 || !isPacked && run[0] != 0 {
				packed[done/8] |= 1 << (done % 8)
			}
			done++
		}
	}
	return packed, nil
}
