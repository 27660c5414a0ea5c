// Package onnx runs ONNX models that use the common operators of opsets 13 to 22 (see operatorNamed). It says which
// operators a model needs beyond these, and never guesses: whatever else is in a file is an error of Open or of
// Model.Check.
//
// Operators exchange gorgonia tensors. The operators are ours: products are those of
// package kernel, and weights are prepared once, when a model is opened. Start with Open, or with OpenNetwork for what Weir has trained.
//
// Results are within 1e-5 of those of onnxruntime; docs/guides/models.md has the exceptions. They have no promise beyond that: the same bits on every machine are for what Weir
// trains.
package onnx

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	_ "go4.org/unsafe/assume-no-moving-gc" // The version that tensor asks for ends every program built by a newer Go.
	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/internal/model/onnxpb"
)

// Model is a graph that is ready to run. Several goroutines may run it at once.
type Model struct {
	graph *graph
	// inputs and outputs are those of the graph.
	inputs, outputs []port
	classes         []string
	bytes           int64
	opset           int64
	unsupported     error // see Check
}

// UnsupportedError says what of a model this package lacks. onnxruntime may run it.
type UnsupportedError struct {
	// Parts are operators, attributes, types and versions.
	Parts []string
}

func (e *UnsupportedError) Error() string {
	return "the built-in ONNX runtime does not support " + strings.Join(e.Parts, ", ")
}

var errNoModel = errors.New("not an ONNX model")

// The versions of the standard operators whose meaning the package knows. Classical models of fewer ones name the oldest that would do.
const (
	firstVersion = 7
	lastVersion  = 22
)

// Open reads a model. Weights may lie in files beside it, which open reads.
func Open(content []byte, open func(name string) ([]byte, error)) (m *Model, err error) {
	read, err := onnxpb.Parse(content)
	if err != nil {
		return nil, errors.Join(errNoModel, err)
	}
	return prepare(read, open)
}

func prepare(read *onnxpb.ModelProto, open func(name string) ([]byte, error)) (m *Model, err error) {
	defer catch(&err)
	content := read.GetGraph()
	if len(content.GetNode()) == 0 {
		return nil, errNoModel
	}
	versions := make(map[string]int64)
	for _, set := range read.GetOpsetImport() {
		versions[domainOf(set.GetDomain())] = max(versions[domainOf(set.GetDomain())], set.GetVersion())
	}
	m = &Model{opset: versions[""]}
	if m.opset > lastVersion || m.opset > 0 && m.opset < firstVersion {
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
		versions: versions, files: &files{open: open}, batch: m.Batch(),
		missing: make(map[string]bool), unsupported: make(map[string]bool), omitted: make(map[string]string),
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
	if m.unsupported = unsupportedError(b.unsupported); err != nil {
		return nil, cmp.Or(m.unsupported, err) // The former is the likely cause.
	}
	m.graph.shapely = m.graph.findShapely()
	m.classes, m.bytes = b.classes, m.graph.finish()
	for _, note := range read.GetMetadataProps() {
		if note.GetKey() == classesKey && m.classes == nil {
			_ = json.Unmarshal([]byte(note.GetValue()), &m.classes) // Others may mean something else by it.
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

// Bytes is about the memory that the weights take.
func (m *Model) Bytes() int64 { return m.bytes }

// Run computes the outputs for the inputs, both in the order of the graph.
func (m *Model) Run(inputs []tensor.Tensor) (outputs []tensor.Tensor, err error) {
	defer catch(&err)
	if len(inputs) != len(m.inputs) {
		return nil, fmt.Errorf("the model has %d inputs, got %d", len(m.inputs), len(inputs))
	}
	return m.graph.run(inputs, nil), nil
}

// failure is what fail panics with.
type failure struct{ error }

// fail ends the work at a node.
func fail(format string, args ...any) {
	panic(failure{fmt.Errorf(format, args...)})
}

// catch turns a panic into an error. A graph can be wrong in more ways than anybody checks: shapes that do not fit end in the checks of
// package kernel, or beyond a slice.
func catch(err *error) {
	switch r := recover().(type) {
	case nil:
	case failure:
		*err = r.error
	default:
		*err = fmt.Errorf("shape mismatch: %v", r)
	}
}
