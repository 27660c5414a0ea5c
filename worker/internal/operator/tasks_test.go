package operator_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

func TestEachOfSeveralLabelsIsScoredOnItsOwnRecords(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	run := func(op operator.Operator, config any) (map[string]any, error) {
		step := newStep(t, store, config)
		step.Spec.Edition = uint32(edition.Newest)
		return op(t.Context(), step)
	}
	must := func(outputs map[string]any, err error) map[string]any {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return outputs
	}
	// Only clicks have the label buy. Reading the others as 0 would halve its predicted probability.
	text := "click,a,buy,b,seconds\n"
	for i := range 800 {
		a, b, buy := i*7%40, i*i%23, ""
		if i%2 == 0 {
			buy = fmt.Sprint(b > 8)
		}
		text += fmt.Sprintf("%t,%d,%s,%d,%d\n", a > 25, a, buy, b, 1000+3*a-b)
	}
	path := filepath.Join(t.TempDir(), "feed.csv")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	config := workflow.SplitConfig{Data: path, Label: "click", Labels: []string{"click", "buy", "seconds"}, Holdout: 0.25, HoldOut: "last"}
	if _, err := run(operator.Split, config); err == nil || !strings.Contains(err.Error(), "predict: {seconds: number}") {
		t.Errorf("a number as a binary label: got %v", err)
	}
	config.NumberLabels = []string{"seconds"}
	withClasses := config
	withClasses.Data = filepath.Join(t.TempDir(), "classes.csv")
	if err := os.WriteFile(withClasses.Data, []byte("x,click,buy,seconds\n1,0,basic,2\n2,1,plus,3\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := run(operator.Split, withClasses); err == nil || !strings.Contains(err.Error(), "train one model per label") {
		t.Errorf("classes in one of several labels: got %v", err)
	}
	split := must(run(operator.Split, config))
	train, test := split["train"].(dataloader.Dataset), split["test"].(dataloader.Dataset)
	trained := func(epochs int, rate float32) model.Trained {
		m, params := fit(t, model.Spec{}, train, epochs, rate, 0)
		return model.Trained{Checkpoint: commitModel(t, store, m, params), Digest: m.Digest(params), Schema: train.Schema}
	}
	good, poor := trained(30, 0.3), trained(1, 1e-3)

	labels := must(run(operator.Evaluate, workflow.EvaluateConfig{Data: test, Model: good}))["labels"].([]map[string]any)
	click, buy, seconds := labels[0], labels[1], labels[2]
	if click["auc"].(float64) < 0.99 || click["records"] != 200 || seconds["rmse"].(float64) > 0.1 {
		t.Errorf("click: %v; seconds: %v", click, seconds)
	}
	if calibration := buy["calibration"].(float64); buy["records"] != 100 || calibration < 0.9 || calibration > 1.1 {
		t.Errorf("buy: %v", buy)
	}
	if alone := must(run(operator.Evaluate, workflow.EvaluateConfig{Data: test, Model: good, Label: "buy"})); alone["log_loss"] != buy["log_loss"] {
		t.Errorf("log_loss of buy: got %v when it is selected, and %v in the list", alone["log_loss"], buy["log_loss"])
	}
	compared := must(run(operator.Compare, workflow.CompareConfig{Data: test, Model: good, Against: &poor, Label: "buy", Confidence: 0.95}))
	if compared["better"] != true || compared["records"] != 100 || compared["score"] != buy["log_loss"] {
		t.Errorf("compare: %v", compared)
	}
}
