package parquet

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math/bits"
	"slices"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
)

// bytesPerDelta is the memory that decodeInt32Deltas needs for a value.
const bytesPerDelta = 12

// rewriteDeltas converts the pages with delta-encoded 32-bit integers to the plain encoding, in a chunk that checkPages has
// accepted. parquet-go v0.34 misreads some of them without an error; see decodeInt32Deltas.
func (c *chunk) rewriteDeltas(leaf *parquet.Column, checkMemory func(needed int64) error) error {
	if leaf.Type().Kind() != parquet.Int32 || !slices.Contains(c.encodings, format.DeltaBinaryPacked) {
		return nil
	}
	var fixed []byte
	for rest := c.data; len(rest) > 0; {
		var header format.PageHeader
		n, err := decodeThrift(rest, &header)
		if err != nil {
			return err
		}
		whole := rest[:n+int(header.CompressedPageSize)]
		page := whole[n:]
		v1 := &header.DataPageHeader.V
		v2 := &header.DataPageHeaderV2.V
		rest = rest[len(whole):]
		codec, start, count := leaf.Compression(), 0, 0
		switch {
		case header.Type == format.DataPage && v1.Encoding == format.DeltaBinaryPacked:
			v1.Encoding, count = format.Plain, int(v1.NumValues)
		case header.Type == format.DataPageV2 && v2.Encoding == format.DeltaBinaryPacked:
			v2.Encoding, count = format.Plain, int(v2.NumValues)
			start = int(v2.RepetitionLevelsByteLength) + int(v2.DefinitionLevelsByteLength) // These are never compressed.
			if v2.IsCompressed.Valid && !v2.IsCompressed.V {
				codec = &parquet.Uncompressed
			}
		default:
			fixed = append(fixed, whole...)
			continue
		}
		if err := checkMemory(int64(len(c.data)+len(fixed)+count*bytesPerDelta) + int64(header.UncompressedPageSize)); err != nil {
			return err
		}
		if header.CRC != 0 && uint32(header.CRC) != crc32.ChecksumIEEE(page) {
			return errors.New("a page is damaged: its checksum does not match")
		}
		if start < 0 || start > len(page) {
			return errors.New("corrupt Parquet file: the levels of a page exceed its size")
		}
		content, err := codec.Decode(nil, page[start:])
		if err != nil {
			return err
		}
		encoded := content
		if header.Type == format.DataPage {
			encoded = skipLevels(encoded, v1.RepetitionLevelEncoding, leaf.MaxRepetitionLevel(), count)
			encoded = skipLevels(encoded, v1.DefinitionLevelEncoding, leaf.MaxDefinitionLevel(), count)
		}
		values, err := decodeInt32Deltas(encoded, count)
		if err != nil {
			return err
		}
		content = append(content[:len(content)-len(encoded)], values...)
		compressed, err := codec.Encode(nil, content)
		if err != nil {
			return err
		}
		header.CRC = 0
		header.UncompressedPageSize = int32(start + len(content))
		header.CompressedPageSize = int32(start + len(compressed))
		newHeader, err := thrift.Marshal(new(thrift.CompactProtocol), &header)
		if err != nil {
			return err
		}
		fixed = append(append(append(fixed, newHeader...), page[:start]...), compressed...)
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

// decodeInt32Deltas converts delta-encoded 32-bit integers. DuckDB computes their differences in 64 bits, so it may pack
// them in more than 32 bits, which the library's 32-bit decoder does not notice. Decoding in 64 bits and keeping the
// lower half is also correct for writers whose differences wrap around, as the format specifies.
func decodeInt32Deltas(encoded []byte, limit int) ([]byte, error) {
	if len(encoded) == 0 { // All values are null.
		return nil, nil
	}
	var count uint64
	header := encoded
	for range 3 { // The number of values follows the sizes of the blocks.
		var n int
		count, n = binary.Uvarint(header)
		if n <= 0 {
			return nil, errors.New("corrupt Parquet file: a page of integers is truncated")
		}
		header = header[n:]
	}
	if count > uint64(limit) {
		return nil, errors.New("corrupt Parquet file: a page of integers has more values than its header declares")
	}
	values, err := parquet.DeltaBinaryPacked.DecodeInt64(nil, encoded)
	if err != nil {
		return nil, err
	}
	plain := make([]byte, 0, 4*len(values))
	for _, value := range values {
		plain = binary.LittleEndian.AppendUint32(plain, uint32(value))
	}
	return plain, nil
}
