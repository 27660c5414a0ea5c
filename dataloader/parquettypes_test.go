package dataloader

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel"
)

// typedFile returns a file with logical types that the library writes as plain bytes.
func typedFile(t *testing.T, records int) []byte {
	t.Helper()
	type record struct {
		Half [2]byte  `parquet:"half"`
		ID   [16]byte `parquet:"id,uuid"`
		Code [4]byte  `parquet:"code"`
		Hash [4]byte  `parquet:"hash"`
		Y    int64    `parquet:"y"`
	}
	rows := make([]record, records)
	for i := range rows {
		r := &rows[i]
		var set [1]uint16
		kernel.ToFloat16(set[:], []float32{float32(i) / 4})
		binary.LittleEndian.PutUint16(r.Half[:], set[0])
		r.ID, r.Y = [16]byte{0x00, 0x11, 0x22, 0x33, 0x44, 0x55, 0x66, 0x77, 0x88, 0x99, 0xaa, 0xbb, 0xcc, 0xdd, 0xee, byte(i % 3)}, int64(i%2)
		copy(r.Code[:], []string{"FRA", "OSLO"}[i%2])
		r.Hash = [4]byte{0xff, 0xfe, byte(i % 2)}
	}
	var content bytes.Buffer
	if err := parquet.Write(&content, rows); err != nil {
		t.Fatal(err)
	}
	file, err := parquet.OpenFile(bytes.NewReader(content.Bytes()), int64(content.Len()))
	if err != nil {
		t.Fatal(err)
	}
	metadata := file.Metadata()
	for i := range metadata.Schema {
		if metadata.Schema[i].Name == "half" {
			metadata.Schema[i].LogicalType = format.LogicalType{Value: new(format.Float16Type)}
		}
	}
	return withFooter(t, content.Bytes(), metadata)
}

func TestFixedLengthByteArrayTypes(t *testing.T) {
	content := typedFile(t, 60)
	for e, want := range map[edition.Edition]string{
		edition.First:  "0034|00112233445566778899aabbccddee01|4f534c4f|fffe0100",
		edition.Newest: "0.25|00112233-4455-6677-8899-aabbccddee01|OSLO|fffe0100",
	} {
		var texts []string
		d := Dataset{Files: []File{{Path: "a.parquet"}}}
		d.Schema.Edition = e
		err := ReadTexts(t.Context(), openBytes(content), d, []string{"half", "id", "code", "hash"}, func(fields []string) error {
			texts = append(texts, strings.Join(fields, "|"))
			return nil
		})
		if err != nil || texts[1] != want {
			t.Errorf("edition %d: %v, %q, want %q", e, err, texts[1], want)
		}
	}
	train, _, err := Describe(t.Context(), openBytes(content), Description{
		Files: []File{{Path: "a.parquet"}}, Label: "y", Edition: edition.Newest, Ignore: []string{"hash"}, Categories: []string{"id", "code"}, Normalize: "none",
		HoldOut: "last", Holdout: 0.5,
	})
	if err != nil {
		t.Fatal(err)
	}
	table, err := Open(t.Context(), openBytes(content), train)
	if err != nil {
		t.Fatal(err)
	}
	if want := []float32{0, 0.25, 0.5, 0.75}; !slices.Equal(table.features[:4], want) || len(table.keys) != 5 {
		t.Errorf("numbers %v, want %v; %d keys, want 5", table.features[:4], want, len(table.keys))
	}
}
