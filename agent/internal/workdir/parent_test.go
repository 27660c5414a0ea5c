package workdir

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
)

func TestFilesBesideTheWorkDirectoryAreKept(t *testing.T) {
	m, w := newManager(t), new(Dir)
	spec := commandSpec(t, map[string]any{"command": []string{"fit"}, "files": map[string]string{"files": ".", "model": "../results/model.json"}})
	spec.Edition = uint32(edition.Newest)
	spec, err := m.Prepare(t.Context(), spec, w)
	defer w.Remove()
	if err != nil {
		t.Fatal(err)
	}
	writeInput(t, filepath.Join(w.Path, "mlflow.pem"), "of the agent")
	w.RecordOwnEntries()
	writeInput(t, filepath.Join(w.Path, "ticket"), "of the agent")
	writeInput(t, w.OutputsPath(), "{}")
	writeInput(t, filepath.Join(w.Cwd, "../results/model.json"), "{}")
	outputs, _, err := m.CollectRank(t.Context(), spec, w)
	if err != nil || outputs["model"] == "" || !strings.Contains(outputs["notes"], "stored as _parent/results") {
		t.Fatalf("got %v, %v", outputs, err)
	}
	if kept, err := os.ReadDir(filepath.Join(w.Cwd, parentFiles)); err != nil || len(kept) != 1 || kept[0].Name() != "results" {
		t.Errorf("kept %v, %v; want only results", kept, err)
	}
}
