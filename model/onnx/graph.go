package onnx

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/model/onnx/internal/plan"
	"github.com/weir-ml/weir/model/onnxpb"
)

// graph is a list of steps that refer to values by index. It is traced once for each shape of its inputs.
type graph struct {
	steps           []*step
	inputs, outputs []int
	// constants holds the values known at build time, and nil for the others.
	constants []tensor.Tensor
	// captured lists the values that a subgraph reads from the enclosing graph.
	captured []capture
	plans    planCache
	bytes    int64 // of the constants

	// Used only while building:
	indexes map[string]int
	types   []elementType // by value index
	outer   *graph
}

// capture pairs a value's indexes in the enclosing graph and in the subgraph.
type capture struct{ outer, inner int }

// step is a compiled node.
type step struct {
	node
	// A step has either function or both. See tracer.step.
	apply opFunc
	lower lowering
	// from and to are the value indexes of the inputs and outputs, or -1 for omitted ones.
	from, to []int
}

// opFunc computes the outputs of a node. It reports errors by calling fail.
type opFunc func(inputs []tensor.Tensor) []tensor.Tensor

// builder compiles the graphs of a model file.
type builder struct {
	versions map[string]int64 // opset version by domain
	files    *tensorLoader
	batch    int
	missing  map[string]bool // unimplemented operators
	classes  []string
	// unsupported holds the features that Model.Check reports.
	unsupported map[string]bool
	// omitted describes, by name, the optional outputs that their operators do not compute. They matter only if used.
	omitted map[string]string
	// uses counts by name how often the nodes and outputs of all graphs read a value.
	uses   map[string]int
	packed map[packing]*plan.Weights
	// names counts the names of each constant, since a folded node may return its input.
	names map[tensor.Tensor]int
}

// countUses fills b.uses.
func (b *builder) countUses(content *onnxpb.GraphProto) {
	for _, output := range content.GetOutput() {
		b.uses[output.GetName()]++
	}
	for _, n := range content.GetNode() {
		for _, name := range n.GetInput() {
			b.uses[name]++
		}
		for _, a := range n.GetAttribute() {
			if a.GetG() != nil {
				b.countUses(a.GetG())
			}
		}
	}
}

// isUnique reports whether only one node reads a constant, under any name.
func (b *builder) isUnique(constant tensor.Tensor, name string) bool {
	return b.uses[name] == 1 && b.names[constant] <= 1
}

func (b *builder) buildMain(content *onnxpb.GraphProto) (g *graph, err error) {
	defer recoverError(&err)
	b.countUses(content)
	return b.build(content, nil, nil), nil
}

// build compiles a graph and folds constant nodes. inputTypes applies to inputs that declare no type.
func (b *builder) build(content *onnxpb.GraphProto, outer *graph, inputTypes []elementType) *graph {
	if len(content.GetSparseInitializer()) > 0 {
		fail("%w", &UnsupportedError{[]string{"sparse weights"}})
	}
	g := &graph{indexes: make(map[string]int), outer: outer}
	for _, t := range content.GetInitializer() {
		value, err := b.files.tensor(t)
		if err != nil {
			fail("%w", err)
		}
		i := g.add(t.GetName(), elementType(t.GetDataType()))
		g.constants[i] = value
		b.names[value]++
	}
	for i, input := range content.GetInput() {
		t := elementType(input.GetType().GetTensorType().GetElemType())
		if t == typeUnknown && i < len(inputTypes) {
			t = inputTypes[i]
		}
		if _, isWeight := g.indexes[input.GetName()]; !isWeight { // Old files also list initializers as inputs.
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

// use returns the index of a value that a node or graph output reads, and records any use of an omitted output.
func (b *builder) use(g *graph, name string) int {
	if output := b.omitted[name]; output != "" {
		b.unsupported[output] = true
	}
	return g.find(name)
}

// add defines a value and returns its index.
func (g *graph) add(name string, t elementType) int {
	if name == "" {
		return -1
	}
	g.constants, g.types = append(g.constants, nil), append(g.types, t)
	g.indexes[name] = len(g.constants) - 1
	return len(g.constants) - 1
}

// find returns the index of a value, capturing it from the enclosing graph if necessary.
func (g *graph) find(name string) int {
	if name == "" {
		return -1
	}
	if i, known := g.indexes[name]; known {
		return i
	}
	if g.outer == nil {
		fail("no node produces the value %q", name)
	}
	outer := g.outer.find(name)
	inner := g.add(name, g.outer.types[outer])
	g.constants[inner] = g.outer.constants[outer]
	if g.constants[inner] == nil {
		g.captured = append(g.captured, capture{outer, inner})
	}
	return inner
}

func (b *builder) addNode(g *graph, n *onnxpb.NodeProto) {
	domain := domainOf(n.GetDomain())
	operator := operatorNamed(domain, n.GetOpType())
	if !operator.exists() {
		b.missing[strings.TrimPrefix(domain+"."+n.GetOpType(), ".")] = true
	}
	if len(b.missing) > 0 {
		return // The build has failed; only collect the names of other missing operators.
	}
	s := &step{node: node{NodeProto: n, batch: b.batch, version: b.versions[domain], files: b.files, builder: b, graph: g}}
	known := true
	for _, name := range n.GetInput() {
		i := b.use(g, name)
		s.from = append(s.from, i)
		if i < 0 {
			s.constants = append(s.constants, nil)
			s.types = append(s.types, typeUnknown)
			continue
		}
		s.constants = append(s.constants, g.constants[i])
		s.types = append(s.types, g.types[i])
		known = known && g.constants[i] != nil
	}
	s.check()
	s.prepare(operator)
	b.recordClasses(&s.node)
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
	if len(b.missing) > 0 { // A subgraph uses a missing operator.
		return
	}
	if !known {
		g.steps = append(g.steps, s)
		return
	}
	inputs := make([]tensor.Tensor, len(s.from))
	copy(inputs, s.constants)
	for i, isPacked := range s.packed {
		if isPacked {
			inputs[i] = nil
		}
	}
	for i, output := range s.evaluate(inputs) {
		if i < len(s.to) && s.to[i] >= 0 {
			g.constants[s.to[i]] = output
			b.names[output]++
		}
	}
}

// prepare sets the functions of a step.
func (s *step) prepare(o operator) {
	defer s.annotatePanic()
	if o.apply != nil {
		s.apply = s.wrapOverflow(o.apply(&s.node))
	}
	if o.lower != nil {
		s.lower = o.lower(&s.node)
	}
	if s.isOnlyLowered {
		s.apply = nil
	}
}

// unsupportedError returns an *UnsupportedError for parts, or nil if it is empty.
func unsupportedError(parts map[string]bool) error {
	if len(parts) == 0 {
		return nil
	}
	return &UnsupportedError{slices.Sorted(maps.Keys(parts))}
}

// annotatePanic adds the node's name to a panic in progress. It must be deferred.
func (s *step) annotatePanic() {
	if r := recover(); r != nil {
		panic(s.annotated(r))
	}
}

// annotated returns the value of a panic with the name of the node. s may be nil.
func (s *step) annotated(r any) failure {
	f, ok := r.(failure)
	if !ok {
		f = failure{fmt.Errorf("shape mismatch: %v", r)}
	}
	if s == nil {
		return f
	}
	return failure{fmt.Errorf("%s: %w", &s.node, f.error)}
}

// finish releases build-time state and unused constants. It returns the size of the remaining constants in bytes.
func (g *graph) finish() (bytes int64) {
	used := make([]bool, len(g.constants))
	for _, s := range g.steps {
		for i, from := range s.from {
			switch {
			case from < 0:
			case i < len(s.packed) && s.packed[i]:
				s.from[i] = -1
				bytes += tensorBytes(g.constants[from]) // The packed form has the same size.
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
		bytes += tensorBytes(g.constants[i])
	}
	g.indexes, g.types, g.outer = nil, nil, nil
	g.bytes = bytes
	return bytes
}

func tensorBytes(t tensor.Tensor) int64 {
	if t == nil {
		return 0
	}
	return int64(t.Size()) * int64(t.Dtype().Size())
}
