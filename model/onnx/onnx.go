// Package onnx runs ONNX models that use the common operators of opsets 13 to 26 (see operatorNamed). It never guesses:
// Open or Model.Check reports any operator or feature that is not implemented.
//
// Weights are prepared once, when a model is opened. The first run with inputs of some shapes records a plan, which later runs
// repeat; see DESIGN.md. Start with Open, with OpenNetwork for graphs exported from a training program,
// or with Write to export a native model.
//
// Results are within 1e-5 of onnxruntime's; docs/reference/imported-models.md lists the exceptions. Unlike those of native
// models, they are not guaranteed to be bit-for-bit identical across machines.
package onnx

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	// The version of this module that package tensor requires crashes any program built with a newer Go release.
	_ "go4.org/unsafe/assume-no-moving-gc"
	"google.golang.org/protobuf/proto"
	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/model/onnx/internal/plan"
	"github.com/weir-ml/weir/model/onnxpb"
)

// Model is a compiled ONNX model. It is safe for concurrent use.
type Model struct {
	graph           *graph
	inputs, outputs []port
	classes         []string
	bytes           int64
	opset           int64
	unsupported     error // see Check
}

// UnsupportedError lists the features of a model that this package does not implement. onnxruntime may support them.
type UnsupportedError struct {
	// Parts are operators, attributes, types and versions.
	Parts []string
}

func (e *UnsupportedError) Error() string {
	return "the built-in ONNX runtime does not support " + strings.Join(e.Parts, ", ")
}

var errNoModel = errors.New("not an ONNX model")

// The range of supported standard opsets. It starts below 13 because converters of classical models declare the oldest
// opset that suffices.
const (
	firstVersion = 7
	lastVersion  = 26
)

// Open parses and compiles a model. It calls open to read external data files.
func Open(content []byte, open func(name string) ([]byte, error)) (m *Model, err error) {
	read, err := onnxpb.Parse(content)
	if err != nil {
		return nil, errors.Join(errNoModel, err)
	}
	return prepare(read, open)
}

func prepare(message *onnxpb.ModelProto, open func(name string) ([]byte, error)) (m *Model, err error) {
	defer recoverError(&err)
	content := message.GetGraph()
	if len(content.GetNode()) == 0 {
		return nil, errNoModel
	}
	versions := make(map[string]int64)
	for _, set := range message.GetOpsetImport() {
		versions[domainOf(set.GetDomain())] = max(versions[domainOf(set.GetDomain())], set.GetVersion())
	}
	m = &Model{opset: versions[""]}
	if m.opset > lastVersion || (m.opset > 0 && m.opset < firstVersion) {
		return nil, &UnsupportedError{[]string{fmt.Sprintf("opset %d (supported: %d to %d)", m.opset, firstVersion, lastVersion)}}
	}
	weights := make(map[string]bool, len(content.GetInitializer()))
	for _, t := range content.GetInitializer() {
		weights[t.GetName()] = true
	}
	if m.inputs, err = portsOf(content.GetInput(), weights); err != nil {
		return nil, err
	}
	if m.outputs, err = portsOf(content.GetOutput(), nil); err != nil {
		return nil, err
	}
	b := &builder{
		versions: versions, files: &tensorLoader{open: open}, batch: m.Batch(),
		missing: make(map[string]bool), unsupported: make(map[string]bool), omitted: make(map[string]string),
		uses: make(map[string]int), packed: make(map[packing]*plan.Weights), names: make(map[tensor.Tensor]int),
	}
	for _, input := range m.inputs {
		if input.datatype == "" {
			b.unsupported["inputs that are not tensors"] = true
		}
	}
	m.graph, err = b.buildMain(content)
	if len(b.missing) > 0 {
		return nil, unsupportedError(b.missing)
	}
	m.unsupported = unsupportedError(b.unsupported)
	if err != nil {
		return nil, cmp.Or(m.unsupported, err) // An unsupported feature is the likely root cause.
	}
	m.classes, m.bytes = b.classes, m.graph.finish()
	for _, note := range message.GetMetadataProps() {
		if note.GetKey() == classesKey && m.classes == nil {
			_ = json.Unmarshal([]byte(note.GetValue()), &m.classes) // Other producers may use this key differently.
		}
	}
	return m, nil
}

func domainOf(name string) string {
	if name == "ai.onnx" {
		return ""
	}
	return name
}

// Bytes returns the approximate memory use of the weights.
func (m *Model) Bytes() int64 { return m.bytes }

// Run computes the model's outputs. Inputs and outputs are in graph order.
func (m *Model) Run(inputs []tensor.Tensor) ([]tensor.Tensor, error) { return m.run(inputs, 0) }

// RunRecords is a faster Run for a model whose outputs for a record, along the first axis, do not depend on the other records.
func (m *Model) RunRecords(inputs []tensor.Tensor) ([]tensor.Tensor, error) {
	if len(inputs) == 0 || m.Batch() > 0 {
		return m.Run(inputs)
	}
	for _, input := range inputs {
		if input.Dims() == 0 || input.Shape()[0] != inputs[0].Shape()[0] {
			return m.Run(inputs)
		}
	}
	return m.run(inputs, inputs[0].Shape()[0])
}

func (m *Model) run(inputs []tensor.Tensor, records int) (outputs []tensor.Tensor, err error) {
	defer recoverError(&err)
	if len(inputs) != len(m.inputs) {
		return nil, fmt.Errorf("the model has %d inputs, got %d", len(m.inputs), len(inputs))
	}
	return m.graph.runTensors(inputs, records), nil
}

// failure is the panic value of fail.
type failure struct{ error }

// fail aborts the current node with an error, which recoverError returns from the public entry point.
func fail(format string, args ...any) {
	panic(failure{fmt.Errorf(format, args...)})
}

// recoverError converts a panic into an error. Not every invalid graph is validated up front, so mismatched shapes can
// also surface as panics in package kernel or in slice bounds checks.
func recoverError(err *error) {
	switch r := recover().(type) {
	case nil:
	case failure:
		*err = r.error
	default:
		*err = fmt.Errorf("shape mismatch: %v", r)
	}
}

// Apply evaluates a single node, as a model folds one whose inputs are constant. A caller that builds a graph eagerly gets the
// results of the exported file, apart from the rounding of sums. Plugins train with it, so its bits must not change.
func Apply(n *onnxpb.NodeProto, inputs ...tensor.Tensor) (outputs []tensor.Tensor, err error) {
	defer recoverError(&err)
	operator := operatorNamed(n.GetDomain(), n.GetOpType())
	if !operator.exists() {
		return nil, fmt.Errorf("unknown operator %s", n.GetOpType())
	}
	s := &step{NodeProto: n, version: exportOpset, files: new(tensorLoader), constants: make([]tensor.Tensor, len(inputs))}
	if operator.apply != nil {
		operator.lower = nil
	}
	s.prepare(operator)
	return s.evaluate(inputs), nil
}

// ForProbe returns a variant of a model that accepts synthetic inputs: its one-hot encoders ignore unknown categories
// instead of rejecting them. Types and shapes stay the same. It returns nil if the model needs no change.
func ForProbe(content []byte) ([]byte, error) {
	read, err := onnxpb.Parse(content)
	if err != nil {
		return nil, errNoModel
	}
	if len(read.GetGraph().GetNode()) == 0 {
		return nil, errNoModel
	}
	if !relax(read.GetGraph()) {
		return nil, nil
	}
	return proto.Marshal(read)
}

func relax(g *onnxpb.GraphProto) (changed bool) {
	for _, n := range g.GetNode() {
		for _, a := range n.GetAttribute() {
			if n.GetOpType() == "OneHotEncoder" && a.GetName() == "zeros" && a.GetI() == 0 {
				a.I, changed = 1, true
			}
			changed = relax(a.GetG()) || changed
		}
	}
	return changed
}
