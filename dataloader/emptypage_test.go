package dataloader

import (
	"bytes"
	"slices"
	"testing"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
)

// withEmptyPages rewrites a file so that its all-null pages have no data after their levels but are still marked as
// compressed, as some writers produce them. Other writers compress the empty data, which yields one byte.
func withEmptyPages(t *testing.T, content []byte) (rewritten []byte, pages int) {
	t.Helper()
	file, err := parquet.OpenFile(bytes.NewReader(content), int64(len(content)))
	if err != nil {
		t.Fatal(err)
	}
	marshal := func(v any) []byte {
		b, err := thrift.Marshal(new(thrift.CompactProtocol), v)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	metadata := file.Metadata()
	rewritten = slices.Clone(content)
	for g := range metadata.RowGroups {
		for i := range metadata.RowGroups[g].Columns {
			column := &metadata.RowGroups[g].Columns[i].MetaData
			first, size, err := chunkRange(column, int64(len(content)))
			if err != nil {
				t.Fatal(err)
			}
			var chunk []byte
			for rest := content[first : first+size]; len(rest) > 0; {
				var header format.PageHeader
				n, err := decodeThrift(rest, &header)
				if err != nil {
					t.Fatal(err)
				}
				data := rest[n:][:header.CompressedPageSize]
				rest = rest[n+len(data):]
				if v2 := &header.DataPageHeaderV2; v2.Valid && v2.V.NumNulls == v2.V.NumValues {
					data = data[:v2.V.DefinitionLevelsByteLength+v2.V.RepetitionLevelsByteLength]
					header.CompressedPageSize, header.CRC, v2.V.IsCompressed = int32(len(data)), 0, thrift.Null[bool]{}
					pages++
				}
				chunk = append(append(chunk, marshal(&header)...), data...)
			}
			if len(chunk) > int(size) {
				t.Fatalf("the chunk has grown from %d to %d bytes", size, len(chunk))
			}
			column.TotalCompressedSize = int64(copy(rewritten[first:], chunk))
		}
	}
	return withFooter(t, rewritten, metadata), pages
}

func TestPagesWithoutValues(t *testing.T) {
	type record struct {
		X    *float64
		City *string
		Y    int64
	}
	x, city := 1.5, "Oslo"
	var whole bytes.Buffer
	w := parquet.NewGenericWriter[record](&whole, parquet.DataPageVersion(2), parquet.Compression(&parquet.Snappy))
	for group := range 2 {
		rows := make([]record, 50)
		for i := range rows {
			if rows[i].Y = int64(i % 2); group == 1 {
				rows[i].X, rows[i].City = &x, &city
			}
		}
		if _, err := w.Write(rows); err != nil {
			t.Fatal(err)
		}
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	content, pages := withEmptyPages(t, whole.Bytes())
	if pages != 2 {
		t.Fatalf("%d pages have no value, want 2", pages)
	}
	d := Description{Files: []File{{Path: "a.parquet"}}, Label: "Y", Categories: []string{"City"}, Missing: map[string]string{"X": "0"}, Normalize: "none", Holdout: 0.5}
	var tables [2]*Table
	for i, content := range [][]byte{whole.Bytes(), content} {
		train, _, err := Describe(t.Context(), openBytes(content), d)
		if err != nil {
			t.Fatal(err)
		}
		if tables[i], err = Open(t.Context(), openBytes(content), train); err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Equal(tables[0].features, tables[1].features) || !slices.Equal(tables[0].keys, tables[1].keys) || len(tables[0].keys) != 2 {
		t.Errorf("got %v and %v", tables[0], tables[1])
	}
}
