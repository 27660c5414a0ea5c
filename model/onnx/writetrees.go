package onnx

import (
	"encoding/binary"
	"encoding/json"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/forest"
	"github.com/weir-ml/weir/model/onnxpb"
)

// treesOpset is the first version of ai.onnx.ml with float64 thresholds.
const treesOpset = 3

// WriteTrees exports an imported tree ensemble as an ONNX file. It has one input per column, named as in s: a string if
// the column's categories have names, and otherwise a float64.
func WriteTrees(f *forest.Forest, s *model.Signature) (content []byte, err error) {
	defer recoverError(&err)
	if len(s.Inputs) != len(f.Features) {
		fail("the signature has %d inputs, but the trees have %d", len(s.Inputs), len(f.Features))
	}
	w := &writer{decision: s.Decision, graph: &onnxpb.GraphProto{Name: "trees"}, reserved: make(map[string]bool)}
	for _, input := range s.Inputs {
		w.reserved[input.Name] = true
	}
	var columns []string
	for i, feature := range f.Features {
		x, kind := s.Inputs[i].Name, onnxpb.TensorProto_DOUBLE
		if len(feature.Categories) > 0 {
			x = w.categoryCodes(x, feature.Categories)
			kind = onnxpb.TensorProto_STRING
		}
		w.graph.Input = append(w.graph.Input, portOf(s.Inputs[i].Name, kind))
		columns = append(columns, w.node("Reshape", nil, x, w.ints(-1, 1)))
	}
	w.treePredictions(f, w.node("Concat", intAttribute("axis", 1), columns...), s.Classes)
	classes, err := json.Marshal(s.Classes)
	if err != nil {
		return nil, err
	}
	return proto.Marshal(&onnxpb.ModelProto{
		IrVersion: exportIRVersion, ProducerName: "weir", Graph: w.graph,
		OpsetImport:   []*onnxpb.OperatorSetIdProto{{Version: exportOpset}, {Domain: "ai.onnx.ml", Version: treesOpset}},
		MetadataProps: []*onnxpb.StringStringEntryProto{{Key: classesKey, Value: string(classes)}},
	})
}

// mlNode is like writer.node for an operator of the domain ai.onnx.ml.
func (w *writer) mlNode(operator string, attributes []*onnxpb.AttributeProto, inputs ...string) string {
	output := w.node(operator, attributes, inputs...)
	w.graph.Node[len(w.graph.Node)-1].Domain = "ai.onnx.ml"
	return output
}

func (w *writer) toDouble(x string) string {
	return w.node("Cast", intAttribute("to", int(onnxpb.TensorProto_DOUBLE)), x)
}

// categoryCodes adds the lookup of a string's position in names. The empty string and unknown ones become NaN.
func (w *writer) categoryCodes(x string, names []string) string {
	keys := &onnxpb.AttributeProto{Name: "keys_strings", Type: onnxpb.AttributeProto_STRINGS}
	codes := &onnxpb.AttributeProto{Name: "values_floats", Type: onnxpb.AttributeProto_FLOATS}
	missing := &onnxpb.AttributeProto{Name: "default_float", Type: onnxpb.AttributeProto_FLOAT, F: float32(math.NaN())}
	strs, indexes := lookupKeys(names, true)
	for i, key := range strs {
		if len(key) > 0 {
			keys.Strings = append(keys.Strings, key)
			codes.Floats = append(codes.Floats, float32(indexes[i]))
		}
	}
	return w.toDouble(w.mlNode("LabelEncoder", []*onnxpb.AttributeProto{keys, codes, missing}, x))
}

// treePredictions adds a forest and the graph's outputs. x holds the forest's rows, as a float64 matrix. classes is
// empty for a model that predicts numbers. The file must import treesOpset.
func (w *writer) treePredictions(f *forest.Forest, x string, classes []string) {
	x = w.treeLink(f, w.addOffset(f.Offset, w.treeScores(f, x), x))
	output := func(name, x string, kind onnxpb.TensorProto_DataType, shape ...int64) {
		if w.reserved[name] {
			fail("a column is named %q, like an output; push the model again and rename the column with --columns", name)
		}
		w.graph.Node = append(w.graph.Node, &onnxpb.NodeProto{OpType: "Identity", Input: []string{x}, Output: []string{name}})
		w.graph.Output = append(w.graph.Output, portOf(name, kind, shape...))
	}
	switch {
	case len(classes) > 0:
		if f.Outputs() == 1 {
			x = w.node("Concat", intAttribute("axis", 1), w.node("Sub", nil, w.floats(nil, []float32{1}), x), x)
		}
		output(model.LabelOutput, w.label(x, classes), onnxpb.TensorProto_STRING)
		output(model.ProbabilitiesOutput, x, onnxpb.TensorProto_FLOAT, int64(len(classes)))
	case f.Outputs() > 1:
		output(model.PredictionOutput, x, onnxpb.TensorProto_FLOAT, int64(f.Outputs()))
	default:
		output(model.PredictionOutput, w.node("Reshape", nil, x, w.ints(-1)), onnxpb.TensorProto_FLOAT)
	}
}

// addOffset adds the offset, if there is one, to the raw scores of the rows x.
func (w *writer) addOffset(o *forest.Offset, scores, x string) string {
	if o == nil {
		return scores
	}
	term := w.node("Cast", intAttribute("to", int(onnxpb.TensorProto_FLOAT)), w.node("Gather", intAttribute("axis", 1), x, w.ints(int64(o.Feature))))
	if o.Log {
		term = w.node("Log", nil, term)
	}
	return w.node("Add", nil, scores, term)
}

func (w *writer) treeLink(f *forest.Forest, x string) string {
	if f.LinkScale != 0 {
		x = w.node("Mul", nil, x, w.floats(nil, []float32{float32(f.LinkScale)}))
	}
	switch f.Link {
	case forest.Sigmoid:
		return w.node("Sigmoid", nil, x)
	case forest.Softmax:
		return w.node("Softmax", intAttribute("axis", 1), x)
	case forest.Exp:
		return w.node("Exp", nil, x)
	case forest.Softplus:
		return w.node("Softplus", nil, x)
	case forest.SignedSquare:
		return w.node("Mul", nil, x, w.node("Abs", nil, x))
	case forest.Sorted:
		sorted := w.node("TopK", intAttribute("largest", 0), x, w.ints(int64(f.Outputs())))
		topK := w.graph.Node[len(w.graph.Node)-1]
		topK.Output = append(topK.Output, w.name()) // The indices are a required output.
		return sorted
	default:
		return x
	}
}

// treeScores adds the raw scores of a forest.
func (w *writer) treeScores(f *forest.Forest, x string) string {
	a := &treeAttributes{numFeatures: len(f.Features)}
	for i := range f.Trees {
		a.addTree(int64(i), &f.Trees[i])
	}
	// The base scores are written as a final tree. That adds them in the same order as in package forest, and ensures
	// that there is at least one tree.
	a.addTree(int64(len(f.Trees)), &forest.Tree{Nodes: make([]forest.Node, 1), Width: f.Outputs(), Vectors: f.Base})
	if a.zeroIsMissing { // ONNX cannot treat zero as missing, so these splits read a copy of the features in which zeros are NaN.
		constant := func(x float64) string { return w.toDouble(w.floats(nil, []float32{float32(x)})) }
		isNonzero := w.node("Greater", nil, w.node("Abs", nil, x), constant(forest.ZeroBand))
		x = w.node("Concat", intAttribute("axis", 1), x, w.node("Where", nil, isNonzero, x, constant(math.NaN())))
	}
	return w.mlNode("TreeEnsembleRegressor", slices.Concat(
		intAttribute("n_targets", f.Outputs()),
		intsAttribute("nodes_treeids", a.trees...), intsAttribute("nodes_nodeids", a.ids...),
		intsAttribute("nodes_featureids", a.features...), doublesAttribute("nodes_values_as_tensor", a.thresholds),
		[]*onnxpb.AttributeProto{{Name: "nodes_modes", Type: onnxpb.AttributeProto_STRINGS, Strings: a.modes}},
		intsAttribute("nodes_truenodeids", a.trueIDs...), intsAttribute("nodes_falsenodeids", a.falseIDs...),
		intsAttribute("nodes_missing_value_tracks_true", a.missing...),
		intsAttribute("target_treeids", a.leafTrees...), intsAttribute("target_nodeids", a.leafIDs...),
		intsAttribute("target_ids", a.targets...), doublesAttribute("target_weights_as_tensor", a.weights),
	), x)
}

func doublesAttribute(name string, values []float64) []*onnxpb.AttributeProto {
	t := &onnxpb.TensorProto{DataType: int32(onnxpb.TensorProto_DOUBLE), Dims: []int64{int64(len(values))}}
	for _, x := range values {
		t.RawData = binary.LittleEndian.AppendUint64(t.RawData, math.Float64bits(x))
	}
	return []*onnxpb.AttributeProto{{Name: name, Type: onnxpb.AttributeProto_TENSOR, T: t}}
}

// treeAttributes collects the attributes of a TreeEnsembleRegressor.
type treeAttributes struct {
	numFeatures   int
	zeroIsMissing bool // whether any split treats zero as missing

	trees, ids, features, trueIDs, falseIDs, missing []int64
	modes                                            [][]byte
	thresholds                                       []float64

	leafTrees, leafIDs, targets []int64
	weights                     []float64
}

// addTree writes a split on a set of categories as a chain of equality tests.
func (a *treeAttributes) addTree(tree int64, t *forest.Tree) {
	ids := make([]int64, len(t.Nodes)+1) // the first ONNX node of each node
	for i := range t.Nodes {
		ids[i+1] = ids[i] + int64(max(len(t.Nodes[i].Categories), 1))
	}
	for i := range t.Nodes {
		n := &t.Nodes[i]
		feature, missing := int64(n.Feature), int64(0)
		if n.MissingLeft {
			missing = 1
		}
		add := func(id int64, mode string, threshold float64, falseID int64) {
			a.trees, a.ids, a.modes = append(a.trees, tree), append(a.ids, id), append(a.modes, []byte(mode))
			a.features = append(a.features, feature)
			a.thresholds = append(a.thresholds, threshold)
			a.missing = append(a.missing, missing)
			a.trueIDs = append(a.trueIDs, ids[n.Left])
			a.falseIDs = append(a.falseIDs, falseID)
		}
		switch {
		case n.IsLeaf():
			add(ids[i], "LEAF", 0, 0)
			for j, value := range t.Leaf(i) {
				a.leafTrees = append(a.leafTrees, tree)
				a.leafIDs = append(a.leafIDs, ids[i])
				a.targets = append(a.targets, int64(t.Output+j))
				a.weights = append(a.weights, value)
			}
		case len(n.Categories) > 0:
			for j, code := range n.Categories {
				id := ids[i] + int64(j)
				falseID := id + 1
				if j == len(n.Categories)-1 {
					falseID = ids[n.Right]
				}
				add(id, "BRANCH_EQ", float64(code), falseID)
			}
		default:
			if n.ZeroIsMissing {
				feature, a.zeroIsMissing = feature+int64(a.numFeatures), true
			}
			add(ids[i], "BRANCH_LEQ", n.Threshold, ids[n.Right])
		}
	}
}
