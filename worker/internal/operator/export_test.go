package operator_test

import (
	"encoding/json"
	"log/slog"
	"path"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

// trainedModel writes a checkpoint of a small model in two partitions.
func trainedModel(t *testing.T, store blob.Store) model.Trained {
	t.Helper()
	result := model.Trained{Version: 9, Schema: model.Schema{
		Features: []model.Feature{{Name: "width", Scale: 1}}, Label: "shape", Classes: []string{"flat", "tall"},
	}}
	m, err := model.New(result.Spec, result.Schema)
	if err != nil {
		t.Fatal(err)
	}
	parameters := make([]float32, m.NumParameters())
	m.Initialize(parameters, 0, 1)
	result.Digest = m.Digest(parameters)
	manifest := checkpoint.Manifest{Training: "r/train", Version: 9, ModelDigest: result.Digest, Created: time.Unix(0, 0)}
	for p, bounds := range [][2]int{{0, 3}, {3, len(parameters)}} {
		part, err := checkpoint.WritePart(t.Context(), store, checkpoint.State{
			Training: "r/train", Version: 9, Partition: uint32(p), First: bounds[0], Slots: [][]float32{parameters[bounds[0]:bounds[1]]},
		}, "")
		if err != nil {
			t.Fatal(err)
		}
		manifest.Parts = append(manifest.Parts, part)
	}
	if result.Checkpoint, err = checkpoint.Commit(t.Context(), store, manifest); err != nil {
		t.Fatal(err)
	}
	return result
}

func export(t *testing.T, store blob.Store, m model.Trained, name string) (model.Exported, error) {
	t.Helper()
	config, err := json.Marshal(workflow.ExportConfig{Model: m, Name: name})
	if err != nil {
		t.Fatal(err)
	}
	outputs, err := operator.Export(t.Context(), operator.Step{
		Spec: &weirv1.TaskSpec{Config: string(config)}, Store: store, Logger: slog.New(slog.DiscardHandler),
	})
	exported, _ := outputs["model"].(model.Exported)
	return exported, err
}

func TestExportWritesLoadableBundle(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	source := trainedModel(t, store)
	// A retry, and an export of the same model from another run, both find the first export's files.
	for _, version := range []uint64{9, 9, 10} {
		source.Version = version
		exported, err := export(t, store, source, "shapes")
		if err != nil {
			t.Fatal(err)
		}
		want := model.Exported{Name: "shapes", Prefix: "models/shapes/" + source.Digest[:16], Digest: source.Digest, Source: source.Checkpoint}
		if exported != want {
			t.Errorf("output is %+v, want %+v", exported, want)
		}
		description, err := store.Get(t.Context(), exported.Prefix+"/"+model.DescriptionFile, model.MaxDescriptionBytes)
		if err != nil {
			t.Fatal(err)
		}
		weights, err := store.Get(t.Context(), exported.Prefix+"/"+model.WeightsFile, model.MaxWeightsBytes)
		if err != nil {
			t.Fatal(err)
		}
		bundle, _, err := model.UnmarshalBundle(description, weights)
		if err != nil {
			t.Fatal(err)
		}
		if bundle.Digest != source.Digest || bundle.TrainingVersion != 9 {
			t.Errorf("the bundle holds %s of version %d", bundle.Digest, bundle.TrainingVersion)
		}
	}
}

// Exporting the same model again repairs a truncated file of the first export.
func TestExportRepairsDamagedFiles(t *testing.T) {
	for _, file := range []string{model.WeightsFile, model.DescriptionFile} {
		store, err := blob.Open(t.Context(), "mem://")
		if err != nil {
			t.Fatal(err)
		}
		source := trainedModel(t, store)
		first, err := export(t, store, source, "shapes")
		if err != nil {
			t.Fatal(err)
		}
		content, err := store.Get(t.Context(), path.Join(first.Prefix, file), model.MaxWeightsBytes)
		if err != nil {
			t.Fatal(err)
		}
		if err := store.Put(t.Context(), path.Join(first.Prefix, file), content[:len(content)/2]); err != nil {
			t.Fatal(err)
		}
		second, err := export(t, store, source, "shapes")
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		description, err := store.Get(t.Context(), path.Join(second.Prefix, model.DescriptionFile), model.MaxDescriptionBytes)
		if err != nil {
			t.Fatal(err)
		}
		weights, err := store.Get(t.Context(), path.Join(second.Prefix, model.WeightsFile), model.MaxWeightsBytes)
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := model.UnmarshalBundle(description, weights); err != nil {
			t.Errorf("after truncating %s: %v", file, err)
		}
	}
}

func TestExportRejectsInvalidInput(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	valid := trainedModel(t, store)
	otherDigest := valid
	otherDigest.Digest = strings.Repeat("0", 64)
	for _, c := range []struct {
		name, modelName, want string
		model                 model.Trained
	}{
		{"a path as name", "a/b", "is not a valid model name", valid},
		{"the parent directory as name", "..", "is not a valid model name", valid},
		{"parameters that do not match the digest", "shapes", "digest", otherDigest},
	} {
		if _, err := export(t, store, c.model, c.modelName); err == nil || !strings.Contains(err.Error(), c.want) || !operator.IsPermanent(err) {
			t.Errorf("%s: got %v, want a permanent error with %q", c.name, err, c.want)
		}
	}
}

// Models with equal parameters but different column or class names are different models.
func TestExportKeepsModelsWithEqualParametersApart(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	first := trainedModel(t, store)
	second := first
	second.Schema.Classes = []string{"tall", "flat"}
	dirs := make(map[string]string)
	for _, m := range []model.Trained{first, second, first, second} {
		outputs, err := export(t, store, m, "shapes")
		if err != nil {
			t.Fatal(err)
		}
		prefix := outputs.Prefix
		class := m.Schema.Classes[0]
		if previous := dirs[class]; previous != "" && previous != prefix {
			t.Errorf("%s was exported to %s, and then to %s", class, previous, prefix)
		}
		dirs[class] = prefix
		content, err := store.Get(t.Context(), path.Join(prefix, model.DescriptionFile), model.MaxDescriptionBytes)
		if err != nil || !strings.Contains(string(content), "\"classes\": [\n      \""+class) {
			t.Errorf("%s has %s, %v", prefix, content, err)
		}
	}
	if dirs["tall"] == dirs["flat"] {
		t.Errorf("both models were exported to %s", dirs["tall"])
	}
}
