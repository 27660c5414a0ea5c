package onnx

import (
	"math"

	"github.com/weir-ml/weir/internal/kernel"
)

// operator has the constructors of an operator's two functions. apply computes tensors: constants, and whatever lower declines.
// It is nil for an operator that takes only float32.
type operator struct {
	apply func(*node) opFunc
	lower func(*node) lowering
}

// exists reports whether the operator is implemented. Otherwise the model needs onnxruntime.
func (o operator) exists() bool { return o.apply != nil || o.lower != nil }

// operatorNamed uses switches rather than a map to avoid initialization cost at program startup.
func operatorNamed(domain, name string) operator {
	switch domain {
	case "":
		return standardOperator(name)
	case "ai.onnx.ml":
		return operator{apply: classicOperator(name)}
	}
	return operator{}
}

func standardOperator(name string) operator {
	switch name {
	case "Identity":
		return operator{identity, lowerIdentity}
	case "Dropout":
		return operator{dropout, lowerIdentity}
	case "Constant":
		return operator{apply: constant}
	case "ConstantOfShape":
		return operator{apply: constantOfShape}
	case "Shape", "Size":
		return operator{shapeOf, lowerShape}
	case "Cast":
		return operator{castTo, lowerCast}
	case "CastLike":
		return operator{castLike, lowerCast}
	case "Reshape", "Flatten", "Squeeze", "Unsqueeze":
		return operator{reshaping, lowerReshape}
	case "Transpose":
		return operator{transposeBy, lowerTranspose}
	case "Expand":
		return operator{expand, lowerExpand}
	case "Tile":
		return operator{tile, lowerTile}
	case "Slice":
		return operator{slice, lowerSlice}
	case "Split":
		return operator{split, lowerSplit}
	case "Concat":
		return operator{concat, lowerConcat}
	case "Gather":
		return operator{gather, lowerGather}
	case "Where":
		return operator{where, lowerWhere}
	case "Pad":
		return operator{pad, lowerPad}
	case "Gemm":
		return operator{lower: lowerGemm}
	case "MatMul":
		return operator{matMul, lowerMatMul}
	case "Conv":
		return operator{lower: lowerConv}
	case "MaxPool", "AveragePool":
		return operator{lower: lowerPool}
	case "GlobalAveragePool", "GlobalMaxPool":
		return operator{lower: lowerGlobalPool}
	case "Softmax", "LogSoftmax":
		return operator{lower: lowerSoftmax}
	case "LayerNormalization":
		return operator{lower: lowerLayerNormalization}
	case "BatchNormalization":
		return operator{lower: lowerBatchNormalization}
	case "InstanceNormalization":
		return operator{lower: lowerInstanceNormalization}
	case "ReduceMean", "ReduceSum", "ReduceMax", "ReduceMin", "ReduceProd", "ReduceL1", "ReduceL2", "ReduceSumSquare", "ReduceLogSumExp":
		return operator{reduce, lowerReduce}
	case "ArgMax", "ArgMin":
		return operator{apply: argMinMax}
	case "Add", "Sum", "Mean":
		return operator{arithmetic, lowerArithmetic(kernel.Plus)}
	case "Sub":
		return operator{arithmetic, lowerArithmetic(kernel.Minus)}
	case "Mul":
		return operator{arithmetic, lowerArithmetic(kernel.Times)}
	case "Div":
		return operator{arithmetic, lowerArithmetic(kernel.Over)}
	case "Max":
		return operator{arithmetic, lowerArithmetic(kernel.Larger)}
	case "Min":
		return operator{arithmetic, lowerArithmetic(kernel.Smaller)}
	case "Mod":
		return operator{apply: arithmetic}
	case "PRelu":
		return operator{arithmetic, lowerArithmetic(kernel.Leak)}
	case "Pow":
		return operator{powerOf, lowerPow}
	case "Equal", "Less", "LessOrEqual", "Greater", "GreaterOrEqual", "And", "Or", "Xor":
		return operator{compare, lowerLogic}
	case "Not":
		return operator{not, lowerLogic}
	case "IsNaN":
		return operator{isNaN, lowerLogic}
	case "Clip":
		return operator{clip, lowerClip}
	case "Gelu":
		return operator{lower: lowerGelu}
	case "LSTM", "GRU", "RNN":
		return operator{apply: recurrent}
	case "If":
		return operator{ifThenElse, lowerIf}
	case "Loop":
		return operator{apply: loop}
	case "Range":
		return operator{apply: rangeOf}
	case "Trilu":
		return operator{apply: triangle}
	case "CumSum":
		return operator{apply: cumSum}
	case "GatherElements":
		return operator{apply: gatherElements}
	case "TopK":
		return operator{apply: topK}
	case "Einsum":
		return operator{einsum, lowerEinsum}
	}
	if unaryFunctionOf(name) != nil {
		return operator{applyUnary, lowerUnary}
	}
	return operator{}
}

// The defaults of some attributes.
const leakyReluAlpha, hardSigmoidAlpha, hardSigmoidBeta = 0.01, 0.2, 0.5

// unaryFunctionOf returns the constructor for an elementwise function of one input, or nil.
func unaryFunctionOf(name string) func(*node) unaryFunction {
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
		return unary(kernel.Erf, math.Erf, nil)
	case "Sqrt":
		return unary(kernel.Sqrt, math.Sqrt, nil)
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
		return activation(hardSigmoidAlpha, hardSigmoidBeta, func(x, a, b float64) float64 { return min(max(float64(a*x)+b, 0), 1) })
	case "LeakyRelu":
		return activation(leakyReluAlpha, 0, func(x, a, _ float64) float64 { return max(x, 0) + float64(a*min(x, 0)) })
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
