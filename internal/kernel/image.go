package kernel

import (
	"fmt"
	"sync"
)

// The functions in this file are shortcuts for common shapes. Each reports whether it supports its arguments on this
// CPU. If it does not, the caller computes the same bits with matrix products and the functions for Rows.

// Image is the shape of an image that is stored in height-width-channel order.
type Image struct{ Height, Width, Channels int }

func (s Image) size() int { return s.Height * s.Width * s.Channels }

// MaxPool2x2 sets out to the maximum of each channel over the non-overlapping 2×2 windows of in, as [MaxRows] does.
func MaxPool2x2(out, in []float32, shape Image) (ok bool) {
	return checkPool(out, in, shape) && maxPool2x2(out, in, shape)
}

// MaxPool2x2Grad is the backward pass of [MaxPool2x2], as [RouteRows] computes it for the members of each window in
// image order. It does not write the elements of inGrad that no window covers.
func MaxPool2x2Grad(inGrad, in, outGrad, out []float32, shape Image) (ok bool) {
	checkLengths("MaxPool2x2Grad", len(in), len(inGrad))
	checkLengths("MaxPool2x2Grad", len(out), len(outGrad))
	return checkPool(out, in, shape) && maxPool2x2Grad(inGrad, in, outGrad, out, shape)
}

// checkPool panics unless in has the given shape and out has one pixel per window. It reports whether out is non-empty.
func checkPool(out, in []float32, shape Image) bool {
	checkLengths("MaxPool2x2", len(in), shape.size())
	checkLengths("MaxPool2x2", len(out), Image{shape.Height / 2, shape.Width / 2, shape.Channels}.size())
	return min(shape.Height/2, shape.Width/2, shape.Channels) > 0
}

// indirectRows is the number of rows that the indirect product computes together. ./asm has the same value.
const indirectRows = 9

// Convolution multiplies the square patches of an image (stride 1, no padding) without copying them. The matrix P of
// the patches has one row per patch and one column per value of a patch, both in image order. The weights have one row
// per column of P and one column per unit. It is safe for concurrent use.
type Convolution struct {
	in                Image
	side, units       int
	numPatches, depth int // the rows and columns of P

	// P[i][p] is image[starts[i]+offsets[p]]. Both tables repeat their last entry up to a multiple of indirectRows.
	// They are built on first use, because a model is also created just to validate its shapes.
	once            sync.Once
	starts, offsets []uint32
}

// NewConvolution returns a convolution for patches of side×side pixels, which must fit into the image.
func NewConvolution(in Image, side, units int) *Convolution {
	if min(side, units, in.Channels) < 1 || side > min(in.Height, in.Width) {
		panic(fmt.Sprintf("kernel: convolution of side %d with %d units for the image %v", side, units, in))
	}
	return &Convolution{
		in: in, side: side, units: units, numPatches: (in.Height - side + 1) * (in.Width - side + 1), depth: side * side * in.Channels,
	}
}

// Forward sets out to P·weight + bias for one image, as [Product] and [AddRow] do.
func (c *Convolution) Forward(out, image, weight, bias []float32) (ok bool) {
	c.check(1, image, weight, out)
	checkLengths("Convolution", len(bias), c.units)
	return c.forward(out, image, weight, bias)
}

// AddWeightGradient adds Pᵀ·delta to grad for one image, as [Gemm] does.
func (c *Convolution) AddWeightGradient(grad, image, delta []float32) (ok bool) {
	c.check(1, image, grad, delta)
	return c.addWeightGradient(grad, image, delta)
}

// CanSkipZeros reports whether BackwardSparse supports the shape on this CPU.
func (c *Convolution) CanSkipZeros() bool { return c.canSkipZeros() }

// BackwardSparse is the backward pass for consecutive images, and skips the zeros of delta. For each image in order, it
// adds Pᵀ·delta to grad. It sets each value of imageGrads to the sum of its copies in delta·weightᵀ, starting from +0
// and in the order of the patches. If ok is false, grad is unchanged and imageGrads is unspecified.
func (c *Convolution) BackwardSparse(grad, imageGrads, images, weight, delta []float32) (ok bool) {
	c.check(len(images)/c.in.size(), images, weight, delta)
	checkLengths("Convolution", len(grad), len(weight))
	checkLengths("Convolution", len(imageGrads), len(images))
	return c.canSkipZeros() && c.backwardSparse(grad, imageGrads, images, weight, delta)
}

// check panics unless the slices fit the given number of images.
func (c *Convolution) check(numImages int, images, weight, outputs []float32) {
	checkLengths("Convolution", len(images), numImages*c.in.size())
	checkLengths("Convolution", len(weight), c.depth*c.units)
	checkLengths("Convolution", len(outputs), numImages*c.numPatches*c.units)
}
