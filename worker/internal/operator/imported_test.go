package operator_test

import (
	"encoding/json"
	"log/slog"
	"os"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/worker/internal/operator"
)

// A model file from a command step is registered. One that cannot be served fails the step permanently.
func TestExportRegistersModelFileFromCommand(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	export := func(path string) (map[string]any, error) {
		file, err := cas.New(store).PutFile(t.Context(), path)
		if err != nil {
			t.Fatal(err)
		}
		config, err := json.Marshal(map[string]string{"model": source.PathOf(file), "name": "own"})
		if err != nil {
			t.Fatal(err)
		}
		step := operator.Step{Spec: &weirv1.TaskSpec{Operator: "export", Config: string(config)}, Store: store, Logger: slog.New(slog.DiscardHandler)}
		return operator.Export(t.Context(), step)
	}
	outputs, err := export("../../../model/onnx/testdata/scikit-forest.onnx")
	if err != nil {
		t.Fatal(err)
	}
	exported := outputs["model"].(model.Exported)
	if exported.Name != "own" || exported.Runtime != foreign.ONNX {
		t.Errorf("registered as %+v", exported)
	}
	if d, err := foreign.Read(t.Context(), store, exported.Prefix); err != nil || len(d.Signature.Classes) != 2 {
		t.Errorf("described as %+v, %v", d, err)
	}
	pickle := t.TempDir() + "/last.pt"
	if err := os.WriteFile(pickle, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := export(pickle); !operator.IsPermanent(err) || !strings.Contains(err.Error(), "export the model to ONNX") {
		t.Errorf("a pickle: %v", err)
	}
}
