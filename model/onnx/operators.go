package onnx

import (
	"math"

	"github.com/weir-ml/weir/internal/kernel"
)

// operatorNamed returns the constructor for an operator, or nil if it is not implemented and the model needs
// onnxruntime. It uses switches rather than a map to avoid initialization cost at program startup.
func operatorNamed(domain, name string) func(*node) opFunc {
	switch domain {
	case "":
		return standardOperator(name)
	case "ai.onnx.ml":
		return classicOperator(name)
	}
	return nil
}

func standardOperator(name string) func(*node) opFunc {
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
		return argMinMax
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
		return ifThenElse
	case "Loop":
		return loop
	case "Range":
		return rangeOf
	case "Trilu":
		return triangle
	case "CumSum":
		return cumSum
	case "GatherElements":
		return gatherElements
	case "TopK":
		return topK
	case "Einsum":
		return einsum
	}
	return unaryOperator(name)
}

// unaryOperator returns the constructor for an elementwise function of one input, or nil.
func unaryOperator(name string) func(*node) opFunc {
	switch name {
	case "Relu":
		return unary(kernel.Relu, func(x float64) float64 { return max(x, 0) }, func(x int64) int64 { return max(x, 0) })
	case "Sigmoid":
		return unary(kernel.Sigmoid, sigmoid, nil)
	case "Tanh":
		return unary(kernel.Tanh, math.Tanh, nil)
	case "Exp":
		return unary(kernel.Exp, math.Exp, nil)
	case "Log":
		return unary(kernel.Log, math.Log, nil)
	case "Erf":
		return unary(erf, math.Erf, nil)
	case "Sqrt":
		return unary(nil, math.Sqrt, nil)
	case "Reciprocal":
		return unary(nil, func(x float64) float64 { return 1 / x }, nil)
	case "Neg":
		return unary(nil, func(x float64) float64 { return -x }, func(x int64) int64 { return -x })
	case "Abs":
		return unary(nil, math.Abs, func(x int64) int64 { return max(x, -x) })
	case "Floor":
		return unary(nil, math.Floor, nil)
	case "Ceil":
		return unary(nil, math.Ceil, nil)
	case "Round":
		return unary(nil, math.RoundToEven, nil)
	case "Sin":
		return unary(nil, math.Sin, nil)
	case "Cos":
		return unary(nil, math.Cos, nil)
	case "Sign":
		return unary(nil, func(x float64) float64 {
			if x == 0 {
				return 0
			}
			if x != x {
				return x
			}
			return math.Copysign(1, x)
		}, func(x int64) int64 { return min(max(x, -1), 1) })
	case "Softplus":
		return unary(nil, func(x float64) float64 { return max(x, 0) + math.Log1p(math.Exp(-math.Abs(x))) }, nil)
	case "Softsign":
		return unary(nil, func(x float64) float64 { return x / (1 + math.Abs(x)) }, nil)
	case "Mish":
		return unary(nil, func(x float64) float64 { return x * math.Tanh(max(x, 0)+math.Log1p(math.Exp(-math.Abs(x)))) }, nil)
	case "HardSwish":
		return unary(nil, func(x float64) float64 { return x * min(max(x/6+0.5, 0), 1) }, nil)
	case "HardSigmoid":
		return activation(0.2, 0.5, func(x, a, b float64) float64 { return min(max(float64(a*x)+b, 0), 1) })
	case "LeakyRelu":
		return activation(0.01, 0, func(x, a, _ float64) float64 { return max(x, 0) + float64(a*min(x, 0)) })
	case "Elu":
		return activation(1, 0, func(x, a, _ float64) float64 { return max(x, 0) + float64(a*math.Expm1(min(x, 0))) })
	case "Selu":
		return activation(1.67326319217681884765625, 1.05070102214813232421875,
			func(x, a, b float64) float64 { return b * (max(x, 0) + float64(a*math.Expm1(min(x, 0)))) })
	}
	return nil
}

// classicOperator returns the constructor for an ai.onnx.ml operator, as emitted by converters for scikit-learn,
// XGBoost and LightGBM, or nil.
func classicOperator(name string) func(*node) opFunc {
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
	case "ZipMap": // The class names are reported in the signature instead.
		return identity
	}
	return nil
}
