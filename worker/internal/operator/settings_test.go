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

// An imported model has no weights that operators could read, so they reject it and suggest alternatives.
func TestOperatorsRejectImportedModels(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	forest := model.Exported{Name: "forest", Prefix: "models/forest/1", Digest: "1", Runtime: foreign.ONNX}
	for operator, setting := range map[string]string{"predict": "model", "evaluate": "model", "compare": "against", "train": "from"} {
		config, err := json.Marshal(map[string]any{"data": "table.csv", setting: forest})
		if err != nil {
			t.Fatal(err)
		}
		_, err = resolveSettings(t.Context(), Step{Spec: &weirv1.TaskSpec{Operator: operator, Config: string(config)}, Store: store})
		want := setting + ": forest is an imported model, but " + operator + " accepts only models trained by Weir"
		if !IsPermanent(err) || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: %v", operator, err)
		}
	}
}
