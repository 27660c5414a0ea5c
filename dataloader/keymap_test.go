package dataloader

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
	return append(binary.LittleEndian.AppendUint32(content, uint32(len(footer))), parquetMagic...)
}

// A map with keys but no values is read as a list.
func TestMapsWithoutValues(t *testing.T) {
	type record struct {
		Genres []string `parquet:",list"`
		Y      int64
	}
	var whole bytes.Buffer
	if err := parquet.Write(&whole, []record{{[]string{"comedy", "drama"}, 0}, {[]string{"drama"}, 1}, {nil, 0}, {[]string{"war"}, 1}}); err != nil {
		t.Fatal(err)
	}
	file, err := parquet.OpenFile(bytes.NewReader(whole.Bytes()), int64(whole.Len()))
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
	var texts []string
	d := Dataset{Files: []File{{Path: "a.parquet"}}}
	err = ReadTexts(t.Context(), openBytes(withFooter(t, whole.Bytes(), metadata)), d, []string{"Genres"}, func(fields []string) error {
		texts = append(texts, fields[0])
		return nil
	})
	if want := "comedy|drama,drama,,war"; err != nil || strings.Join(texts, ",") != want {
		t.Errorf("%v, %q, want %s", err, texts, want)
	}
}
