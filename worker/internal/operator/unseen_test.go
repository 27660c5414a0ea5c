package operator_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/private"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/worker/internal/seen"
	"github.com/weir-ml/weir/workflow"
)

// Release 1.3 held out other records of the same files, and stored only the fingerprints of those that downsampling kept.
func TestWarmStartOfAnEarlierReleaseIsScoredOnNewFiles(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	dir, r := t.TempDir(), rand.New(rand.NewPCG(1, 1))
	addDay := func(day int) {
		content := []byte("x,y,click\n")
		for range 2000 {
			content = fmt.Appendf(content, "%f,%f,%d\n", r.NormFloat64(), r.NormFloat64(), r.IntN(5)/4)
		}
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("%d.csv", day)), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	stepOf := func(e edition.Edition, config any) operator.Step {
		step := newStep(t, store, config)
		step.Spec.Edition = uint32(e)
		return step
	}
	split := func(e edition.Edition) (train, test dataloader.Dataset) {
		config := workflow.SplitConfig{Data: dir, Label: "click", Classes: []string{"0", "1"}, Holdout: 0.2, Downsample: map[string]float64{"0": 0.1}}
		outputs, err := operator.Split(t.Context(), stepOf(e, config))
		if err != nil {
			t.Fatal(err)
		}
		return outputs["train"].(dataloader.Dataset), outputs["test"].(dataloader.Dataset)
	}
	addDay(1)
	addDay(2)
	earlier, _ := split(edition.SamplingByFile - 1)
	var sampled seen.Builder
	if err := earlier.Fingerprints(t.Context(), openFile, nil, sampled.Add); err != nil {
		t.Fatal(err)
	}
	base := &model.Trained{Prefix: "models/clicks/1"}
	stored := seen.File{Columns: earlier.FingerprintColumns(), Set: sampled.Set()}
	if err := store.Put(t.Context(), base.Prefix+private.Fingerprints, stored.Marshal()); err != nil {
		t.Fatal(err)
	}

	addDay(3)
	train, test := split(edition.Newest)
	train = train.Without([]int{2000, 2000, 0})
	m, params := fit(t, model.Spec{}, train, 1, 0.01, 0)
	trained := model.Trained{
		Checkpoint: commitModel(t, store, m, params), Digest: m.Digest(params), Schema: train.Schema, TrainingData: operator.TrainingData(train), Base: base,
	}
	outputs, err := operator.Evaluate(t.Context(), stepOf(edition.Newest, workflow.EvaluateConfig{Data: test, Model: trained}))
	if want := test.Without([]int{2000, 2000, 0}).Records; err != nil || outputs["records"] != want {
		t.Errorf("%v records are scored, want the %d of the new file: %v", outputs["records"], want, err)
	}
}
