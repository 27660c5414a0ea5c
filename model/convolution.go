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

func (img image) String() string {
	return fmt.Sprintf("%d×%d×%d", img.height, img.width, img.channels)
}

// record returns the values of record r, and pixel returns all channels at one position of a record.
func (img image) record(values []float32, r int) []float32 {
	return values[r*img.size() : (r+1)*img.size()]
}

func (img image) pixel(record []float32, y, x int) []float32 {
	offset := (y*img.width + x) * img.channels
	return record[offset : offset+img.channels]
}

// convolution computes activation(patch·weight + bias) for every square patch that fits within the image (stride 1, no
// padding). weight has one row per value of a patch, in image order, and one column per output channel.
type convolution struct {
	in, out      image
	side         int // of a patch
	activation   activation
	bias, weight int // indices into Model.tensors
}

func (l *convolution) width() (inputs, outputs int) { return l.in.size(), l.out.size() }

// numPatches returns the number of patches per image, and depth the number of values per patch.
func (l *convolution) numPatches() int { return l.out.height * l.out.width }
func (l *convolution) depth() int      { return l.side * l.side * l.in.channels }

// forward processes one image at a time, so that its patches fit in the CPU cache.
func (l *convolution) forward(p *pass) []float32 {
	numPatches, depth, units := l.numPatches(), l.depth(), l.out.channels
	weight, patches := p.model.slice(p.params, l.weight), resize(&p.scratch[0], numPatches*depth)
	out := resize(&p.outputs, p.rows*l.out.size())
	for r := range p.rows {
		l.gather(patches, l.in.record(p.in, r))
		kernel.Product(false, false, numPatches, units, depth, patches, depth, weight, units, l.out.record(out, r), units)
	}
	kernel.AddRow(out, p.rows*numPatches, units, p.model.slice(p.params, l.bias))
	l.activation.forward(out)
	return out
}

func (l *convolution) backward(p *pass, grad, delta, inputGrad []float32) {
	numPatches, depth, units := l.numPatches(), l.depth(), l.out.channels
	weight, weightGrad := p.model.slice(p.params, l.weight), p.model.slice(grad, l.weight)
	patches := resize(&p.scratch[0], numPatches*depth)
	l.activation.backward(delta, p.out)
	kernel.SumRows(p.model.slice(grad, l.bias), delta, p.rows*numPatches, units)
	clear(inputGrad)
	for r := range p.rows {
		recordDelta := l.out.record(delta, r)
		l.gather(patches, l.in.record(p.in, r))
		kernel.Gemm(true, false, depth, units, numPatches, patches, depth, recordDelta, units, weightGrad, units)
		if inputGrad != nil {
			kernel.Product(false, true, numPatches, depth, units, recordDelta, units, weight, units, patches, depth)
			l.scatter(l.in.record(inputGrad, r), patches)
		}
	}
	p.finish(l.bias)
}

// gather copies the patches of an image into consecutive rows (im2col).
func (l *convolution) gather(patches, from []float32) {
	row, stride := l.side*l.in.channels, l.in.width*l.in.channels
	for y := range l.out.height {
		for x := range l.out.width {
			corner := y*stride + x*l.in.channels
			for range l.side {
				patches = patches[copy(patches, from[corner:corner+row]):]
				corner += stride
			}
		}
	}
}

// scatter is the backward pass of gather: it adds every patch value to the image value that it was copied from.
func (l *convolution) scatter(to, patches []float32) {
	row, stride := l.side*l.in.channels, l.in.width*l.in.channels
	for y := range l.out.height {
		for x := range l.out.width {
			corner := y*stride + x*l.in.channels
			for range l.side {
				kernel.Add(to[corner:corner+row], patches[:row])
				patches = patches[row:]
				corner += stride
			}
		}
	}
}
