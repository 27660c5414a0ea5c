package parquet_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weir-ml/weir/dataloader"
	reader "github.com/weir-ml/weir/dataloader/internal/format/parquet"
)

// withChangedFooter returns a Parquet file with modified metadata. replacer is applied to the encoded footer.
func withChangedFooter(t *testing.T, file []byte, mutate func(*format.FileMetaData), replacer *strings.Replacer) []byte {
	t.Helper()
	start := len(file) - 8 - int(binary.LittleEndian.Uint32(file[len(file)-8:]))
	var metadata format.FileMetaData
	if _, err := reader.DecodeThrift(file[start:], &metadata); err != nil {
		t.Fatal(err)
	}
	mutate(&metadata)
	encoded, err := thrift.Marshal(new(thrift.CompactProtocol), &metadata)
	if err != nil {
		t.Fatal(err)
	}
	footer := []byte(replacer.Replace(string(encoded)))
	return slices.Concat(file[:start], binary.LittleEndian.AppendUint32(footer, uint32(len(footer))), []byte(reader.Magic))
}

func TestParquetFilesThatNeedRepair(t *testing.T) {
	type row struct {
		Noise int64  `parquet:"noise"`
		Word  string `parquet:"word,dict"`
	}
	random := rand.New(rand.NewPCG(1, 2))
	var rows []row
	var want [][]string
	for range 300 {
		r := row{random.Int64(), strconv.Itoa(random.IntN(3))}
		rows, want = append(rows, r), append(want, []string{strconv.FormatInt(r.Noise, 10), r.Word})
	}
	encode := func(options ...parquet.WriterOption) []byte {
		var file bytes.Buffer
		if err := parquet.Write(&file, rows, options...); err != nil {
			t.Fatal(err)
		}
		return file.Bytes()
	}
	plain, lz4, unedited := encode(), encode(parquet.Compression(&parquet.Lz4Raw), parquet.MaxRowsPerRowGroup(200)), strings.NewReplacer()
	for name, file := range map[string][]byte{
		"LZ4 that compresses poorly": lz4,
		"LZ4 in pages of version 1":  encode(parquet.Compression(&parquet.Lz4Raw), parquet.DataPageVersion(1)),
		"deprecated name of LZ4": withChangedFooter(t, lz4, func(m *format.FileMetaData) {
			for _, group := range m.RowGroups {
				for i := range group.Columns {
					group.Columns[i].MetaData.Codec = format.Lz4
				}
			}
		}, unedited),
		"keys without values": withChangedFooter(t, plain, func(m *format.FileMetaData) {
			m.KeyValueMetadata = []format.KeyValue{{Key: "a", Value: "b"}, {Key: "bare", Value: "X"}}
			m.RowGroups[0].Columns[1].MetaData.KeyValueMetadata = m.KeyValueMetadata
		}, strings.NewReplacer("bare\x18\x01X", "bare")),
		"size without the dictionary's header": withChangedFooter(t, plain, func(m *format.FileMetaData) {
			column := &m.RowGroups[0].Columns[1].MetaData
			length, err := reader.DecodeThrift(plain[column.DictionaryPageOffset:], new(format.PageHeader))
			if err != nil {
				t.Fatal(err)
			}
			column.TotalCompressedSize -= int64(length)
			column.DataPageOffset, column.DictionaryPageOffset = column.DictionaryPageOffset, 0
		}, unedited),
	} {
		t.Run(name, func(t *testing.T) {
			var got [][]string
			s := dataloader.Source{Files: []dataloader.File{{Path: "a.parquet"}}}
			err := s.Read(t.Context(), openBytes(file), []string{"noise", "word"}, func(fields []string, _ *dataloader.Place) error {
				got = append(got, slices.Clone(fields))
				return nil
			})
			if err != nil || !slices.EqualFunc(got, want, slices.Equal) {
				t.Errorf("got %d records, error %v", len(got), err)
			}
		})
	}
}

type memoryFile struct{ *bytes.Reader }

func (memoryFile) Close() error { return nil }

// openBytes returns an opener for which every path has the given content.
func openBytes(content []byte) dataloader.Opener {
	return func(context.Context, string) (dataloader.Input, error) {
		return memoryFile{bytes.NewReader(content)}, nil
	}
}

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
			offset, size, err := reader.ChunkRange(column, int64(len(content)))
			if err != nil {
				t.Fatal(err)
			}
			var chunk []byte
			for rest := content[offset : offset+size]; len(rest) > 0; {
				var header format.PageHeader
				n, err := reader.DecodeThrift(rest, &header)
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
			column.TotalCompressedSize = int64(copy(rewritten[offset:], chunk))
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
	var buf bytes.Buffer
	w := parquet.NewGenericWriter[record](&buf, parquet.DataPageVersion(2), parquet.Compression(&parquet.Snappy))
	for group := range 2 {
		rows := make([]record, 50)
		for i := range rows {
			rows[i].Y = int64(i % 2)
			if group == 1 {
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
	content, pages := withEmptyPages(t, buf.Bytes())
	if pages != 2 {
		t.Fatalf("%d pages have no value, want 2", pages)
	}
	d := dataloader.Description{Files: []dataloader.File{{Path: "a.parquet"}}, Label: "Y", Categories: []string{"City"}, Missing: map[string]string{"X": "0"}, Normalize: "none", Holdout: 0.5}
	var tables [2]*dataloader.Table
	for i, content := range [][]byte{buf.Bytes(), content} {
		train, _, err := dataloader.Describe(t.Context(), openBytes(content), d)
		if err != nil {
			t.Fatal(err)
		}
		if tables[i], err = dataloader.Open(t.Context(), openBytes(content), train); err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Equal(tables[0].Block(0, tables[0].Records()).Features, tables[1].Block(0, tables[1].Records()).Features) || !slices.Equal(tables[0].Keys(), tables[1].Keys()) || len(tables[0].Keys()) != 2 {
		t.Errorf("got %v and %v", tables[0], tables[1])
	}
}

// pyarrow 27 wrote the files, with the encoding RLE, two pages per column and a different codec for each.
func TestRunLengthEncodedBooleans(t *testing.T) {
	for _, version := range []string{"v1", "v2"} {
		content, err := os.ReadFile("../../../testdata/booleans-" + version + ".parquet")
		if err != nil {
			t.Fatal(err)
		}
		s, i := dataloader.Source{Files: []dataloader.File{{Path: "a.parquet"}}}, 0
		err = s.Read(t.Context(), openBytes(content), []string{"label", "optional", "absent", "list"}, func(got []string, _ *dataloader.Place) error {
			value := strconv.FormatBool((i < 200 && i%37 < 21) || (i >= 200 && i%3 == 0))
			want := []string{value, value, "", value + "|" + value}
			if i%11 == 0 {
				want[1] = ""
			}
			i++
			if !slices.Equal(got, want) {
				return fmt.Errorf("got %q, want %q", got, want)
			}
			return nil
		})
		if err != nil || i != 300 {
			t.Errorf("%s: after %d records: %v", version, i, err)
		}
	}
}

func TestRecordsWithoutColumns(t *testing.T) {
	var original bytes.Buffer
	if err := parquet.Write(&original, make([]struct{ X int64 }, 3)); err != nil {
		t.Fatal(err)
	}
	file := withChangedFooter(t, original.Bytes(), func(m *format.FileMetaData) {
		m.Schema, m.ColumnOrders, m.RowGroups[0].Columns = m.Schema[:1], nil, nil
		m.Schema[0].NumChildren = thrift.New[int32](0)
	}, strings.NewReplacer())
	_, err := dataloader.Source{Files: []dataloader.File{{Path: "a.parquet"}}}.Names(t.Context(), openBytes(file))
	if err == nil || !strings.Contains(err.Error(), "3 records, but no columns") {
		t.Errorf("got %v", err)
	}
}
