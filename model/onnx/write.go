package onnx

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"

	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/onnxpb"
)

// The ONNX opset and IR versions that Write emits.
const (
	exportOpset     = 17
	exportIRVersion = 8
)

// classesKey is the metadata key for a classifier's class names.
const classesKey = "classes"

// Write exports a native model as an ONNX file that predicts the same as Weir's serving. Its inputs are the
// unnormalized numeric features, named model.FeaturesInput, and one string input per categorical column.
func Write(b *model.Bundle, m *model.Model) (content []byte, err error) {
	if b.Spec.Catalog != nil {
		return nil, fmt.Errorf("a model with a catalog cannot be converted to ONNX; serve it with Weir, or read %s with a safetensors library",
			model.VectorsFile)
	}
	if b.Schema.Tasks != nil {
		return nil, errors.New("a model with several labels cannot be converted to ONNX; serve it with Weir, or train one model per label")
	}
	if b.Schema.HasElapsed() {
		return nil, errors.New("the term elapsed() needs string operations that ONNX lacks; " +
			"compute it as a column in a transform step, and train on that column")
	}
	if b.RowFiles != nil {
		return nil, fmt.Errorf("the embedding table has %d rows in row files, which is too large for ONNX; "+
			"serve the model with Weir, or read the row files with a safetensors library", b.RowFiles.Rows())
	}
	defer recoverError(&err)
	w := &writer{bundle: b, model: m, decision: b.Decision, graph: &onnxpb.GraphProto{Name: b.Name}}
	opset, format := int64(exportOpset), int64(exportIRVersion)
	mlOpset := int64(2)
	x := w.features()
	if b.Trees() != nil {
		w.nativeTrees(b.Trees().Forest(), x)
		mlOpset = treesOpset
	} else if b.Spec.Program != nil {
		x, opset, format = w.program(x)
		w.predictions(x)
	} else {
		categories := w.categories()
		if m.Tables() != nil && b.Spec.Factors > 0 && len(b.Spec.Layers) > 0 {
			x = w.node("Concat", intAttribute("axis", 1), append(nonEmpty(x), categories.factors...)...)
		}
		x = w.layers(x)
		w.predictions(categories.add(w, x))
	}
	columns, err := json.Marshal(featureNames(b.Schema))
	if err != nil {
		return nil, err
	}
	classes, err := json.Marshal(b.Schema.Classes)
	if err != nil {
		return nil, err
	}
	return proto.Marshal(&onnxpb.ModelProto{
		IrVersion: format, ProducerName: "weir", Graph: w.graph,
		OpsetImport:   []*onnxpb.OperatorSetIdProto{{Version: opset}, {Domain: "ai.onnx.ml", Version: mlOpset}},
		MetadataProps: []*onnxpb.StringStringEntryProto{{Key: "model_digest", Value: b.Digest}, {Key: model.FeaturesInput, Value: string(columns)}, {Key: classesKey, Value: string(classes)}},
	})
}

func featureNames(s model.Schema) []string {
	names := []string{}
	for _, f := range s.Numeric() {
		names = append(names, f.Name)
	}
	return names
}

// writer builds an ONNX graph. Intermediate values and weights get sequential names.
type writer struct {
	decision *model.Decision // may be nil
	bundle   *model.Bundle
	model    *model.Model
	graph    *onnxpb.GraphProto
	values   int
	// reserved holds names that users have chosen, which the sequence skips.
	reserved map[string]bool
	// vocabularies holds, by column, the value for each vocabulary index that writer.columns assigns.
	vocabularies map[string][]string
}

func (w *writer) name() string {
	for {
		w.values++
		if name := fmt.Sprint("value", w.values); !w.reserved[name] {
			return name
		}
	}
}

// nonEmpty returns a list containing x, or nil if x is empty.
func nonEmpty(x string) []string {
	if x == "" {
		return nil
	}
	return []string{x}
}

// node adds a node with one output and returns the output's name.
func (w *writer) node(operator string, attributes []*onnxpb.AttributeProto, inputs ...string) string {
	name := w.name()
	w.graph.Node = append(w.graph.Node, &onnxpb.NodeProto{OpType: operator, Attribute: attributes, Input: inputs, Output: []string{name}})
	return name
}

func intAttribute(name string, value int) []*onnxpb.AttributeProto {
	return []*onnxpb.AttributeProto{{Name: name, Type: onnxpb.AttributeProto_INT, I: int64(value)}}
}

func intsAttribute(name string, values ...int64) []*onnxpb.AttributeProto {
	return []*onnxpb.AttributeProto{{Name: name, Type: onnxpb.AttributeProto_INTS, Ints: values}}
}

// floats adds a float initializer and returns its name.
func (w *writer) floats(shape []int, values []float32) string {
	t := &onnxpb.TensorProto{Name: w.name(), DataType: int32(onnxpb.TensorProto_FLOAT), Dims: convert[int64](shape)}
	for _, x := range values {
		t.RawData = binary.LittleEndian.AppendUint32(t.RawData, math.Float32bits(x))
	}
	w.graph.Initializer = append(w.graph.Initializer, t)
	return t.Name
}

func (w *writer) ints(values ...int64) string {
	t := &onnxpb.TensorProto{Name: w.name(), DataType: int32(onnxpb.TensorProto_INT64), Dims: []int64{int64(len(values))}, Int64Data: values}
	w.graph.Initializer = append(w.graph.Initializer, t)
	return t.Name
}

func (w *writer) strs(values []string) string {
	t := &onnxpb.TensorProto{Name: w.name(), DataType: int32(onnxpb.TensorProto_STRING), Dims: []int64{int64(len(values))}}
	for _, text := range values {
		t.StringData = append(t.StringData, []byte(text))
	}
	w.graph.Initializer = append(w.graph.Initializer, t)
	return t.Name
}

// portOf describes a graph input or output with a dynamic first dimension.
func portOf(name string, kind onnxpb.TensorProto_DataType, shape ...int64) *onnxpb.ValueInfoProto {
	dims := []*onnxpb.TensorShapeProto_Dimension{{Value: &onnxpb.TensorShapeProto_Dimension_DimParam{DimParam: "records"}}}
	for _, n := range shape {
		dims = append(dims, &onnxpb.TensorShapeProto_Dimension{Value: &onnxpb.TensorShapeProto_Dimension_DimValue{DimValue: n}})
	}
	return &onnxpb.ValueInfoProto{Name: name, Type: &onnxpb.TypeProto{Value: &onnxpb.TypeProto_TensorType{TensorType: &onnxpb.TypeProto_Tensor{
		ElemType: int32(kind), Shape: &onnxpb.TensorShapeProto{Dim: dims},
	}}}}
}

// features adds nodes that normalize the numeric features, as Schema.Normalize does. It returns "" if there are none.
func (w *writer) features() string {
	schema := w.bundle.Schema
	numeric := schema.Numeric()
	if len(numeric) == 0 {
		return ""
	}
	w.graph.Input = append(w.graph.Input, portOf(model.FeaturesInput, onnxpb.TensorProto_FLOAT, int64(len(numeric))))
	x := model.FeaturesInput
	var offsets, scales, fills, lows, highs []float32
	hasMissing, hasClip := false, false
	for _, f := range numeric {
		fill := float32(0)
		if f.Missing != nil {
			fill, hasMissing = *f.Missing, true
		} else if f.KeepMissing {
			fill, hasMissing = float32(math.NaN()), true
		}
		clip := [2]float32{-math.MaxFloat32, math.MaxFloat32}
		if f.Clip != nil {
			clip, hasClip = *f.Clip, true
		}
		lows, highs = append(lows, clip[0]), append(highs, clip[1])
		offsets = append(offsets, f.Offset)
		scales = append(scales, f.Scale)
		fills = append(fills, fill)
	}
	missing := ""
	if hasMissing {
		missing = w.node("IsNaN", nil, x)
		markers := schema.Markers()
		for _, marker := range markers.Numbers() {
			missing = w.node("Or", nil, missing, w.node("Equal", nil, x, w.floats(nil, []float32{marker})))
		}
		x = w.node("Where", nil, missing, w.floats([]int{len(fills)}, fills), x)
	}
	if hasClip { // Clip takes only scalar bounds.
		x = w.node("Min", nil, w.node("Max", nil, x, w.floats([]int{len(lows)}, lows)), w.floats([]int{len(highs)}, highs))
	}
	x = w.node("Mul", nil, w.node("Sub", nil, x, w.floats([]int{len(offsets)}, offsets)), w.floats([]int{len(scales)}, scales))
	if len(schema.Features) == len(numeric) {
		return x
	}
	// Append the missing-value indicators, then gather the columns in schema order.
	withIndicators := w.node("Concat", intAttribute("axis", 1), x, w.node("Cast", intAttribute("to", int(onnxpb.TensorProto_FLOAT)), missing))
	var positions []int64
	column := -1
	for _, f := range schema.Features {
		if f.Indicator {
			positions = append(positions, int64(len(numeric)+column))
			continue
		}
		column++
		positions = append(positions, int64(column))
	}
	return w.node("Gather", intAttribute("axis", 1), withIndicators, w.ints(positions...))
}

// parameter returns the values and shape of the named model tensor.
func (w *writer) parameter(name string) (values []float32, shape []int) {
	for _, t := range w.model.Tensors() {
		if t.Name == name {
			return w.bundle.Parameters[t.Offset : t.Offset+t.Size], t.Shape
		}
	}
	fail("the model has no tensor %q", name)
	return nil, nil
}

// weight adds the named model tensor as an initializer.
func (w *writer) weight(name string) string {
	values, shape := w.parameter(name)
	return w.floats(shape, values)
}

// layers adds the hidden layers and the output layer. Between layers, images keep Weir's channels-last layout.
func (w *writer) layers(x string) string {
	spec := w.bundle.Spec
	image := append([]int{}, spec.Image...)
	if len(image) == 2 {
		image = append(image, 1)
	}
	first := "" // input of the current run of cross layers
	for i, l := range spec.Layers {
		name := fmt.Sprintf("layer%0*d", len(fmt.Sprint(len(spec.Layers)-1)), i)
		if l.Type != "cross" {
			first = ""
		}
		switch l.Type {
		case "dropout":
		case "layer_norm":
			x = w.node("LayerNormalization", nil, x, w.weight(name+"/weight"), w.weight(name+"/bias"))
		case "batch_norm":
			x = w.batchNorm(name, x)
		case "cross":
			first = cmp.Or(first, x)
			inner := x
			if l.Rank > 0 {
				inner = w.node("MatMul", nil, x, w.weight(name+"/weight_in"))
			}
			factor := w.node("Gemm", nil, inner, w.weight(name+"/weight"), w.weight(name+"/bias"))
			x = w.node("Add", nil, w.node("Mul", nil, first, factor), x)
		case "conv2d", "max_pool":
			x, image = w.image(name, x, image, l)
		default:
			x = w.activate(l.Activation, w.node("Gemm", nil, x, w.weight(name+"/weight"), w.weight(name+"/bias")))
			image = nil
		}
	}
	if x == "" { // The model has only categorical inputs.
		return ""
	}
	return w.node("Gemm", nil, x, w.weight("output/weight"), w.weight("output/bias"))
}

func (w *writer) activate(name, x string) string {
	switch name {
	case "", "relu":
		return w.node("Relu", nil, x)
	case "tanh":
		return w.node("Tanh", nil, x)
	case "sigmoid":
		return w.node("Sigmoid", nil, x)
	}
	return x
}

// batchNorm adds batch normalization as a per-channel scale and offset. Channels are last, so images need no transpose.
func (w *writer) batchNorm(name, x string) string {
	weight, _ := w.parameter(name + "/weight")
	bias, _ := w.parameter(name + "/bias")
	mean, _ := w.parameter("running/" + name + "/mean")
	variance, _ := w.parameter("running/" + name + "/variance")
	channels := len(weight)
	scale, offset := make([]float32, channels), make([]float32, channels)
	for i := range scale {
		s := float64(weight[i]) / math.Sqrt(float64(variance[i])+1e-5)
		scale[i], offset[i] = float32(s), float32(float64(bias[i])-float64(float64(mean[i])*s))
	}
	rows := w.node("Reshape", nil, x, w.ints(-1, int64(channels)))
	rows = w.node("Add", nil, w.node("Mul", nil, rows, w.floats([]int{channels}, scale)), w.floats([]int{channels}, offset))
	return w.node("Reshape", nil, rows, w.node("Shape", nil, x))
}

// image adds a convolution or pooling layer, transposing to channels-first and back.
func (w *writer) image(name, x string, in []int, l model.Layer) (string, []int) {
	x = w.node("Reshape", nil, x, w.ints(-1, int64(in[0]), int64(in[1]), int64(in[2])))
	x = w.node("Transpose", intsAttribute("perm", 0, 3, 1, 2), x)
	side := int64(l.Size)
	var out []int
	if l.Type == "max_pool" {
		out = []int{in[0] / l.Size, in[1] / l.Size, in[2]}
		x = w.node("MaxPool", append(intsAttribute("kernel_shape", side, side), intsAttribute("strides", side, side)...), x)
	} else {
		out = []int{in[0] - l.Size + 1, in[1] - l.Size + 1, l.Units}
		weight, shape := w.parameter(name + "/weight") // [height, width, channels, units]
		steps := strides(shape)
		permuted := view{shape: []int{shape[3], shape[2], shape[0], shape[1]}, strides: []int{steps[3], steps[2], steps[0], steps[1]}}
		x = w.activate(l.Activation, w.node("Conv", nil, x, w.floats(permuted.shape, pick(permuted, weight)), w.weight(name+"/bias")))
	}
	x = w.node("Transpose", intsAttribute("perm", 0, 2, 3, 1), x)
	return w.node("Reshape", nil, x, w.ints(-1, int64(size(out)))), out
}

// predictions adds the model's link function, which converts the outputs of the last layer to predictions.
func (w *writer) predictions(x string) {
	schema, link := w.bundle.Schema, w.model.Link()
	if link.Op == "" {
		fail("the predictions of the %s loss cannot be expressed in ONNX", w.model.Loss().Name)
	}
	output := func(name string, kind onnxpb.TensorProto_DataType, shape ...int64) {
		w.graph.Node[len(w.graph.Node)-1].Output[0] = name
		w.graph.Output = append(w.graph.Output, portOf(name, kind, shape...))
	}
	if schema.IsNumber() {
		x = w.node("Reshape", nil, x, w.ints(-1))
		if link == model.IdentityLink {
			w.node("Add", nil, w.node("Div", nil, x, w.floats(nil, []float32{schema.Target.Scale})), w.floats(nil, []float32{schema.Target.Offset}))
		} else {
			w.node(link.Op, nil, x)
		}
		output(model.PredictionOutput, onnxpb.TensorProto_FLOAT)
		return
	}
	if link == model.SigmoidLink {
		p := w.node("Sigmoid", nil, x)
		w.node("Concat", intAttribute("axis", 1), w.node("Sub", nil, w.floats(nil, []float32{1}), p), p)
	} else {
		w.node("Softmax", intAttribute("axis", 1), x)
	}
	output(model.ProbabilitiesOutput, onnxpb.TensorProto_FLOAT, int64(len(schema.Classes)))
	w.label(model.ProbabilitiesOutput, schema.Classes)
	output(model.LabelOutput, onnxpb.TensorProto_STRING)
	w.graph.Output[0], w.graph.Output[1] = w.graph.Output[1], w.graph.Output[0]
}

// label adds the name of each record's predicted class.
func (w *writer) label(probabilities string, classes []string) string {
	d := w.decision
	if d == nil {
		best := w.node("ArgMax", append(intAttribute("axis", 1), intAttribute("keepdims", 0)...), probabilities)
		return w.node("Gather", nil, w.strs(classes), best)
	}
	threshold := float32(d.Threshold)
	if float64(threshold) < d.Threshold { // Rounding up keeps the class of every float32 probability.
		threshold = math.Nextafter32(threshold, 1)
	}
	p := w.node("Reshape", nil, w.node("Gather", intAttribute("axis", 1), probabilities, w.ints(int64(d.Class))), w.ints(-1))
	isOther := w.node("Cast", intAttribute("to", int(onnxpb.TensorProto_INT64)), w.node("Less", nil, p, w.floats(nil, []float32{threshold})))
	return w.node("Gather", nil, w.strs([]string{classes[d.Class], classes[1-d.Class]}), isOther)
}
