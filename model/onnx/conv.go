package onnx

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model/onnx/internal/plan"
)

// window is the geometry of a convolution or pooling window, as (height, width) pairs. 1-D inputs are treated as images
// of height 1.
type window struct {
	plan.Window
	padBegin, padEnd [2]int
}

// pair converts a 1-D or 2-D attribute to a (height, width) pair. line is the height to use in the 1-D case.
func pair(list []int, fallback, line int) [2]int {
	switch len(list) {
	case 0:
		return [2]int{fallback, fallback}
	case 1:
		return [2]int{line, list[0]}
	case 2:
		return [2]int{list[0], list[1]}
	}
	fail("the input has %d dimensions; only 1-D and 2-D inputs are supported", len(list))
	return [2]int{}
}

func (n *node) window(kernel, image []int) window {
	line := len(kernel) == 1
	w := window{Size: pair(kernel, 1, 1), Stride: pair(n.ints("strides"), 1, 1), Dilation: pair(n.ints("dilations"), 1, 1)}
	if line {
		w.Stride[0], w.Dilation[0] = 1, 1
	}
	if pads := n.ints("pads"); len(pads) > 0 {
		w.padBegin, w.padEnd = pair(pads[:len(pads)/2], 0, 0), pair(pads[len(pads)/2:], 0, 0)
	}
	auto := n.str("auto_pad", "NOTSET")
	for i := range 2 {
		if min(w.Size[i], w.Stride[i], w.Dilation[i]) < 1 || min(w.padBegin[i], w.padEnd[i]) < 0 {
			fail("the sizes, strides and dilations of a window must be positive, and its pads must not be negative")
		}
		extent := (w.Size[i]-1)*w.Dilation[i] + 1
		if auto == "SAME_UPPER" || auto == "SAME_LOWER" {
			total := max(0, ((image[i]+w.Stride[i]-1)/w.Stride[i]-1)*w.Stride[i]+extent-image[i])
			w.padBegin[i], w.padEnd[i] = total/2, total-total/2
			if auto == "SAME_LOWER" {
				w.padBegin[i], w.padEnd[i] = w.padEnd[i], w.padBegin[i]
			}
		}
		slack := image[i] + w.padBegin[i] + w.padEnd[i] - extent
		if slack < 0 {
			fail("an image of shape %v is too small", image)
		}
		w.Out[i] = slack/w.Stride[i] + 1
		if n.int("ceil_mode", 0) != 0 {
			w.Out[i] = (slack+w.Stride[i]-1)/w.Stride[i] + 1
			if (w.Out[i]-1)*w.Stride[i] >= image[i]+w.padBegin[i] { // The last window must not start in the trailing padding.
				w.Out[i]--
			}
		}
	}
	return w
}

// inputIndex returns the input coordinate, in dimension i, of window element k at output position o. It may be in the
// padding.
func (w *window) inputIndex(i, o, k int) int { return o*w.Stride[i] - w.padBegin[i] + k*w.Dilation[i] }

// checkWindow records unsupported window attributes. If the rank is known only at run time, the function images reports
// an unsupported rank then.
func (n *node) checkWindow() {
	dimensions := len(n.ints("kernel_shape"))
	if weights := n.constant(1); weights != nil {
		dimensions = weights.Dims() - 2
	}
	if dimensions > 2 {
		n.unsupported("%d spatial dimensions", dimensions)
	}
	dilated := slices.ContainsFunc(n.ints("dilations"), func(d int) bool { return d != 1 })
	if auto := n.str("auto_pad", "NOTSET"); strings.HasPrefix(auto, "SAME") && dilated { // onnxruntime deviates from the standard.
		n.unsupported("auto_pad=%s and dilations", auto)
	}
}

// images returns x, which is [records, channels, height, width] or lacks the height, as [records, height, width, channels].
func (t *tracer) images(x *plan.Array) *plan.Array {
	shape := x.Shape()
	if len(shape) == 3 {
		x = t.Reshape(x, []int{shape[0], shape[1], 1, shape[2]})
	} else if len(shape) != 4 {
		fail("%w", &UnsupportedError{[]string{fmt.Sprintf("inputs of rank %d", len(shape))}})
	}
	return t.Transpose(x, []int{0, 2, 3, 1})
}

// channelsFirst is the inverse of images for an input of the given rank. The channels stay adjacent in memory.
func (t *tracer) channelsFirst(x *plan.Array, rank int) *plan.Array {
	x = t.Transpose(x, []int{0, 3, 1, 2})
	if rank == 3 {
		shape := x.Shape()
		return t.Reshape(x, []int{shape[0], shape[1], shape[3]})
	}
	return x
}

// padded returns images that contain all windows.
func (t *tracer) padded(x *plan.Array, w *window, fill float32) *plan.Array {
	if size(x.Shape()) == 0 {
		return x
	}
	before, after := make([]int, 4), make([]int, 4)
	shape := slices.Clone(x.Shape())
	for i := range 2 {
		before[1+i], after[1+i] = w.padBegin[i], max(w.inputIndex(i, w.Out[i]-1, w.Size[i]-1)+1-shape[1+i], 0)
		shape[1+i] += before[1+i] + after[1+i]
	}
	if size(shape) > 2*size(x.Shape()) {
		checkedSize(shape)
	}
	return t.Pad(x, before, after, fill)
}

func lowerConv(n *node) lowering {
	groups := n.int("group", 1)
	n.checkWindow()
	checkGroups := func(shape []int) {
		if len(shape) < 3 || groups < 1 || shape[0]%groups != 0 {
			fail("weights of the shape %v do not have %d groups", shape, groups)
		}
	}
	var weights *plan.Weights
	var packedShape []int
	if w := n.constant(1); w != nil {
		weights = n.packWeights(w.Dims(), "filters", groups, func(shape []int, w []float32) *plan.Weights {
			checkGroups(shape)
			channels, area := shape[1], size(shape[2:])
			at := func(row, unit int) float32 { return w[(unit*channels+row%channels)*area+row/channels] }
			return plan.Pack(plan.Matrix{Rows: area * channels, Cols: shape[0], Groups: groups, At: at})
		})
		packedShape = w.Shape()
		n.makeLayer(weights)
	}
	return onlyFloats(func(t *tracer, in []*plan.Array) *plan.Array {
		x, filters, shape := t.images(in[0]), weights, packedShape
		if filters == nil {
			shape = in[1].Shape()
			checkGroups(shape)
			filters = t.Weights(t.Transpose(t.asRows(t.images(in[1]), 1), []int{1, 0}), groups)
		}
		if channels := x.Shape()[3]; shape[1]*groups != channels {
			fail("the input has %d channels, but the weights expect %d", channels, shape[1]*groups)
		}
		w := n.window(shape[2:], x.Shape()[1:3])
		x = t.Convolve(t.padded(x, &w, 0), filters, w.Window)
		if bias := n.layer.biasOr(optional(in, 2)); bias != nil {
			x = t.Combine(kernel.Plus, x, bias)
		}
		return t.channelsFirst(x, len(in[0].Shape()))
	})
}

func lowerPool(n *node) lowering {
	op, fill := kernel.Plus, float32(0)
	if n.GetOpType() == "MaxPool" {
		op, fill = kernel.Larger, float32(math.Inf(-1))
	}
	n.checkWindow()
	return onlyFloats(func(t *tracer, in []*plan.Array) *plan.Array {
		x := t.images(in[0])
		image := x.Shape()[1:3]
		w := n.window(n.ints("kernel_shape"), image)
		x = t.padded(x, &w, fill)
		for i := range 2 { // A window is a column of rows.
			pooled := t.Slice(x, 1+i, 0, w.Out[i], w.Stride[i])
			for k := 1; k < w.Size[i]; k++ {
				pooled = t.Combine(op, pooled, t.Slice(x, 1+i, k*w.Dilation[i], w.Out[i], w.Stride[i]))
			}
			x = pooled
		}
		if op == kernel.Plus {
			x = t.Combine(kernel.Over, x, w.counts(image, n.int("count_include_pad", 0) != 0))
		}
		return t.channelsFirst(x, len(in[0].Shape()))
	})
}

// counts returns each window's divisor for average pooling. It includes the padding if all is set.
func (w *window) counts(image []int, all bool) *plan.Array {
	count := func(i, o int) (count int) {
		first, end := 0, image[i]
		if all {
			first, end = -w.padBegin[i], end+w.padEnd[i]
		}
		for k := range w.Size[i] {
			if index := w.inputIndex(i, o, k); first <= index && index < end {
				count++
			}
		}
		return count
	}
	counts := make([]float32, w.Out[0]*w.Out[1])
	for i := range counts {
		counts[i] = float32(count(0, i/w.Out[1]) * count(1, i%w.Out[1]))
	}
	return plan.Constant([]int{w.Out[0], w.Out[1], 1}, counts)
}

func lowerGlobalPool(n *node) lowering {
	return onlyFloats(func(t *tracer, in []*plan.Array) *plan.Array {
		shape, x := in[0].Shape(), t.asRows(in[0], 2)
		if n.GetOpType() == "GlobalMaxPool" {
			x = t.Reduce(slices.Max, x)
		} else {
			x = t.meanRows(x)
		}
		return t.Reshape(x, slices.Concat(shape[:2], slices.Repeat([]int{1}, len(shape)-2)))
	})
}
