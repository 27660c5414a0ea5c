package parquet_test

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weir-ml/weir/dataloader"
	reader "github.com/weir-ml/weir/dataloader/internal/format/parquet"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel"
)

// withFooter returns a Parquet file with its metadata replaced.
func withFooter(t *testing.T, content []byte, metadata *format.FileMetaData) []byte {
	t.Helper()
	footer, err := thrift.Marshal(new(thrift.CompactProtocol), metadata)
	if err != nil {
		t.Fatal(err)
	}
	length := binary.LittleEndian.Uint32(content[len(content)-8:])
	content = append(slices.Clone(content[:len(content)-8-int(length)]), footer...)
	return append(binary.LittleEndian.AppendUint32(content, uint32(len(footer))), reader.Magic...)
}

// A map with keys but no values is read as a list.
func TestMapsWithoutValues(t *testing.T) {
	type record struct {
		Genres []string `parquet:",list"`
		Y      int64
	}
	var buf bytes.Buffer
	if err := parquet.Write(&buf, []record{{[]string{"comedy", "drama"}, 0}, {[]string{"drama"}, 1}, {nil, 0}, {[]string{"war"}, 1}}); err != nil {
		t.Fatal(err)
	}
	file, err := parquet.OpenFile(bytes.NewReader(buf.Bytes()), int64(buf.Len()))
	if err != nil {
		t.Fatal(err)
	}
	metadata := file.Metadata()
	for i := range metadata.Schema {
		switch element := &metadata.Schema[i]; element.Name {
		case "Genres":
			element.LogicalType = format.LogicalType{Value: new(format.MapType)}
			element.ConvertedType = thrift.New(deprecated.Map)
		case "list":
			element.Name = "key_value"
		case "element":
			element.Name = "key"
		}
	}
	for i := range metadata.RowGroups[0].Columns {
		if path := metadata.RowGroups[0].Columns[i].MetaData.PathInSchema; len(path) == 3 {
			copy(path, []string{"Genres", "key_value", "key"})
		}
	}
	var values []string
	d := dataloader.Dataset{Files: []dataloader.File{{Path: "a.parquet"}}}
	err = dataloader.ReadTexts(t.Context(), openBytes(withFooter(t, buf.Bytes(), metadata)), d, []string{"Genres"}, func(fields []string) error {
		values = append(values, fields[0])
		return nil
	})
	if want := "comedy|drama,drama,,war"; err != nil || strings.Join(values, ",") != want {
		t.Errorf("%v, %q, want %s", err, values, want)
	}
}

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
		var values []string
		d := dataloader.Dataset{Files: []dataloader.File{{Path: "a.parquet"}}}
		d.Schema.Edition = e
		err := dataloader.ReadTexts(t.Context(), openBytes(content), d, []string{"half", "id", "code", "hash"}, func(fields []string) error {
			values = append(values, strings.Join(fields, "|"))
			return nil
		})
		if err != nil || values[1] != want {
			t.Errorf("edition %d: %v, %q, want %q", e, err, values[1], want)
		}
	}
	train, _, err := dataloader.Describe(t.Context(), openBytes(content), dataloader.Description{
		Files: []dataloader.File{{Path: "a.parquet"}}, Label: "y", Edition: edition.Newest, Ignore: []string{"hash"}, Categories: []string{"id", "code"}, Normalize: "none",
		HoldOut: "last", Holdout: 0.5,
	})
	if err != nil {
		t.Fatal(err)
	}
	table, err := dataloader.Open(t.Context(), openBytes(content), train)
	if err != nil {
		t.Fatal(err)
	}
	if want := []float32{0, 0.25, 0.5, 0.75}; !slices.Equal(table.Block(0, table.Records()).Features[:4], want) || len(table.Keys()) != 5 {
		t.Errorf("numbers %v, want %v; %d keys, want 5", table.Block(0, table.Records()).Features[:4], want, len(table.Keys()))
	}
}
