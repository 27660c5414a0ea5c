package reference

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"os"
	"os/exec"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/test/python"
)

const resultsFile = "testdata/models.json"

var rewrite = flag.Bool("rewrite", false, "write PyTorch's results to testdata")

// testCase is a model with its parameters and a batch of records, in the format that models.py reads.
type testCase struct {
	Name       string      `json:"name"`
	Spec       model.Spec  `json:"spec"`
	Rows       int         `json:"rows"`
	Features   []float32   `json:"features"`
	Labels     []int32     `json:"labels"`
	Targets    []float32   `json:"targets"`
	Tasks      model.Tasks `json:"tasks,omitempty"`
	Missing    []bool      `json:"missing,omitempty"` // parallel to Targets
	Categories []uint32    `json:"categories,omitempty"`
	Bags       []uint32    `json:"bags,omitempty"`
	Table      []float32   `json:"table"`
	Dimension  int         `json:"dimension,omitempty"`
	Tensors    []tensor    `json:"tensors"`

	model      *model.Model
	parameters []float32
}

type tensor struct {
	Name   string    `json:"name"`
	Shape  []int     `json:"shape"`
	Values []float32 `json:"values"`
}

type result struct {
	Loss     float64   `json:"loss"`
	Gradient []float64 `json:"gradient"`
	Table    []float64 `json:"table"`
}

// dataShape describes the data of a model: the numbers of features, classes (0 for regression) and categorical columns.
type dataShape struct {
	features, classes, categories int
	lists                         bool
	tasks                         model.Tasks
}

func newFalse() *bool { return new(bool) }

var models = []struct {
	name string
	spec model.Spec
	data dataShape
}{
	{"linear regression", model.Spec{}, dataShape{features: 3}},
	{"softmax regression", model.Spec{}, dataShape{features: 3, classes: 4}},
	{"perceptron", model.Spec{Layers: []model.Layer{
		{Type: "dense", Units: 6}, {Type: "dense", Units: 5, Activation: "tanh"}, {Type: "dense", Units: 4, Activation: "sigmoid"},
	}}, dataShape{features: 4, classes: 3}},
	{"convolutional network", model.Spec{Image: []int{8, 7, 2}, Layers: []model.Layer{
		{Type: "conv2d", Units: 3, Size: 3}, {Type: "max_pool", Size: 2}, {Type: "conv2d", Units: 4, Size: 2, Activation: "tanh"}, {Type: "layer_norm"}, {Type: "dense", Units: 5},
	}}, dataShape{features: 112, classes: 3}},
	{"perceptron with batch norm", model.Spec{Layers: []model.Layer{
		{Type: "batch_norm"}, {Type: "dense", Units: 5, Activation: "none"}, {Type: "batch_norm"}, {Type: "dense", Units: 4, Activation: "tanh"},
	}}, dataShape{features: 4, classes: 3}},
	{"convolutional network with batch norm", model.Spec{Image: []int{5, 4, 2}, Layers: []model.Layer{
		{Type: "conv2d", Units: 3, Size: 2}, {Type: "batch_norm"}, {Type: "max_pool", Size: 2}, {Type: "dense", Units: 4},
	}}, dataShape{features: 40, classes: 2}},
	{"sparse logistic regression", model.Spec{}, dataShape{features: 2, classes: 2, categories: 3}},
	{"factorization machine", model.Spec{Factors: 3}, dataShape{features: 1, classes: 2, categories: 4, lists: true}},
	{"DeepFM", model.Spec{Factors: 3, Layers: []model.Layer{{Type: "dense", Units: 6}, {Type: "dense", Units: 4}}}, dataShape{features: 2, categories: 3}},
	{"wide & deep", model.Spec{Factors: 3, Pairs: newFalse(), Layers: []model.Layer{{Type: "dense", Units: 6}}}, dataShape{features: 2, classes: 3, categories: 3}},
	{"deep & cross", model.Spec{Factors: 2, Pairs: newFalse(), Layers: []model.Layer{{Type: "cross"}, {Type: "cross", Rank: 3}, {Type: "dense", Units: 5}}}, dataShape{classes: 2, categories: 3, lists: true}},
	{"ranking", model.Spec{Factors: 2, Loss: "ranking"}, dataShape{features: 1, classes: 2, categories: 2}},
	{
		"multi-task",
		model.Spec{Factors: 2, Layers: []model.Layer{{Type: "dense", Units: 5}}, LabelWeights: map[string]float32{"buy": 3, "seconds": 0.5}},
		dataShape{features: 2, categories: 2, tasks: model.Tasks{{Name: "click", Scale: 1}, {Name: "seconds", Number: true, Scale: 1}, {Name: "buy", Scale: 1}}},
	},
}

// newTestCase generates parameters and records for models[stream] with a counter-based random generator.
func newTestCase(t *testing.T, stream int) testCase {
	t.Helper()
	const rows, tableRows = 9, 7
	name, spec, d := models[stream].name, models[stream].spec, models[stream].data
	schema := model.Schema{Edition: edition.Newest, Features: make([]model.Feature, d.features), Label: "y", Tasks: d.tasks}
	for i := range d.categories {
		schema.Categories = append(schema.Categories, fmt.Sprint("c", i))
	}
	for i := range d.classes {
		schema.Classes = append(schema.Classes, fmt.Sprint(i))
	}
	if d.classes == 0 {
		schema.Target = &model.Feature{Scale: 1}
	}
	m, err := model.New(spec, schema)
	if err != nil {
		t.Fatal(err)
	}
	next := uint64(0)
	draw := func(n int) []float32 {
		values := make([]float32, n)
		random.Uniform(values, random.Key{Seed: uint64(stream), Purpose: random.Initialize}, next)
		next += uint64(n)
		return values
	}
	index := func(n int) int { return min(int((draw(1)[0]+1)/2*float32(n)), n-1) }

	c := testCase{Name: name, Spec: spec, Rows: rows, Features: draw(rows * d.features), model: m, parameters: draw(m.NumParameters())}
	for _, part := range m.Tensors() {
		c.Tensors = append(c.Tensors, tensor{part.Name, part.Shape, c.parameters[part.Offset : part.Offset+part.Size]})
	}
	if d.classes == 0 {
		c.Targets, c.Tasks = draw(rows*schema.NumTargets()), d.tasks
	}
	for i := range rows * len(d.tasks) {
		c.Missing = append(c.Missing, index(4) == 0)
		if !d.tasks[i%len(d.tasks)].Number {
			c.Targets[i] = float32(index(2))
		}
	}
	for range rows * min(d.classes, 1) {
		c.Labels = append(c.Labels, int32(index(d.classes)))
	}
	if d.categories == 0 {
		return c
	}
	c.Dimension = m.Tables()[0].Dimension
	c.Table = draw(tableRows * c.Dimension)
	for i := range rows * d.categories {
		length := 1
		if d.lists {
			length, c.Bags = i%4, append(c.Bags, uint32(len(c.Categories)))
		}
		for range length {
			c.Categories = append(c.Categories, uint32(index(tableRows)))
		}
	}
	if d.lists {
		c.Bags = append(c.Bags, uint32(len(c.Categories)))
	}
	return c
}

// maskedTargets returns the targets with NaN for missing labels, which JSON cannot express.
func (c testCase) maskedTargets() []float32 {
	targets := append([]float32(nil), c.Targets...)
	for i, isMissing := range c.Missing {
		if isMissing {
			targets[i] = float32(math.NaN())
		}
	}
	return targets
}

func testCases(t *testing.T) (cases []testCase) {
	for i := range models {
		cases = append(cases, newTestCase(t, i))
	}
	return cases
}

func TestModelsMatchRecordedPyTorch(t *testing.T) {
	content, err := os.ReadFile(resultsFile)
	if err != nil {
		t.Fatal(err)
	}
	check(t, testCases(t), content)
}

func TestPythonModelsMatchPyTorch(t *testing.T) {
	interpreter, cases := python.With(t, "torch"), testCases(t)
	input, err := json.Marshal(cases)
	if err != nil {
		t.Fatal(err)
	}
	command := exec.CommandContext(t.Context(), interpreter, "testdata/models.py")
	command.Stdin, command.Stderr = bytes.NewReader(input), os.Stderr
	content, err := command.Output()
	if err != nil {
		t.Fatal(err)
	}
	if *rewrite {
		if err := os.WriteFile(resultsFile, content, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	check(t, cases, content)
}

// check compares losses and gradients with PyTorch's results, which content holds as JSON.
func check(t *testing.T, cases []testCase, content []byte) {
	t.Helper()
	wants := make(map[string]result)
	if err := json.Unmarshal(content, &wants); err != nil {
		t.Fatal(err)
	}
	for _, c := range cases {
		want, exists := wants[c.Name]
		if !exists {
			t.Errorf("%s: no recorded result; run TestPythonModelsMatchPyTorch with -rewrite", c.Name)
			continue
		}
		ws, gradient := model.NewWorkspace(), make([]float32, len(c.parameters))
		loss := c.model.Gradient(ws, c.parameters, model.Batch{
			Rows: c.Rows, Features: c.Features, Labels: c.Labels, Targets: c.maskedTargets(), Categories: c.Categories, Bags: c.Bags, Table: c.Table,
		}, gradient)
		compare(t, c.Name+", loss", []float32{float32(loss)}, []float64{want.Loss})
		compare(t, c.Name+", gradient", gradient, want.Gradient)
		compare(t, c.Name+", gradient of the table", ws.TableGradient(), want.Table)
	}
}

// compare checks got against want, with a tolerance for the rounding errors of a few dozen float32 operations.
func compare(t *testing.T, what string, got []float32, want []float64) {
	t.Helper()
	if len(got) != len(want) {
		t.Errorf("%s: %d values, want %d", what, len(got), len(want))
		return
	}
	for i, w := range want {
		if math.Abs(float64(got[i])-w) > 1e-5*(1+math.Abs(w)) {
			t.Errorf("%s: value %d is %v, PyTorch has %v", what, i, got[i], w)
			return
		}
	}
}
