// Package safetensors reads and writes the safetensors format, which most machine learning tools load and which holds
// tensors but no code. Start with Encode and Decode.
//
//	offset  size  meaning
//	0       8     n, the length of the header, uint64 little-endian, at most 100 MB
//	8       n     header: a JSON object {NAME: {"dtype": TYPE, "shape": [d, …], "data_offsets": [begin, end]}, …}, with an
//	              optional "__metadata__" of strings; may end in spaces
//	8+n     …     the tensors' elements, little-endian and row-major, without holes; data_offsets count from here
package safetensors

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
)

// maxHeaderBytes is the limit of the reference implementation.
const maxHeaderBytes = 100_000_000

const metadataKey = "__metadata__"

// DType is the type of a tensor's elements.
type DType string

// Float32 is the type of all parameters in Weir's native models.
const Float32 DType = "F32"

// elementBytes is the element size of each type.
var elementBytes = map[DType]int{
	"BOOL": 1, "U8": 1, "I8": 1, "F8_E4M3": 1, "F8_E5M2": 1, "U16": 2, "I16": 2, "F16": 2, "BF16": 2,
	"U32": 4, "I32": 4, Float32: 4, "U64": 8, "I64": 8, "F64": 8,
}

// Tensor is a named array.
type Tensor struct {
	Name  string
	DType DType
	Shape []int
	// Data holds the elements in row-major order, little-endian.
	Data []byte
}

// entry is a tensor's entry in the header.
type entry struct {
	DType   DType  `json:"dtype"`
	Shape   []int  `json:"shape"`
	Offsets [2]int `json:"data_offsets"`
}

// Encode returns a safetensors file with the tensors in the given order. metadata may be nil.
func Encode(tensors []Tensor, metadata map[string]string) ([]byte, error) {
	header, err := Header(tensors, metadata)
	if err != nil {
		return nil, err
	}
	parts := [][]byte{header}
	for _, t := range tensors {
		parts = append(parts, t.Data)
	}
	return slices.Concat(parts...), nil
}

// Header returns what precedes the data of the tensors in the result of Encode.
func Header(tensors []Tensor, metadata map[string]string) ([]byte, error) {
	header := make(map[string]any, len(tensors)+1)
	if len(metadata) > 0 {
		header[metadataKey] = metadata
	}
	offset := 0
	for _, t := range tensors {
		if _, duplicate := header[t.Name]; duplicate || t.Name == metadataKey {
			return nil, fmt.Errorf("safetensors: the tensor name %q is reserved or already used", t.Name)
		}
		e := entry{DType: t.DType, Shape: append([]int{}, t.Shape...), Offsets: [2]int{offset, offset + len(t.Data)}}
		if err := e.check(); err != nil {
			return nil, fmt.Errorf("safetensors: tensor %q: %w", t.Name, err)
		}
		header[t.Name] = e
		offset += len(t.Data)
	}
	headerJSON, err := json.Marshal(header)
	if err != nil {
		return nil, fmt.Errorf("safetensors: header: %w", err)
	}
	// Pad the header so that the data is aligned for readers that mmap the file.
	for len(headerJSON)%8 != 0 {
		headerJSON = append(headerJSON, ' ')
	}
	if len(headerJSON) > maxHeaderBytes {
		return nil, fmt.Errorf("safetensors: the header is too large: got %d bytes, the limit is %d", len(headerJSON), maxHeaderBytes)
	}
	return append(binary.LittleEndian.AppendUint64(nil, uint64(len(headerJSON))), headerJSON...), nil
}

// Decode returns a file's tensors, sorted by offset and then by name, and its metadata. Each tensor's Data aliases
// file, and its capacity extends to the end of file.
func Decode(file []byte) ([]Tensor, map[string]string, error) {
	if len(file) < 8 {
		return nil, nil, fmt.Errorf("safetensors: the file is too short for a header (%d bytes)", len(file))
	}
	size := binary.LittleEndian.Uint64(file)
	if size > maxHeaderBytes || size > uint64(len(file)-8) {
		return nil, nil, fmt.Errorf("safetensors: the header declares %d bytes, but the file has only %d", size, len(file))
	}
	data := file[8+size:]
	entries, metadata, err := decodeHeader(file[8 : 8+size])
	if err != nil {
		return nil, nil, fmt.Errorf("safetensors: header: %w", err)
	}
	end := 0
	tensors := make([]Tensor, 0, len(entries))
	for _, e := range entries {
		if err := e.check(); err != nil {
			return nil, nil, fmt.Errorf("safetensors: tensor %q: %w", e.name, err)
		}
		if e.Offsets[0] != end || e.Offsets[1] > len(data) {
			return nil, nil, fmt.Errorf("safetensors: tensor %q has invalid offsets [%d, %d): the data has %d bytes, and the tensor must start at %d",
				e.name, e.Offsets[0], e.Offsets[1], len(data), end)
		}
		end = e.Offsets[1]
		tensors = append(tensors, Tensor{Name: e.name, DType: e.DType, Shape: e.Shape, Data: data[e.Offsets[0]:end]})
	}
	if end != len(data) {
		return nil, nil, fmt.Errorf("safetensors: %d bytes of data do not belong to any tensor", len(data)-end)
	}
	return tensors, metadata, nil
}

type namedEntry struct {
	name string
	entry
}

// decodeHeader returns the entries, sorted by offset, and the metadata.
func decodeHeader(headerJSON []byte) ([]namedEntry, map[string]string, error) {
	// Decode token by token, because a map would hide duplicate names.
	decoder := json.NewDecoder(bytes.NewReader(headerJSON))
	if token, err := decoder.Token(); err != nil || token != json.Delim('{') {
		return nil, nil, errors.Join(errors.New("is not a JSON object"), err)
	}
	var (
		entries  []namedEntry
		metadata map[string]string
		seen     = make(map[string]bool)
	)
	for decoder.More() {
		token, err := decoder.Token()
		if err != nil {
			return nil, nil, err
		}
		name, _ := token.(string) // object keys are always strings
		if seen[name] {
			return nil, nil, fmt.Errorf("duplicate name %q", name)
		}
		seen[name] = true
		if name == metadataKey {
			err = decoder.Decode(&metadata)
		} else {
			e := namedEntry{name: name}
			err = decoder.Decode(&e.entry)
			entries = append(entries, e)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("%q: %w", name, err)
		}
	}
	if _, err := decoder.Token(); err != nil {
		return nil, nil, err
	}
	if _, err := decoder.Token(); err != io.EOF {
		return nil, nil, errors.New("has trailing data after the JSON object")
	}
	slices.SortFunc(entries, func(a, b namedEntry) int {
		return cmp.Or(slices.Compare(a.Offsets[:], b.Offsets[:]), strings.Compare(a.name, b.name))
	})
	return entries, metadata, nil
}

// check verifies that the type and shape match the offsets.
func (e entry) check() error {
	width, known := elementBytes[e.DType]
	if !known {
		return fmt.Errorf("unknown dtype %q", e.DType)
	}
	size := width
	for _, n := range e.Shape {
		if n < 0 || (n > 0 && size > math.MaxInt/n) {
			return fmt.Errorf("invalid shape %v", e.Shape)
		}
		size *= n
	}
	if e.Offsets[0] < 0 || e.Offsets[1]-e.Offsets[0] != size {
		return fmt.Errorf("shape %v with dtype %s needs %d bytes, got %d", e.Shape, e.DType, size, e.Offsets[1]-e.Offsets[0])
	}
	return nil
}
