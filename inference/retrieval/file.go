package retrieval

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/safetensors"
)

// MaxFileBytes limits model.CatalogFile and model.VectorsFile.
const MaxFileBytes = 16 << 30

// The tensors of the two files. A U8 tensor holds one string per item, each preceded by its length as a varint.
const (
	keysTensor    = "keys"     // U64 [items], ascending
	namesTensor   = "names"    // U8
	numbersTensor = "numbers"  // F32 [items × numbers]
	columnPrefix  = "columns/" // U8, for each column
	vectorsTensor = "vectors"  // F32 [items, dimension]; the only tensor of model.VectorsFile
)

// Marshal returns the content of model.CatalogFile. Equal catalogs have equal content.
func Marshal(c *model.Catalog) ([]byte, error) {
	keys, err := binary.Append(nil, binary.LittleEndian, c.Keys)
	if err != nil {
		return nil, err
	}
	tensors := []safetensors.Tensor{
		{Name: keysTensor, DType: "U64", Shape: []int{len(c.Keys)}, Data: keys},
		{Name: numbersTensor, DType: safetensors.Float32, Shape: []int{len(c.Numbers)}, Data: raw.Bytes(c.Numbers)},
		stringTensor(namesTensor, c.Names),
	}
	for _, column := range slices.Sorted(maps.Keys(c.Columns)) {
		tensors = append(tensors, stringTensor(columnPrefix+column, c.Columns[column]))
	}
	return safetensors.Encode(tensors, nil)
}

func stringTensor(name string, values []string) safetensors.Tensor {
	var data []byte
	for _, value := range values {
		data = append(binary.AppendUvarint(data, uint64(len(value))), value...)
	}
	return safetensors.Tensor{Name: name, DType: "U8", Shape: []int{len(data)}, Data: data}
}

// Unmarshal parses the model.CatalogFile that spec identifies.
func Unmarshal(content []byte, spec *model.CatalogSpec) (*model.Catalog, error) {
	if cas.Digest(content) != spec.Digest {
		return nil, fmt.Errorf("%s does not match the digest in the model definition", model.CatalogFile)
	}
	tensors, _, err := safetensors.Decode(content)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", model.CatalogFile, err)
	}
	c := &model.Catalog{Columns: make(map[string][]string)}
	for _, t := range tensors {
		switch column, isColumn := strings.CutPrefix(t.Name, columnPrefix); {
		case isColumn:
			c.Columns[column] = splitStrings(t.Data)
		case t.Name == namesTensor:
			c.Names = splitStrings(t.Data)
		case t.Name == keysTensor:
			c.Keys = make([]uint64, len(t.Data)/8)
			_, _ = binary.Decode(t.Data, binary.LittleEndian, c.Keys) // The length fits.
		case t.Name == numbersTensor:
			c.Numbers = copyFloats(t.Data)
		}
	}
	categories, err := model.ParseCategories(spec.Categories)
	n := spec.Items
	isShort := func(column string) bool { return column != spec.By && len(c.Columns[column]) != n }
	if err != nil || len(c.Keys) != n || len(c.Names) != n || len(c.Numbers) != n*len(spec.Numbers) || !slices.IsSorted(c.Keys) ||
		slices.ContainsFunc(model.Columns(categories), isShort) {
		return nil, fmt.Errorf("%s does not have the %d items and the features of the model definition", model.CatalogFile, n)
	}
	return c, nil
}

// splitStrings reverses stringTensor. It returns nil for invalid data.
func splitStrings(data []byte) (values []string) {
	text := string(data) // All values share one allocation.
	for at := 0; at < len(data); {
		length, size := binary.Uvarint(data[at:])
		at += size
		if size <= 0 || length > uint64(len(data)-at) {
			return nil
		}
		values = append(values, text[at:][:length])
		at += int(length)
	}
	return values
}

func copyFloats(data []byte) []float32 {
	values := make([]float32, len(data)/4)
	copy(raw.Bytes(values), data)
	return values
}

// MarshalVectors returns the content of the model.VectorsFile of a bundle.
func MarshalVectors(b *model.Bundle) ([]byte, error) {
	c, data := b.Catalog, raw.Bytes(b.Catalog.Vectors)
	tensor := safetensors.Tensor{Name: vectorsTensor, DType: safetensors.Float32, Shape: []int{len(c.Keys), c.Dimension}, Data: data}
	return safetensors.Encode([]safetensors.Tensor{tensor}, map[string]string{"model_digest": b.ParametersDigest(), "sha256": cas.Digest(data)})
}

// TakeVectors verifies that a model.VectorsFile belongs to a bundle, and loads it into the bundle's catalog.
func TakeVectors(b *model.Bundle, m *model.Model, content []byte) error {
	tensors, metadata, err := safetensors.Decode(content)
	c, d := b.Catalog, m.Towers().Item.NumOutputs()
	if err == nil && (len(tensors) != 1 || len(tensors[0].Data) != 4*len(c.Keys)*d ||
		metadata["model_digest"] != b.ParametersDigest() || metadata["sha256"] != cas.Digest(tensors[0].Data)) {
		err = errors.New("the file is damaged or belongs to another model; export the model again")
	}
	if err != nil {
		return fmt.Errorf("%s: %w", model.VectorsFile, err)
	}
	c.Vectors, c.Dimension = copyFloats(tensors[0].Data), d
	return nil
}
