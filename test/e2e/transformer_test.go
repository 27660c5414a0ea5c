package e2e

import (
	_ "embed"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

//go:embed testdata/programs/compare_sessions.py
var compareSessionsScript string

// A transformer learns from the order of items, is served without Python, and loads back into PyTorch with the same
// predictions.
func TestPythonTransformerReadsSessions(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	interpreter := python.With(t, "torch")
	c, example := newPythonCluster(t, interpreter), filepath.Join("..", "..", "examples", "sessions")
	var accuracy float64
	c.mustSucceed(t, filepath.Join(example, "sessions.yaml"), "-p", "sessions=10000").step(t, "compare").output(t, "score", &accuracy)
	if accuracy < 0.75 {
		t.Errorf("accuracy = %v, want at least 0.75 (the optimum is 0.8)", accuracy)
	}
	if r := c.weir(t, "predict", "sessions", "phone3|book1|phone7|lamp2"); !strings.Contains(r.stdout, "case7") {
		t.Errorf("unexpected prediction: %+v", r)
	}
	files := filepath.Join(t.TempDir(), "sessions")
	if r := c.weir(t, "model", "pull", "sessions", files); r.code != 0 {
		t.Fatalf("weir model pull: %+v", r)
	}
	got := c.runPython(t, interpreter, example, "-c", compareSessionsScript, files)
	if got != "['case7', 'case4'] True\n" {
		t.Errorf("served labels and their agreement with PyTorch: %s", got)
	}
}
