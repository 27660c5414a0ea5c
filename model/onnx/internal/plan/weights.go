package plan

import (
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
)

// Weights is the right factor of Linear or Convolve: a matrix with a row for each input and a column for each output.
type Weights struct {
	rows, cols int
	// groups divides the columns evenly; see Convolve.
	groups int
	values *Array
	panels []panel
	// inStrips is the number of leading columns that are laid out for kernel.StripProduct. isFinite is set if they are finite.
	inStrips int
	isFinite bool
	// cuts are the first rows of all segments but the first; see Linear.
	cuts []int
}

// panel is some adjacent columns of one group, whose rows are stride apart.
type panel struct{ column, width, offset, stride int }

func newWeights(rows, cols, groups int) *Weights {
	w := &Weights{rows: rows, cols: cols, groups: groups}
	for column, groupCols := 0, cols/groups; column < cols; {
		width := min(kernel.PanelWidth, groupCols-column%groupCols)
		w.panels = append(w.panels, panel{column: column, width: width, offset: column, stride: cols})
		column += width
	}
	return w
}

// Weights returns weights that are computed in the plan.
func (b *Builder) Weights(matrix *Array, groups int) *Weights {
	w := newWeights(matrix.shape[0], matrix.shape[1], groups)
	w.values = b.Dense(matrix)
	return w
}

// Matrix describes constant weights.
type Matrix struct {
	Rows, Cols, Groups int
	At                 func(row, col int) float32
	// ExpectsZeros is set if about half of the inputs are likely to be 0.
	ExpectsZeros bool
}

// Pack returns weights that all plans of a model can use. Each panel or strip is consecutive in memory.
func Pack(m Matrix) *Weights {
	rows := m.Rows
	w, values := newWeights(rows, m.Cols, m.Groups), make([]float32, rows*m.Cols)
	if m.ExpectsZeros {
		w.inStrips = m.Cols - m.Cols%kernel.StripWidth
	}
	for i := range w.panels {
		p := &w.panels[i]
		if p.column < w.inStrips {
			inStrip := p.column % kernel.StripWidth
			p.offset, p.stride = (p.column-inStrip)*rows+inStrip, kernel.StripWidth
		} else if !w.isDepthwise() {
			p.offset, p.stride = p.column*rows, p.width
		}
		for row := range rows {
			for j := range p.width {
				values[p.offset+row*p.stride+j] = m.At(row, p.column+j)
			}
		}
	}
	w.values = &Array{shape: []int{len(values)}, dims: rowMajor([]int{len(values)}), buffer: &buffer{data: values, isShared: true}}
	w.isFinite = kernel.Finite(values[:rows*w.inStrips])
	return w
}

// isDepthwise reports whether each column is a group. The rows are then consecutive in memory.
func (w *Weights) isDepthwise() bool { return w.groups > 1 && w.groups == w.cols }

// Rows returns the number of inputs of each output.
func (w *Weights) Rows() int { return w.rows }

// Cols returns the number of outputs.
func (w *Weights) Cols() int { return w.cols }

// ScaleColumns multiplies each column of packed weights by a factor. No plan may use them yet.
func (w *Weights) ScaleColumns(factors []float32) {
	for _, p := range w.panels {
		for row := range w.rows {
			values := w.values.buffer.data[p.offset+row*p.stride:][:p.width]
			for j := range values {
				values[j] *= factors[p.column+j]
			}
		}
	}
	w.isFinite = kernel.Finite(w.values.buffer.data[:w.rows*w.inStrips])
}

// learnCuts makes a segment of each piece of x, but merges narrow pieces, because every segment costs a pass over the outputs.
func (w *Weights) learnCuts(x *Array) {
	const minWidth, maxSegments = 16, 16
	c := x.concatenation
	if c == nil || c.dim != len(x.shape)-1 {
		return
	}
	var cuts []int
	first, end := 0, 0
	for _, piece := range c.pieces[:len(c.pieces)-1] {
		end += piece.shape[c.dim]
		if end-first >= max(minWidth, w.rows/maxSegments) {
			cuts, first = append(cuts, end), end
		}
	}
	w.cuts = slices.Clip(cuts)
}
