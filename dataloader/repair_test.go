package dataloader

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
)

// withChangedFooter returns a Parquet file with modified metadata. edit is applied to the encoded footer.
func withChangedFooter(t *testing.T, file []byte, change func(*format.FileMetaData), edit *strings.Replacer) []byte {
	t.Helper()
	start := len(file) - 8 - int(binary.LittleEndian.Uint32(file[len(file)-8:]))
	var metadata format.FileMetaData
	if _, err := decodeThrift(file[start:], &metadata); err != nil {
		t.Fatal(err)
	}
	change(&metadata)
	encoded, err := thrift.Marshal(new(thrift.CompactProtocol), &metadata)
	if err != nil {
		t.Fatal(err)
	}
	footer := []byte(edit.Replace(string(encoded)))
	return slices.Concat(file[:start], binary.LittleEndian.AppendUint32(footer, uint32(len(footer))), []byte(parquetMagic))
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
			length, err := decodeThrift(plain[column.DictionaryPageOffset:], new(format.PageHeader))
			if err != nil {
				t.Fatal(err)
			}
			column.TotalCompressedSize -= int64(length)
			column.DataPageOffset, column.DictionaryPageOffset = column.DictionaryPageOffset, 0
		}, unedited),
	} {
		t.Run(name, func(t *testing.T) {
			var got [][]string
			s := Source{Files: []File{writeFile(t, "a.parquet", string(file))}}
			err := s.Read(t.Context(), openFile, []string{"noise", "word"}, func(fields []string, _ *Place) error {
				got = append(got, slices.Clone(fields))
				return nil
			})
			if err != nil || !slices.EqualFunc(got, want, slices.Equal) {
				t.Errorf("got %d records, error %v", len(got), err)
			}
		})
	}
}
