package e2e

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/internal/text/glob"
	"github.com/weir-ml/weir/test/portable"
	"github.com/weir-ml/weir/test/python"
	"github.com/weir-ml/weir/test/tutorial"
)

func TestCSVTutorial(t *testing.T) {
	t.Parallel()
	followTutorial(t, "tutorial-csv.md", newPythonCluster(t, "python3"))
}

func TestPythonTutorial(t *testing.T) {
	t.Parallel()
	followTutorial(t, "tutorial-pytorch.md", newPythonCluster(t, python.With(t, "torch")))
}

func TestPythonScriptTutorial(t *testing.T) {
	t.Parallel()
	path := "PATH=" + filepath.Dir(python.With(t, "torch")) + string(os.PathListSeparator) + os.Getenv("PATH")
	followTutorial(t, "tutorial-script.md", newCluster(t, path, "PYTHONDONTWRITEBYTECODE=1"))
}

// The tutorials and a custom loop work with the code for macOS, without /proc, in a directory too long for a socket.
func TestPythonTutorialsOnPortablePaths(t *testing.T) {
	soak.Only(t)
	interpreter := python.With(t, "torch")
	binary := portable.Build(t, "build", "./cmd/weir")
	directory := filepath.Join(t.TempDir(), strings.Repeat("long", 30))
	c := startCluster(t, binary, directory, "WEIR_PYTHON="+interpreter, "PYTHONDONTWRITEBYTECODE=1")
	defer c.close(t)
	followTutorial(t, "tutorial-csv.md", c)
	followTutorial(t, "tutorial-pytorch.md", c)
	c.mustSucceed(t, absPath(t, "..", "..", "examples", "loop", "loop.yaml"))

	hasSocket := false
	_ = filepath.WalkDir(directory, func(_ string, entry fs.DirEntry, err error) error { // Files of tasks may vanish.
		hasSocket = hasSocket || (err == nil && entry.Name() == "gateway.sock")
		return nil
	})
	if !hasSocket {
		t.Error("the gateway has no socket")
	}
	// The killed worker has left its copy of the Python package, which a later worker would delete after a minute.
	for _, dir := range glob.In(c.tempDir(), "weir-package-*") {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	}
}

// followTutorial runs the scripts of a page in docs/start and checks their output. It deviates from the page in one
// respect: the cluster uses free ports, so requests for port 8000 are sent to the gateway's actual port.
func followTutorial(t *testing.T, name string, c *cluster) {
	page, err := os.ReadFile(filepath.Join("..", "..", "docs", "start", name))
	if err != nil {
		t.Fatal(err)
	}
	steps, err := tutorial.Parse(string(page))
	if err != nil {
		t.Fatal(err)
	}
	if steps[0].Text != "weir dev\n" {
		t.Fatalf("the tutorial begins with %q, want weir dev", steps[0].Text)
	}
	clone, bin := t.TempDir(), t.TempDir()
	for _, example := range []string{"examples/tips", "examples/digits"} {
		if err := os.CopyFS(filepath.Join(clone, example), os.DirFS(filepath.Join("..", "..", example))); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink(c.binary, filepath.Join(bin, "weir")); err != nil {
		t.Fatal(err)
	}
	environment := append(c.environment, "PATH="+bin+string(os.PathListSeparator)+os.Getenv("PATH"))

	const gateway = "http://127.0.0.1:8000"
	dir := clone
	for _, step := range steps[1:] {
		if step.File != "" {
			if err := os.WriteFile(filepath.Join(dir, step.File), []byte(step.Text), 0o644); err != nil {
				t.Fatal(err)
			}
			continue
		}
		script := step.Text
		if strings.Contains(script, gateway) {
			if _, err := exec.LookPath("curl"); err != nil {
				t.Skip("SKIPPED: the rest of the tutorial needs curl")
			}
			actual := regexp.MustCompile(`http://127\.0\.0\.1:\d+`).FindString(c.weir(t, "deployment", "ls").stdout)
			script = strings.ReplaceAll(script, gateway, actual)
		}
		r := run(t, "sh", environment, "-ec", "exec 2>&1; cd \"$0\"\n"+script, dir)
		if err := step.Check(r.stdout); err != nil || r.code != 0 {
			t.Fatalf("%sexit code %d, %v\n%s", script, r.code, err, r.stdout)
		}
		dir = filepath.Join(dir, step.Enters())
	}
}
