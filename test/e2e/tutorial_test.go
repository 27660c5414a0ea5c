package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-ml/weir/test/python"
	"github.com/weir-ml/weir/test/tutorial"
)

func TestCSVTutorial(t *testing.T) {
	t.Parallel()
	followTutorial(t, "tutorial-csv.md", "python3")
}

func TestPythonTutorial(t *testing.T) {
	t.Parallel()
	followTutorial(t, "tutorial-pytorch.md", python.With(t, "torch"))
}

// followTutorial runs the scripts of a page in docs/start and checks their output. It deviates from the page in one
// respect: the cluster uses free ports, so requests for port 8000 are sent to the gateway's actual port.
func followTutorial(t *testing.T, name, interpreter string) {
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
	c, clone, bin := newPythonCluster(t, interpreter), t.TempDir(), t.TempDir()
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
	for _, step := range steps[1:] {
		if step.File != "" {
			if err := os.WriteFile(filepath.Join(clone, step.File), []byte(step.Text), 0o644); err != nil {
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
		r := run(t, "sh", environment, "-ec", "exec 2>&1; cd \"$0\"\n"+script, clone)
		if err := step.Check(r.stdout); err != nil || r.code != 0 {
			t.Fatalf("%sexit code %d, %v\n%s", script, r.code, err, r.stdout)
		}
	}
}
