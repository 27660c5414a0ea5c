package onnx

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/model/onnxpb"
)

// This file lists the attributes, element types and outputs that each operator implements. Model.Check reports any node
// that uses something else, even in a branch that sample inputs do not reach.

// elementType is the type of a tensor as the file declares it. At run time, integers of all widths are int64.
type elementType = onnxpb.TensorProto_DataType

const (
	typeUnknown = onnxpb.TensorProto_UNDEFINED
	typeFloat   = onnxpb.TensorProto_FLOAT
	typeDouble  = onnxpb.TensorProto_DOUBLE
	typeInt64   = onnxpb.TensorProto_INT64
	typeBool    = onnxpb.TensorProto_BOOL
	typeString  = onnxpb.TensorProto_STRING
)

// typeSet is a bit set of element types.
type typeSet uint64

const (
	onlyFloat    typeSet = 1 << typeFloat
	floatTypes           = onlyFloat | 1<<typeDouble
	integerTypes typeSet = 1<<typeInt64 | 1<<onnxpb.TensorProto_INT32 | 1<<onnxpb.TensorProto_INT16 | 1<<onnxpb.TensorProto_INT8 |
		1<<onnxpb.TensorProto_UINT32 | 1<<onnxpb.TensorProto_UINT16 | 1<<onnxpb.TensorProto_UINT8
	numberTypes = floatTypes | integerTypes
	allTypes    = numberTypes | 1<<typeBool | 1<<typeString
)

func (s typeSet) has(t elementType) bool { return s>>uint32(t)&1 != 0 }

// inputTypes returns the types that an operator implements for its first input.
func inputTypes(op string) typeSet {
	switch op {
	case "Identity", "Dropout", "Shape", "Size", "Cast", "CastLike", "Reshape", "Flatten", "Squeeze", "Unsqueeze",
		"Transpose", "Expand", "Tile", "Slice", "Split", "Concat", "Gather", "Where", "Equal", "And", "Or", "Xor", "Not",
		"If", "OneHotEncoder", "ArrayFeatureExtractor":
		return allTypes
	case "Trilu", "GatherElements":
		return numberTypes | 1<<typeBool
	case "ConstantOfShape", "Loop", "Pad", "MatMul", "Einsum", "Range", "CumSum", "ArgMax", "ArgMin", "Clip",
		"ReduceSum", "ReduceMax", "ReduceMin", "ReduceProd", "ReduceL1", "ReduceSumSquare",
		"Add", "Sub", "Mul", "Div", "Max", "Min", "Sum", "Mod", "PRelu", "Pow", "Relu", "Neg", "Abs", "Sign",
		"Less", "LessOrEqual", "Greater", "GreaterOrEqual",
		"Scaler", "LinearClassifier", "TreeEnsembleRegressor", "TreeEnsembleClassifier":
		return numberTypes
	case "Imputer":
		return onlyFloat | 1<<typeInt64
	case "LabelEncoder":
		return onlyFloat | integerTypes | 1<<typeString
	case "IsNaN", "ReduceMean", "ReduceL2", "ReduceLogSumExp", "Normalizer":
		return floatTypes
	}
	if unaryFunctionOf(op) != nil {
		return floatTypes
	}
	return onlyFloat
}

// attributesOf returns the attributes that an operator implements, or that have no effect on inference, separated by
// spaces. "name=a|b" restricts an attribute to these values.
func attributesOf(op string) string {
	const (
		window    = "auto_pad=NOTSET|VALID|SAME_UPPER|SAME_LOWER dilations kernel_shape pads strides"
		recurrent = "activations direction=forward|reverse|bidirectional hidden_size layout=0"
		transform = "post_transform=NONE|LOGISTIC|SOFTMAX"
		trees     = transform + " base_values base_values_as_tensor nodes_falsenodeids nodes_featureids nodes_hitrates" +
			" nodes_hitrates_as_tensor nodes_missing_value_tracks_true nodes_modes nodes_nodeids nodes_treeids" +
			" nodes_truenodeids nodes_values nodes_values_as_tensor"
	)
	switch op {
	case "ArgMax", "ArgMin":
		return "axis keepdims select_last_index"
	case "AveragePool":
		return window + " ceil_mode count_include_pad"
	case "BatchNormalization":
		return "epsilon momentum spatial=1 training_mode=0"
	case "Cast", "CastLike":
		return "to saturate"
	case "Clip":
		return "min max"
	case "Concat", "Flatten", "Gather", "GatherElements", "Softmax", "LogSoftmax":
		return "axis"
	case "Constant":
		return "value value_float value_floats value_int value_ints value_string value_strings"
	case "ConstantOfShape":
		return "value"
	case "Conv":
		return window + " group"
	case "CumSum":
		return "exclusive reverse"
	case "Dropout":
		return "ratio seed"
	case "Einsum":
		return "equation"
	case "Elu", "LeakyRelu":
		return "alpha"
	case "Gelu":
		return "approximate=none|tanh"
	case "Gemm":
		return "alpha beta transA transB"
	case "GRU":
		return recurrent + " linear_before_reset"
	case "HardSigmoid":
		return "alpha beta"
	case "If":
		return "then_branch else_branch"
	case "InstanceNormalization":
		return "epsilon"
	case "LayerNormalization":
		return "axis epsilon stash_type=1"
	case "Loop":
		return "body"
	case "LSTM":
		return recurrent + " input_forget=0"
	case "MaxPool":
		return window + " ceil_mode storage_order"
	case "Mod":
		return "fmod=0|1"
	case "Pad":
		return "mode=constant|edge|reflect|wrap pads value"
	case "Reshape":
		return "allowzero"
	case "RNN":
		return recurrent
	case "Selu":
		return "alpha gamma"
	case "Shape":
		return "start end"
	case "Slice":
		return "starts ends axes"
	case "Split":
		return "axis num_outputs split"
	case "Squeeze", "Unsqueeze":
		return "axes"
	case "TopK":
		return "axis largest sorted=1"
	case "Transpose":
		return "perm"
	case "Trilu":
		return "upper"

	case "Binarizer":
		return "threshold"
	case "Imputer":
		return "imputed_value_floats imputed_value_int64s replaced_value_float replaced_value_int64"
	case "LabelEncoder":
		return "classes_strings default_float default_int64 default_string default_tensor keys_floats keys_int64s" +
			" keys_strings keys_tensor values_floats values_int64s values_strings values_tensor"
	case "LinearClassifier":
		return transform + " classlabels_ints classlabels_strings coefficients intercepts multi_class"
	case "LinearRegressor":
		return transform + " coefficients intercepts targets"
	case "Normalizer":
		return "norm=MAX|L1|L2"
	case "OneHotEncoder":
		return "cats_int64s cats_strings zeros"
	case "Scaler":
		return "offset scale"
	case "TreeEnsembleClassifier":
		return trees + " class_ids class_nodeids class_treeids class_weights class_weights_as_tensor" +
			" classlabels_int64s classlabels_strings"
	case "TreeEnsembleRegressor":
		return trees + " aggregate_function=SUM|AVERAGE n_targets target_ids target_nodeids target_treeids" +
			" target_weights target_weights_as_tensor"
	case "ZipMap":
		return "classlabels_int64s classlabels_strings"
	}
	if strings.HasPrefix(op, "Reduce") {
		return "axes keepdims noop_with_empty_axes"
	}
	return ""
}

// unsupported records a feature of the node that the operator does not implement.
func (n *node) unsupported(format string, args ...any) {
	if n.builder != nil { // Nodes created by Apply have no builder.
		n.builder.unsupported[n.GetOpType()+" with "+fmt.Sprintf(format, args...)] = true
	}
}

// check records the attributes and input types of the node that its operator does not implement.
func (n *node) check() {
	allowed := make(map[string]string)
	for field := range strings.FieldsSeq(attributesOf(n.GetOpType())) {
		name, values, _ := strings.Cut(field, "=")
		allowed[name] = values
	}
	for _, a := range n.GetAttribute() {
		value := string(a.GetS())
		if a.GetS() == nil {
			value = fmt.Sprint(a.GetI())
		}
		if values, known := allowed[a.GetName()]; !known {
			n.unsupported("the attribute %s", a.GetName())
		} else if values != "" && !slices.Contains(strings.Split(values, "|"), value) {
			n.unsupported("%s=%s", a.GetName(), value)
		}
	}
	types := inputTypes(n.GetOpType())
	for i, t := range n.types {
		// Later inputs are indexes or flags, or share the first input's type, except in operators that mix precisions.
		if t != typeUnknown && !types.has(t) && (i == 0 || (t == typeDouble && types == onlyFloat)) {
			n.unsupported("%v input", t)
		}
	}
}

// inputType returns the declared type of input i, or typeUnknown if it is omitted.
func (n *node) inputType(i int) elementType {
	if i >= len(n.types) {
		return typeUnknown
	}
	return n.types[i]
}

// outputType returns the type of an output of a prepared node. ok is false if the operator does not compute it.
func (n *node) outputType(i int) (t elementType, ok bool) {
	switch n.GetOpType() {
	case "If":
		return n.bodies[0].outputType(i), true
	case "Loop":
		return n.bodies[0].outputType(i + 1), true
	case "Split", "LSTM", "GRU", "RNN":
		return n.inputType(0), true
	case "TopK":
		return []elementType{n.inputType(0), typeInt64}[min(i, 1)], i < 2
	case "LinearClassifier", "TreeEnsembleClassifier":
		if i > 0 {
			return typeFloat, i < 2
		}
		if n.has("classlabels_strings") {
			return typeString, true
		}
		return typeInt64, true
	case "Shape", "Size", "ArgMax", "ArgMin":
		t = typeInt64
	case "Equal", "Less", "LessOrEqual", "Greater", "GreaterOrEqual", "IsNaN":
		t = typeBool
	case "Scaler", "Normalizer", "OneHotEncoder", "LinearRegressor", "TreeEnsembleRegressor":
		t = typeFloat
	case "Cast":
		t = elementType(n.int("to", 0))
	case "CastLike", "Where":
		t = n.inputType(1)
	case "Constant":
		t = n.attributeType("value")
	case "ConstantOfShape":
		t = n.attributeType("value")
		if t == typeUnknown {
			t = typeFloat
		}
	case "LabelEncoder":
		t = n.attributeType("values")
		if t == typeUnknown && n.inputType(0) == typeString { // version 1
			t = typeInt64
		} else if t == typeUnknown {
			t = typeString
		}
	default:
		t = n.inputType(0)
	}
	return t, i == 0
}

// attributeType returns the element type of the attribute whose name has the prefix.
func (n *node) attributeType(prefix string) elementType {
	for _, a := range n.GetAttribute() {
		suffix, found := strings.CutPrefix(a.GetName(), prefix)
		switch {
		case !found:
		case a.GetT() != nil:
			return elementType(a.GetT().GetDataType())
		case strings.HasPrefix(suffix, "_float"):
			return typeFloat
		case strings.HasPrefix(suffix, "_int"):
			return typeInt64
		case strings.HasPrefix(suffix, "_string"):
			return typeString
		}
	}
	return typeUnknown
}

func (g *graph) outputType(i int) elementType {
	if i >= len(g.outputs) || g.outputs[i] < 0 {
		return typeUnknown
	}
	return g.types[g.outputs[i]]
}

// Check returns an *UnsupportedError if the model uses an attribute, type, output or tree shape that this package does
// not implement. Run may then fail or differ from onnxruntime. Open accepts such a model only so that versions
// registered by earlier releases keep running.
func (m *Model) Check() error { return m.unsupported }
