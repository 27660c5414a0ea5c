package model

import "math"

// maxPool takes the maximum of each channel over non-overlapping square windows. It ignores any remainder at the right
// and bottom edges.
type maxPool struct {
	in, out image
	side    int // of a window
}

func (l *maxPool) width() (inputs, outputs int) { return l.in.size(), l.out.size() }

func (l *maxPool) forward(p *pass) []float32 {
	out := resize(&p.outputs, p.rows*l.out.size())
	for r := range p.rows {
		from, to := l.in.record(p.in, r), l.out.record(out, r)
		for y := range l.out.height {
			for x := range l.out.width {
				maxima := l.out.pixel(to, y, x)
				copy(maxima, l.in.pixel(from, y*l.side, x*l.side))
				for i := 1; i < l.side*l.side; i++ {
					for c, v := range l.in.pixel(from, y*l.side+i/l.side, x*l.side+i%l.side) {
						maxima[c] = max(maxima[c], v) // max propagates NaN, so that it is detected.
					}
				}
			}
		}
	}
	return out
}

// backward routes each output's gradient to the first input that equals the maximum.
func (l *maxPool) backward(p *pass, _, delta, inputGrad []float32) {
	clear(inputGrad)
	if inputGrad == nil {
		return
	}
	for r := range p.rows {
		from, to, out, recordDelta := l.in.record(p.in, r), l.in.record(inputGrad, r), l.out.record(p.out, r), l.out.record(delta, r)
		for y := range l.out.height {
			for x := range l.out.width {
				maxima, gradient := l.out.pixel(out, y, x), l.out.pixel(recordDelta, y, x)
				for i := range l.side * l.side {
					target := l.in.pixel(to, y*l.side+i/l.side, x*l.side+i%l.side)
					for c, v := range l.in.pixel(from, y*l.side+i/l.side, x*l.side+i%l.side) {
						// The branch would be unpredictable, so masks are faster.
						mask := uint32(0)
						if v == maxima[c] {
							mask = math.MaxUint32
						}
						g := math.Float32bits(gradient[c])
						target[c], gradient[c] = math.Float32frombits(g&mask), math.Float32frombits(g&^mask) // Clear the gradient once it is routed.
					}
				}
			}
		}
	}
}
