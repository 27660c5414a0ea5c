// Package importedtest provides imported models for the tests of other packages.
package importedtest

import (
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/model/onnxpb"
)

// RegisterDefective registers the ONNX file at path as an earlier release would have: for the built-in runtime, although one of
// its operators has an attribute that this runtime ignores.
func RegisterDefective(t *testing.T, store blob.Store, path string) model.Exported {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	found, err := imported.Inspect(t.Context(), path, "")
	check(err)
	content, err := os.ReadFile(path)
	check(err)
	m := new(onnxpb.ModelProto)
	check(proto.Unmarshal(content, m))
	node := m.Graph.Node[0]
	node.Attribute = append(node.Attribute, &onnxpb.AttributeProto{Name: "unknown", Type: onnxpb.AttributeProto_INT, I: 1})
	content, err = proto.Marshal(m)
	check(err)
	path = filepath.Join(t.TempDir(), foreign.ONNXFile)
	check(os.WriteFile(path, content, 0o600))
	file, err := cas.New(store).PutFile(t.Context(), path)
	check(err)
	found.Description.Files = map[string]cas.File{foreign.ONNXFile: file}
	exported, err := foreign.Register(t.Context(), store, "m", &found.Description)
	check(err)
	return exported
}
