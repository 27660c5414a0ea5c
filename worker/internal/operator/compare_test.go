package operator_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

// comparedModels returns a test set, a well-trained model and a barely trained one.
func comparedModels(t *testing.T, store blob.Store, predict string) (testSet dataloader.Dataset, good, poor model.Trained) {
	t.Helper()
	var text strings.Builder
	text.WriteString("a,b,outcome\n")
	for i := range 2000 {
		a, b, rest := i*7%40, i*i%23, i*13%37-18
		outcome := 3*a - 2*b + rest - 35
		if predict == "class" {
			outcome = min(max(outcome, 0), 1)
		}
		fmt.Fprintf(&text, "%d,%d,%d\n", a, b, outcome)
	}
	path := filepath.Join(t.TempDir(), "table.csv")
	if err := os.WriteFile(path, []byte(text.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	split, err := operator.Split(t.Context(), newStep(t, store, workflow.SplitConfig{Data: path, Label: "outcome", Predict: predict, Holdout: 0.3}))
	if err != nil {
		t.Fatal(err)
	}
	train := split["train"].(dataloader.Dataset)
	trained := func(epochs int, rate float32) model.Trained {
		m, params := fit(t, model.Spec{}, train, epochs, rate, 0)
		return model.Trained{Checkpoint: commitModel(t, store, m, params), Digest: m.Digest(params), Schema: train.Schema}
	}
	return split["test"].(dataloader.Dataset), trained(5, 0.1), trained(1, 1e-3)
}

func TestCompareIdentifiesBetterModel(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	testSet, good, poor := comparedModels(t, store, "class")
	compare := func(config workflow.CompareConfig) map[string]any {
		t.Helper()
		config.Data, config.Confidence = testSet, 0.95
		outputs, err := operator.Compare(t.Context(), newStep(t, store, config))
		if err != nil {
			t.Fatal(err)
		}
		return outputs
	}
	for _, metric := range []string{"", "accuracy", "log_loss", "auc"} {
		better := compare(workflow.CompareConfig{Model: good, Against: &poor, Metric: metric})
		if better["better"] != true || better["low"].(float64) <= 0 || better["low"].(float64) > better["difference"].(float64) || better["high"].(float64) < better["difference"].(float64) {
			t.Errorf("%s of a better model: %v", metric, better)
		}
		worse := compare(workflow.CompareConfig{Model: poor, Against: &good, Metric: metric})
		if worse["better"] != false || worse["difference"].(float64) != -better["difference"].(float64) || worse["score"] != better["score_against"] {
			t.Errorf("%s of a worse model: got %v; reversed: %v", metric, worse, better)
		}
		same := compare(workflow.CompareConfig{Model: good, Against: &good, Metric: metric})
		if same["better"] != false || same["difference"].(float64) != 0 {
			t.Errorf("%s of the same model: %v", metric, same)
		}
		if same := compare(workflow.CompareConfig{Model: good, Against: &good, Metric: metric, Tolerance: 0.01}); same["better"] != true {
			t.Errorf("%s of the same model, with a tolerance: %v", metric, same)
		}
	}
	scores, err := operator.Evaluate(t.Context(), newStep(t, store, workflow.EvaluateConfig{Data: testSet, Model: good}))
	if err != nil {
		t.Fatal(err)
	}
	noBaseline := compare(workflow.CompareConfig{Model: good})
	if _, ok := noBaseline["difference"]; ok || noBaseline["better"] != true || noBaseline["metric"] != "log_loss" || noBaseline["score"] != scores["log_loss"] {
		t.Errorf("without a baseline: got %v; evaluate reports %v", noBaseline, scores["log_loss"])
	}
	if strict := compare(workflow.CompareConfig{Model: good, Against: &poor, Metric: "auc", AtLeast: 0.99}); strict["better"] != false {
		t.Errorf("better by 0.99: %v", strict)
	}
}

func TestCompareRejectsIncomparableModels(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	testSet, classifier, _ := comparedModels(t, store, "class")
	regressionSet, good, poor := comparedModels(t, store, "number")
	outputs, err := operator.Compare(t.Context(), newStep(t, store, workflow.CompareConfig{Data: regressionSet, Model: good, Against: &poor, Confidence: 0.95}))
	if err != nil || outputs["better"] != true || outputs["metric"] != "rmse" || outputs["score"].(float64) >= outputs["score_against"].(float64) {
		t.Errorf("regression models: got %v, %v", outputs, err)
	}
	smallSet := testSet
	smallSet.Records = 2
	smallSet.Selection = &dataloader.Selection{Seed: testSet.Selection.Seed, Holdout: 0.002, Test: true}
	for name, c := range map[string]struct {
		config workflow.CompareConfig
		want   string
	}{
		"another task":        {workflow.CompareConfig{Data: testSet, Model: classifier, Against: &good}, "one model is a regression model"},
		"a regression metric": {workflow.CompareConfig{Data: testSet, Model: classifier, Metric: "rmse"}, "rmse does not apply to this type of model (available: log_loss, accuracy, auc"},
		"too few records":     {workflow.CompareConfig{Data: smallSet, Model: classifier, Against: &classifier, Metric: "accuracy"}, "are too few to compare models"},
		"a rare class":        {workflow.CompareConfig{Data: smallSet, Model: classifier, Against: &classifier}, ""},
	} {
		c.config.Confidence = 0.95
		if _, err := operator.Compare(t.Context(), newStep(t, store, c.config)); err == nil || !operator.IsPermanent(err) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
