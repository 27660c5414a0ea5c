package onnx_test

import (
	"bytes"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/job/trainspec"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/boost"
	"github.com/weir-ml/weir/model/onnx"
	"github.com/weir-ml/weir/test/python"
	"github.com/weir-ml/weir/workflow"
)

const (
	sweptModels = 40
	// A sweep is a sequence of records that differ in one constrained column, along which predictions must not fall.
	sweeps, sweepLength = 20, 50
	// sweptWidth counts the columns up, down, free and exposure.
	sweptWidth = 4
	// absent is the marker of a missing value.
	absent = -999
)

// sweptTrees is a model with random settings and data, and sweeps of it.
type sweptTrees struct {
	predictor *model.Predictor
	ONNX      []byte
	Features  []float32
	Cities    []string
}

// sweepTrees trains trees on a label that is far from monotone, and loads them as a server does.
func sweepTrees(t *testing.T, seed uint64, isConstrained bool) (s sweptTrees) {
	t.Helper()
	random, cities := rand.New(rand.NewPCG(seed, 0)), []string{"oslo", "rome", "lima"}
	spec := model.Spec{Loss: []string{"mse", "cross_entropy", "poisson", "tweedie"}[seed%4], Trees: &model.Trees{
		Rounds: 20, Leaves: 2 + random.IntN(40), MaxDepth: random.IntN(7), LearningRate: 0.05 + 0.9*random.Float64(),
		MinLeafRows: 1 + random.IntN(10), L2: float64(random.IntN(3)), Bins: 4 + random.IntN(252),
	}}
	schema := model.Schema{
		Edition: edition.Newest, Label: "y", Target: &model.Feature{Scale: 1}, MissingValues: []string{fmt.Sprint(absent)},
		Categories: []string{"city"}, Vocabulary: map[string][]string{"city": cities},
	}
	for _, name := range []string{"up", "down", "free", "exposure"} {
		schema.Features = append(schema.Features, model.Feature{Name: name, Scale: 1, KeepMissing: true})
	}
	switch spec.Loss {
	case "cross_entropy":
		schema.Target, schema.Classes = nil, []string{"no", "yes"}
	case "poisson", "tweedie":
		spec.Offset = []string{"exposure", "log(exposure)"}[seed/4%2]
	}
	if isConstrained {
		spec.Monotone = map[string]string{"up": "increasing", "down": "decreasing"}
	}
	job := workflow.TrainConfig{Data: dataloader.Dataset{Schema: schema}, Model: spec}
	config, err := trainspec.NewTrees(&job, seed)
	must(t, err)
	categories, err := schema.ParseCategories(schema.Categories)
	must(t, err)
	keys, err := model.BindCategories(categories, func(string) (int, error) { return 0, nil })
	must(t, err)

	record := func(missing float32) []float32 {
		x := []float32{random.Float32(), random.Float32(), random.Float32(), 0.1 + random.Float32()}
		if i := random.IntN(10); i < 3 {
			x[i] = missing
		}
		return x
	}
	var rows boost.Rows
	for range 500 {
		x, city := record(float32(math.NaN())), random.IntN(len(cities))
		y := 2 + float64(x[0]-x[1]) + math.Sin(float64(9*x[0]*x[2]+7*x[1])+float64(city)) + random.Float64()
		if math.IsNaN(y) {
			y = float64(seed % 5)
		}
		if schema.Classes != nil {
			y = min(1, math.Floor(y/2.5))
		}
		rows.Numbers, rows.Labels = append(rows.Numbers, x...), append(rows.Labels, float32(y))
		rows.Keys, _, err = keys.Read(rows.Keys, cities[city:city+1])
		must(t, err)
	}
	for sweep := range sweeps {
		x, city := record(absent), append(cities, "unseen")[random.IntN(len(cities)+1)]
		for i := range sweepLength {
			position := 1.2*(float32(i)+random.Float32())/sweepLength - 0.1
			x[sweep%2] = []float32{position, 1 - position}[sweep%2]
			s.Features, s.Cities = append(s.Features, x...), append(s.Cities, city)
		}
	}

	result, err := boost.Train(t.Context(), config.Config, rows, boost.Rows{})
	must(t, err)
	encoded, err := result.Forest.MarshalBinary()
	must(t, err)
	b := &model.Bundle{Name: "trees", Spec: spec, Schema: job.Data.Schema, Digest: model.TreesDigest(encoded)}
	m, err := model.New(b.Spec, b.Schema)
	must(t, err)
	must(t, b.TakeTrees(m, encoded))
	s.predictor, err = model.NewPredictor(b, m)
	must(t, err)
	s.ONNX, err = onnx.Write(b, m)
	must(t, err)
	return s
}

func (s sweptTrees) records() (model.Records, error) {
	r := model.Records{Count: len(s.Cities), Features: slices.Clone(s.Features), Columns: [][]string{s.Cities}}
	return r, s.predictor.CheckNumbers(r.Features)
}

// serve returns the prediction of each record, or the probability of its second class.
func (s sweptTrees) serve(t *testing.T) (predictions []float32) {
	t.Helper()
	records, err := s.records()
	must(t, err)
	width := s.predictor.Model.NumOutputs()
	outputs := make([]float32, records.Count*width)
	must(t, s.predictor.Predict(t.Context(), records, outputs, nil))
	for row := range slices.Chunk(outputs, width) {
		predictions = append(predictions, row[width-1])
	}
	return predictions
}

// changes counts the steps of all sweeps in which the prediction falls and rises.
func changes(predictions []float32) (falls, rises int) {
	for sweep := range slices.Chunk(predictions, sweepLength) {
		for i := 1; i < len(sweep); i++ {
			switch {
			case sweep[i] > sweep[i-1]:
				rises++
			case sweep[i] != sweep[i-1]:
				falls++
			}
		}
	}
	return falls, rises
}

func TestServedTreesAreMonotone(t *testing.T) {
	for seed := range uint64(sweptModels) {
		if falls, rises := changes(sweepTrees(t, seed, true).serve(t)); falls > 0 || rises == 0 {
			t.Errorf("seed %d: the prediction falls %d times and rises %d times", seed, falls, rises)
		}
	}
	if falls, _ := changes(sweepTrees(t, 0, false).serve(t)); falls == 0 {
		t.Error("the sweeps find no violation even without constraints")
	}
}

//go:embed testdata/run_sweeps.py
var runSweepsScript string

func TestPythonRuntimeKeepsTreesMonotone(t *testing.T) {
	command := exec.Command(python.With(t, "numpy", "onnxruntime"), "-c", runSweepsScript)
	var models []sweptTrees
	for seed := range uint64(sweptModels) {
		models = append(models, sweepTrees(t, seed, true))
	}
	input, err := json.Marshal(models)
	must(t, err)
	command.Stdin, command.Stderr = bytes.NewReader(input), os.Stderr
	output, err := command.Output()
	must(t, err)
	lines := json.NewDecoder(bytes.NewReader(output))
	for seed, s := range models {
		var got []float32
		must(t, lines.Decode(&got))
		if falls, _ := changes(got); falls > 0 {
			t.Errorf("seed %d: the prediction falls %d times", seed, falls)
		}
		if !slices.EqualFunc(got, s.serve(t), func(a, b float32) bool { return math.Abs(float64(a-b)) < 1e-5*float64(max(1, b)) }) {
			t.Errorf("seed %d: the export predicts other values than serving", seed)
		}
	}
}

func TestOffsetIsExplainedAndRequired(t *testing.T) {
	const exposure = sweptWidth - 1
	s := sweepTrees(t, 7, true) // has the offset log(exposure)
	records, err := s.records()
	must(t, err)
	contributions, err := s.predictor.Contributions(records, 0)
	must(t, err)
	score := 0.0
	for _, c := range contributions {
		score += c
	}
	if math.Abs(score-math.Log(float64(s.serve(t)[0]))) > 1e-6 || math.Abs(contributions[exposure]-math.Log(float64(s.Features[exposure]))) > 1e-6 {
		t.Errorf("the contributions of %v are %v, and the prediction is %v", s.Features[:sweptWidth], contributions, s.serve(t)[0])
	}
	for _, s.Features[sweptWidth+exposure] = range []float32{0, -1, absent} {
		_, err := s.records()
		if invalid, ok := errors.AsType[*model.RecordError](err); !ok || invalid.Record != 1 || invalid.Column != "exposure" {
			t.Errorf("the exposure %v yields the error %v", s.Features[sweptWidth+exposure], err)
		}
	}
}
