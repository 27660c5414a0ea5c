package e2e

import (
	"testing"

	"github.com/weir-ml/weir/test/python"
)

// TestPythonLanguageModelMatchesPyTorch covers unequal token counts, accumulation and parameters without weight decay.
func TestPythonLanguageModelMatchesPyTorch(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "torch")
	newPythonCluster(t, interpreter).runPython(t, interpreter, t.TempDir(), absPath(t, "testdata", "languagemodel.py"))
}

func TestPythonLanguageModelExampleEndsInAHuggingFaceDirectory(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "torch", "transformers", "peft", "pandas")
	spec := withNodePackages(t, absPath(t, "..", "..", "examples", "finetune-lm"))
	newPythonCluster(t, interpreter).runPython(t, interpreter, t.TempDir(), absPath(t, "testdata", "huggingface.py"), spec, "orders",
		`{"train.optimizer.learning_rate": 0.02}`)
}
