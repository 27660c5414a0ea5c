package sdk

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"runtime"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/model"
)

// Model defines a model by its forward function, which returns class logits or a regression value for each record in a
// batch. x holds the features, or is nil if the data has none. The function obtains its parameters from g. A train step
// names the program and may override the default arguments:
//
//	train:
//	  operator: train
//	  with:
//	    model: {command: [./program, mixture], arguments: {experts: 8}}
//
// Weir loads the data, aggregates gradients, stores the parameters, and later evaluates and serves the model without
// the program. The function must be pure and must request the same parameters on every call.
func Model[Arguments any](name string, f func(g *Graph, x *Value, arguments Arguments) *Value, defaults Arguments) Part {
	return Part{
		name: name, kind: "a model",
		describe: func() string {
			arguments := describeArguments(defaults)
			return fmt.Sprintf("  train:\n    operator: train\n    with:\n      model: {command: [./%s, %s], arguments: %s}\n", programName(), name, arguments)
		},
		run: func(_ context.Context, _ []string) error {
			return serve(func(raw json.RawMessage) (function, error) {
				arguments := defaults
				if len(raw) > 0 {
					decoder := json.NewDecoder(bytes.NewReader(raw))
					decoder.DisallowUnknownFields()
					if err := decoder.Decode(&arguments); err != nil {
						return nil, fmt.Errorf("invalid arguments for model %s: %w", name, err)
					}
				}
				return func(g *Graph, x *Value) *Value { return f(g, x, arguments) }, nil
			})
		},
	}
}

// describeArguments formats arguments as a YAML flow mapping with lowercase initials. json.Unmarshal accepts those keys
// because it ignores case.
func describeArguments(defaults any) string {
	content, err := json.Marshal(defaults)
	var arguments map[string]json.RawMessage
	if err != nil || json.Unmarshal(content, &arguments) != nil {
		return "{}"
	}
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(arguments)) {
		parts = append(parts, fmt.Sprintf("%s%s: %s", strings.ToLower(name[:1]), name[1:], arguments[name]))
	}
	return "{" + strings.Join(parts, ", ") + "}"
}

type function func(g *Graph, x *Value) *Value

// traceRecords is the size of the synthetic batch used to trace a model.
const traceRecords = 2

// tracedModel is a model function together with the parameters and embeddings that it requests.
type tracedModel struct {
	function   function
	layout     *layout
	embeddings []model.Embedding
	inputs     int // features per record
	outputs    int // outputs per record
}

// traceModel runs f on a synthetic batch to discover its parameters and embeddings.
func traceModel(f function, inputs, outputs int) (t *tracedModel, err error) {
	defer recoverError(&err)
	t = &tracedModel{function: f, inputs: inputs, outputs: outputs}
	g := newGraph(nil, nil, nil)
	g.Outputs = outputs
	checkOutputs(f(g, t.features(g, make([]float32, traceRecords*inputs), traceRecords)), traceRecords, outputs)
	if len(g.parameters.requested) == 0 {
		return nil, errors.New("the model has no parameters to train")
	}
	t.layout, t.embeddings = newLayout(g.parameters.requested), g.sortedEmbeddings()
	return t, nil
}

func (t *tracedModel) features(g *Graph, values []float32, records int) *Value {
	if t.inputs == 0 {
		return nil
	}
	return g.input(featuresInput, floatTensor(values, []int{records, t.inputs}))
}

// batch is the input of one request from the worker.
type batch struct {
	records  int
	features []float32
	embedded []embeddedRows
	labels   []int32   // nil for regression
	targets  []float32 // nil for classification
	seed     uint64
}

type embeddedRows struct{ values, mask, gradient []float32 }

func (t *tracedModel) newPass(flat, gradient []float32, b *batch) (*Graph, *Value) {
	g := newGraph(t.layout, flat, gradient)
	g.Outputs = t.outputs
	g.Training = gradient != nil
	g.rng.key = random.Key{Seed: b.seed, Purpose: random.Dropout}
	for i, e := range t.embeddings {
		rows := b.embedded[i]
		g.embed(&embedded{Embedding: e, gradient: rows.gradient}, b.records, rows.values, rows.mask)
	}
	return g, t.features(g, b.features, b.records)
}

// gradient returns the loss and overwrites gradient with its gradient. Both are summed over the records.
func (t *tracedModel) gradient(flat, gradient []float32, b *batch) (sum float64, err error) {
	defer recoverError(&err)
	clear(gradient) // Unused parameters get a zero gradient.
	for _, rows := range b.embedded {
		clear(rows.gradient)
	}
	g, x := t.newPass(flat, gradient, b)
	out := t.function(g, x)
	checkOutputs(out, b.records, t.outputs)
	sum, delta := loss(out, b.labels, b.targets)
	g.backward(out, delta)
	return sum, nil
}

// predict writes the model's outputs for the batch to out.
func (t *tracedModel) predict(flat []float32, b *batch, out []float32) (err error) {
	defer recoverError(&err)
	g, x := t.newPass(flat, nil, b)
	copy(out, t.function(g, x).floats())
	return nil
}

// exportONNX returns the model as an ONNX graph that takes its parameters as inputs.
func (t *tracedModel) exportONNX() (content []byte, err error) {
	defer recoverError(&err)
	n := new(network)
	n.addParameters(t.layout)
	g := newGraph(t.layout, make([]float32, t.layout.size), nil)
	g.Outputs, g.network = t.outputs, n
	for _, e := range t.embeddings {
		g.embed(&embedded{Embedding: e}, traceRecords, nil, nil)
	}
	return n.marshal(t.function(g, t.features(g, make([]float32, traceRecords*t.inputs), traceRecords)))
}

// numericsClass identifies the factors, other than the program, that determine the exact bits of a gradient.
func numericsClass() string { return "go " + kernel.Numerics + " " + runtime.GOARCH }

// panicError is a panic recovered from a model function, with the user's stack frames.
type panicError struct {
	cause any
	lines string
}

func (p *panicError) Error() string { return fmt.Sprint(p.cause) }

// recoverError converts a panic into an error. It must be deferred.
func recoverError(err *error) {
	cause := recover()
	if cause == nil {
		return
	}
	stack := make([]byte, 64<<10)
	*err = &panicError{cause, userFrames(string(stack[:runtime.Stack(stack, false)]))}
}

// userFrames formats the frames of a stack trace that are outside this package and the Go runtime, innermost last as in
// a Python traceback.
func userFrames(stack string) string {
	_, thisFile, _, _ := runtime.Caller(0)
	lines := strings.Split(strings.TrimSpace(stack), "\n")
	var frames []string
	for i := 1; i+1 < len(lines); i += 2 { // Each frame has two lines: function and location.
		function, location := lines[i], strings.TrimSpace(lines[i+1])
		isSDK := path.Dir(location) == path.Dir(thisFile) && !strings.Contains(location, "_test.go:")
		if isSDK || strings.HasPrefix(function, "runtime") || strings.HasPrefix(function, "panic(") || strings.HasPrefix(function, "main.main(") {
			continue
		}
		if end := strings.LastIndexByte(function, '('); end > 0 {
			function = function[:end]
		}
		location, _, _ = strings.Cut(location, " +0x")
		frames = append([]string{fmt.Sprintf("  %s, in %s", location, path.Base(function))}, frames...)
	}
	return strings.Join(frames, "\n")
}
