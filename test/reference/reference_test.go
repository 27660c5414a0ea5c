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

const (
	torch   = "torch==2.15.0"
	answers = "testdata/models.json"
)

var rewrite = flag.Bool("rewrite", false, "write what PyTorch answers to testdata")

// question is a model with its parameters and a batch of records, as models.py reads it.
type question struct {
	Name       string     `json:"name"`
	Spec       model.Spec `json:"spec"`
	Rows       int        `json:"rows"`
	Features   []float32  `json:"features"`
	Labels     []int32    `json:"labels"`
	Targets    []float32  `json:"targets"`
	Categories []uint32   `json:"categories,omitempty"`
	Bags       []uint32   `json:"bags,omitempty"`
	Table      []float32  `json:"table"`
	Dimension  int        `json:"dimension,omitempty"`
	Tensors    []tensor   `json:"tensors"`

	model      *model.Model
	parameters []float32
}

type tensor struct {
	Name   string    `json:"name"`
	Shape  []int     `json:"shape"`
	Values []float32 `json:"values"`
}

type answer struct {
	Loss     float64   `json:"loss"`
	Gradient []float64 `json:"gradient"`
	Table    []float64 `json:"table"`
}

// data says what a model is for: the numbers of features, classes (0 for a number to predict) and categories.
type data struct {
	features, classes, categories int
	lists                         bool
}

func no() *bool { return new(bool) }

var models = []struct {
	name string
	spec model.Spec
	data data
}{
	{"linear regression", model.Spec{}, data{features: 3}},
	{"softmax regression", model.Spec{}, data{features: 3, classes: 4}},
	{"perceptron", model.Spec{Layers: []model.Layer{
		{Type: "dense", Units: 6}, {Type: "dense", Units: 5, Activation: "tanh"}, {Type: "dense", Units: 4, Activation: "sigmoid"},
	}}, data{features: 4, classes: 3}},
	{"convolutional network", model.Spec{Image: []int{8, 7, 2}, Layers: []model.Layer{
		{Type: "conv2d", Units: 3, Size: 3}, {Type: "max_pool", Size: 2}, {Type: "conv2d", Units: 4, Size: 2, Activation: "tanh"}, {Type: "layer_norm"}, {Type: "dense", Units: 5},
	}}, data{features: 112, classes: 3}},
	{"perceptron with batch norm", model.Spec{Layers: []model.Layer{
		{Type: "batch_norm"}, {Type: "dense", Units: 5, Activation: "none"}, {Type: "batch_norm"}, {Type: "dense", Units: 4, Activation: "tanh"},
	}}, data{features: 4, classes: 3}},
	{"convolutional network with batch norm", model.Spec{Image: []int{5, 4, 2}, Layers: []model.Layer{
		{Type: "conv2d", Units: 3, Size: 2}, {Type: "batch_norm"}, {Type: "max_pool", Size: 2}, {Type: "dense", Units: 4},
	}}, data{features: 40, classes: 2}},
	{"sparse logistic regression", model.Spec{}, data{features: 2, classes: 2, categories: 3}},
	{"factorization machine", model.Spec{Factors: 3}, data{features: 1, classes: 2, categories: 4, lists: true}},
	{"DeepFM", model.Spec{Factors: 3, Layers: []model.Layer{{Type: "dense", Units: 6}, {Type: "dense", Units: 4}}}, data{features: 2, categories: 3}},
	{"wide & deep", model.Spec{Factors: 3, Pairs: no(), Layers: []model.Layer{{Type: "dense", Units: 6}}}, data{features: 2, classes: 3, categories: 3}},
	{"deep & cross", model.Spec{Factors: 2, Pairs: no(), Layers: []model.Layer{{Type: "cross"}, {Type: "cross", Rank: 3}, {Type: "dense", Units: 5}}}, data{classes: 2, categories: 3, lists: true}},
	{"ranking", model.Spec{Factors: 2, Loss: "ranking"}, data{features: 1, classes: 2, categories: 2}},
}

// ask makes parameters and records for a model, all from keyed draws.
func ask(t *testing.T, stream int) question {
	t.Helper()
	const rows, places = 9, 7
	name, spec, d := models[stream].name, models[stream].spec, models[stream].data
	schema := model.Schema{Edition: edition.Newest, Features: make([]model.Feature, d.features), Label: "y"}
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

	q := question{Name: name, Spec: spec, Rows: rows, Features: draw(rows * d.features), model: m, parameters: draw(m.NumParameters())}
	for _, part := range m.Tensors() {
		q.Tensors = append(q.Tensors, tensor{part.Name, part.Shape, q.parameters[part.Offset : part.Offset+part.Size]})
	}
	if d.classes == 0 {
		q.Targets = draw(rows)
	}
	for range rows * min(d.classes, 1) {
		q.Labels = append(q.Labels, int32(index(d.classes)))
	}
	if d.categories == 0 {
		return q
	}
	q.Dimension = m.Tables()[0].Dimension
	q.Table = draw(places * q.Dimension)
	for i := range rows * d.categories {
		length := 1
		if d.lists {
			length, q.Bags = i%4, append(q.Bags, uint32(len(q.Categories)))
		}
		for range length {
			q.Categories = append(q.Categories, uint32(index(places)))
		}
	}
	if d.lists {
		q.Bags = append(q.Bags, uint32(len(q.Categories)))
	}
	return q
}

func TestModelsEqualThoseOfPyTorch(t *testing.T) {
	var questions []question
	for i := range models {
		questions = append(questions, ask(t, i))
	}
	if !*rewrite {
		content, err := os.ReadFile(answers)
		if err != nil {
			t.Fatal(err)
		}
		check(t, questions, content)
	}
	t.Run("asked now", func(t *testing.T) {
		interpreter := python.Environment(t, torch)
		input, err := json.Marshal(questions)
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
			if err := os.WriteFile(answers, content, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		check(t, questions, content)
	})
}

// check compares losses and gradients with the answers.
func check(t *testing.T, questions []question, content []byte) {
	t.Helper()
	wants := make(map[string]answer)
	if err := json.Unmarshal(content, &wants); err != nil {
		t.Fatal(err)
	}
	for _, q := range questions {
		want, exists := wants[q.Name]
		if !exists {
			t.Errorf("%s: PyTorch was not asked: run this with WEIR_SOAK=1 and -rewrite", q.Name)
			continue
		}
		ws, gradient := model.NewWorkspace(), make([]float32, len(q.parameters))
		loss := q.model.Gradient(ws, q.parameters, model.Batch{
			Rows: q.Rows, Features: q.Features, Labels: q.Labels, Targets: q.Targets, Categories: q.Categories, Bags: q.Bags, Table: q.Table,
		}, gradient)
		compare(t, q.Name+", loss", []float32{float32(loss)}, []float64{want.Loss})
		compare(t, q.Name+", gradient", gradient, want.Gradient)
		compare(t, q.Name+", gradient of the table", ws.TableGradient(), want.Table)
	}
}

// compare allows for the rounding of some dozens of float32 in a row.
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
