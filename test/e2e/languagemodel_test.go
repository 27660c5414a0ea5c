package e2e

import (
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

// TestPythonLanguageModelMatchesPyTorch covers unequal token counts, accumulation and parameters without weight decay.
func TestPythonLanguageModelMatchesPyTorch(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "torch")
	newPythonCluster(t, interpreter).runPython(t, interpreter, t.TempDir(), absPath(t, "testdata", "languagemodel.py"))
}

func TestPythonLanguageModelExampleEndsInAHuggingFaceDirectory(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	interpreter := python.With(t, "torch", "transformers", "peft", "pandas")
	spec := withNodePackages(t, absPath(t, "..", "..", "examples", "finetune-lm"))
	newPythonCluster(t, interpreter).runPython(t, interpreter, t.TempDir(), absPath(t, "testdata", "huggingface.py"), spec, "orders",
		`{"train.optimizer.learning_rate": 0.02}`)
}

func TestPythonChatExampleMatchesTransformers(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	interpreter := python.With(t, "torch", "transformers", "peft")
	newPythonCluster(t, interpreter).runPython(t, interpreter, t.TempDir(), absPath(t, "testdata", "chat.py"), "example")
}

// TestPythonChatGuideMatchesTransformers runs the code of the guide, which downloads SmolLM2-135M-Instruct.
func TestPythonChatGuideMatchesTransformers(t *testing.T) {
	soak.Only(t)
	interpreter := python.With(t, "torch", "transformers")
	c := newCluster(t, hubEnvironment(t, interpreter)...)
	c.environment = append(c.environment, "TMPDIR="+t.TempDir())
	t.Log(c.runPython(t, interpreter, t.TempDir(), absPath(t, "testdata", "chat.py"), "guide"))
}

func TestPythonNestedValuesReachPrepare(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "torch", "pyarrow", "pandas", "polars")
	newPythonCluster(t, interpreter).runPython(t, interpreter, t.TempDir(), absPath(t, "testdata", "nestedvalues.py"))
}
