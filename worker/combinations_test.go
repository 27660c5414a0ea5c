package worker_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/worker"
	"github.com/weir-ml/weir/workflow"
)

var ratedColumns = []string{"click", "buy", "item", "last", "history", "ratings"}

// ratedHistories returns records with ratedColumns. Their lists differ in length, and some have gaps.
func ratedHistories(seed uint64) (records [][]string) {
	random := rand.New(rand.NewPCG(seed, 2))
	item := func() string { return fmt.Sprint("i", random.IntN(12)) }
	for range 160 {
		var history, ratings []string
		for i := range 1 + random.IntN(4) {
			history, ratings = append(history, item()), append(ratings, fmt.Sprint(random.IntN(7)-2))
			if i > 0 && random.IntN(5) == 0 {
				history[i] = ""
			}
		}
		records = append(records, []string{
			fmt.Sprint(random.IntN(2)), oneOf(random, "", "0", "1"), item(), item(), strings.Join(history, "|"), strings.Join(ratings, "|"),
		})
	}
	return records
}

// Each kind of model is trained on weighted lists with shared rows, exported, continued, and evaluated. A model with a
// label must predict from raw records what it was evaluated on.
func TestWeightedListsWorkWithEveryKindOfModel(t *testing.T) {
	const held = 40
	layers := model.Spec{Factors: 3, Pairs: new(false), Layers: []model.Layer{{Type: "dense", Units: 4}}}
	catalog := &training.Catalog{CatalogSpec: model.CatalogSpec{By: "item", Repeats: true}}
	for name, c := range map[string]struct {
		data   dataloader.Description
		config workflow.TrainConfig
	}{
		"one label":      {dataloader.Description{Label: "click", Ignore: []string{"buy"}}, workflow.TrainConfig{Model: model.Spec{Factors: 3}}},
		"several labels": {dataloader.Description{Label: "click", Labels: ratedColumns[:2]}, workflow.TrainConfig{Model: layers}},
		"catalog":        {dataloader.Description{Positives: true, Ignore: ratedColumns[:2]}, workflow.TrainConfig{Model: model.Spec{Factors: 3}, Catalog: catalog}},
	} {
		t.Run(name, func(t *testing.T) {
			jobs, config := newChain(t), c.config
			config.Optimizer = optim.Spec{Name: "adagrad", Rate: 0.2}
			config.Replicas, config.Partitions, config.Batch, config.Epochs, config.CheckpointEvery = 2, 2, 16, 1, 1000
			var records [][]string
			var parts dataloader.Parts
			for day := range uint64(2) {
				text, d := strings.Join(ratedColumns, ",")+"\n", c.data
				records = ratedHistories(day)
				for _, record := range records {
					text += strings.Join(record, ",") + "\n"
				}
				d.Edition, d.Files, d.Holdout, d.Validation, d.HoldOut = edition.Newest, []dataloader.File{fileWith(t, "day.csv", text)}, 0.25, 0.125, "last"
				d.Categories = []string{"item", "mean(each(history), ratings) as item", "last as item"}
				var err error
				if parts, err = dataloader.Divide(t.Context(), worker.OpenFile, d); err != nil {
					t.Fatal(err)
				}
				config.Validation = parts.Validation
				jobs.train(config, parts.Train)
				jobs.export()
			}
			isLabeled := config.Catalog == nil
			outputs, err := worker.Evaluate(t.Context(), stepOf(t, jobs.store, workflow.EvaluateConfig{Model: jobs.last, Data: parts.Test, Importance: &isLabeled}))
			if err != nil {
				t.Fatal(err)
			}
			p, loss := exportedPredictor(t, jobs), 0.0
			records = records[len(records)-held:]
			together := predictRecords(t, p, records)
			for i, record := range records {
				got := predictRecords(t, p, records[i:i+1])[0]
				if got != together[i] {
					t.Errorf("record %d: got %v alone, and %v in a batch", i, got, together[i])
				}
				if record[0] == "0" {
					got = 1 - got
				}
				loss -= math.Log(got) / held
			}
			if isLabeled && math.Abs(loss-outputs["log_loss"].(float64)) > 1e-5 {
				t.Errorf("the predictions have the log loss %v, but the evaluation reports %v", loss, outputs["log_loss"])
			}
		})
	}
}

// exportedPredictor loads the latest export of a chain.
func exportedPredictor(t *testing.T, c *chain) *model.Predictor {
	t.Helper()
	var exported model.Exported
	if err := json.Unmarshal(c.from, &exported); err != nil {
		t.Fatal(err)
	}
	description, descriptionErr := c.store.Get(t.Context(), path.Join(exported.Prefix, model.DescriptionFile), 1<<20)
	weights, weightsErr := c.store.Get(t.Context(), path.Join(exported.Prefix, model.WeightsFile), 1<<20)
	b, m, err := model.UnmarshalBundle(description, weights)
	if err := cmp.Or(descriptionErr, weightsErr, err); err != nil {
		t.Fatal(err)
	}
	if err := reader.Network(t.Context(), c.store, exported.Prefix, b, m); err != nil {
		t.Fatal(err)
	}
	p, err := model.NewPredictor(b, m)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// predictRecords returns the probability of a click, or the score of the item, for records with ratedColumns.
func predictRecords(t *testing.T, p *model.Predictor, records [][]string) (scores []float64) {
	t.Helper()
	r := model.Records{Count: len(records), Columns: make([][]string, len(p.Columns))}
	for _, record := range records {
		for i, name := range p.Columns {
			r.Columns[i] = append(r.Columns[i], record[slices.Index(ratedColumns, name)])
		}
	}
	values := make([]float32, r.Count*p.Model.NumOutputs())
	if err := p.Predict(t.Context(), r, values, nil); err != nil {
		t.Fatal(err)
	}
	for outputs := range slices.Chunk(values, p.Model.NumOutputs()) {
		scores = append(scores, float64(outputs[max(slices.Index(p.Bundle.Schema.Classes, "1"), 0)]))
	}
	return scores
}
