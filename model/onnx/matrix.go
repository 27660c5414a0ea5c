package onnx

import (
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
	"gorgonia.org/tensor"
)

// transposed returns the transpose of a matrix.
func transposed(x []float32, rows, cols int) []float32 {
	return pick(view{shape: []int{cols, rows}, strides: []int{1, cols}}, x)
}

// matrixShapes returns the shapes of the factors of a MatMul with vectors as matrices, and that of its result.
func matrixShapes(a, b []int) (left, right, result []int) {
	if len(a) == 0 || len(b) == 0 {
		fail("its inputs must be matrices")
	}
	left, right = a, b
	var rows, cols []int
	if len(a) == 1 {
		left = []int{1, a[0]}
	} else {
		rows = a[len(a)-2 : len(a)-1]
	}
	if len(b) == 1 {
		right = []int{b[0], 1}
	} else {
		cols = b[len(b)-1:]
	}
	return left, right, slices.Concat(broadcastShape(left[:len(left)-2], right[:len(right)-2]), rows, cols)
}

func matMul(*node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		left, right, shape := matrixShapes(in[0].Shape(), in[1].Shape())
		a, b := reshape(in[0], left), reshape(in[1], right)
		product32 := func(m, n, k int, a, b, c []float32) { kernel.Product(false, false, m, n, k, a, k, b, n, c, n) }
		return reshape(dispatch(a, func([]float32) tensor.Tensor { return batchMatMul(a, b, product32) },
			func([]float64) tensor.Tensor { return batchMatMul(a, b, product[float64]) },
			func([]int64) tensor.Tensor { return batchMatMul(a, b, product[int64]) }, nil, nil), shape)
	})
}

// batchMatMul multiplies the matrices of two tensors, broadcasting the leading dimensions.
func batchMatMul[T number](a, b tensor.Tensor, multiply func(m, n, k int, a, b, c []T)) tensor.Tensor {
	shapeA, shapeB := []int(a.Shape()), []int(b.Shape())
	m := shapeA[len(shapeA)-2]
	k := shapeA[len(shapeA)-1]
	n := shapeB[len(shapeB)-1]
	if shapeB[len(shapeB)-2] != k {
		fail("incompatible shapes %v and %v", shapeA, shapeB)
	}
	if size(shapeB[:len(shapeB)-2]) == 1 && len(shapeB) <= len(shapeA) { // All rows share one matrix, so a single product suffices.
		rows := size(shapeA[:len(shapeA)-1])
		to := make([]T, rows*n)
		multiply(rows, n, k, values[T](a), values[T](b), to)
		return dense(append(slices.Clone(shapeA[:len(shapeA)-1]), n), to)
	}
	batchShape := broadcastShape(shapeA[:len(shapeA)-2], shapeB[:len(shapeB)-2])
	x := values[T](broadcastTo(a, slices.Concat(batchShape, []int{m, k})))
	y := values[T](broadcastTo(b, slices.Concat(batchShape, []int{k, n})))
	to := make([]T, size(batchShape)*m*n)
	for i := range size(batchShape) {
		multiply(m, n, k, x[i*m*k:(i+1)*m*k], y[i*k*n:(i+1)*k*n], to[i*m*n:(i+1)*m*n])
	}
	return dense(slices.Concat(batchShape, []int{m, n}), to)
}

func product[T number](m, n, k int, a, b, c []T) {
	for i := range m {
		for p := range k {
			for j := range n {
				c[i*n+j] += a[i*k+p] * b[p*n+j]
			}
		}
	}
}
