package onnx

import (
	"slices"
	"strings"

	"gorgonia.org/tensor"
)

// equation returns the subscripts of the operands of Einsum, and those of its result.
func (n *node) equation() (terms []string, result string) {
	left, result, isExplicit := strings.Cut(strings.ReplaceAll(n.str("equation", ""), " ", ""), "->")
	terms = strings.Split(left, ",")
	if !isExplicit || len(terms) > 2 || strings.Contains(left, ".") {
		fail("%w", &UnsupportedError{[]string{"Einsum with the equation " + n.str("equation", "")}})
	}
	return terms, result
}

// einsum implements Einsum for one or two operands by reducing it to a batched matrix product.
func einsum(n *node) opFunc {
	terms, result := n.equation()
	if len(terms) == 1 {
		terms = append(terms, "")
	}
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		a, b := in[0], optional(in, 1)
		if b == nil {
			b = cast(dense(nil, []float32{1}), a.Dtype())
		}
		c := newContraction(terms, result, a.Shape(), b.Shape())
		operand := func(t tensor.Tensor, term string, groups ...[]rune) tensor.Tensor {
			return arrangeOperand(t, term, slices.Concat(groups...), c.sizes, mapSlice(groups, c.extent))
		}
		product := matMul(nil)([]tensor.Tensor{operand(a, terms[0], c.batch, c.rows, c.inner), operand(b, terms[1], c.batch, c.inner, c.cols)})[0]
		shape, order := c.result()
		return transpose(reshape(product, shape), order)
	})
}

// contraction classifies the subscripts of two operands as the batch, row, column or summed (inner) dimensions of a product.
type contraction struct {
	batch, rows, cols, inner []rune
	output                   string
	sizes                    map[rune]int
}

func newContraction(terms []string, result string, shapes ...[]int) *contraction {
	c := &contraction{output: result, sizes: make(map[rune]int)}
	for i, term := range terms {
		if len(term) != len(shapes[i]) {
			fail("%s does not match %d dimensions", term, len(shapes[i]))
		}
		for d, letter := range term {
			known, isSeen := c.sizes[letter]
			if !isSeen || known == 1 {
				c.sizes[letter] = shapes[i][d]
			} else if known != shapes[i][d] && shapes[i][d] != 1 {
				fail("subscript %c has the sizes %d and %d", letter, known, shapes[i][d])
			}
			switch {
			case isSeen:
			case !strings.ContainsRune(result, letter):
				c.inner = append(c.inner, letter)
			case i == 1:
				c.cols = append(c.cols, letter)
			case strings.ContainsRune(terms[1], letter):
				c.batch = append(c.batch, letter)
			default:
				c.rows = append(c.rows, letter)
			}
		}
	}
	return c
}

func (c *contraction) shapeOf(letters []rune) []int {
	return mapSlice(letters, func(letter rune) int { return c.sizes[letter] })
}

func (c *contraction) extent(letters []rune) int { return size(c.shapeOf(letters)) }

// result returns the shape of the product with a dimension for each subscript, and the order that gives the output.
func (c *contraction) result() (shape, order []int) {
	letters := slices.Concat(c.batch, c.rows, c.cols)
	for _, letter := range c.output {
		dim := slices.Index(letters, letter)
		if dim < 0 || slices.Contains(order, dim) {
			fail("the output's subscript %c is repeated, or no input has it", letter)
		}
		order = append(order, dim)
	}
	return c.shapeOf(letters), order
}

// arrangeOperand permutes the dimensions of t into the order of letters, broadcasts the missing ones and reshapes the
// result.
func arrangeOperand(t tensor.Tensor, names string, letters []rune, sizes map[rune]int, shape []int) tensor.Tensor {
	v, steps := view{}, strides(t.Shape())
	for _, letter := range letters {
		stride := 0
		for d, name := range names { // A repeated subscript selects the diagonal.
			if name == letter && t.Shape()[d] != 1 { // A dimension of 1 is broadcast.
				stride += steps[d]
			}
		}
		v.shape = append(v.shape, sizes[letter])
		v.strides = append(v.strides, stride)
	}
	return reshape(v.materialize(t), shape)
}
