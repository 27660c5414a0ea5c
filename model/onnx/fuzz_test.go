package onnx_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/internal/test/allocs"
	"github.com/weir-ml/weir/model/onnx"
	"github.com/weir-ml/weir/model/onnxpb"
)

// A tiny file can request more memory than the machine has, and Go cannot recover from that.
func TestHugeConstantsAreRejected(t *testing.T) {
	shape := &onnxpb.TensorProto{Name: "shape", DataType: int32(onnxpb.TensorProto_INT64), Dims: []int64{2}, Int64Data: []int64{1 << 20, 1 << 20}}
	content, err := proto.Marshal(&onnxpb.ModelProto{
		OpsetImport: []*onnxpb.OperatorSetIdProto{{Version: 13}},
		Graph: &onnxpb.GraphProto{
			Initializer: []*onnxpb.TensorProto{shape},
			Node:        []*onnxpb.NodeProto{{OpType: "ConstantOfShape", Input: []string{"shape"}, Output: []string{"x"}}},
			Output:      []*onnxpb.ValueInfoProto{{Name: "x"}},
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := onnx.Open(content, nil); err == nil || !strings.Contains(err.Error(), "shape [1048576 1048576] is invalid or too large") {
		t.Errorf("got %v", err)
	}
}

// FuzzOpen checks that arbitrary input never causes a panic and that allocation is proportional to the input size.
func FuzzOpen(f *testing.F) {
	paths, err := filepath.Glob("testdata/*.onnx")
	if err != nil {
		f.Fatal(err)
	}
	for _, path := range paths {
		content, err := os.ReadFile(path)
		if err != nil {
			f.Fatal(err)
		}
		if len(content) < 20<<10 {
			f.Add(content)
		}
	}
	f.Fuzz(func(t *testing.T, content []byte) {
		var m *onnx.Model
		var err error
		allocs.Limit(t, len(content), 2000, func() {
			m, err = onnx.Open(content, func(string) ([]byte, error) { return nil, errors.New("there is no other file") })
		})
		if err != nil {
			return
		}
		if _, err := m.Signature(); err == nil && m.Bytes() < 0 {
			t.Errorf("the model takes %d bytes", m.Bytes())
		}
	})
}
