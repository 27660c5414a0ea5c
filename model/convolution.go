package model

import (
	"fmt"

	"github.com/weir-ml/weir/internal/kernel"
)

// image is the shape of an image record, stored in height-width-channel order. The zero value means that the data is
// not an image.
type image struct{ height, width, channels int }

// shapeOf converts a validated Spec.Image.
func shapeOf(sizes []int) image {
	switch len(sizes) {
	case 2:
		return image{sizes[0], sizes[1], 1}
	case 3:
		return image{sizes[0], sizes[1], sizes[2]}
	}
	return image{}
}

// shape returns the output shape of a valid layer, or the zero image if its output is not an image.
func (l Layer) shape(in image) (out image, err error) {
	switch {
	case l.Type == typeDense || l.Type == typeCross:
		return out, nil
	case l.Type != typeConvolution && l.Type != typeMaxPool:
		return in, nil
	case in == (image{}):
		return out, fmt.Errorf("%s needs image input; declare the height and width, such as 'image: [28, 28]', and do not put a dense layer before it", l.Type)
	case l.Size > min(in.height, in.width):
		return out, fmt.Errorf("the %d×%d window is larger than the input image (shape %v)", l.Size, l.Size, in)
	case l.Type == typeMaxPool:
		return image{in.height / l.Size, in.width / l.Size, in.channels}, nil
	}
	out = image{in.height - l.Size + 1, in.width - l.Size + 1, l.Units}
	if int64(out.height)*int64(out.width) > int64(maxUnits/l.Units) {
		return out, fmt.Errorf("output shape %v is too large: the limit is %d values", out, maxUnits)
	}
	return out, nil
}

func (img image) size() int { return img.height * img.width * img.channels }

func (img image) forKernel() kernel.Image {
	return kernel.Image{Height: img.height, Width: img.width, Channels: img.channels}
}

func (img image) String() string {
	return fmt.Sprintf("%d×%d×%d", img.height, img.width, img.channels)
}

// record returns the values of record r.
func (img image) record(values []float32, r int) []float32 {
	return values[r*img.size() : (r+1)*img.size()]
}

// from returns the values of a record from one position on.
func (img image) from(record []float32, y, x int) []float32 {
	return record[(y*img.width+x)*img.channels:]
}

// pixels is like from, with one row per pixel.
func (img image) pixels(record []float32, y, x int) kernel.Rows {
	return kernel.Rows{Data: img.from(record, y, x), Stride: img.channels}
}

// convolution computes activation(patch·weight + bias) for every square patch that fits within the image (stride 1, no
// padding). weight has one row per value of a patch, in image order, and one column per output channel.
type convolution struct {
	in, out      image
	side         int // the side length of a patch
	activation   activation
	bias, weight int // indices into Model.tensors
	// direct avoids copying the patches, for the shapes and CPUs that it supports.
	direct *kernel.Convolution
}

func (l *convolution) width() (inputs, outputs int) { return l.in.size(), l.out.size() }

// numPatches returns the number of patches per image, and depth the number of values per patch.
func (l *convolution) numPatches() int { return l.out.height * l.out.width }
func (l *convolution) depth() int      { return l.side * l.side * l.in.channels }

// isTransposed reports whether patches are stored as columns. With one channel, that lets gather copy longer runs.
func (l *convolution) isTransposed() bool { return l.in.channels == 1 }

// patchStride returns the row stride of the stored patches.
func (l *convolution) patchStride() int {
	if l.isTransposed() {
		return l.numPatches()
	}
	return l.depth()
}

// forward processes one image at a time, so that its patches and outputs stay in the CPU cache. So does backward.
func (l *convolution) forward(p *pass) []float32 {
	numPatches, depth, units := l.numPatches(), l.depth(), l.out.channels
	weight, bias := p.model.slice(p.params, l.weight), p.model.slice(p.params, l.bias)
	out := resize(&p.outputs, p.rows*l.out.size())
	for r := range p.rows {
		from, to := l.in.record(p.in, r), l.out.record(out, r)
		if !l.direct.Forward(to, from, weight, bias) {
			patches := resize(&p.scratch[0], numPatches*depth)
			l.gather(patches, from)
			kernel.Product(l.isTransposed(), false, numPatches, units, depth, patches, l.patchStride(), weight, units, to, units)
			kernel.AddRow(to, numPatches, units, bias)
		}
		l.activation.forward(to)
	}
	return out
}

func (l *convolution) backward(p *pass, grad, delta, inputGrad []float32) {
	weight, weightGrad := p.model.slice(p.params, l.weight), p.model.slice(grad, l.weight)
	isSparse := l.activation == relu && inputGrad != nil && l.direct.CanSkipZeros()
	for r := range p.rows {
		recordDelta := l.out.record(delta, r)
		l.activation.backward(recordDelta, l.out.record(p.out, r))
		kernel.SumRows(p.model.slice(grad, l.bias), recordDelta, l.numPatches(), l.out.channels)
		if !isSparse {
			l.backwardRecord(p, r, weightGrad, delta, inputGrad)
		}
	}
	if isSparse && !l.direct.BackwardSparse(weightGrad, inputGrad, p.in, weight, delta) {
		for r := range p.rows {
			l.backwardRecord(p, r, weightGrad, delta, inputGrad)
		}
	}
	p.finish(l.bias)
}

// backwardRecord adds the weight gradient of record r, and sets its part of inputGrad unless that is nil. delta is the
// gradient with respect to the pre-activations. The records must be passed in order, starting with 0.
func (l *convolution) backwardRecord(p *pass, r int, weightGrad, delta, inputGrad []float32) {
	numPatches, depth, units := l.numPatches(), l.depth(), l.out.channels
	from, recordDelta := l.in.record(p.in, r), l.out.record(delta, r)
	patches := resize(&p.scratch[0], numPatches*depth)
	if !l.direct.AddWeightGradient(weightGrad, from, recordDelta) {
		l.gather(patches, from)
		kernel.Gemm(!l.isTransposed(), false, depth, units, numPatches, patches, l.patchStride(), recordDelta, units, weightGrad, units)
	}
	if inputGrad == nil {
		return
	}
	transposed := resize(&p.scratch[1], units*depth)
	if r == 0 { // Transpose the weights once here, instead of in every product.
		weight := p.model.slice(p.params, l.weight)
		for i := range depth {
			for unit, w := range weight[i*units:][:units] {
				transposed[unit*depth+i] = w
			}
		}
	}
	kernel.Product(false, false, numPatches, depth, units, recordDelta, units, transposed, depth, patches, depth)
	l.scatter(l.in.record(inputGrad, r), patches)
}

// gather copies the patches of an image into consecutive rows (im2col), or columns; see isTransposed.
func (l *convolution) gather(patches, from []float32) {
	if l.isTransposed() {
		for i := range l.depth() {
			to := kernel.Rows{Data: patches[i*l.numPatches():], Stride: l.out.width}
			kernel.CopyRows(to, kernel.Rows{Data: l.in.from(from, i/l.side, i%l.side), Stride: l.in.width}, l.out.height, l.out.width)
		}
		return
	}
	for y := range l.out.height {
		for dy := range l.side {
			kernel.CopyRows(l.patchRows(patches, y, dy), l.in.pixels(from, y+dy, 0), l.out.width, l.side*l.in.channels)
		}
	}
}

// patchRows returns row dy of each patch that belongs to row y of the output.
func (l *convolution) patchRows(patches []float32, y, dy int) kernel.Rows {
	return kernel.Rows{Data: patches[y*l.out.width*l.depth()+dy*l.side*l.in.channels:], Stride: l.depth()}
}

// scatter is the backward pass of gather, for patches in rows: it sets each image value to the sum of its copies.
func (l *convolution) scatter(to, patches []float32) {
	clear(to)
	for y := range l.out.height {
		for dy := range l.side {
			kernel.AddRows(l.in.pixels(to, y+dy, 0), l.patchRows(patches, y, dy), l.out.width, l.side*l.in.channels)
		}
	}
}
