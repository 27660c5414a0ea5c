package worker_test

import (
	"encoding/json"
	"strconv"
	"testing"
	"testing/synctest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/worker"
	"github.com/weir-ml/weir/workflow"
)

func TestSingleMatchesDistributedJob(t *testing.T) {
	for name, config := range map[string]workflow.TrainConfig{
		"dense":                trainConfig(t),
		"weights of keys":      tableConfig(t, model.Spec{}),
		"deep factorization":   tableConfig(t, model.Spec{Factors: 4, Layers: []model.Layer{{Type: "dense", Units: 5}}}),
		"rowwise adagrad":      withRowwise(tableConfig(t, model.Spec{Factors: 4})),
		"adam with a schedule": withAdam(trainConfig(t)),
		"lists":                withLists(t, tableConfig(t, model.Spec{Factors: 4})),
		"running averages":     withAdam(withLayers(trainConfig(t), model.Layer{Type: "batch_norm"}, model.Layer{Type: "dense", Units: 7}, model.Layer{Type: "batch_norm"})),
	} {
		t.Run(name, func(t *testing.T) { checkSingle(t, config) })
	}
}

func withLayers(config workflow.TrainConfig, layers ...model.Layer) workflow.TrainConfig {
	config.Model.Layers = layers
	return config
}

func withAdam(config workflow.TrainConfig) workflow.TrainConfig {
	config.Optimizer = optim.Spec{Name: "adam", Rate: 0.01, WeightDecay: 0.1, L1: 1e-3, L2: 1e-3, Schedule: optim.Schedule{Name: "cosine", Steps: 30}}
	return config
}

// withLists turns the cities into lists of one to three values, by splitting them at the digit 1.
func withLists(t *testing.T, config workflow.TrainConfig) workflow.TrainConfig {
	var err error
	config.Data, _, err = dataloader.Describe(t.Context(), worker.OpenFile, dataloader.Description{
		Files: config.Data.Files, Label: "class", Categories: []string{`each(city, "1") * day`, "day"}, Holdout: 0.2, Seed: 1,
	})
	if err != nil {
		t.Fatal(err)
	}
	return config
}

func withRowwise(config workflow.TrainConfig) workflow.TrainConfig {
	config.Table.Optimizer = optim.Spec{Name: "rowwise_adagrad", Rate: 0.05, L1: 1e-3, L2: 1e-3}
	return config
}

func checkSingle(t *testing.T, config workflow.TrainConfig) {
	t.Helper()
	var want result
	synctest.Test(t, func(t *testing.T) {
		g := newGang(t, config)
		g.begin(2, 2)
		want = g.wait()
	})
	encoded, err := json.Marshal(config)
	if err != nil {
		t.Fatal(err)
	}
	single, err := worker.OpenSingle(t.Context(), worker.Step{Spec: &weirv1.TaskSpec{Config: string(encoded), Seed: 11}})
	if err != nil {
		t.Fatal(err)
	}
	digest, err := single.Train(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if quoted := strconv.Quote(digest); quoted != want.Digest { // outputs are JSON
		t.Errorf("got digest %s in one process, want %s as from a gang", digest, want.Digest)
	}
}
