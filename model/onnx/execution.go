package onnx

import (
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/model/onnx/internal/plan"
)

const (
	// maxInstructions bounds the plans of a graph, since a server sees arbitrary shapes. Each counts as at least minInstructions.
	maxInstructions, minInstructions = 1 << 16, 64
	// A block of records is computed in minBlockBytes, so that it stays in the L2 cache. Each block reads all weights again, so
	// large ones raise that to 1/weightsPerBlock of their size, up to maxBlockBytes.
	minBlockBytes, maxBlockBytes, weightsPerBlock = 384 << 10, 8 << 20, 12
	// maxBlockRecords is the size of a block that needs little memory.
	maxBlockRecords = 256
	// probeRecords is the size of the plan from which the size of a block is derived.
	probeRecords = 2
)

// argument is an input or an output of a graph. It has floats if its type is float32, and otherwise a tensor.
type argument struct {
	shape  []int
	floats []float32
	tensor tensor.Tensor
	// isShared marks an input whose floats are those of one record, and hold for all.
	isShared bool
}

func argumentOf(t tensor.Tensor) argument {
	if t.Dtype() == tensor.Float32 {
		return argument{shape: t.Shape(), floats: values[float32](t)}
	}
	return argument{shape: t.Shape(), tensor: t}
}

func (a *argument) dtype() tensor.Dtype {
	if a.tensor == nil {
		return tensor.Float32
	}
	return a.tensor.Dtype()
}

func (a *argument) asTensor() tensor.Tensor {
	if a.tensor == nil {
		return dense(a.shape, a.floats)
	}
	return a.tensor
}

// block is a range of the records of a run. A count of 0 selects the whole inputs, whatever their first dimension is.
type block struct{ first, count int }

// shapeIn returns the shape of an input in a block.
func (a *argument) shapeIn(b block) []int {
	if b.count == 0 {
		return slices.Clone(a.shape)
	}
	return slices.Concat([]int{b.count}, a.shape[1:])
}

func (a *argument) floatsIn(b block) []float32 {
	if b.count == 0 || a.isShared {
		return a.floats
	}
	width := size(a.shape[1:])
	return a.floats[b.first*width:][:b.count*width]
}

func (a *argument) tensorIn(b block) tensor.Tensor {
	switch {
	case a.tensor == nil:
		return dense(a.shapeIn(b), a.floatsIn(b))
	case b.count == 0:
		return a.tensor
	}
	return view{shape: a.shapeIn(b), strides: strides(a.shape), offset: b.first * size(a.shape[1:])}.materialize(a.tensor)
}

// execution is the state of one run of a graph.
type execution struct {
	frame  plan.Frame
	inputs []argument
	block  block
	// outputs collects the floats of all blocks so far, and parts their other outputs.
	outputs []argument
	parts   [][]tensor.Tensor
	// tensors holds the values of a plan that are not arrays.
	tensors, arguments []tensor.Tensor
	key                []byte
}

func newExecution() *execution {
	e := new(execution)
	e.frame.Owner = e
	return e
}

var executions = sync.Pool{New: func() any { return newExecution() }}

func executionOf(f *plan.Frame) *execution { return f.Owner.(*execution) }

func (e *execution) reserveTensors(n int) {
	if len(e.tensors) < n {
		e.tensors = append(e.tensors, make([]tensor.Tensor, n-len(e.tensors))...)
	}
}

// discardOutputs forgets the blocks so far.
func (e *execution) discardOutputs() {
	for i := range e.outputs {
		e.outputs[i].floats, e.parts[i] = e.outputs[i].floats[:0], nil
	}
}

// release returns e to the pool, without the caller's data.
func (e *execution) release() {
	e.frame.Reset()
	e.inputs, e.outputs = nil, nil
	clear(e.parts)
	clear(e.tensors)
	clear(e.arguments[:cap(e.arguments)])
	executions.Put(e)
}

// planKey identifies the types, shapes and sharing of the inputs in the current block. It is valid until the next call.
func (e *execution) planKey() []byte {
	key := e.key[:0]
	for i := range e.inputs {
		in := &e.inputs[i]
		key = append(key, byte(in.dtype().Kind()), byte(len(in.shape)))
		if in.isShared {
			key[len(key)-1] |= 1 << 7
		}
		for dim, n := range in.shape {
			if dim == 0 && e.block.count > 0 {
				n = e.block.count
			}
			key = binary.AppendUvarint(key, uint64(n))
		}
	}
	e.key = key
	return key
}

// compiled is the plan of a graph for inputs of some shapes.
type compiled struct {
	*plan.Plan
	numTensors int
	shapes     [][]int // of the outputs
}

// planCache holds the plans of a graph.
type planCache struct {
	// isDynamic is set once a shape has depended on the values of the inputs. Every run is then a trace.
	isDynamic    atomic.Bool
	mu           sync.RWMutex // guards the fields below
	plans        map[string]*compiled
	instructions int
}

func (c *planCache) get(key []byte) *compiled {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.plans[string(key)]
}

func (c *planCache) put(key []byte, p *compiled) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.plans == nil || c.instructions >= maxInstructions {
		c.plans, c.instructions = make(map[string]*compiled), 0
	}
	c.instructions += max(p.Len(), minInstructions)
	c.plans[string(key)] = p
}

// run executes a subgraph. inputs and captured are in the order of g.inputs and g.captured.
func (g *graph) run(inputs, captured []tensor.Tensor) []tensor.Tensor {
	return g.runTensors(slices.Concat(inputs, captured), 0)
}

// runTensors is execute for tensors.
func (g *graph) runTensors(inputs []tensor.Tensor, records int) []tensor.Tensor {
	outputs := make([]argument, len(g.outputs))
	g.execute(mapSlice(inputs, argumentOf), outputs, records)
	return mapSlice(outputs, func(a argument) tensor.Tensor { return a.asTensor() })
}

// execute computes the outputs, and appends to the floats that they have. inputs has the graph's inputs and then its captured values.
// If records is not 0, it is the first dimension of all inputs, and the records do not affect each other.
func (g *graph) execute(inputs, outputs []argument, records int) {
	e := executions.Get().(*execution)
	defer e.release()
	e.inputs, e.outputs, e.parts = inputs, outputs, slices.Grow(e.parts[:0], len(outputs))[:len(outputs)]
	if records > probeRecords && g.runBlocks(e, records) {
		return
	}
	e.block = block{}
	e.discardOutputs()
	p := g.runBlock(e)
	if p == nil {
		e.discardOutputs()
		p = g.trace(e, false)
	}
	e.finishOutputs(p, 0)
}

// runBlocks runs the records in blocks that fit the cache. It reports false if the shapes of the outputs rule that out.
func (g *graph) runBlocks(e *execution, records int) bool {
	e.block = block{count: probeRecords}
	probe := g.plans.get(e.planKey())
	if probe == nil {
		probe = g.runBlock(e)
		e.discardOutputs()
	}
	if probe == nil {
		return false
	}
	bytes := int(min(max(g.bytes/weightsPerBlock, minBlockBytes), maxBlockBytes))
	count := min(max(bytes*probeRecords/max(probe.BlockBytes(), 1), 1), maxBlockRecords)
	if count > 8 { // The kernel for matrix products computes eight rows at a time.
		count -= count % 8
	}
	for first := 0; first < records; first += count {
		e.block = block{first, min(count, records-first)}
		p := g.runBlock(e)
		if p == nil {
			return false
		}
		for i, shape := range p.shapes {
			if want := probe.shapes[i]; len(want) == 0 || want[0] != probeRecords ||
				len(shape) == 0 || shape[0] != e.block.count || !slices.Equal(shape[1:], want[1:]) {
				return false
			}
		}
	}
	e.finishOutputs(probe, records)
	return true
}

// runBlock runs the current block, and returns its plan. It returns nil if the graph's shapes depend on values.
func (g *graph) runBlock(e *execution) *compiled {
	if g.plans.isDynamic.Load() {
		return nil
	}
	p := g.plans.get(e.planKey())
	if p == nil {
		p = g.trace(e, false)
		g.plans.put(e.planKey(), p)
	} else if !e.replay(p) {
		g.plans.isDynamic.Store(true)
		return nil
	}
	return p
}

// replay runs a plan, and reports whether all shapes were those of its trace.
func (e *execution) replay(p *compiled) (ok bool) {
	defer func() {
		if r := recover(); r != nil && r != (shapeChanged{}) {
			panic(e.frame.Label.(*step).annotated(r))
		}
	}()
	e.reserveTensors(p.numTensors)
	p.Run(&e.frame)
	return true
}

// trace runs the current block, and returns a plan for others like it. See plan.Builder for learns.
func (g *graph) trace(e *execution, learns bool) *compiled {
	t := newTracer(e)
	t.Learns, t.Label = learns, (*step)(nil)
	inputs := make([]*value, len(e.inputs))
	for i := range inputs {
		inputs[i] = t.input(i)
	}
	p := new(compiled)
	for i, v := range t.graph(g, inputs[:len(g.inputs)], inputs[len(g.inputs):]) {
		t.output(i, v)
		p.shapes = append(p.shapes, v.shape)
	}
	p.Plan, p.numTensors = t.Finish(), t.numTensors
	return p
}

// input returns the value of an input.
func (t *tracer) input(i int) *value {
	in := &t.execution.inputs[i]
	v := &value{shape: in.shapeIn(t.execution.block), dtype: in.dtype()}
	if !in.isShared {
		v.get = func(e *execution) tensor.Tensor { return e.inputs[i].tensorIn(e.block) }
	}
	if in.tensor == nil {
		shape := v.shape
		if in.isShared {
			shape = in.shapeIn(block{count: 1})
		}
		v.array = t.Expand(t.Bind(shape, in.isShared, func(f *plan.Frame) []float32 {
			e := executionOf(f)
			return e.inputs[i].floatsIn(e.block)
		}), v.shape)
	}
	return v
}

// output adds an instruction that collects a value as an output.
func (t *tracer) output(i int, v *value) {
	if v.dtype != tensor.Float32 {
		get := t.tensor(v)
		t.Call(func(f *plan.Frame) {
			e := executionOf(f)
			e.parts[i] = append(e.parts[i], get(e))
		})
		return
	}
	a := t.Dense(t.array(v))
	t.Call(func(f *plan.Frame) {
		output := &executionOf(f).outputs[i]
		output.floats = append(output.floats, f.Values(a)...)
	}, a)
}

// finishOutputs gives the outputs the shapes of a plan, with the given number of records unless that is 0.
func (e *execution) finishOutputs(p *compiled, records int) {
	for i, shape := range p.shapes {
		output := &e.outputs[i]
		output.shape = slices.Clone(shape)
		if records > 0 {
			output.shape[0] = records
		}
		switch parts := e.parts[i]; {
		case len(parts) == 1:
			output.tensor = parts[0]
		case len(parts) > 1:
			output.tensor = moverOf(parts[0]).join(parts, output.shape, 0)
		}
	}
}
