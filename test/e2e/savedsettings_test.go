package e2e

import (
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

// checkSavedModels runs python/testdata/savedgen with some arguments on a new cluster.
func checkSavedModels(t *testing.T, arguments ...string) {
	t.Helper()
	interpreter := python.With(t, "transformers", "sentence_transformers", "lightning", "PIL")
	c := newCluster(t, hubEnvironment(t, interpreter)...)
	t.Log(c.runPython(t, interpreter, absPath(t, "..", "..", "python", "testdata"), append([]string{"-m", "savedgen"}, arguments...)...))
}

func TestPythonGeneratedSavedClassifiers(t *testing.T) {
	soak.Only(t)
	checkSavedModels(t, "classifier", "image")
}

func TestPythonGeneratedSavedEncoders(t *testing.T) {
	checkSavedModels(t, soak.Size([]string{"sentence", "--first=1"}, []string{"sentence", "encoder"})...)
}

func TestPythonGeneratedSavedCheckpoints(t *testing.T) {
	checkSavedModels(t, soak.Size([]string{"lightning", "--first=1"}, []string{"lightning"})...)
}
