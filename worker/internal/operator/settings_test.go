package operator

import (
	"encoding/json"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
)

// An imported model has no weights that a warm start could read, so a training job rejects it.
func TestWarmStartRejectsImportedModels(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	forest := model.Exported{Name: "forest", Prefix: "models/forest/1", Digest: "1", Runtime: foreign.ONNX}
	config, err := json.Marshal(map[string]any{"data": "table.csv", "from": forest})
	if err != nil {
		t.Fatal(err)
	}
	_, err = resolveSettings(t.Context(), Step{Spec: &weirv1.TaskSpec{Operator: "train", Config: string(config)}, Store: store})
	if !IsPermanent(err) || !strings.HasPrefix(err.Error(), "from: forest is an imported model, but train accepts only models trained by Weir") {
		t.Error(err)
	}
}
