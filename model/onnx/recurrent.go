package onnx

import (
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
	"gorgonia.org/tensor"
)

// cell is one direction of a recurrent layer, with its weights transposed for kernel.Product.
type cell struct {
	kind              string
	inputs, units     int
	gates             int
	input, state      []float32 // [inputs, gates × units] and [units, gates × units]
	biasInput         []float32 // [gates × units]
	biasState         []float32
	activate          []func(to, x []float32)
	linearBeforeReset bool // GRU only: apply the reset gate after the matrix product
}

// recurrent implements LSTM, GRU and RNN, in one or both directions.
func recurrent(n *node) opFunc {
	if n.int("layout", 0) != 0 || n.has("clip") || n.int("input_forget", 0) != 0 {
		fail("%w", &UnsupportedError{[]string{"layout, clip or input_forget in a recurrent layer"}})
	}
	if n.hasInput(7) {
		fail("%w", &UnsupportedError{[]string{"LSTM with peepholes"}})
	}
	for _, name := range n.strs("activations") {
		activationNamed(name) // fails for unsupported activations
	}
	direction := n.str("direction", "forward")
	hasVariableBias := n.hasInput(3) && n.constant(3) == nil
	hasConstantWeights := n.constant(1) != nil && n.constant(2) != nil && !hasVariableBias
	var cells []*cell
	if hasConstantWeights {
		cells = n.cells(n.constants)
		n.pack(1)
		n.pack(2)
	}
	return func(in []tensor.Tensor) []tensor.Tensor {
		layerCells := cells
		if layerCells == nil {
			layerCells = n.cells(in)
		}
		length, records, units := in[0].Shape()[0], in[0].Shape()[1], layerCells[0].units
		lengths := slices.Repeat([]int64{int64(length)}, records)
		if seqLens := optional(in, 4); seqLens != nil {
			lengths = values[int64](seqLens)
		}
		if len(lengths) != records || slices.ContainsFunc(lengths, func(l int64) bool { return l < 0 || l > int64(length) }) {
			fail("%w: each of the %d sequences needs a length from 0 to %d", ErrValue, records, length)
		}
		all := make([]float32, length*len(layerCells)*records*units)
		last := make([]float32, len(layerCells)*records*units)
		memory := make([]float32, len(layerCells)*records*units)
		for d, c := range layerCells {
			part := func(t []float32) []float32 { return t[d*records*units : (d+1)*records*units] }
			state, cellState := part(last), part(memory)
			if h := optional(in, 5); h != nil {
				copy(state, part(values[float32](h)))
			}
			if m := optional(in, 6); m != nil {
				copy(cellState, part(values[float32](m)))
			}
			c.run(values[float32](in[0]), length, lengths, direction == "reverse" || d == 1, state, cellState, func(t, r int) {
				copy(all[((t*len(layerCells)+d)*records+r)*units:], state[r*units:(r+1)*units])
			})
			for r, l := range lengths {
				if l == 0 { // onnxruntime does not return the initial state of an empty sequence.
					clear(state[r*units : (r+1)*units])
					clear(cellState[r*units : (r+1)*units])
				}
			}
		}
		shape := []int{len(layerCells), records, units}
		return []tensor.Tensor{dense(append([]int{length}, shape...), all), dense(shape, last), dense(shape, memory)}
	}
}

// cells returns one cell per direction.
func (n *node) cells(in []tensor.Tensor) []*cell {
	gates := map[string]int{"LSTM": 4, "GRU": 3, "RNN": 1}[n.GetOpType()]
	w, r := in[1], in[2]
	units, inputs := r.Shape()[2], w.Shape()[2]
	width := gates * units
	names := n.strs("activations")
	var cells []*cell
	for d := range w.Shape()[0] {
		c := &cell{
			kind: n.GetOpType(), inputs: inputs, units: units, gates: gates, linearBeforeReset: n.int("linear_before_reset", 0) != 0,
			input:     transposed(values[float32](w)[d*width*inputs:(d+1)*width*inputs], width, inputs),
			state:     transposed(values[float32](r)[d*width*units:(d+1)*width*units], width, units),
			biasInput: make([]float32, width), biasState: make([]float32, width),
		}
		if b := optional(in, 3); b != nil {
			copy(c.biasInput, values[float32](b)[2*d*width:])
			copy(c.biasState, values[float32](b)[(2*d+1)*width:])
		}
		defaults := []string{"Sigmoid", "Tanh", "Tanh"}
		if c.kind == "RNN" {
			defaults = []string{"Tanh"}
		}
		if len(names) > 0 {
			count := len(names) / w.Shape()[0]
			copy(defaults, names[d*count:(d+1)*count])
		}
		for _, name := range defaults {
			c.activate = append(c.activate, activationNamed(name))
		}
		cells = append(cells, c)
	}
	return cells
}

func activationNamed(name string) func(to, x []float32) {
	switch name {
	case "Sigmoid":
		return kernel.Sigmoid
	case "Tanh":
		return kernel.Tanh
	case "Relu":
		return kernel.Relu
	}
	fail("%w", &UnsupportedError{[]string{"the activation " + name + " in a recurrent layer"}})
	return nil
}

// run processes sequences of shape [length, records, inputs]. It updates state and memory, the hidden and cell states,
// in place, and calls done after time step t of record r. Steps beyond a record's length are skipped.
func (c *cell) run(x []float32, length int, lengths []int64, backward bool, state, memory []float32, done func(t, r int)) {
	width, records := c.gates*c.units, len(lengths)
	inputGates := make([]float32, length*records*width)
	kernel.Product(false, false, length*records, width, c.inputs, x, c.inputs, c.input, width, inputGates, width)
	kernel.AddRow(inputGates, length*records, width, c.biasInput)
	stateGates := make([]float32, records*width)
	scratch := make([]float32, 2*c.units)
	for i := range length {
		t := i
		if backward {
			t = length - 1 - i
		}
		kernel.Product(false, false, records, width, c.units, state, c.units, c.state, width, stateGates, width)
		kernel.AddRow(stateGates, records, width, c.biasState)
		stepInputGates := inputGates[t*records*width : (t+1)*records*width]
		for r := range records {
			if int64(t) >= lengths[r] {
				continue
			}
			c.step(stepInputGates[r*width:(r+1)*width], stateGates[r*width:(r+1)*width],
				state[r*c.units:(r+1)*c.units], memory[r*c.units:(r+1)*c.units], scratch)
			done(t, r)
		}
	}
}

// step advances one record by one time step. x and h are the gate contributions of the input and the hidden state.
func (c *cell) step(x, h, state, memory, scratch []float32) {
	n := c.units
	switch c.kind {
	case "RNN":
		kernel.Add(x, h)
		c.activate[0](state, x)
	case "LSTM": // gate order: input, output, forget, cell
		kernel.Add(x, h)
		c.activate[0](x[:3*n], x[:3*n])
		c.activate[1](x[3*n:], x[3*n:])
		for i := range memory {
			memory[i] = float32(x[2*n+i]*memory[i]) + float32(x[i]*x[3*n+i])
		}
		c.activate[2](state, memory)
		for i := range state {
			state[i] *= x[n+i]
		}
	case "GRU": // gate order: update, reset, hidden
		kernel.Add(x[:2*n], h[:2*n])
		c.activate[0](x[:2*n], x[:2*n])
		candidate, reset := x[2*n:], x[n:2*n]
		if c.linearBeforeReset {
			for i := range candidate {
				candidate[i] += float32(reset[i] * h[2*n+i])
			}
		} else {
			resetState, product := scratch[:n], scratch[n:2*n]
			for i := range resetState {
				resetState[i] = reset[i] * state[i]
			}
			kernel.Product(false, false, 1, n, n, resetState, n, c.state[2*n:], 3*n, product, n)
			for i := range candidate {
				candidate[i] += product[i] + c.biasState[2*n+i]
			}
		}
		c.activate[1](candidate, candidate)
		for i := range state {
			state[i] = float32((1-x[i])*candidate[i]) + float32(x[i]*state[i])
		}
	}
}
