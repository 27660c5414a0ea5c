package worker_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/worker"
	"github.com/weir-ml/weir/workflow"
)

// tastes returns a split of the choices of 24 users, who each choose 8 of the 10 items of one of 4 genres.
func tastes(t *testing.T, prefix string) dataloader.Parts {
	t.Helper()
	random, text := rand.New(rand.NewPCG(1, 2)), "user,item\n"
	for user := range 24 {
		for _, item := range random.Perm(10)[:8] {
			text += fmt.Sprintf("u%d,%s%d\n", user, prefix, user%4*10+item)
		}
	}
	parts, err := dataloader.Divide(t.Context(), worker.OpenFile, dataloader.Description{
		Edition: edition.Newest, Files: []dataloader.File{fileWith(t, "choices.csv", text)}, Positives: true,
		Categories: []string{"user", "item"}, Group: "user", GroupSplit: "within", Holdout: 0.125, Validation: 0.125,
	})
	if err != nil {
		t.Fatal(err)
	}
	return parts
}

func catalogConfig(data dataloader.Dataset) workflow.TrainConfig {
	return workflow.TrainConfig{
		Data: data, Model: model.Spec{Factors: 8}, Catalog: &training.Catalog{CatalogSpec: model.CatalogSpec{By: "item"}},
		Negatives: training.Negatives{Samples: 8}, Optimizer: optim.Spec{Name: "adagrad", Rate: 0.3},
		Replicas: 2, Partitions: 2, Batch: 24, Epochs: 6, CheckpointEvery: 1000,
	}
}

func TestCatalogModelIsIndependentOfTheProcesses(t *testing.T) {
	parts := tastes(t, "i")
	for _, negatives := range []training.Negatives{{Samples: 8}, {Batch: true}} {
		config := catalogConfig(parts.Train)
		config.Negatives, config.Validation = negatives, parts.Validation
		one, _ := trainInStore(t, "ONE/train", config, memoryStore(t), func(g *gang) { g.begin(1, 1) })
		two, _ := trainInStore(t, "TWO/train", config, memoryStore(t), func(g *gang) { g.begin(2, 2) })
		if one.Digest != two.Digest {
			t.Errorf("%+v: one worker yields %s, and two yield %s", negatives, one.Digest, two.Digest)
		}
	}
}

func TestCatalogModelLearnsAndWarmStarts(t *testing.T) {
	c, first := newChain(t), tastes(t, "i")
	c.train(catalogConfig(first.Train), first.Train)
	items := c.last.Spec.Catalog.Items
	recall := func() float64 {
		t.Helper()
		outputs, err := worker.Evaluate(t.Context(), stepOf(t, c.store, workflow.EvaluateConfig{Model: c.last, Data: first.Test}))
		if err != nil {
			t.Fatal(err)
		}
		return outputs["recall@10"].(float64)
	}
	// A random order finds 10 of the 33 candidates, and only 3 of them have the user's genre.
	trained := recall()
	if trained < 0.9 {
		t.Errorf("recall@10 is %g, want at least 0.9", trained)
	}
	c.export()
	if err := json.Unmarshal(c.from, &c.last); err != nil {
		t.Fatal(err)
	}
	if exported := recall(); exported != trained {
		t.Errorf("recall@10 is %g after the export, and was %g", exported, trained)
	}

	second := tastes(t, "j")
	changed := catalogConfig(second.Train)
	changed.Catalog.Numbers = []string{"price"}
	// The worker and the parameter server both refuse, in different words, and either may be first.
	wantText(t, c.failure(changed, second.Train), "from: ", "catalog", "or train a new model")
	c.train(catalogConfig(second.Train), second.Train)
	if c.last.Spec.Catalog.Items != 2*items {
		t.Errorf("the catalog has %d items after the warm start, want the earlier %d and as many new ones", c.last.Spec.Catalog.Items, items)
	}
}
