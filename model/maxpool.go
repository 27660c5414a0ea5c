package model

import "github.com/weir-ml/weir/internal/kernel"

// maxPool takes the maximum of each channel over non-overlapping square windows. It ignores any remainder at the right
// and bottom edges.
type maxPool struct {
	in, out image
	side    int // the side length of a window
}

func (l *maxPool) width() (inputs, outputs int) { return l.in.size(), l.out.size() }

// member returns position i of each window that belongs to row y of the output, one row per window.
func (l *maxPool) member(record []float32, y, i int) kernel.Rows {
	return kernel.Rows{Data: l.in.from(record, y*l.side+i/l.side, i%l.side), Stride: l.side * l.in.channels}
}

func (l *maxPool) forward(p *pass) []float32 {
	out := resize(&p.outputs, p.rows*l.out.size())
	for r := range p.rows {
		from, to := l.in.record(p.in, r), l.out.record(out, r)
		if l.side == 2 && kernel.MaxPool2x2(to, from, l.in.forKernel()) {
			continue
		}
		for y := range l.out.height {
			maxima := l.out.pixels(to, y, 0)
			kernel.CopyRows(maxima, l.member(from, y, 0), l.out.width, l.out.channels)
			for i := 1; i < l.side*l.side; i++ { // NaN propagates, so that it is detected.
				kernel.MaxRows(maxima, l.member(from, y, i), l.out.width, l.out.channels)
			}
		}
	}
	return out
}

// backward routes each output's gradient to the first input that equals the maximum.
func (l *maxPool) backward(p *pass, _, delta, inputGrad []float32) {
	if inputGrad == nil {
		return
	}
	for r := range p.rows {
		from, to, out, recordDelta := l.in.record(p.in, r), l.in.record(inputGrad, r), l.out.record(p.out, r), l.out.record(delta, r)
		if l.in.height%l.side != 0 || l.in.width%l.side != 0 {
			clear(to) // No window covers the edges.
		}
		if l.side == 2 && kernel.MaxPool2x2Grad(to, from, recordDelta, out, l.in.forKernel()) {
			continue
		}
		for y := range l.out.height {
			maxima := l.out.pixels(out, y, 0)
			gradient := l.out.from(recordDelta, y, 0)
			for i := range l.side * l.side {
				kernel.RouteRows(l.member(to, y, i).Data, l.member(from, y, i), gradient, maxima, l.out.width, l.out.channels)
			}
		}
	}
}
