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

// Model makes a model out of a function that returns the outputs for some records: logits of the classes, or the number to predict. x has
// the features of the records, and is nil if the data has none; parameters are those that the function asks g for. In a workflow the
// training names the program, and may change the arguments:
//
//	train:
//	  operator: train
//	  with:
//	    model: {command: [./program, mixture], arguments: {experts: 8}}
//
// Weir reads the data, adds gradients, keeps the parameters on its servers, and later evaluates and serves the model without the program.
// The function must ask for the same parameters every time, and compute by what it gets alone.
func Model[Arguments any](name string, f func(g *Graph, x *Value, arguments Arguments) *Value, defaults Arguments) Part {
	return Part{
		name: name, kind: "a model",
		describe: func() string {
			arguments := describeArguments(defaults)
			return fmt.Sprintf("  train:\n    operator: train\n    with:\n      model: {command: [./%s, %s], arguments: %s}\n", programName(), name, arguments)
		},
		run: func(_ context.Context, _ []string) error {
			return answer(func(raw json.RawMessage) (function, error) {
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

// describeArguments writes arguments as people do, which json.Unmarshal understands as well.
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

// triedRecords is how many made-up records a model sees before its first training step.
const triedRecords = 2

// trainee is a model that a worker trains.
type trainee struct {
	function   function
	layout     *layout
	embeddings []model.Embedding
	inputs     int // features of a record
	outputs    int // that the data needs
}

// newTrainee asks a model for what it consists of.
func newTrainee(f function, inputs, outputs int) (t *trainee, err error) {
	defer catch(&err)
	t = &trainee{function: f, inputs: inputs, outputs: outputs}
	g := newGraph(nil, nil, nil)
	g.Outputs = outputs
	checkOutputs(f(g, t.features(g, make([]float32, triedRecords*inputs), triedRecords)), triedRecords, outputs)
	if len(g.parameters.asked) == 0 {
		return nil, errors.New("the model has no parameters to train")
	}
	t.layout, t.embeddings = layOut(g.parameters.asked), g.sortedEmbeddings()
	return t, nil
}

func (t *trainee) features(g *Graph, values []float32, records int) *Value {
	if t.inputs == 0 {
		return nil
	}
	return g.input(featuresInput, shaped(values, []int{records, t.inputs}))
}

// batch is what a worker gives for a computation.
type batch struct {
	records  int
	features []float32
	embedded []embeddedRows
	labels   []int32   // nil for numbers to predict
	targets  []float32 // nil for classes
	seed     uint64
}

type embeddedRows struct{ values, mask, gradient []float32 }

func (t *trainee) begin(flat, gradient []float32, b *batch) (*Graph, *Value) {
	g := newGraph(t.layout, flat, gradient)
	g.Outputs, g.Training, g.draws.key = t.outputs, gradient != nil, random.Key{Seed: b.seed, Purpose: random.Dropout}
	for i, e := range t.embeddings {
		rows := b.embedded[i]
		g.embed(&embedded{Embedding: e, gradient: rows.gradient}, b.records, rows.values, rows.mask)
	}
	return g, t.features(g, b.features, b.records)
}

// gradient overwrites gradient with that of the loss, and returns the loss: both are sums over the records.
func (t *trainee) gradient(flat, gradient []float32, b *batch) (sum float64, err error) {
	defer catch(&err)
	clear(gradient) // of parameters that no record uses
	for _, rows := range b.embedded {
		clear(rows.gradient)
	}
	g, x := t.begin(flat, gradient, b)
	out := t.function(g, x)
	checkOutputs(out, b.records, t.outputs)
	sum, delta := loss(out, b.labels, b.targets)
	g.derive(out, delta)
	return sum, nil
}

// answer writes the outputs of the records to out.
func (t *trainee) answer(flat []float32, b *batch, out []float32) (err error) {
	defer catch(&err)
	g, x := t.begin(flat, nil, b)
	copy(out, t.function(g, x).numbers())
	return nil
}

// write returns the model as an ONNX graph whose parameters are others in each version.
func (t *trainee) write() (content []byte, err error) {
	defer catch(&err)
	n := new(network)
	n.begin(t.layout)
	g := newGraph(t.layout, make([]float32, t.layout.size), nil)
	g.Outputs, g.network = t.outputs, n
	for _, e := range t.embeddings {
		g.embed(&embedded{Embedding: e}, triedRecords, nil, nil)
	}
	return n.marshal(t.function(g, t.features(g, make([]float32, triedRecords*t.inputs), triedRecords)))
}

// numericsClass names what the bits of a gradient depend on besides the program.
func numericsClass() string { return "go " + kernel.Numerics + " " + runtime.GOARCH }

// panicked is a panic in a model's function, with the lines of the program that led there.
type panicked struct {
	cause any
	lines string
}

func (p *panicked) Error() string { return fmt.Sprint(p.cause) }

// catch turns a panic into an error.
func catch(err *error) {
	cause := recover()
	if cause == nil {
		return
	}
	stack := make([]byte, 64<<10)
	*err = &panicked{cause, ownLines(string(stack[:runtime.Stack(stack, false)]))}
}

// ownLines returns the calls of a stack that are neither of this package nor of Go, the last one at the end as in other languages.
func ownLines(stack string) string {
	_, here, _, _ := runtime.Caller(0)
	lines := strings.Split(strings.TrimSpace(stack), "\n")
	var own []string
	for i := 1; i+1 < len(lines); i += 2 { // a function, and where it stands
		function, place := lines[i], strings.TrimSpace(lines[i+1])
		ours := path.Dir(place) == path.Dir(here) && !strings.Contains(place, "_test.go:")
		if ours || strings.HasPrefix(function, "runtime") || strings.HasPrefix(function, "panic(") || strings.HasPrefix(function, "main.main(") {
			continue
		}
		if end := strings.LastIndexByte(function, '('); end > 0 {
			function = function[:end]
		}
		place, _, _ = strings.Cut(place, " +0x")
		own = append([]string{fmt.Sprintf("  %s, in %s", place, path.Base(function))}, own...)
	}
	return strings.Join(own, "\n")
}
