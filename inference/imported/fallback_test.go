package imported

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/model/onnxpb"
	"github.com/weir-ml/weir/test/python"
)

// attributes holds a node's attributes by name.
type attributes map[string]any

// node returns a node. Inputs and outputs are names separated by spaces.
func node(op, inputs, outputs string, all attributes) *onnxpb.NodeProto {
	n := &onnxpb.NodeProto{OpType: strings.TrimPrefix(op, "ml."), Input: strings.Fields(inputs), Output: strings.Fields(outputs)}
	if n.OpType != op {
		n.Domain = "ai.onnx.ml"
	}
	for name, value := range all {
		a := &onnxpb.AttributeProto{Name: name}
		switch v := value.(type) {
		case int:
			a.Type, a.I = onnxpb.AttributeProto_INT, int64(v)
		case float64:
			a.Type, a.F = onnxpb.AttributeProto_FLOAT, float32(v)
		case string:
			a.Type, a.S = onnxpb.AttributeProto_STRING, []byte(v)
		case []int64:
			a.Type, a.Ints = onnxpb.AttributeProto_INTS, v
		case []float32:
			a.Type, a.Floats = onnxpb.AttributeProto_FLOATS, v
		case []string:
			a.Type = onnxpb.AttributeProto_STRINGS
			for _, s := range v {
				a.Strings = append(a.Strings, []byte(s))
			}
		case *onnxpb.GraphProto:
			a.Type, a.G = onnxpb.AttributeProto_GRAPH, v
		}
		n.Attribute = append(n.Attribute, a)
	}
	return n
}

// writeModel writes a model with input x, of the given per-record shape, and output y.
func writeModel(t *testing.T, kind onnxpb.TensorProto_DataType, shape []int, nodes ...*onnxpb.NodeProto) string {
	dimensions := []*onnxpb.TensorShapeProto_Dimension{{Value: &onnxpb.TensorShapeProto_Dimension_DimParam{DimParam: "records"}}}
	for _, size := range shape {
		dimensions = append(dimensions, &onnxpb.TensorShapeProto_Dimension{Value: &onnxpb.TensorShapeProto_Dimension_DimValue{DimValue: int64(size)}})
	}
	input := &onnxpb.TypeProto_Tensor{ElemType: int32(kind), Shape: &onnxpb.TensorShapeProto{Dim: dimensions}}
	content, err := proto.Marshal(&onnxpb.ModelProto{
		IrVersion: 9, OpsetImport: []*onnxpb.OperatorSetIdProto{{Version: 19}, {Domain: "ai.onnx.ml", Version: 3}},
		Graph: &onnxpb.GraphProto{
			Name: "test", Node: nodes, Output: []*onnxpb.ValueInfoProto{{Name: "y"}},
			Input: []*onnxpb.ValueInfoProto{{Name: "x", Type: &onnxpb.TypeProto{Value: &onnxpb.TypeProto_TensorType{TensorType: input}}}},
		},
	})
	path := filepath.Join(t.TempDir(), "test.onnx")
	if err = errors.Join(err, os.WriteFile(path, content, 0o600)); err != nil {
		t.Fatal(err)
	}
	return path
}

// load registers and loads a model, and closes it when the test ends.
func load(t *testing.T, found *Found, logger *slog.Logger) Model {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	m, err := Load(t.Context(), Config{Store: store, Logger: logger}, register(t, store, found))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() }) // Best-effort cleanup.
	return m
}

// predict sends one record of two values, and returns the first output.
func predict(t *testing.T, m Model, record any) (any, error) {
	input, err := fromDense(tensor.New(tensor.WithShape(1, 2), tensor.WithBacking(record)), "")
	if err != nil {
		t.Fatal(err)
	}
	outputs, err := m.Run(t.Context(), []protocol.Tensor{input})
	if err != nil {
		return nil, err
	}
	output, err := toDense(outputs[0])
	if err != nil {
		t.Fatal(err)
	}
	return output.Data(), nil
}

// tree returns a regressor whose nodes 0 and 1 compare the first feature with 3 and 5, and whose leaves 2 and 3 yield
// 10 and 20.
func tree(yes, no []int64) *onnxpb.NodeProto {
	return node("ml.TreeEnsembleRegressor", "x", "y", attributes{
		"n_targets": 1, "nodes_treeids": []int64{0, 0, 0, 0}, "nodes_nodeids": []int64{0, 1, 2, 3}, "nodes_featureids": []int64{0, 0, 0, 0},
		"nodes_modes": []string{"BRANCH_EQ", "BRANCH_EQ", "LEAF", "LEAF"}, "nodes_values": []float32{3, 5, 0, 0},
		"nodes_truenodeids": append(yes, 0, 0), "nodes_falsenodeids": append(no, 0, 0),
		"target_treeids": []int64{0, 0}, "target_nodeids": []int64{2, 3}, "target_ids": []int64{0, 0}, "target_weights": []float32{10, 20},
	})
}

func nodes(all ...*onnxpb.NodeProto) []*onnxpb.NodeProto { return all }

func constant(value any) *onnxpb.NodeProto {
	names := map[reflect.Kind]string{reflect.Int: "value_int", reflect.Float64: "value_float", reflect.Slice: "value_ints"}
	return node("Constant", "", "c", attributes{names[reflect.TypeOf(value).Kind()]: value})
}

func cast(from, to string, kind onnxpb.TensorProto_DataType) *onnxpb.NodeProto {
	return node("Cast", from, to, attributes{"to": int(kind)})
}

func TestBuiltInRuntimeIsExact(t *testing.T) {
	ids := []int64{6057718024147749913, -(1<<53 + 1)}
	for name, c := range map[string]struct {
		nodes       []*onnxpb.NodeProto
		input, want any
	}{
		"remainder": {nodes(constant(1000), node("Mod", "x c", "y", nil)), ids, []int64{913, 7}},
		"absolute":  {nodes(node("Abs", "x", "y", nil)), ids, []int64{ids[0], -ids[1]}},
		"negation":  {nodes(node("Neg", "x", "y", nil)), ids, []int64{-ids[0], -ids[1]}},
		"rectifier": {nodes(node("Relu", "x", "y", nil)), ids, []int64{ids[0], 0}},
		"sum":       {nodes(constant([]int64{1}), node("ReduceSum", "x c", "y", nil)), ids, []int64{ids[0] + ids[1]}},
		"root":      {nodes(constant(0.5), node("Pow", "x c", "y", nil)), []int64{4, 9}, []int64{2, 3}},
		"divisor":   {nodes(constant(12), node("Div", "c x", "y", nil)), []int64{4, 6}, []int64{3, 2}},
		"parsing":   {nodes(cast("x", "y", onnxpb.TensorProto_INT64)), []string{"6057718024147749913", "-9007199254740993"}, ids},
		"narrowing": {nodes(cast("x", "b", onnxpb.TensorProto_INT8), cast("b", "y", onnxpb.TensorProto_INT64)), []int64{300, 200}, []int64{44, -56}},
		"maximum":   {nodes(node("ml.Normalizer", "x", "y", attributes{"norm": "MAX"})), []float32{-1, -4}, []float32{1, 4}},
		"cropping": {
			nodes(constant([]int64{0, -1, 0, 1}), node("Pad", "x c", "y", attributes{"mode": "wrap"})), []float32{1, 2}, []float32{2, 2},
		},
		"post_transform": {
			nodes(node("ml.LinearRegressor", "x", "y", attributes{"coefficients": []float32{1, 0, 0, 1}, "targets": 2, "post_transform": "SOFTMAX"})),
			[]float32{3, 3},
			[]float32{0.5, 0.5},
		},
		"one row of coefficients": {
			nodes(node("ml.LinearClassifier", "x", "label y", attributes{
				"coefficients": []float32{1, 0}, "intercepts": []float32{0}, "classlabels_ints": []int64{0, 1},
			})),
			[]float32{0.25, 9},
			[]float32{0.75, 0.25},
		},
		"set of categories": {nodes(tree([]int64{2, 2}, []int64{1, 3})), []float32{5, 0}, []float32{10}},
		"unused mask":       {nodes(node("Dropout", "x", "y mask", nil)), []float32{1, 2}, []float32{1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			kinds := map[reflect.Kind]onnxpb.TensorProto_DataType{
				reflect.Int64: onnxpb.TensorProto_INT64, reflect.Float32: onnxpb.TensorProto_FLOAT, reflect.String: onnxpb.TensorProto_STRING,
			}
			path := writeModel(t, kinds[reflect.TypeOf(c.input).Elem().Kind()], []int{2}, c.nodes...)
			found, err := Inspect(t.Context(), path, foreign.ONNX)
			if err != nil {
				t.Fatal(err)
			}
			if got, err := predict(t, load(t, found, nil), c.input); err != nil || !reflect.DeepEqual(got, c.want) {
				t.Errorf("got %v, %v; want %v", got, err, c.want)
			}
		})
	}
}

// trainingDropout uses a ratio of 0, so that its result is deterministic.
func trainingDropout() []*onnxpb.NodeProto {
	return nodes(constant(0.0), node("Equal", "c c", "training", nil), node("Dropout", "x c training", "y", nil))
}

// unsupportedModels returns the paths of valid models, keyed by the unsupported feature that the built-in runtime must
// report.
func unsupportedModels(t *testing.T) map[string]string {
	branch := func(n *onnxpb.NodeProto) *onnxpb.GraphProto {
		return &onnxpb.GraphProto{Name: n.Output[0], Node: nodes(n), Output: []*onnxpb.ValueInfoProto{{Name: n.Output[0]}}}
	}
	row, float := []int{2}, onnxpb.TensorProto_FLOAT
	return map[string]string{
		"MaxPool with 3 spatial dimensions":  writeModel(t, float, []int{1, 2, 2, 2}, node("MaxPool", "x", "y", attributes{"kernel_shape": []int64{2, 2, 2}})),
		"MaxPool with its optional output 1": writeModel(t, float, []int{1, 2}, node("MaxPool", "x", "p y", attributes{"kernel_shape": []int64{2}})),
		"TopK with INT64 input":              writeModel(t, onnxpb.TensorProto_INT64, row, constant([]int64{1}), node("TopK", "x c", "y i", nil)),
		"Dropout with training_mode":         writeModel(t, float, row, trainingDropout()...),
		"unreachable nodes":                  writeModel(t, float, row, tree([]int64{2, 2}, []int64{3, 3})),
		"LinearRegressor with post_transform=PROBIT": writeModel(t, float, row, node("ml.LinearRegressor", "x", "y", attributes{
			"coefficients": []float32{1, 0, 0, 1}, "targets": 2, "post_transform": "PROBIT",
		})),
		// Synthetic records do not reach the first branch.
		"Softmax with DOUBLE input": writeModel(t, onnxpb.TensorProto_DOUBLE, row,
			constant(100.0), cast("c", "limit", onnxpb.TensorProto_DOUBLE), node("ReduceMax", "x", "most", nil), node("Greater", "most limit", "large", nil),
			node("If", "large", "y", attributes{
				"then_branch": branch(node("Softmax", "x", "a", nil)), "else_branch": branch(node("Identity", "x", "b", nil)),
			})),
	}
}

func TestUnsupportedModelsAreRefusedWithoutONNXRuntime(t *testing.T) {
	t.Setenv("WEIR_PYTHON", filepath.Join(t.TempDir(), "missing"))
	paths := unsupportedModels(t)
	paths["Relu with the attribute future"] = writeModel(t, onnxpb.TensorProto_FLOAT, []int{2}, node("Relu", "x", "y", attributes{"future": 1}))
	paths["a tree has a cycle"] = writeModel(t, onnxpb.TensorProto_FLOAT, []int{2}, tree([]int64{1, 1}, []int64{2, 3}))
	for want, path := range paths {
		_, err := Inspect(t.Context(), path, "")
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "install numpy and onnxruntime") {
			t.Errorf("%s: got %v", want, err)
		}
	}
}

func TestPythonUnsupportedModelsFallBack(t *testing.T) {
	t.Setenv("WEIR_PYTHON", python.With(t, "onnxruntime"))
	for want, path := range unsupportedModels(t) {
		found, err := Inspect(t.Context(), path, "")
		if err != nil {
			t.Errorf("%s: %v", want, err)
		} else if found.Description.Runtime != foreign.ONNXRuntime || !strings.Contains(found.Fallback.Error(), want) {
			t.Errorf("%s: runs on %s because of %v", want, found.Description.Runtime, found.Fallback)
		}
	}
	checkStrictEncoder(t, foreign.ONNXRuntime)
	if _, err := Inspect(t.Context(), models+"torch-transformer.onnx", foreign.ONNXRuntime); err != nil {
		t.Errorf("weights in a second file: %v", err)
	}
}

func TestStrictEncoderIsRegistered(t *testing.T) { checkStrictEncoder(t, foreign.ONNX) }

// checkStrictEncoder registers a model that would reject synthetic records. It must still reject unknown categories.
func checkStrictEncoder(t *testing.T, runtime string) {
	encoder := node("ml.OneHotEncoder", "x", "y", attributes{"cats_int64s": []int64{10, 20}, "zeros": 0})
	found, err := Inspect(t.Context(), writeModel(t, onnxpb.TensorProto_INT64, []int{2}, encoder), runtime)
	if err != nil {
		t.Fatal(err)
	}
	m := load(t, found, slog.New(slog.DiscardHandler))
	if got, err := predict(t, m, []int64{20, 10}); err != nil || !reflect.DeepEqual(got, []float32{0, 1, 1, 0}) {
		t.Errorf("got %v, %v", got, err)
	}
	if _, err := predict(t, m, []int64{20, 30}); !errors.As(err, new(*protocol.StatusError)) {
		t.Errorf("an unknown category: got %v, want a refusal", err)
	}
}

func TestUnsupportedModelOfEarlierReleaseRunsWithWarning(t *testing.T) {
	ports := []model.Port{{Name: "x", Datatype: "FP32", Shape: []int64{2}}}
	var log bytes.Buffer
	m := load(t, &Found{
		Description: foreign.Description{Runtime: foreign.ONNX, Signature: &model.Signature{Inputs: ports, Outputs: ports}},
		Paths:       map[string]string{foreign.ONNXFile: writeModel(t, onnxpb.TensorProto_FLOAT, []int{2}, trainingDropout()...)},
	}, slog.New(slog.NewTextHandler(&log, nil)))
	if _, err := predict(t, m, []float32{1, 2}); err != nil || !strings.Contains(log.String(), "Dropout with training_mode") {
		t.Errorf("got %v and the log %q", err, log.String())
	}
}
