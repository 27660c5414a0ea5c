package arrowschema

import (
	"encoding/base64"
	"reflect"
	"testing"

	"github.com/weir-ml/weir/dataloader/internal/datatype"
)

// example returns a column as Parquet declares it, and as Arrow does. TestPythonParquetWriters compares with real schemas.
func example() (stored, refined *datatype.Type) {
	stored = &datatype.Type{Kind: datatype.List, Name: "x", Children: []*datatype.Type{{Kind: datatype.Integer, Bits: 64}}}
	refined = &datatype.Type{
		Kind: datatype.List, Name: "x", Size: 3, Extension: map[string]string{extensionPrefix + "name": "laps"},
		Children: []*datatype.Type{{Kind: datatype.Duration, Decimals: 6}},
	}
	return stored, refined
}

func encodeColumn(t *datatype.Type) string {
	return Encode(&datatype.Type{Kind: datatype.Struct, Children: []*datatype.Type{t}})
}

func TestRefineRestoresEncodedTypes(t *testing.T) {
	got, want := example()
	if err := Refine(map[string]*datatype.Type{"x": got}, encodeColumn(want)); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v, error %v", got, err)
	}
}

// A damaged schema must not change how the values are stored.
func FuzzRefine(f *testing.F) {
	_, refined := example()
	content, err := base64.StdEncoding.DecodeString(encodeColumn(refined))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(content)
	f.Add(content[:len(content)/2])
	f.Fuzz(func(t *testing.T, content []byte) {
		column, _ := example()
		err := Refine(map[string]*datatype.Type{"x": column}, base64.StdEncoding.EncodeToString(content))
		if element := column.Children[0]; column.Size < 0 || element.Decimals > 9 || (element.Kind != datatype.Duration && element.Bits != 64) {
			t.Errorf("got %s, error %v", column, err)
		}
	})
}
