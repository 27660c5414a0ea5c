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

// gemm computes α·A·B + β·C. A constant B that needs transposing is transposed once, at build time.
func gemm(n *node) opFunc {
	alpha, beta := n.float("alpha", 1), n.float("beta", 1)
	transA, transB := n.int("transA", 0) != 0, n.int("transB", 0) != 0
	var packed []float32
	var depth int
	if b := n.constant(1); b != nil && transB && b.Dtype() == tensor.Float32 && b.Dims() == 2 {
		depth = b.Shape()[1]
		packed = transposed(values[float32](b), b.Shape()[0], depth)
		n.pack(1)
	}
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		a, b := in[0], in[1]
		if a.Dims() != 2 || (b != nil && b.Dims() != 2) {
			fail("its inputs must be matrices")
		}
		m, k := a.Shape()[0], a.Shape()[1]
		if transA {
			m, k = k, m
		}
		var width int
		switch {
		case packed != nil && k != depth:
			fail("the input has %d features, but the weights expect %d", k, depth)
		case packed != nil:
			width = len(packed) / depth
		case transB:
			width = b.Shape()[0]
		default:
			width = b.Shape()[1]
		}
		to := make([]float32, m*width)
		if packed != nil {
			kernel.Product(transA, false, m, width, k, values[float32](a), a.Shape()[1], packed, width, to, width)
		} else {
			kernel.Product(transA, transB, m, width, k, values[float32](a), a.Shape()[1], values[float32](b), b.Shape()[1], to, width)
		}
		if alpha != 1 {
			kernel.Scale(alpha, to)
		}
		c := optional(in, 2)
		if c == nil || beta == 0 {
			return dense([]int{m, width}, to)
		}
		row := values[float32](c)
		if beta != 1 {
			row = slices.Clone(row)
			kernel.Scale(beta, row)
		}
		if len(row) == width && c.Dims() > 0 && c.Shape()[c.Dims()-1] == width {
			kernel.AddRow(to, m, width, row)
			return dense([]int{m, width}, to)
		}
		return elementwise(dense([]int{m, width}, to), dense(c.Shape(), row), binaryKernel[float32]("Add", false))
	})
}

func matMul(*node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		a, b := in[0], in[1]
		vectorA, vectorB := a.Dims() == 1, b.Dims() == 1
		if vectorA {
			a = reshape(a, []int{1, a.Size()})
		}
		if vectorB {
			b = reshape(b, []int{b.Size(), 1})
		}
		if a.Dims() < 2 || b.Dims() < 2 {
			fail("its inputs must be matrices")
		}
		product32 := func(m, n, k int, a, b, c []float32) { kernel.Product(false, false, m, n, k, a, k, b, n, c, n) }
		result := dispatch(a, func([]float32) tensor.Tensor { return batchMatMul(a, b, product32) },
			func([]float64) tensor.Tensor { return batchMatMul(a, b, product[float64]) },
			func([]int64) tensor.Tensor { return batchMatMul(a, b, product[int64]) }, nil, nil)
		shape := slices.Clone([]int(result.Shape()))
		if vectorB {
			shape = shape[:len(shape)-1]
		}
		if vectorA {
			dim := len(shape) - 2
			if vectorB {
				dim++
			}
			shape = slices.Delete(shape, dim, dim+1)
		}
		return reshape(result, shape)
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
