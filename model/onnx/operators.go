package onnx

import (
	"math"

	"github.com/weir-ml/weir/internal/kernel"
)

// operatorNamed returns what prepares the nodes of an operator, or nil if it is none of ours. The list is closed: what is not here is run by
// onnxruntime. It is no table, so that programs which run no such model do not pay for it when they start.
func operatorNamed(domain, name string) func(*node) apply {
	switch domain {
	case "":
		return standardOperator(name)
	case "ai.onnx.ml":
		return classicOperator(name)
	}
	return nil
}

func standardOperator(name string) func(*node) apply {
	switch name {
	case "Identity":
		return identity
	case "Dropout":
		return dropout
	case "Constant":
		return constant
	case "ConstantOfShape":
		return constantOfShape
	case "Shape":
		return shapeOf
	case "Size":
		return sizeOf
	case "Cast":
		return castTo
	case "CastLike":
		return castLike
	case "Reshape":
		return reshapeTo
	case "Flatten":
		return flatten
	case "Squeeze":
		return squeeze
	case "Unsqueeze":
		return unsqueeze
	case "Transpose":
		return transposeBy
	case "Expand":
		return expand
	case "Tile":
		return tile
	case "Slice":
		return slice
	case "Split":
		return split
	case "Concat":
		return concat
	case "Gather":
		return gather
	case "Where":
		return where
	case "Pad":
		return pad
	case "Gemm":
		return gemm
	case "MatMul":
		return matMul
	case "Conv":
		return convolution
	case "MaxPool", "AveragePool", "GlobalAveragePool", "GlobalMaxPool":
		return pool
	case "Softmax", "LogSoftmax":
		return softmax
	case "LayerNormalization":
		return layerNormalization
	case "BatchNormalization":
		return batchNormalization
	case "InstanceNormalization":
		return instanceNormalization
	case "ReduceMean", "ReduceSum", "ReduceMax", "ReduceMin", "ReduceProd", "ReduceL1", "ReduceL2", "ReduceSumSquare", "ReduceLogSumExp":
		return reduce
	case "ArgMax", "ArgMin":
		return extreme
	case "Add", "Sub", "Mul", "Div", "Max", "Min", "Sum", "Mean", "Mod", "PRelu":
		return arithmetic
	case "Pow":
		return powerOf
	case "Equal", "Less", "LessOrEqual", "Greater", "GreaterOrEqual", "And", "Or", "Xor":
		return compare
	case "Not":
		return not
	case "IsNaN":
		return isNaN
	case "Clip":
		return clip
	case "Gelu":
		return gelu
	case "LSTM", "GRU", "RNN":
		return recurrent
	case "If":
		return choice
	case "Loop":
		return loop
	case "Range":
		return rangeOf
	case "Trilu":
		return triangle
	case "CumSum":
		return cumulate
	case "GatherElements":
		return gatherElements
	case "TopK":
		return greatest
	case "Einsum":
		return einsum
	}
	return functionNamed(name)
}

// functionNamed returns operators that are a function of one number.
func functionNamed(name string) func(*node) apply {
	switch name {
	case "Relu":
		return function(kernel.Relu, func(x float64) float64 { return max(x, 0) }, func(x int64) int64 { return max(x, 0) })
	case "Sigmoid":
		return function(kernel.Sigmoid, sigmoid, nil)
	case "Tanh":
		return function(kernel.Tanh, math.Tanh, nil)
	case "Exp":
		return function(kernel.Exp, math.Exp, nil)
	case "Log":
		return function(kernel.Log, math.Log, nil)
	case "Erf":
		return function(erf, math.Erf, nil)
	case "Sqrt":
		return function(nil, math.Sqrt, nil)
	case "Reciprocal":
		return function(nil, func(x float64) float64 { return 1 / x }, nil)
	case "Neg":
		return function(nil, func(x float64) float64 { return -x }, func(x int64) int64 { return -x })
	case "Abs":
		return function(nil, math.Abs, func(x int64) int64 { return max(x, -x) })
	case "Floor":
		return function(nil, math.Floor, nil)
	case "Ceil":
		return function(nil, math.Ceil, nil)
	case "Round":
		return function(nil, math.RoundToEven, nil)
	case "Sin":
		return function(nil, math.Sin, nil)
	case "Cos":
		return function(nil, math.Cos, nil)
	case "Sign":
		return function(nil, func(x float64) float64 {
			if x == 0 {
				return 0
			}
			if x != x {
				return x
			}
			return math.Copysign(1, x)
		}, func(x int64) int64 { return min(max(x, -1), 1) })
	case "Softplus":
		return function(nil, func(x float64) float64 { return max(x, 0) + math.Log1p(math.Exp(-math.Abs(x))) }, nil)
	case "Softsign":
		return function(nil, func(x float64) float64 { return x / (1 + math.Abs(x)) }, nil)
	case "Mish":
		return function(nil, func(x float64) float64 { return x * math.Tanh(max(x, 0)+math.Log1p(math.Exp(-math.Abs(x)))) }, nil)
	case "HardSwish":
		return function(nil, func(x float64) float64 { return x * min(max(x/6+0.5, 0), 1) }, nil)
	case "HardSigmoid":
		return bent(0.2, 0.5, func(x, a, b float64) float64 { return min(max(float64(a*x)+b, 0), 1) })
	case "LeakyRelu":
		return bent(0.01, 0, func(x, a, _ float64) float64 { return max(x, 0) + float64(a*min(x, 0)) })
	case "Elu":
		return bent(1, 0, func(x, a, _ float64) float64 { return max(x, 0) + float64(a*math.Expm1(min(x, 0))) })
	case "Selu":
		return bent(1.67326319217681884765625, 1.05070102214813232421875, func(x, a, b float64) float64 { return b * (max(x, 0) + float64(a*math.Expm1(min(x, 0)))) })
	}
	return nil
}

// classicOperator returns those of classical models, as converters of scikit-learn, XGBoost and LightGBM write them.
func classicOperator(name string) func(*node) apply {
	switch name {
	case "Scaler":
		return scaler
	case "Normalizer":
		return normalizer
	case "Imputer":
		return imputer
	case "Binarizer":
		return binarizer
	case "OneHotEncoder":
		return oneHotEncoder
	case "LabelEncoder":
		return labelEncoder
	case "ArrayFeatureExtractor":
		return arrayFeatureExtractor
	case "LinearRegressor":
		return linearRegressor
	case "LinearClassifier":
		return linearClassifier
	case "TreeEnsembleRegressor":
		return treeRegressor
	case "TreeEnsembleClassifier":
		return treeClassifier
	case "ZipMap": // The signature has the names of the classes.
		return identity
	}
	return nil
}
