package onnx

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/kernel"
	"gorgonia.org/tensor"
)

// window is the geometry of a convolution or pooling window, as (height, width) pairs. 1-D inputs are treated as images
// of height 1.
type window struct {
	size, stride, dilation, padBegin, padEnd [2]int
	out                                      [2]int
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

// images reshapes t to [records, channels, height, width].
func images(t tensor.Tensor) tensor.Tensor {
	switch shape := t.Shape(); len(shape) {
	case 3:
		return reshape(t, []int{shape[0], shape[1], 1, shape[2]})
	case 4:
		return t
	}
	fail("%w", &UnsupportedError{[]string{fmt.Sprintf("inputs of rank %d", t.Dims())}})
	return nil
}

func (n *node) window(kernel, image []int) window {
	line := len(kernel) == 1
	w := window{size: pair(kernel, 1, 1), stride: pair(n.ints("strides"), 1, 1), dilation: pair(n.ints("dilations"), 1, 1)}
	if line {
		w.stride[0], w.dilation[0] = 1, 1
	}
	if pads := n.ints("pads"); len(pads) > 0 {
		w.padBegin, w.padEnd = pair(pads[:len(pads)/2], 0, 0), pair(pads[len(pads)/2:], 0, 0)
	}
	auto := n.str("auto_pad", "NOTSET")
	for i := range 2 {
		extent := (w.size[i]-1)*w.dilation[i] + 1
		if auto == "SAME_UPPER" || auto == "SAME_LOWER" {
			total := max(0, ((image[i]+w.stride[i]-1)/w.stride[i]-1)*w.stride[i]+extent-image[i])
			w.padBegin[i], w.padEnd[i] = total/2, total-total/2
			if auto == "SAME_LOWER" {
				w.padBegin[i], w.padEnd[i] = w.padEnd[i], w.padBegin[i]
			}
		}
		slack := image[i] + w.padBegin[i] + w.padEnd[i] - extent
		if slack < 0 {
			fail("an image of shape %v is too small", image)
		}
		w.out[i] = slack/w.stride[i] + 1
		if n.int("ceil_mode", 0) != 0 {
			w.out[i] = (slack+w.stride[i]-1)/w.stride[i] + 1
			if (w.out[i]-1)*w.stride[i] >= image[i]+w.padBegin[i] { // The last window must not start in the trailing padding.
				w.out[i]--
			}
		}
	}
	return w
}

// inputIndex returns the input coordinate, in dimension i, of window element k at output position o. It may be in the
// padding.
func (w *window) inputIndex(i, o, k int) int { return o*w.stride[i] - w.padBegin[i] + k*w.dilation[i] }

// span returns the range [first, end) of output positions for which window element k is inside the image.
func (w *window) span(i, k, size int) (first, end int) {
	shift := w.padBegin[i] - k*w.dilation[i]
	first = max(0, (shift+w.stride[i]-1)/w.stride[i])
	if size-1+shift < 0 {
		return 0, 0
	}
	end = min(w.out[i], (size-1+shift)/w.stride[i]+1)
	return first, max(first, end)
}

// paddedCount returns the number of window elements at output position o that are inside the padded image.
func (w *window) paddedCount(i, o, size int) (count int) {
	for k := range w.size[i] {
		if w.inputIndex(i, o, k) < size+w.padEnd[i] {
			count++
		}
	}
	return count
}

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

func convolution(n *node) opFunc {
	groups := n.int("group", 1)
	n.checkWindow()
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		x, weight := images(in[0]), values[float32](in[1])
		shape, units := x.Shape(), in[1].Shape()[0]
		w := n.window(in[1].Shape()[2:], shape[2:])
		depth := in[1].Shape()[1] * w.size[0] * w.size[1]
		positions := w.out[0] * w.out[1]
		if in[1].Shape()[1]*groups != shape[1] {
			fail("the input has %d channels, but the weights expect %d", shape[1], in[1].Shape()[1]*groups)
		}
		to := make([]float32, shape[0]*units*positions)
		patches := make([]float32, depth*positions)
		image, unitsPerGroup := shape[1]*shape[2]*shape[3], units/groups
		pixels := values[float32](x)
		for r := range shape[0] {
			for g := range groups {
				w.im2col(patches, pixels[r*image+g*image/groups:][:image/groups], shape[2], shape[3])
				filters := weight[g*unitsPerGroup*depth:]
				out := to[(r*units+g*unitsPerGroup)*positions:]
				kernel.Product(false, false, unitsPerGroup, positions, depth, filters, depth, patches, positions, out, positions)
			}
		}
		if bias := optional(in, 2); bias != nil {
			for i, b := range values[float32](bias) {
				for r := range shape[0] {
					row := to[(r*units+i)*positions:][:positions]
					for j := range row {
						row[j] += b
					}
				}
			}
		}
		return dense(w.shape(in[0], units), to)
	})
}

// shape returns the output shape for the given number of channels.
func (w *window) shape(in tensor.Tensor, channels int) []int {
	if in.Dims() == 3 {
		return []int{in.Shape()[0], channels, w.out[1]}
	}
	return []int{in.Shape()[0], channels, w.out[0], w.out[1]}
}

// im2col fills patches with one row per channel and window element, holding the input value at each output position.
func (w *window) im2col(patches, image []float32, height, width int) {
	clear(patches) // Padding is zero.
	positions, row := w.out[0]*w.out[1], patches
	for ; len(image) > 0; image = image[height*width:] {
		for ky := range w.size[0] {
			for kx := range w.size[1] {
				first, end := w.span(1, kx, width)
				for oy, last := w.span(0, ky, height); oy < last; oy++ {
					line, from := row[oy*w.out[1]+first:oy*w.out[1]+end], image[w.inputIndex(0, oy, ky)*width:]
					if w.stride[1] == 1 {
						copy(line, from[w.inputIndex(1, first, kx):])
						continue
					}
					for i := range line {
						line[i] = from[w.inputIndex(1, first+i, kx)]
					}
				}
				row = row[positions:]
			}
		}
	}
}

func pool(n *node) opFunc {
	mean := n.GetOpType() != "MaxPool" && n.GetOpType() != "GlobalMaxPool"
	includePad, global := n.int("count_include_pad", 0) != 0, len(n.ints("kernel_shape")) == 0
	n.checkWindow()
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		x := in[0]
		if global {
			x = reshape(x, []int{x.Shape()[0], x.Shape()[1], size(x.Shape()[2:])})
		}
		x = images(x)
		shape := x.Shape()
		size := n.ints("kernel_shape")
		if global {
			size = slices.Clone([]int(shape[2:]))
		}
		w := n.window(size, shape[2:])
		positions := w.out[0] * w.out[1]
		to := make([]float32, shape[0]*shape[1]*positions)
		pixels := values[float32](x)
		counts := w.counts(shape[2], shape[3], includePad)
		for row := to; len(row) > 0; row, pixels = row[positions:], pixels[shape[2]*shape[3]:] {
			if mean {
				w.pool(row[:positions], pixels, shape[2], shape[3], true)
				for i, count := range counts {
					row[i] /= count
				}
				continue
			}
			for i := range row[:positions] {
				row[i] = float32(math.Inf(-1))
			}
			w.pool(row[:positions], pixels, shape[2], shape[3], false)
		}
		if global {
			return dense(append([]int{shape[0], shape[1]}, slices.Repeat([]int{1}, in[0].Dims()-2)...), to)
		}
		return dense(w.shape(in[0], shape[1]), to)
	})
}

// pool computes the sum of each window if add is set, and otherwise its maximum. It accumulates the results in the slice
// to.
func (w *window) pool(to, image []float32, height, width int, add bool) {
	for ky := range w.size[0] {
		for kx := range w.size[1] {
			first, end := w.span(1, kx, width)
			for oy, last := w.span(0, ky, height); oy < last; oy++ {
				line, from := to[oy*w.out[1]+first:oy*w.out[1]+end], image[w.inputIndex(0, oy, ky)*width:]
				at, stride := w.inputIndex(1, first, kx), w.stride[1]
				if add {
					for i := range line {
						line[i] += from[at+i*stride]
					}
					continue
				}
				for i := range line {
					line[i] = max(line[i], from[at+i*stride])
				}
			}
		}
	}
}

// counts returns each window's divisor for average pooling. It includes the padding if all is set.
func (w *window) counts(height, width int, all bool) []float32 {
	counts := make([]float32, w.out[0]*w.out[1])
	ones := make([]float32, height*width)
	for i := range ones {
		ones[i] = 1
	}
	if !all {
		w.pool(counts, ones, height, width, true)
		return counts
	}
	for i := range counts {
		counts[i] = float32(w.paddedCount(0, i/w.out[1], height) * w.paddedCount(1, i%w.out[1], width))
	}
	return counts
}
