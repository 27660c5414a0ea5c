package operator_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

const digits = "../../../examples/digits/digits.csv.gz"

var openFile dataloader.Opener = source.Open

// newStep returns a step with the given settings.
func newStep(t testing.TB, store blob.Store, config any, files ...*weirv1.InputFile) operator.Step {
	t.Helper()
	settings, err := json.Marshal(config)
	if err != nil {
		t.Fatal(err)
	}
	return operator.Step{
		Spec:   &weirv1.TaskSpec{Config: string(settings), Seed: 42, Files: files},
		Store:  store,
		Logger: slog.New(slog.DiscardHandler),
	}
}

// fit trains a model in a plain loop without servers, as a reference for distributed training.
func fit(t *testing.T, spec model.Spec, data dataloader.Dataset, epochs int, rate, momentum float32) (*model.Model, []float32) {
	t.Helper()
	table, err := dataloader.Open(t.Context(), source.Open, data)
	if err != nil {
		t.Fatal(err)
	}
	m, err := model.New(spec, data.Schema)
	if err != nil {
		t.Fatal(err)
	}
	plan := dataloader.Plan{Records: data.Records, Replicas: 4, Batch: 32, Epochs: epochs, Seed: 42}
	params, moments := make([]float32, m.NumParameters()), make([]float32, m.NumParameters())
	grad, sum := make([]float32, m.NumParameters()), make([]float32, m.NumParameters())
	m.Initialize(params, 0, plan.Seed)
	ws, batch, records := model.NewWorkspace(), model.Batch{}, []int(nil)
	for step := range plan.Steps() {
		clear(sum)
		for replica := range plan.Replicas {
			records = plan.Draw(records, step, replica)
			table.Batch(records, &batch)
			m.Gradient(ws, params, batch, grad)
			kernel.Add(sum, grad)
		}
		kernel.Scale(1/float32(plan.Count(step)), sum)
		kernel.Momentum(params, moments, sum, rate, momentum)
	}
	return m, params
}

// commitModel writes a model as one partition of a checkpoint.
func commitModel(t testing.TB, store blob.Store, m *model.Model, params []float32) (key string) {
	t.Helper()
	state := checkpoint.State{Training: "run/" + m.Digest(params)[:8], Lineage: 1, Version: 1, Slots: [][]float32{params}}
	part, err := checkpoint.WritePart(t.Context(), store, state, "")
	if err != nil {
		t.Fatal(err)
	}
	key, err = checkpoint.Commit(t.Context(), store, checkpoint.Manifest{
		Training: state.Training, Lineage: 1, Version: 1, ModelDigest: m.Digest(params), Numerics: kernel.Numerics,
		Created: time.Unix(0, 0).UTC(), Parts: []checkpoint.Part{part},
	})
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func TestEvaluateDigitsClassifier(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	split, err := operator.Split(t.Context(), newStep(t, store, workflow.SplitConfig{Data: digits, Label: "label", Holdout: 0.2}))
	if err != nil {
		t.Fatal(err)
	}
	if split["records"] != 1797 {
		t.Errorf("%v records", split["records"])
	}
	train, test := split["train"].(dataloader.Dataset), split["test"].(dataloader.Dataset)
	spec := model.Spec{Layers: []model.Layer{{Type: "dense", Units: 64}}}
	m, params := fit(t, spec, train, 6, 0.05, 0.9)
	trained := model.Trained{Checkpoint: commitModel(t, store, m, params), Digest: m.Digest(params), Spec: spec, Schema: train.Schema}

	scores, err := operator.Evaluate(t.Context(), newStep(t, store, workflow.EvaluateConfig{Data: test, Model: trained}))
	if err != nil {
		t.Fatal(err)
	}
	// The accuracy is exactly 0.981 on every CPU, and the log loss is near 0.1.
	if accuracy, loss := scores["accuracy"].(float64), scores["log_loss"].(float64); accuracy < 0.965 || loss > 0.2 || scores["records"] != test.Records {
		t.Errorf("scores: %v", scores)
	}
	if auc := scores["auc"].(float64); auc < 0.99 || auc > 1 {
		t.Errorf("got one-vs-rest AUC %v, want 0.99 to 1", auc)
	}

	trained.Digest = strings.Repeat("0", 64)
	_, err = operator.Evaluate(t.Context(), newStep(t, store, workflow.EvaluateConfig{Data: test, Model: trained}))
	if err == nil || !operator.IsPermanent(err) || !strings.Contains(err.Error(), "training ended with 000000000000") {
		t.Errorf("a model with another digest: %v", err)
	}
	trained.Digest = m.Digest(params)
	large := test
	large.Records = 20_000_000
	step := newStep(t, store, workflow.EvaluateConfig{Data: large, Model: trained})
	step.Spec.Resources = &weirv1.Resources{MemoryBytes: 4 << 30}
	_, err = operator.Evaluate(t.Context(), step)
	if err == nil || !operator.IsPermanent(err) || !strings.Contains(err.Error(), "need 4960MiB of memory, but the task's limit is 4096MiB; set resources: {memory: 6199MiB}") {
		t.Errorf("a table larger than the task's memory: %v", err)
	}
	// A retry cannot repair an incomplete checkpoint.
	keys, err := store.List(t.Context(), "checkpoints/")
	if err != nil {
		t.Fatal(err)
	}
	for _, object := range keys {
		if object.Key != trained.Checkpoint {
			if err := store.Delete(t.Context(), object.Key); err != nil {
				t.Fatal(err)
			}
		}
	}
	_, err = operator.Evaluate(t.Context(), newStep(t, store, workflow.EvaluateConfig{Data: test, Model: trained}))
	if err == nil || !operator.IsPermanent(err) || !strings.Contains(err.Error(), "is missing") {
		t.Errorf("a checkpoint without its chunks: %v", err)
	}
}

// Linear regression has a known optimum. The label is 100·(3a - 2b + 5) plus independent noise. The expected RMSE is
// that of scikit-learn 1.9.1's LinearRegression on the same training and test sets.
func TestLinearRegressionFindsLeastSquares(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	var text strings.Builder
	text.WriteString("a,b,price\n")
	for i := range 400 {
		a, b, rest := i*7%40, i*i%23, i*13%11-5
		fmt.Fprintf(&text, "%d,%d,%d\n", a, b, 100*(3*a-2*b+5+rest))
	}
	path := filepath.Join(t.TempDir(), "prices.csv")
	if err := os.WriteFile(path, []byte(text.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	split, err := operator.Split(t.Context(), newStep(t, store, workflow.SplitConfig{Data: path, Label: "price", Predict: "number", Holdout: 0.25}))
	if err != nil {
		t.Fatal(err)
	}
	train, test := split["train"].(dataloader.Dataset), split["test"].(dataloader.Dataset)
	m, params := fit(t, model.Spec{}, train, 40, 0.05, 0.5)
	trained := model.Trained{Checkpoint: commitModel(t, store, m, params), Digest: m.Digest(params), Schema: train.Schema}
	scores, err := operator.Evaluate(t.Context(), newStep(t, store, workflow.EvaluateConfig{Data: test, Model: trained}))
	if err != nil {
		t.Fatal(err)
	}
	// Mini-batch SGD ends near the optimum, not at it.
	const want = 306.601
	if rmse := scores["rmse"].(float64); math.Abs(rmse-want) > 0.02*want {
		t.Errorf("scores %v, want an RMSE of %v", scores, want)
	}
}

// Statistics, record order, initialization, gradients and updates must all be independent of the CPU's instruction set.
func TestAllKernelClassesTrainSameModel(t *testing.T) {
	best := kernel.ISA()
	defer func() {
		if err := kernel.SetISA(best); err != nil {
			t.Error(err)
		}
	}()
	split, err := operator.Split(t.Context(), newStep(t, nil, workflow.SplitConfig{Data: digits, Label: "label", Holdout: 0.2}))
	if err != nil {
		t.Fatal(err)
	}
	spec := model.Spec{Layers: []model.Layer{{Type: "dense", Units: 19, Activation: "tanh"}, {Type: "dense", Units: 13}}}
	// The digest for numerics class f32-fma-v1. Pinning it also detects effects of GOAMD64, GODEBUG or the
	// architecture.
	const want = "52535ea2daefaf88e329b6b73ba4a2d0088b031bd4847a1c28f4ef43cdca344f"
	for _, class := range []string{"portable", "avx2", "avx512", "neon"} {
		if err := kernel.SetISA(class); err != nil {
			t.Logf("not compared: %v", err)
			continue
		}
		m, params := fit(t, spec, split["train"].(dataloader.Dataset), 1, 0.05, 0.9)
		if got := m.Digest(params); got != want {
			t.Errorf("%s: digest %s, want %s", class, got, want)
		}
	}
}

func TestSplitReadsSubmittedFiles(t *testing.T) {
	dir := t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }
	for _, name := range []string{"a.csv", "b.csv", "later.csv"} {
		if err := os.WriteFile(path(name), []byte("x,y\n1,a\n2,b\n3,a\n4,b\n5,a\n6,b\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	config := workflow.SplitConfig{Data: path("*.csv"), Label: "y", Holdout: 0.5}
	outputs, err := operator.Split(t.Context(), newStep(t, nil, config))
	if err != nil || outputs["records"] != 18 {
		t.Errorf("no recorded files: %v records, error %v", outputs["records"], err)
	}
	recorded := []*weirv1.InputFile{{Path: path("a.csv")}, {Path: path("b.csv")}, {Path: "/elsewhere.csv"}}
	outputs, err = operator.Split(t.Context(), newStep(t, nil, config, recorded...))
	if err != nil || outputs["records"] != 12 {
		t.Errorf("a file added after submission was read: got %v records, error %v", outputs["records"], err)
	}
	recorded[0].Sha256 = strings.Repeat("0", 64)
	_, err = operator.Split(t.Context(), newStep(t, nil, config, recorded...))
	if err == nil || !operator.IsPermanent(err) || !strings.Contains(err.Error(), "a.csv changed during the run") {
		t.Errorf("changed file: %v", err)
	}
	config.Data = path("missing.csv")
	if _, err = operator.Split(t.Context(), newStep(t, nil, config)); err == nil || !operator.IsPermanent(err) {
		t.Errorf("missing file: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	config.Data = path("a.csv")
	if _, err = operator.Split(ctx, newStep(t, nil, config)); !errors.Is(err, context.Canceled) || operator.IsPermanent(err) {
		t.Errorf("cancelled: %v", err)
	}
}

// The slices use columns that are not inputs of the model.
func TestSlicesAddUpToTheWhole(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	var text strings.Builder
	text.WriteString("x,city,day,tags,y\n")
	for i := range 3000 {
		// y equals x, which the model predicts, except in Rome, where it is independent.
		x, city := i%2, []string{"Bern", "Rome", ""}[i/2%3]
		y := x
		if city == "Rome" {
			y = i / 6 % 2
		}
		fmt.Fprintf(&text, "%d,%s,2001-01-%02d,%s,%d\n", x, city, 1+i%28, []string{"", "a", "b|a", "c|c"}[i/4%4], y)
	}
	path := filepath.Join(t.TempDir(), "data.csv")
	if err := os.WriteFile(path, []byte(text.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	_, test, err := dataloader.Describe(t.Context(), source.Open, dataloader.Description{
		Files: []dataloader.File{{Path: path}}, Label: "y", Ignore: []string{"city", "day", "tags"}, Normalize: "none", Holdout: 0.5, Seed: 1,
	})
	if err != nil {
		t.Fatal(err)
	}
	m, err := model.New(model.Spec{}, test.Schema)
	if err != nil {
		t.Fatal(err)
	}
	params := []float32{1, 0, 0, 2}
	trained := model.Trained{Checkpoint: commitModel(t, store, m, params), Digest: m.Digest(params), Schema: test.Schema}
	scores, err := operator.Evaluate(t.Context(), newStep(t, store, workflow.EvaluateConfig{
		Data: test, Model: trained, Slices: []string{"city", "weekday(day)", "each(tags)"},
	}))
	if err != nil {
		t.Fatal(err)
	}
	records := make(map[string]int)
	for _, part := range scores["slices"].([]map[string]any) {
		slice, value := part["slice"].(string), part["value"].(string)
		records[slice] += part["records"].(int)
		records[slice+"="+value] = part["records"].(int)
		if accuracy := part["accuracy"].(float64); slice == "city" && (accuracy == 1) != (value != "Rome") {
			t.Errorf("accuracy %v in %s", accuracy, value)
		}
	}
	all := scores["records"].(int)
	if records["city"] != all || records["weekday(day)"] != all || records["weekday(day)=Sunday"] == 0 || records["city=(missing)"] == 0 {
		t.Errorf("got %d records in total, but %v by slice", all, records)
	}
	if records["each(tags)=a"] <= records["each(tags)=b"] || records["each(tags)=b"] == 0 || records["each(tags)"] >= 2*all {
		t.Errorf("lists: %v", records)
	}
}
