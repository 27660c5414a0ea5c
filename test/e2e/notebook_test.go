package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/test/python"
)

// The examples in docs/guides/python.md run unmodified in a real notebook.
func TestPythonGuideRunsInANotebook(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "torch", "pandas", "nbclient", "ipykernel", "onnx")
	followPythonGuide(t, interpreter, newPythonCluster(t, interpreter))
}

func followPythonGuide(t *testing.T, interpreter string, c *cluster) {
	root := absPath(t, "..", "..")
	program := exec.CommandContext(t.Context(), interpreter, filepath.Join(root, "test", "e2e", "testdata", "notebook.py"), filepath.Join(root, "docs", "guides", "python.md"))
	program.Dir = t.TempDir()
	program.Env = append(c.environment, "TMPDIR="+t.TempDir(), "PYTHONPATH="+filepath.Join(root, "python"), "PYTHONDONTWRITEBYTECODE=1", "IPYTHONDIR="+t.TempDir())
	var stderr strings.Builder
	program.Stderr = &stderr
	if out, err := program.Output(); err != nil || string(out) != "True\n" {
		t.Errorf("%v\n%s%s", err, out, &stderr)
	}
}

// The other guides have examples that run as scripts, among them a fork, an approval and a search.
func TestPythonExamplesOfTheGuidesRun(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "pandas")
	newPythonCluster(t, interpreter).runPython(t, interpreter, t.TempDir(), absPath(t, "testdata", "guides.py"))
}

// The client alone works without a clone of the project, whether it is installed from source or from a git URL. The test
// runs the example in its README on an existing cluster.
func TestPythonPackageIsInstalled(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "setuptools", "pip")
	c := pooledCluster(t)
	root := absPath(t, "..", "..")
	example := edit.First(readmeExample(t), "weir.dev()", "")
	for name, source := range map[string]string{"a wheel": filepath.Join(root, "python"), "git": "git+file://" + root + "#subdirectory=python"} {
		dir := t.TempDir()
		for _, arguments := range [][]string{
			{"-m", "pip", "install", "--quiet", "--no-index", "--no-build-isolation", "--no-deps", "--target", filepath.Join(dir, "installed"), source},
			{"-c", `print("rooms,area,price"); [print(f"{i % 5},{i % 37},{i % 5 * 20 + i % 37 * 3}") for i in range(300)]`},
			{"-c", example},
		} {
			program := exec.CommandContext(t.Context(), interpreter, arguments...)
			program.Dir = dir
			program.Env = append(c.environment, "TMPDIR="+t.TempDir(), "PYTHONPATH="+filepath.Join(dir, "installed"), "WEIR_BINARY=none")
			var stderr strings.Builder
			program.Stderr = &stderr
			out, err := program.Output()
			if err != nil {
				t.Fatalf("%s: %q: %v\n%s%s", name, arguments[:2], err, out, &stderr)
			}
			if strings.HasPrefix(string(out), "rooms") {
				if err := os.WriteFile(filepath.Join(dir, "flats.csv"), out, 0o600); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
}
