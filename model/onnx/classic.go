package onnx

import (
	"cmp"
	"math"
	"slices"
	"strconv"

	"github.com/weir-ml/weir/internal/kernel"
	"gorgonia.org/tensor"
)

// Preprocessing and linear model operators of the ai.onnx.ml domain.

// mapColumns applies f to each element and its column index.
func mapColumns(t tensor.Tensor, f func(column int, x float32) float32) tensor.Tensor {
	x := values[float32](cast(t, tensor.Float32))
	width := t.Shape()[t.Dims()-1]
	to := make([]float32, len(x))
	for i, v := range x {
		to[i] = f(i%width, v)
	}
	return dense(t.Shape(), to)
}

// forColumn returns a column's value from a list that has either one value per column or a single shared value.
func forColumn[T any](list []T, column int) T {
	if len(list) == 1 {
		return list[0]
	}
	return list[column]
}

func scaler(n *node) opFunc {
	offset, scale := n.floats("offset"), n.floats("scale")
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		if in[0].Dtype() == tensor.Float64 { // Subtract the offset before rounding to float32.
			x, width := values[float64](in[0]), in[0].Shape()[in[0].Dims()-1]
			to := make([]float32, len(x))
			for i, v := range x {
				to[i] = float32((v - float64(forColumn(offset, i%width))) * float64(forColumn(scale, i%width)))
			}
			return dense(in[0].Shape(), to)
		}
		return mapColumns(in[0], func(c int, x float32) float32 { return (x - forColumn(offset, c)) * forColumn(scale, c) })
	})
}

func binarizer(n *node) opFunc {
	threshold := n.float("threshold", 0)
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		return mapColumns(in[0], func(_ int, x float32) float32 {
			if x > threshold {
				return 1
			}
			return 0
		})
	})
}

func imputer(n *node) opFunc {
	floats := n.floats("imputed_value_floats")
	ints := n.ints("imputed_value_int64s")
	missing := n.float("replaced_value_float", 0)
	missingInt := int64(n.int("replaced_value_int64", 0))
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		if count := max(len(floats), len(ints)); count > 1 && (in[0].Dims() > 2 || count != in[0].Shape()[in[0].Dims()-1]) {
			fail("%w", &UnsupportedError{[]string{"imputed values that do not match the columns of a matrix"}})
		}
		if in[0].Dtype() == tensor.Int64 {
			x, width := values[int64](in[0]), in[0].Shape()[in[0].Dims()-1]
			to := make([]int64, len(x))
			for i, v := range x {
				to[i] = v
				if v == missingInt {
					to[i] = int64(forColumn(ints, i%width))
				}
			}
			return dense(in[0].Shape(), to)
		}
		return mapColumns(in[0], func(c int, x float32) float32 {
			if x == missing || (x != x && missing != missing) {
				return forColumn(floats, c)
			}
			return x
		})
	})
}

func normalizer(n *node) opFunc {
	norm := n.str("norm", "MAX")
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		x := values[float32](cast(in[0], tensor.Float32))
		width := in[0].Shape()[in[0].Dims()-1]
		to := make([]float32, len(x))
		for i := 0; i < len(x); i += width {
			total := 0.0
			if norm == "MAX" {
				total = -math.MaxFloat32
			}
			for _, v := range x[i : i+width] {
				switch norm {
				case "L1":
					total += math.Abs(float64(v))
				case "L2":
					total += float64(float64(v) * float64(v))
				default:
					if float64(v) > total { // ignores NaN
						total = float64(v)
					}
				}
			}
			if norm == "L2" {
				total = math.Sqrt(total)
			}
			if total == 0 {
				total = 1
			}
			for j, v := range x[i : i+width] {
				to[i+j] = float32(float64(v) / total)
			}
		}
		return dense(in[0].Shape(), to)
	})
}

func oneHotEncoder(n *node) opFunc {
	ints, strs := n.ints("cats_int64s"), n.strs("cats_strings")
	positions := make(map[string]int)
	for i, x := range ints {
		positions[strconv.Itoa(x)] = i
	}
	for i, x := range strs {
		positions[x] = i
	}
	if len(positions) != len(ints)+len(strs) {
		n.unsupported("duplicate categories")
	}
	zeros := n.int("zeros", 1) != 0
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		t := in[0]
		if t.Dtype() != tensor.String {
			t = cast(cast(t, tensor.Int64), tensor.String)
		}
		x := values[string](t)
		to := make([]float32, len(x)*len(positions))
		for i, text := range x {
			pos, known := positions[text]
			if known {
				to[i*len(positions)+pos] = 1
			} else if !zeros {
				fail("%w: %q is not one of its categories", ErrValue, text)
			}
		}
		return dense(append(append([]int{}, in[0].Shape()...), len(positions)), to)
	})
}

// labelEncoder maps keys to values through a lookup table.
func labelEncoder(n *node) opFunc {
	list := func(kind string) tensor.Tensor {
		switch {
		case n.has(kind + "_strings"):
			return dense([]int{len(n.strs(kind + "_strings"))}, n.strs(kind+"_strings"))
		case n.has(kind + "_int64s"):
			return intTensor(n.ints(kind + "_int64s"))
		case n.has(kind + "_floats"):
			return dense([]int{len(n.floats(kind + "_floats"))}, n.floats(kind+"_floats"))
		}
		return n.tensor(kind + "_tensor")
	}
	keys, mapped := list("keys"), list("values")
	if n.has("classes_strings") { // Version 1 maps between names and their indexes, in either direction.
		names := n.strs("classes_strings")
		numbers := make([]int, len(names))
		for i := range numbers {
			numbers[i] = i
		}
		keys, mapped = dense([]int{len(names)}, names), intTensor(numbers)
	}
	if keys == nil || mapped == nil || keys.Size() != mapped.Size() {
		fail("its keys and values do not match")
	}
	if dispatch(keys, hasDuplicates[float32], nil, hasDuplicates[int64], nil, hasDuplicates[string]) {
		n.unsupported("duplicate keys") // Runtimes disagree on which one wins.
	}
	if n.version < 4 && slices.ContainsFunc(n.floats("keys_floats"), func(key float32) bool { return key != key }) {
		n.unsupported("NaN as a key before version 4") // onnxruntime never matches it.
	}
	stringDefault, intDefault, floatDefault := n.str("default_string", "_Unused"), int64(n.int("default_int64", -1)), n.float("default_float", 0)
	if t := n.tensor("default_tensor"); t != nil {
		dispatch(t, func(x []float32) any { floatDefault = x[0]; return nil }, nil,
			func(x []int64) any { intDefault = x[0]; return nil }, nil, func(x []string) any { stringDefault = x[0]; return nil })
	}
	encode := func(keys, mapped tensor.Tensor) func(t tensor.Tensor) tensor.Tensor {
		return dispatch(mapped, func(v []float32) func(tensor.Tensor) tensor.Tensor { return lookUp(keys, v, floatDefault) }, nil,
			func(v []int64) func(tensor.Tensor) tensor.Tensor { return lookUp(keys, v, intDefault) }, nil,
			func(v []string) func(tensor.Tensor) tensor.Tensor { return lookUp(keys, v, stringDefault) })
	}
	forward := encode(keys, mapped)
	inverse := forward
	if n.has("classes_strings") {
		inverse = encode(mapped, keys)
	}
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		if in[0].Dtype() != keys.Dtype() {
			return inverse(in[0])
		}
		return forward(in[0])
	})
}

func hasDuplicates[T cmp.Ordered](list []T) bool {
	return len(slices.Compact(slices.Sorted(slices.Values(list)))) < len(list)
}

// lookUp returns a function that maps each element of a tensor from keys to mapped, or to the fallback value.
func lookUp[V element](keys tensor.Tensor, mapped []V, fallback V) func(tensor.Tensor) tensor.Tensor {
	return dispatch(keys, func(k []float32) func(tensor.Tensor) tensor.Tensor { return tableOf(k, mapped, fallback) }, nil,
		func(k []int64) func(tensor.Tensor) tensor.Tensor { return tableOf(k, mapped, fallback) }, nil,
		func(k []string) func(tensor.Tensor) tensor.Tensor { return tableOf(k, mapped, fallback) })
}

func tableOf[K, V element](keys []K, found []V, fallback V) func(tensor.Tensor) tensor.Tensor {
	table, nan := make(map[K]V, len(keys)), fallback
	for i, k := range keys {
		table[k] = found[i]
		if k != k {
			nan = found[i]
		}
	}
	return func(t tensor.Tensor) tensor.Tensor {
		x := values[K](t)
		to := make([]V, len(x))
		for i, k := range x {
			v, known := table[k]
			switch {
			case known:
				to[i] = v
			case k != k:
				to[i] = nan
			default:
				to[i] = fallback
			}
		}
		return dense(t.Shape(), to)
	}
}

func arrayFeatureExtractor(*node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		t := in[0]
		if t.Dims() < 2 {
			t = reshape(t, []int{1, t.Size()})
		}
		dim := t.Dims() - 1
		indices := reshape(in[1], []int{in[1].Size()})
		return gather(&node{NodeProto: attributeOf("axis", dim)})([]tensor.Tensor{t, indices})[0]
	})
}

// linear returns X·coefficientsᵀ + intercepts and the number of records.
func linear(in tensor.Tensor, coefficients, intercepts []float32, outputs int) ([]float32, int) {
	x := values[float32](cast(in, tensor.Float32))
	width := len(coefficients) / max(outputs, 1)
	if in.Shape()[in.Dims()-1] != width {
		fail("the input has %d features, but the weights expect %d", in.Shape()[in.Dims()-1], width)
	}
	count := len(x) / width
	to := make([]float32, count*outputs)
	kernel.Product(false, true, count, outputs, width, x, width, coefficients, width, to, outputs)
	if len(intercepts) == outputs {
		kernel.AddRow(to, count, outputs, intercepts)
	}
	return to, count
}

func linearRegressor(n *node) opFunc {
	coefficients := n.floats("coefficients")
	intercepts := n.floats("intercepts")
	targets := n.int("targets", 1)
	transform := n.regressorTransform(targets)
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		to, count := linear(in[0], coefficients, intercepts, targets)
		return dense([]int{count, targets}, postTransform(transform, to, targets))
	})
}

// regressorTransform returns the post_transform of a regressor. With one target, the standard applies it and
// onnxruntime does not.
func (n *node) regressorTransform(targets int) string {
	transform := n.str("post_transform", "NONE")
	if transform != "NONE" && targets == 1 {
		n.unsupported("one target and post_transform=%s", transform)
	}
	if transform != "LOGISTIC" && transform != "SOFTMAX" && n.GetOpType() == "LinearRegressor" {
		return "NONE" // Check reports other transforms; earlier releases ignored them.
	}
	return transform
}

func linearClassifier(n *node) opFunc {
	coefficients := n.floats("coefficients")
	intercepts := n.floats("intercepts")
	labels, classes := n.labels(), len(intercepts)
	transform := n.str("post_transform", "NONE")
	if labels.size() != max(classes, 2) || classes == 0 {
		n.unsupported("%d intercepts for %d classes", classes, labels.size())
	}
	return func(in []tensor.Tensor) []tensor.Tensor {
		scores, count := linear(in[0], coefficients, intercepts, classes)
		if classes == 1 && labels.size() == 2 { // Binary classification with a single score.
			binaryScores := make([]float32, 2*count)
			predicted := make([]int, count)
			for i, s := range scores {
				if s > 0 {
					predicted[i] = 1
				}
				binaryScores[2*i], binaryScores[2*i+1] = 1-s, s
				if transform == "LOGISTIC" {
					binaryScores[2*i], binaryScores[2*i+1] = float32(sigmoid(float64(-s))), float32(sigmoid(float64(s)))
				}
			}
			return []tensor.Tensor{labels.lookup(predicted), dense([]int{count, 2}, binaryScores)}
		}
		predicted := labels.lookup(bestClasses(scores, classes))
		return []tensor.Tensor{predicted, dense([]int{count, classes}, postTransform(transform, scores, classes))}
	}
}

// bestClasses returns the index of each record's highest score.
func bestClasses(scores []float32, classes int) []int {
	return convert[int](argExtremes(scores, classes, true, false))
}

// postTransform applies a post_transform to scores in place.
func postTransform(transform string, scores []float32, classes int) []float32 {
	switch transform {
	case "NONE":
	case "LOGISTIC":
		kernel.Sigmoid(scores, scores)
	case "SOFTMAX":
		kernel.Softmax(scores, scores, len(scores)/classes, classes)
	default:
		fail("unknown post_transform %s", transform)
	}
	return scores
}

// labels holds a classifier's class labels, either strings or integers.
type labels struct {
	strs []string
	ints []int
}

func (n *node) labels() labels {
	l := labels{strs: n.strs("classlabels_strings"), ints: n.ints("classlabels_int64s")}
	if len(l.ints) == 0 {
		l.ints = n.ints("classlabels_ints")
	}
	return l
}

func (l labels) size() int { return max(len(l.strs), len(l.ints)) }

func (l labels) names() []string {
	names := l.strs
	for _, x := range l.ints {
		names = append(names, strconv.Itoa(x))
	}
	return names
}

func (l labels) lookup(positions []int) tensor.Tensor {
	if len(l.strs) > 0 {
		to := make([]string, len(positions))
		for i, pos := range positions {
			to[i] = l.strs[pos]
		}
		return dense([]int{len(to)}, to)
	}
	to := make([]int64, len(positions))
	for i, pos := range positions {
		to[i] = int64(l.ints[pos])
	}
	return dense([]int{len(to)}, to)
}
