package worker_test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/worker"
	"github.com/weir-ml/weir/workflow"
)

// homeColumns are those of homes: the inputs, a weight, and labels of several kinds, which all depend on size.
var homeColumns = []string{"size", "age", "plan", "zip", "owner", "tags", "cost", "sold", "rare", "grade", "price", "visits"}

func homes() string {
	r, table := rand.New(rand.NewPCG(1, 1)), []byte(strings.Join(homeColumns, ",")+"\n")
	for range 3000 {
		size := r.NormFloat64()
		signal := size + r.NormFloat64()
		cost := 1 + 9*strings.Count(strconv.FormatBool(signal > 0), "true")
		table = fmt.Appendf(table, "%.3f,%d,%s,z%d,u%d,t%d|t%d,%d,%t,%t,%c,%.2f,%d\n",
			size, r.IntN(5), oneOf(r, "free", "free", "team", "business"), r.IntN(800), r.IntN(5000), r.IntN(10), r.IntN(2000), cost,
			signal > 0, signal > 2.3, 'a'+min(int(math.Abs(signal+2)), 3), 100+30*signal, int(math.Exp(signal/2+1)))
	}
	return string(table)
}

// Each kind of model is trained, exported and served. Neither its training records nor its held-out ones are drift.
func TestOnlyShiftedRecordsDrift(t *testing.T) {
	budget.FullOnly(t)
	type split = dataloader.Description
	trees := func(loss string, p model.Trees) model.Spec {
		p.Rounds, p.LearningRate = max(p.Rounds, 5), 0.5
		return model.Spec{Loss: loss, Trees: &p}
	}
	dense := []model.Layer{{Type: "dense", Units: 8}}
	file := fileWith(t, "homes.csv", homes())
	for _, c := range []struct {
		name, label, category string
		spec                  model.Spec
		change                func(*split)
	}{
		{"logistic regression", "sold", "plan", model.Spec{}, nil},
		{"linear regression", "price", "plan", model.Spec{}, nil},
		{"softmax regression", "grade", "plan", model.Spec{}, nil},
		{"downsampled class", "rare", "plan", model.Spec{}, func(d *split) { d.Stratify = true }},
		{"weighted records", "sold", "plan", model.Spec{}, func(d *split) { d.Weight = "cost" }},
		{"a validation set too", "sold", "plan", model.Spec{}, func(d *split) { d.Validation = 0.1 }},
		{"network", "sold", "plan", model.Spec{Layers: dense, Factors: 2}, nil},
		{"regression network", "price", "zip", model.Spec{Layers: dense, Factors: 2}, nil},
		{"factorization machine", "sold", "zip", model.Spec{Factors: 2}, nil},
		{"DeepFM that memorizes IDs", "sold", "owner", model.Spec{Layers: dense, Factors: 4}, nil},
		{"list of categories", "sold", "each(tags)", model.Spec{}, nil},
		{"cross of categories", "sold", "plan*zip", model.Spec{}, nil},
		{"two labels", "", "plan", model.Spec{Layers: dense, Factors: 2}, func(d *split) {
			d.Labels, d.NumberLabels = []string{"sold", "price"}, []string{"price"}
		}},
		{"classification trees", "sold", "plan", trees("", model.Trees{}), nil},
		{"multiclass trees", "grade", "plan", trees("", model.Trees{}), nil},
		{"regression trees", "price", "plan", trees("", model.Trees{}), nil},
		{"quantile trees", "price", "plan", trees("quantile", model.Trees{Quantile: 0.9}), nil},
		{"Poisson trees", "visits", "plan", trees("poisson", model.Trees{}), nil},
		{"weighted trees", "sold", "plan", trees("", model.Trees{}), func(d *split) { d.Weight = "cost" }},
		{"trees with 800 postal codes", "sold", "zip", trees("", model.Trees{}), nil},
		{"overfitted trees", "sold", "plan", trees("", model.Trees{Rounds: 20, Leaves: 128, MinLeafRows: 1}), nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := split{Edition: edition.Newest, Files: []dataloader.File{file}, Label: c.label, Categories: []string{c.category}, Holdout: 0.3, Seed: 1}
			if c.label == "price" || c.label == "visits" {
				d.Predict = "number"
			}
			if c.change != nil {
				c.change(&d)
			}
			for _, column := range homeColumns[2:] {
				if column != d.Label && column != d.Weight && !slices.Contains(d.Labels, column) && !strings.Contains(c.category, column) {
					d.Ignore = append(d.Ignore, column)
				}
			}
			training, heldOut, err := dataloader.Describe(t.Context(), worker.OpenFile, d)
			if err != nil {
				t.Fatal(err)
			}
			fitted := training
			if c.label == "rare" {
				if fitted, err = training.Downsampled(t.Context(), worker.OpenFile, map[string]float64{"false": 0.2}, 1); err != nil {
					t.Fatal(err)
				}
			}
			drifted := deployForDrift(t, c.spec, fitted)
			for name, data := range map[string]dataloader.Dataset{"training": training, "held-out": heldOut} {
				if got := drifted(data, func(map[string]any) {}); got != "" {
					t.Errorf("%s records have drifted: %s", name, got)
				}
			}
			got := drifted(heldOut, func(r map[string]any) { r["size"] = r["size"].(float64) + 1.5 })
			if !strings.Contains(got, "size: ") || !strings.Contains(got, "weir_prediction: ") {
				t.Errorf("larger homes: got %q, want drift of the size and of the predictions", got)
			}
			got = drifted(heldOut, func(r map[string]any) {
				for _, column := range homeColumns[2:6] {
					r[column] = fmt.Sprint("new-", r[column], "x")
				}
			})
			if !strings.Contains(got, training.Schema.Categories[0]+": ") {
				t.Errorf("new values: got %q, want drift of %s", got, c.category)
			}
		})
	}
}

// deployForDrift trains and exports a model. It returns a function that sends changed records to a new serving process,
// and returns the drift that this reports.
func deployForDrift(t *testing.T, spec model.Spec, training dataloader.Dataset) func(dataloader.Dataset, func(map[string]any)) string {
	c := newChain(t)
	config := workflow.TrainConfig{
		Model: spec, Optimizer: optim.Spec{Name: "adagrad", Rate: 0.3}, Replicas: 1, Partitions: 1, Batch: 100, Epochs: 3, CheckpointEvery: 1000,
	}
	if spec.Trees != nil {
		config = workflow.TrainConfig{Model: spec, Replicas: 1, Partitions: 1, CheckpointEvery: 1000}
	}
	c.train(config, training)
	c.export()
	var exported model.Exported
	if err := json.Unmarshal(c.from, &exported); err != nil {
		t.Fatal(err)
	}
	return func(data dataloader.Dataset, change func(map[string]any)) (drifted string) {
		var records []map[string]any
		err := dataloader.ReadTexts(t.Context(), worker.OpenFile, data, homeColumns[:6], func(fields []string) (err error) {
			record := make(map[string]any)
			for i, field := range fields {
				record[homeColumns[i]] = strings.Clone(field)
				if i < 2 && err == nil {
					record[homeColumns[i]], err = strconv.ParseFloat(field, 64)
				}
			}
			change(record)
			records = append(records, record)
			return err
		})
		body, _ := json.Marshal(map[string]any{"instances": records}) // They are strings and finite numbers.
		if err != nil {
			t.Fatal(err)
		}
		p := serve.New(serve.Config{Store: c.store, Logger: slog.New(slog.DiscardHandler)})
		defer p.Close()
		call := func(method, path string, body []byte) []byte {
			response := p.Answer(t.Context(), &protocol.Request{
				Deployment: "homes", Version: &weirv1.ServedVersion{Model: "homes", Version: 1, Prefix: exported.Prefix, Digest: exported.Digest},
				Method: method, Path: path, Header: protocol.Header{JSONBytes: -1}, Body: body,
			})
			if response.Code != http.StatusOK {
				t.Fatalf("%s: %d %s", path, response.Code, response.Body)
			}
			return response.Body
		}
		call(http.MethodPost, protocol.PathPredictV1, body)
		type finding struct{ Input, Detail string }
		var stats struct {
			Models []struct {
				Weir struct {
					Inputs     []finding `json:"drifted_inputs"`
					Prediction finding   `json:"drifted_prediction"`
					Outputs    bool      `json:"measured_outputs"`
					Records    int       `json:"drift_records"`
				}
			} `json:"model_stats"`
		}
		content := call(http.MethodGet, protocol.PathStats, nil)
		if json.Unmarshal(content, &stats) != nil || len(stats.Models) != 1 || !stats.Models[0].Weir.Outputs || stats.Models[0].Weir.Records < 800 {
			t.Fatalf("drift is not measured: %s", content)
		}
		for _, f := range append(stats.Models[0].Weir.Inputs, stats.Models[0].Weir.Prediction) {
			if f.Input != "" {
				drifted += f.Input + ": " + f.Detail + "; "
			}
		}
		return drifted
	}
}
