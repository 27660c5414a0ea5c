//go:build !noasm

package kernel

import (
	"math"
	"slices"
	"sync"
)

// wideLanes is the number of elements in an AVX-512 register.
const wideLanes = 16

func maxPool2x2(out, in []float32, s Image) bool {
	if !useAVX2() || s.Channels%8 != 0 {
		return false
	}
	maxPoolAVX2(&out[0], &in[0], s.Width*s.Channels, s.Height/2, s.Width/2, s.Channels)
	return true
}

func maxPool2x2Grad(inGrad, in, outGrad, out []float32, s Image) bool {
	if !useAVX2() || s.Channels%8 != 0 {
		return false
	}
	maxPoolGradAVX2(&inGrad[0], &in[0], &outGrad[0], &out[0], s.Width*s.Channels, s.Height/2, s.Width/2, s.Channels)
	return true
}

// prepare reports whether the assembly supports c, and if so ensures that its tables exist.
func (c *Convolution) prepare() bool {
	if !useAVX512() || c.units%wideLanes != 0 || c.in.size() > math.MaxUint32 {
		return false
	}
	c.once.Do(func() {
		imageRow := c.in.Width * c.in.Channels
		c.starts = gridOffsets(c.in.Height-c.side+1, imageRow, c.in.Width-c.side+1, c.in.Channels)
		c.offsets = gridOffsets(c.side, imageRow, c.side*c.in.Channels, 1)
	})
	return true
}

// gridOffsets returns the offsets of a grid row by row, and repeats the last one up to a multiple of indirectRows.
func gridOffsets(rows, rowStride, cols, colStride int) (offsets []uint32) {
	for y := range rows {
		for x := range cols {
			offsets = append(offsets, uint32(y*rowStride+x*colStride))
		}
	}
	for len(offsets)%indirectRows != 0 {
		offsets = append(offsets, offsets[len(offsets)-1])
	}
	return offsets
}

func (c *Convolution) forward(out, image, weight, bias []float32) bool {
	if !c.prepare() {
		return false
	}
	c.multiplyIndirect(c.numPatches, image, c.starts, c.offsets[:c.depth], weight, out, bias)
	return true
}

func (c *Convolution) addWeightGradient(grad, image, delta []float32) bool {
	if !c.prepare() {
		return false
	}
	c.multiplyIndirect(c.depth, image, c.offsets, c.starts[:c.numPatches], delta, grad, nil)
	return true
}

// multiplyIndirect adds A·B to the m rows of dst, or sets them to A·B + bias if bias is not nil. A[i][p] is
// image[rows[i]+columns[p]], and B and dst have one column per unit.
func (c *Convolution) multiplyIndirect(m int, image []float32, rows, columns []uint32, b, dst, bias []float32) {
	for j := 0; j < c.units; j += 2 * wideLanes {
		var panelBias *float32
		if bias != nil {
			panelBias = &bias[j]
		}
		if c.units-j > wideLanes {
			indirectPanel32AVX512(m, &image[0], &rows[0], columns, &b[j], &dst[j], panelBias, c.units)
		} else {
			indirectPanel16AVX512(m, &image[0], &rows[0], columns, &b[j], &dst[j], panelBias, c.units)
		}
	}
}

func (c *Convolution) canSkipZeros() bool {
	return c.side == 3 && c.in.Channels%wideLanes == 0 && c.units%(2*wideLanes) == 0 && c.prepare()
}

// The weights of a 3×3 convolution are packed in groups of wideLanes input channels. A group has unitValues elements for
// each unit: patchValues weights in the order of a patch, and then their gradient.
const (
	patchValues = 3 * 3 * wideLanes
	unitValues  = 2 * patchValues
)

var packedWeights = sync.Pool{New: func() any { return new([]float32) }}

func (c *Convolution) backwardSparse(grad, imageGrads, images, weight, delta []float32) bool {
	if !finite(weight) {
		return false
	}
	buffer := packedWeights.Get().(*[]float32)
	defer packedWeights.Put(buffer)
	*buffer = slices.Grow((*buffer)[:0], 2*len(weight))
	packed := (*buffer)[:2*len(weight)]
	c.eachPackedBlock(func(plain, inPacked int) {
		strided{weight[plain:], 1, c.units}.copyTo(packed[inPacked:], unitValues, c.units, wideLanes)
		strided{grad[plain:], 1, c.units}.copyTo(packed[inPacked+patchValues:], unitValues, c.units, wideLanes)
	})
	size := c.in.size()
	for r := range len(images) / size {
		image, imageGrad := images[r*size:][:size], imageGrads[r*size:][:size]
		if !finite(image) {
			return false
		}
		clear(imageGrad)
		for channel := 0; channel < c.in.Channels; channel += wideLanes {
			backward3x3AVX512(&packed[channel/wideLanes*c.units*unitValues], &imageGrad[channel], &image[channel],
				&delta[r*c.numPatches*c.units], c.starts[:c.numPatches], c.in.Width*c.in.Channels, c.in.Channels, c.units)
		}
	}
	for first := patchValues; first < len(packed); first += unitValues {
		if slices.ContainsFunc(packed[first:][:patchValues], isNegativeZero) {
			return false
		}
	}
	c.eachPackedBlock(func(plain, inPacked int) {
		strided{packed[inPacked+patchValues:], 1, unitValues}.copyTo(grad[plain:], c.units, wideLanes, c.units)
	})
	return true
}

// eachPackedBlock calls f for each block of wideLanes rows of the weights, with its offsets in both layouts.
func (c *Convolution) eachPackedBlock(f func(plain, inPacked int)) {
	for row := 0; row < c.depth; row += wideLanes {
		pixel, group := row/c.in.Channels, row%c.in.Channels/wideLanes
		f(row*c.units, group*c.units*unitValues+pixel*wideLanes)
	}
}

func isNegativeZero(x float32) bool { return math.Float32bits(x) == 1<<31 }
