package serve

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/model/onnxpb"
)

func TestRequestsToACoupledModelAreNotMerged(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	input := &onnxpb.TypeProto_Tensor{ElemType: int32(onnxpb.TensorProto_FLOAT), Shape: &onnxpb.TensorShapeProto{
		Dim: []*onnxpb.TensorShapeProto_Dimension{{Value: &onnxpb.TensorShapeProto_Dimension_DimParam{DimParam: "n"}}},
	}}
	content, err := proto.Marshal(&onnxpb.ModelProto{IrVersion: 9, OpsetImport: []*onnxpb.OperatorSetIdProto{{Version: 19}}, Graph: &onnxpb.GraphProto{
		Node:   []*onnxpb.NodeProto{{OpType: "Softmax", Input: []string{"x"}, Output: []string{"y"}}},
		Input:  []*onnxpb.ValueInfoProto{{Name: "x", Type: &onnxpb.TypeProto{Value: &onnxpb.TypeProto_TensorType{TensorType: input}}}},
		Output: []*onnxpb.ValueInfoProto{{Name: "y"}},
	}})
	check(err)
	path := filepath.Join(t.TempDir(), "softmax.onnx")
	check(os.WriteFile(path, content, 0o600))
	found, err := imported.Inspect(t.Context(), path, foreign.ONNX)
	check(err)
	store, err := blob.Open(t.Context(), "mem://")
	check(err)
	file, err := cas.New(store).PutFile(t.Context(), path)
	check(err)
	found.Description.Files = map[string]cas.File{foreign.ONNXFile: file}
	exported, err := foreign.Register(t.Context(), store, "m", &found.Description)
	check(err)
	version := &weirv1.ServedVersion{Version: 1, Prefix: exported.Prefix}
	m, err := imported.Load(t.Context(), imported.Config{Store: store}, version)
	check(err)
	s := servable{cacheEntry: &cacheEntry{loadedModel: newImported(m, "")}, name: "m", version: version, stats: new(versionStats)}
	var batch []*item
	for range 2 {
		j := newJob(t.Context(), s, &protocol.Request{
			Deployment: s.name, Version: version, Method: http.MethodPost, Path: protocol.PathPredictV1, Header: protocol.Header{JSONBytes: -1},
			Body: []byte(`{"instances":[3,3]}`),
		})
		j.Value = j
		batch = append(batch, &j.item)
	}
	compute(batch, maxTestBytes)
	for _, item := range batch {
		check(item.Value.err)
		if body := string(item.Value.response.Body); !strings.Contains(body, "[0.5,0.5]") {
			t.Errorf("response: %s", body)
		}
	}
}

// listProgram returns its input with the type that NumPy gives a list: strings if a value is missing. It refuses -1.
type listProgram struct{ imported.Model }

func (listProgram) TakesTurns() bool { return true }

func (listProgram) Signature() *model.Signature {
	return &model.Signature{Inputs: []model.Port{{Name: "x", Datatype: "FP64"}}, Outputs: []model.Port{{Name: "y", Datatype: "FP64"}}}
}

func (listProgram) Run(_ context.Context, inputs []protocol.Tensor) (_ []protocol.Tensor, err error) {
	output, texts := inputs[0], protocol.Tensor{Datatype: model.DatatypeText, Shape: inputs[0].Shape}
	for data := inputs[0].Data; len(data) > 0; data = data[8:] {
		x := math.Float64frombits(binary.LittleEndian.Uint64(data))
		if x == -1 {
			return nil, protocol.Errorf(http.StatusBadRequest, "prediction failed")
		}
		err = errors.Join(err, texts.AppendString(fmt.Sprint(x)))
		if math.IsNaN(x) {
			output.Datatype = model.DatatypeText
		}
	}
	if output.Datatype == model.DatatypeText {
		output = texts
	}
	return []protocol.Tensor{output}, err
}

func TestMergedRequestIsUnaffectedByItsNeighbor(t *testing.T) {
	version := &weirv1.ServedVersion{Version: 1}
	s := servable{cacheEntry: &cacheEntry{loadedModel: newImported(listProgram{}, "")}, name: "m", version: version, stats: new(versionStats)}
	for _, neighbor := range []string{"null", "-1"} {
		var batch []*item
		for _, value := range []string{"2.5", neighbor} {
			j := newJob(t.Context(), s, &protocol.Request{
				Deployment: s.name, Version: version, Method: http.MethodPost, Path: protocol.PathPredictV1, Header: protocol.Header{JSONBytes: -1},
				Body: []byte(`{"instances":[` + value + `]}`),
			})
			j.Value = j
			batch = append(batch, &j.item)
		}
		compute(batch, maxTestBytes)
		if first := batch[0].Value; first.err != nil {
			t.Errorf("beside %s: %v", neighbor, first.err)
		} else if body := string(first.response.Body); !strings.Contains(body, "[2.5]") {
			t.Errorf("beside %s: %s", neighbor, body)
		}
	}
}
