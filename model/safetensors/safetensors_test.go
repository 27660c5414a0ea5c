package safetensors_test

import (
	"bytes"
	"encoding/binary"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/allocs"
	"github.com/weir-ml/weir/model/safetensors"
)

// file returns a file with the given header, followed by data zero bytes.
func file(header string, data int) []byte {
	f := binary.LittleEndian.AppendUint64(nil, uint64(len(header)))
	return append(append(f, header...), make([]byte, data)...)
}

func TestRoundTrip(t *testing.T) {
	want := []safetensors.Tensor{
		{Name: "z/weight", DType: "F32", Shape: []int{2, 1}, Data: []byte{1, 2, 3, 4, 5, 6, 7, 8}},
		{Name: "empty", DType: "I64", Shape: []int{0, 3}, Data: []byte{}},
		{Name: "scalar", DType: "U8", Shape: []int{}, Data: []byte{9}},
	}
	metadata := map[string]string{"format": "pt"}
	encoded, err := safetensors.Encode(want, metadata)
	if err != nil {
		t.Fatal(err)
	}
	got, gotMetadata, err := safetensors.Decode(encoded)
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, want) || !reflect.DeepEqual(gotMetadata, metadata) {
		t.Errorf("got %v, %v; want %v, %v", got, gotMetadata, want, metadata)
	}
	if size := binary.LittleEndian.Uint64(encoded); size%8 != 0 {
		t.Errorf("the data begins at byte %d, which is not aligned", 8+size)
	}
}

// The encoding must match the reference implementation byte for byte.
func TestLayout(t *testing.T) {
	got, err := safetensors.Encode([]safetensors.Tensor{{Name: "a", DType: "U8", Shape: []int{2}, Data: []byte{7, 8}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	want := "\x38\x00\x00\x00\x00\x00\x00\x00" + `{"a":{"dtype":"U8","shape":[2],"data_offsets":[0,2]}}` + "   " + "\x07\x08"
	if string(got) != want {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestEncodeRejectsInvalidTensors(t *testing.T) {
	a := safetensors.Tensor{Name: "a", DType: "U8", Shape: []int{1}, Data: []byte{1}}
	for name, tensors := range map[string][]safetensors.Tensor{
		"a name twice":         {a, a},
		"the name of metadata": {{Name: "__metadata__", DType: "U8", Shape: []int{1}, Data: []byte{1}}},
		"a wrong length":       {{Name: "b", DType: "F32", Shape: []int{1}, Data: []byte{1}}},
		"an unknown type":      {{Name: "b", DType: "float32", Shape: []int{1}, Data: []byte{1, 2, 3, 4}}},
	} {
		if _, err := safetensors.Encode(tensors, nil); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

func TestDecodeRejectsMalformedFiles(t *testing.T) {
	for _, c := range []struct {
		name, want string
		file       []byte
	}{
		{"nothing", "too short for a header", nil},
		{"a header beyond the file", "but the file has only 10", []byte("\xff\xff\xff\xff\xff\xff\xff\xff{}")},
		{"another type of JSON", "not a JSON object", file(`[]`, 0)},
		{"half a header", "unexpected end", file(`{"a":{"dtype":"U8","shape":[2],"data_offsets":[0,2]}`, 2)},
		{"two headers", "trailing data", file(`{} {}`, 0)},
		{"a name twice", "duplicate name", file(`{"a":{"dtype":"U8","shape":[1],"data_offsets":[0,1]},"a":{"dtype":"U8","shape":[1],"data_offsets":[1,2]}}`, 2)},
		{"an overflowing shape", "invalid shape", file(`{"a":{"dtype":"U8","shape":[4294967296,4294967296],"data_offsets":[0,0]}}`, 0)},
		{"a negative shape", "invalid shape", file(`{"a":{"dtype":"U8","shape":[-1],"data_offsets":[0,-1]}}`, 0)},
		{"too little data", "start at 0", file(`{"a":{"dtype":"U8","shape":[2],"data_offsets":[0,2]}}`, 1)},
		{"too much data", "1 bytes of data do not belong to any tensor", file(`{"a":{"dtype":"U8","shape":[2],"data_offsets":[0,2]}}`, 3)},
		{"a hole", "start at 0", file(`{"a":{"dtype":"U8","shape":[1],"data_offsets":[1,2]}}`, 2)},
		{"an overlap", "start at 1", file(`{"a":{"dtype":"U8","shape":[1],"data_offsets":[0,1]},"b":{"dtype":"U8","shape":[1],"data_offsets":[0,1]}}`, 1)},
	} {
		if _, _, err := safetensors.Decode(c.file); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want an error with %q", c.name, err, c.want)
		}
	}
}

// FuzzDecode checks that errors have the package prefix, that accepted files round-trip, and that allocation is
// proportional to the input size.
func FuzzDecode(f *testing.F) {
	f.Add(file(`{"a":{"dtype":"F32","shape":[1,2],"data_offsets":[0,8]},"__metadata__":{"k":"v"}}`, 8))
	f.Add(file(`{"b":{"dtype":"F32","shape":[0],"data_offsets":[0,0]},"a":{"dtype":"U8","shape":[],"data_offsets":[0,1]}}`, 1))
	f.Add(file(`{}`, 0))
	f.Fuzz(func(t *testing.T, content []byte) {
		var tensors []safetensors.Tensor
		var metadata map[string]string
		var err error
		allocs.Limit(t, len(content), 200, func() { tensors, metadata, err = safetensors.Decode(content) })
		if err != nil {
			if !strings.HasPrefix(err.Error(), "safetensors: ") {
				t.Errorf("error lacks the package prefix: %v", err)
			}
			return
		}
		encoded, err := safetensors.Encode(tensors, metadata)
		if err != nil {
			t.Fatalf("cannot encode a decoded file: %v", err)
		}
		got, gotMetadata, err := safetensors.Decode(encoded)
		same := slices.EqualFunc(got, tensors, func(a, b safetensors.Tensor) bool {
			return a.Name == b.Name && a.DType == b.DType && slices.Equal(a.Shape, b.Shape) && bytes.Equal(a.Data, b.Data)
		})
		if err != nil || !same || !maps.Equal(gotMetadata, metadata) {
			t.Errorf("%v with %v came back as %v with %v, %v", tensors, metadata, got, gotMetadata, err)
		}
	})
}
