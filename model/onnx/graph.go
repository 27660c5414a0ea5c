package onnx

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/internal/model/onnxpb"
)

// graph is a list of steps. Each value has a number, so that nobody looks for names while it runs.
type graph struct {
	steps           []*step
	inputs, outputs []int
	// constants has what is known of the values before the graph runs, and nil for the others.
	constants []tensor.Tensor
	// captured are values of the graph around this one, which is the body of one of its steps.
	captured []capture
	// shapely is nil for the bodies of steps.
	shapely *shapely

	// Only while it is built:
	numbers map[string]int
	types   []elementType // of the values
	outer   *graph
}

// capture is a value that two graphs know by different numbers.
type capture struct{ outer, inner int }

// step is a node that is ready to run.
type step struct {
	node
	apply apply
	// from and to are its inputs and outputs; -1 for those that are left out.
	from, to []int
}

// apply computes the outputs of a node. What it cannot do it says by fail.
type apply func(inputs []tensor.Tensor) []tensor.Tensor

// builder makes graphs of those of a file.
type builder struct {
	versions map[string]int64 // of the operators, by their domains
	files    *files
	batch    int
	missing  map[string]bool // operators that there are not
	classes  []string
	// unsupported has the features that Model.Check reports.
	unsupported map[string]bool
	// omitted describes, by name, the optional outputs that their operators do not compute. They matter only if used.
	omitted map[string]string
}

func (b *builder) buildMain(content *onnxpb.GraphProto) (g *graph, err error) {
	defer catch(&err)
	return b.build(content, nil, nil), nil
}

// build prepares the nodes of a graph. Those that need nothing but constants are computed now. inputTypes applies to
// inputs that declare no type.
func (b *builder) build(content *onnxpb.GraphProto, outer *graph, inputTypes []elementType) *graph {
	if len(content.GetSparseInitializer()) > 0 {
		fail("%w", &UnsupportedError{[]string{"sparse weights"}})
	}
	g := &graph{numbers: make(map[string]int), outer: outer}
	for _, t := range content.GetInitializer() {
		value, err := b.files.tensor(t)
		if err != nil {
			fail("%w", err)
		}
		i := g.add(t.GetName(), elementType(t.GetDataType()))
		g.constants[i] = value
	}
	for i, input := range content.GetInput() {
		t := elementType(input.GetType().GetTensorType().GetElemType())
		if t == typeUnknown && i < len(inputTypes) {
			t = inputTypes[i]
		}
		if _, isWeight := g.numbers[input.GetName()]; !isWeight { // Old files list weights among the inputs, too.
			g.inputs = append(g.inputs, g.add(input.GetName(), t))
		}
	}
	for _, n := range content.GetNode() {
		b.addNode(g, n)
	}
	if len(b.missing) > 0 {
		return g
	}
	for _, output := range content.GetOutput() {
		g.outputs = append(g.outputs, b.use(g, output.GetName()))
	}
	return g
}

// use returns the number of a value that a node or the caller of the graph reads.
func (b *builder) use(g *graph, name string) int {
	if output := b.omitted[name]; output != "" {
		b.unsupported[output] = true
	}
	return g.find(name)
}

// add returns the number of a value that is new in the graph.
func (g *graph) add(name string, t elementType) int {
	if name == "" {
		return -1
	}
	g.constants, g.types = append(g.constants, nil), append(g.types, t)
	g.numbers[name] = len(g.constants) - 1
	return len(g.constants) - 1
}

// find returns the number of a value, which may be one of the graph around this one.
func (g *graph) find(name string) int {
	if name == "" {
		return -1
	}
	if i, known := g.numbers[name]; known {
		return i
	}
	if g.outer == nil {
		fail("no node produces the value %q", name)
	}
	outer := g.outer.find(name)
	inner := g.add(name, g.outer.types[outer])
	if g.constants[inner] = g.outer.constants[outer]; g.constants[inner] == nil {
		g.captured = append(g.captured, capture{outer, inner})
	}
	return inner
}

func (b *builder) addNode(g *graph, n *onnxpb.NodeProto) {
	domain := domainOf(n.GetDomain())
	operator := operatorNamed(domain, n.GetOpType())
	if operator == nil {
		b.missing[strings.TrimPrefix(domain+"."+n.GetOpType(), ".")] = true
	}
	if len(b.missing) > 0 {
		return // Only their names matter now.
	}
	s := &step{node: node{NodeProto: n, batch: b.batch, version: b.versions[domain], files: b.files, builder: b, graph: g}}
	known := true
	for _, name := range n.GetInput() {
		i := b.use(g, name)
		s.from = append(s.from, i)
		if i < 0 {
			s.constants, s.types = append(s.constants, nil), append(s.types, typeUnknown)
			continue
		}
		s.constants, s.types = append(s.constants, g.constants[i]), append(s.types, g.types[i])
		known = known && g.constants[i] != nil
	}
	s.check()
	func() {
		defer s.explain()
		s.apply = s.wrapping(operator(&s.node))
	}()
	b.learnClasses(&s.node)
	for _, body := range s.bodies {
		known = known && len(body.captured) == 0
		for _, c := range body.captured {
			s.from = append(s.from, c.outer)
		}
	}
	for i, name := range n.GetOutput() {
		t, computed := s.outputType(i)
		if !computed && name != "" {
			b.omitted[name] = fmt.Sprintf("%s with its optional output %d", n.GetOpType(), i)
		}
		s.to = append(s.to, g.add(name, t))
	}
	if len(b.missing) > 0 { // in a body
		return
	}
	if !known {
		g.steps = append(g.steps, s)
		return
	}
	s.run(g.constants, nil)
}

// unsupportedError returns nil if there are no parts.
func unsupportedError(parts map[string]bool) error {
	if len(parts) == 0 {
		return nil
	}
	return &UnsupportedError{slices.Sorted(maps.Keys(parts))}
}

// run computes the outputs of a step. buffer is memory for the list of its inputs, which is returned.
func (s *step) run(values, buffer []tensor.Tensor) []tensor.Tensor {
	defer s.explain()
	buffer = buffer[:0]
	for _, i := range s.from {
		if i < 0 {
			buffer = append(buffer, nil)
			continue
		}
		buffer = append(buffer, values[i])
	}
	outputs := s.apply(buffer)
	for i, to := range s.to {
		if to >= 0 && i < len(outputs) { // Only a training looks at the others.
			values[to] = outputs[i]
		}
	}
	return buffer
}

// explain adds the node to whatever has failed in it.
func (s *step) explain() {
	switch r := recover().(type) {
	case nil:
	case failure:
		panic(failure{fmt.Errorf("%s: %w", &s.node, r.error)})
	default:
		panic(failure{fmt.Errorf("%s: shape mismatch: %v", &s.node, r)})
	}
}

// finish forgets what is needed no more, and the constants that no step looks at. It returns the memory that the others take.
func (g *graph) finish() (bytes int64) {
	used := make([]bool, len(g.constants))
	for _, s := range g.steps {
		for i, from := range s.from {
			switch {
			case from < 0:
			case i < len(s.packed) && s.packed[i]:
				s.from[i] = -1
				bytes += memory(g.constants[from]) // It takes as much in the other form.
			default:
				used[from] = true
			}
		}
		for _, body := range s.bodies {
			bytes += body.finish()
		}
		s.constants, s.builder, s.graph = nil, nil, nil
	}
	for _, output := range g.outputs {
		used[output] = true
	}
	for i, isUsed := range used {
		if !isUsed {
			g.constants[i] = nil
		}
		bytes += memory(g.constants[i])
	}
	g.numbers, g.types, g.outer = nil, nil, nil
	return bytes
}

func memory(t tensor.Tensor) int64 {
	if t == nil {
		return 0
	}
	return int64(t.Size()) * int64(t.Dtype().Size())
}

// run computes the outputs for the inputs and the captured values, both in their order.
func (g *graph) run(inputs, captured []tensor.Tensor) []tensor.Tensor {
	values := slices.Clone(g.constants)
	for i, to := range g.inputs {
		values[to] = inputs[i]
	}
	for i, c := range g.captured {
		values[c.inner] = captured[i]
	}
	var known []tensor.Tensor
	var shapes string
	if g.shapely != nil {
		known, shapes = g.shapely.find(inputs)
	}
	for i, value := range known {
		values[g.shapely.values[i]] = value
	}
	var buffer []tensor.Tensor
	for i, s := range g.steps {
		if known == nil || !g.shapely.steps[i] {
			buffer = s.run(values, buffer)
		}
	}
	if g.shapely != nil && known == nil {
		g.shapely.keep(shapes, values)
	}
	outputs := make([]tensor.Tensor, len(g.outputs))
	for i, from := range g.outputs {
		if outputs[i] = values[from]; outputs[i] == nil {
			panic(failure{errors.New("no node produces one of the outputs")})
		}
	}
	return outputs
}
