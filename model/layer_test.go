package model

import (
	"math"

	"github.com/weir-ml/weir/internal/kernel/random"
)

// referenceForward applies layer i in training mode to x, the values of record r. It reimplements every layer in
// float64, with plain loops and package math.
func referenceForward(m *Model, l layer, params []float64, b Batch, i, r int, x []float64) []float64 {
	tensor := func(i int) []float64 { return params[m.tensors[i].Offset:] }
	switch l := l.(type) {
	case *dense:
		return referenceDense(l, x, tensor(l.bias), tensor(l.weight))
	case *convolution:
		return referenceConvolution(l, x, tensor(l.bias), tensor(l.weight))
	case *maxPool:
		return referenceMaxPool(l, x)
	case *cross:
		return referenceCross(m, l, params, x)
	case *layerNorm:
		return referenceLayerNorm(x, tensor(l.bias), tensor(l.weight))
	default:
		return referenceDropout(l.(*dropout), b, i, r, x)
	}
}

// referenceCross applies a stack of cross layers to a record.
func referenceCross(m *Model, l *cross, params, first []float64) []float64 {
	x := first
	for _, layer := range l.layers {
		linear, projected := &dense{units: len(x)}, x
		if layer.rank > 0 {
			projected = referenceDense(&dense{units: layer.rank}, x, make([]float64, layer.rank), params[m.tensors[layer.bias+2].Offset:])
		}
		y := referenceDense(linear, projected, params[m.tensors[layer.bias].Offset:], params[m.tensors[layer.bias+1].Offset:])
		for i := range y {
			y[i] = first[i]*y[i] + x[i]
		}
		x = y
	}
	return x
}

// referenceActivation applies an activation to one value.
func referenceActivation(a activation, x float64) float64 {
	switch a {
	case relu:
		return max(x, 0)
	case tanh:
		return math.Tanh(x)
	case sigmoid:
		return 1 / (1 + math.Exp(-x))
	}
	return x
}

func referenceDense(l *dense, x, bias, weight []float64) []float64 {
	y := make([]float64, l.units)
	for j := range y {
		sum := bias[j]
		for i := range x {
			sum += x[i] * weight[i*l.units+j]
		}
		y[j] = referenceActivation(l.activation, sum)
	}
	return y
}

// referenceDropout applies dropout layer i to record r in training mode.
func referenceDropout(d *dropout, b Batch, i, r int, x []float64) []float64 {
	draws, y := make([]float32, len(x)), make([]float64, len(x))
	random.Uniform(draws, b.Draws, uint64(i)*randomValuesPerLayer+uint64(r*len(x)))
	for j, draw := range draws {
		if float64(draw+1)/2 >= float64(d.rate) {
			y[j] = x[j] / (1 - float64(d.rate))
		}
	}
	return y
}

// referenceLayerNorm applies layer normalization to a record.
func referenceLayerNorm(x, bias, weight []float64) []float64 {
	mean, variance, y := 0.0, 0.0, make([]float64, len(x))
	for _, v := range x {
		mean += v / float64(len(x))
	}
	for _, v := range x {
		variance += (v - mean) * (v - mean) / float64(len(x))
	}
	for i, v := range x {
		y[i] = (v-mean)/math.Sqrt(variance+normEpsilon)*weight[i] + bias[i]
	}
	return y
}

// referenceConvolution and referenceMaxPool index the image directly, whereas the layers copy patches and multiply
// matrices.
func referenceConvolution(l *convolution, x, bias, weight []float64) []float64 {
	var y []float64
	for top := range l.out.height {
		for left := range l.out.width {
			for unit := range l.out.channels {
				sum := bias[unit]
				for i := range l.side {
					for j := range l.side {
						for c := range l.in.channels {
							sum += x[((top+i)*l.in.width+left+j)*l.in.channels+c] * weight[((i*l.side+j)*l.in.channels+c)*l.out.channels+unit]
						}
					}
				}
				y = append(y, referenceActivation(l.activation, sum))
			}
		}
	}
	return y
}

func referenceMaxPool(l *maxPool, x []float64) []float64 {
	var y []float64
	for top := range l.out.height {
		for left := range l.out.width {
			for c := range l.in.channels {
				largest := math.Inf(-1)
				for i := range l.side {
					for j := range l.side {
						largest = max(largest, x[((top*l.side+i)*l.in.width+left*l.side+j)*l.in.channels+c])
					}
				}
				y = append(y, largest)
			}
		}
	}
	return y
}
