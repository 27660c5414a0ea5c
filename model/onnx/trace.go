package onnx

import (
	"slices"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/model/onnx/internal/plan"
)

// value is the result of a node while a graph is traced. It has at least one of three forms, and gets others on demand.
type value struct {
	shape []int
	dtype tensor.Dtype
	// known is set if the value depends only on the weights and on the shapes of the inputs.
	known tensor.Tensor
	// array has the elements of a float32 or boolean value, the latter as 1 and 0.
	array *plan.Array
	// get returns the value of a run as a tensor.
	get func(*execution) tensor.Tensor
}

func knownValue(t tensor.Tensor) *value { return &value{shape: t.Shape(), dtype: t.Dtype(), known: t} }

func floatValue(a *plan.Array) *value {
	return &value{shape: a.Shape(), dtype: tensor.Float32, array: a}
}

func boolValue(a *plan.Array) *value { return &value{shape: a.Shape(), dtype: tensor.Bool, array: a} }

// like returns an array as a value of the type of v.
func (v *value) like(a *plan.Array) *value { return &value{shape: a.Shape(), dtype: v.dtype, array: a} }

// fitsArray reports whether the value's type has an array.
func (v *value) fitsArray() bool { return v.dtype == tensor.Float32 || v.dtype == tensor.Bool }

// areFloats reports whether all values that are present have the type float32.
func areFloats(in ...*value) bool {
	return !slices.ContainsFunc(in, func(v *value) bool { return v != nil && v.dtype != tensor.Float32 })
}

// knownFrom returns the tensors of in, but only from index first on. ok is false if one of those is not known.
func knownFrom(in []*value, first int) (tensors []tensor.Tensor, ok bool) {
	tensors = make([]tensor.Tensor, len(in))
	for i, v := range in {
		if i < first || v == nil {
			continue
		} else if v.known == nil {
			return nil, false
		}
		tensors[i] = v.known
	}
	return tensors, true
}

// lowering adds the instructions of a node to a plan, and returns its outputs. It returns nil to leave the inputs to the node's
// opFunc. That choice must not depend on the number of records (PL1).
type lowering func(t *tracer, in []*value) []*value

// oneOutput adapts a function with one output, or nil, to a lowering.
func oneOutput(f func(t *tracer, in []*value) *value) lowering {
	return func(t *tracer, in []*value) []*value {
		if result := f(t, in); result != nil {
			return []*value{result}
		}
		return nil
	}
}

// tracer runs a graph once, and records a plan for inputs of the same shapes.
type tracer struct {
	*plan.Builder
	execution  *execution
	numTensors int
}

func newTracer(e *execution) *tracer {
	return &tracer{Builder: plan.NewBuilder(&e.frame), execution: e}
}

// floats returns the array of a value that must have the type float32.
func (t *tracer) floats(v *value) *plan.Array {
	if v == nil {
		fail("an input is missing")
	} else if v.dtype != tensor.Float32 {
		fail("an input has the unexpected type %v", v.dtype)
	}
	return t.array(v)
}

// array returns the array of a value that fits one.
func (t *tracer) array(v *value) *plan.Array {
	asFloats := func(x tensor.Tensor) []float32 { return values[float32](cast(x, tensor.Float32)) }
	switch {
	case v.array != nil:
	case v.known != nil:
		v.array = plan.Constant(v.shape, asFloats(v.known))
	default:
		get := v.get
		v.array = t.Bind(v.shape, false, func(f *plan.Frame) []float32 { return asFloats(get(executionOf(f))) })
	}
	return v.array
}

// tensor returns a function that provides a value as a tensor to later instructions.
func (t *tracer) tensor(v *value) func(*execution) tensor.Tensor {
	switch {
	case v == nil:
		return func(*execution) tensor.Tensor { return nil }
	case v.get != nil:
	case v.known != nil:
		known := v.known
		v.get = func(*execution) tensor.Tensor { return known }
	default:
		a, dtype, index := t.Dense(v.array), v.dtype, t.reserveTensors(1)
		t.Call(func(f *plan.Frame) { // An operator may return its input, which must then outlive the buffer.
			executionOf(f).tensors[index] = cast(dense(a.Shape(), slices.Clone(f.Values(a))), dtype)
		}, a)
		v.get = tensorAt(index)
	}
	return v.get
}

// reserveTensors returns the first of n new indexes into execution.tensors.
func (t *tracer) reserveTensors(n int) int {
	t.numTensors += n
	t.execution.reserveTensors(t.numTensors)
	return t.numTensors - n
}

func tensorAt(index int) func(*execution) tensor.Tensor {
	return func(e *execution) tensor.Tensor { return e.tensors[index] }
}

// graph returns the outputs of a graph. inputs and captured are in the order of g.inputs and g.captured.
func (t *tracer) graph(g *graph, inputs, captured []*value) []*value {
	all := make([]*value, len(g.constants))
	for i, to := range g.inputs {
		all[to] = inputs[i]
	}
	for i, c := range g.captured {
		all[c.inner] = captured[i]
	}
	valuesAt := func(indexes []int) []*value {
		list := make([]*value, len(indexes))
		for i, index := range indexes {
			if index < 0 {
				continue
			} else if all[index] == nil && g.constants[index] != nil {
				all[index] = knownValue(g.constants[index])
			}
			list[i] = all[index]
		}
		return list
	}
	for _, s := range g.steps {
		outputs := t.step(s, valuesAt(s.from))
		for i, to := range s.to {
			if to >= 0 && i < len(outputs) { // Further outputs are used only in training.
				all[to] = outputs[i]
			}
		}
	}
	outputs := valuesAt(g.outputs)
	if slices.Contains(outputs, nil) {
		fail("no node produces one of the outputs")
	}
	return outputs
}

// step returns the outputs of a node.
func (t *tracer) step(s *step, in []*value) (outputs []*value) {
	defer s.annotatePanic()
	t.Label = s
	if tensors, ok := knownFrom(in, 0); ok && s.apply != nil {
		return mapSlice(s.apply(tensors), knownValue)
	}
	if s.lower != nil {
		outputs = s.lower(t, in)
	}
	if outputs == nil {
		return t.call(s, in)
	}
	return outputs
}

// shapeChanged is the panic of a plan in which an operator has returned another shape than in the trace.
type shapeChanged struct{}

// call adds an instruction that runs the opFunc of a node.
func (t *tracer) call(s *step, in []*value) (outputs []*value) {
	getters, first := mapSlice(in, t.tensor), t.reserveTensors(len(s.to))
	var shapes [][]int
	t.Call(func(f *plan.Frame) {
		e := executionOf(f)
		e.arguments = e.arguments[:0]
		for _, get := range getters {
			e.arguments = append(e.arguments, get(e))
		}
		results := s.apply(e.arguments)
		results = results[:min(len(results), len(s.to))]
		if shapes == nil {
			shapes = mapSlice(results, func(result tensor.Tensor) []int { return result.Shape() })
		}
		for i, result := range results {
			if !slices.Equal(result.Shape(), shapes[i]) {
				panic(shapeChanged{})
			}
			e.tensors[first+i] = result
		}
	})
	for i, shape := range shapes {
		outputs = append(outputs, &value{shape: shape, dtype: t.execution.tensors[first+i].Dtype(), get: tensorAt(first + i)})
	}
	return outputs
}

// evaluate computes the outputs of a node outside a plan.
func (s *step) evaluate(inputs []tensor.Tensor) []tensor.Tensor {
	if s.apply != nil {
		defer s.annotatePanic()
		return s.apply(inputs)
	}
	e := newExecution()
	t, in := newTracer(e), make([]*value, len(inputs))
	for i, input := range inputs {
		if input != nil {
			in[i] = knownValue(input)
		}
	}
	return mapSlice(t.step(s, in), func(v *value) tensor.Tensor { return t.tensor(v)(e) })
}
