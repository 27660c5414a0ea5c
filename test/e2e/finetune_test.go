package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

// TestPythonExamplesFineTune runs each example twice, the second time with a worker and a server killed. It downloads
// the pretrained models.
func TestPythonExamplesFineTune(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	interpreter := python.With(t, "torch", "transformers", "peft", "PIL")
	environment := hubEnvironment(t, interpreter)
	for name, example := range map[string]struct{ deployment, column string }{"text": {"tickets", "message"}, "images": {"shapes", "image"}} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, environment...)
			c.environment = append(c.environment, "TMPDIR="+t.TempDir())
			code := absPath(t, "..", "..", "examples", "finetune-"+name)
			records, want := []string{"Hello, my parcel never came.", "You billed me twice"}, []string{"delivery", "billing"}
			if name == "images" {
				images := t.TempDir()
				c.runPython(t, interpreter, code, "shapes.py", "4", images)
				records, _ = filepath.Glob(filepath.Join(images, "*", "*.jpg"))
				want = nil
				for _, path := range records {
					want = append(want, filepath.Base(filepath.Dir(path)))
				}
			}
			var models []string
			spec := withNodePackages(t, code)
			for i, faults := range [][]string{nil, {"--fault", "train/worker/0@7", "--fault", "train/ps/0@15"}} {
				// The first run may download the pretrained model.
				submitted := runWithin(t, 2*hang.Timeout, c.binary, c.environment, append([]string{"submit", spec, "--fresh", "--watch", "-o", "json"}, faults...)...)
				var r runRecord
				if err := json.Unmarshal([]byte(submitted.stdout), &r); err != nil || submitted.code != 0 {
					t.Fatalf("weir submit: %v\n%s%s", err, submitted.stderr, c.weir(t, "run", "show").stdout)
				}
				restarts := 0
				for _, task := range r.step(t, "train").Tasks {
					restarts += task.Incarnation - 1
				}
				if restarts < len(faults)/2 {
					t.Errorf("%d tasks were restarted after the faults %q", restarts, faults)
				}
				models = append(models, filepath.Join(t.TempDir(), "model"))
				if r := c.weir(t, "model", "pull", example.deployment, models[i]); r.code != 0 {
					t.Fatalf("weir model pull: %+v", r)
				}
			}
			arguments := slices.Concat([]string{absPath(t, "testdata", "finetuned.py"), example.deployment, example.column}, models, records)
			if got := strings.Fields(c.runPython(t, interpreter, code, arguments...)); !slices.Equal(got, want) {
				t.Errorf("labels %q, want %q", got, want)
			}
			if r := c.weir(t, "predict", example.deployment, records[0]); r.code != 0 || !strings.Contains(r.stdout, want[0]) {
				t.Errorf("weir predict: %+v, want %s", r, want[0])
			}
		})
	}
}

// withNodePackages copies an example without its requirements, which would install several gigabytes, and returns the
// path of its workflow.
func withNodePackages(t *testing.T, example string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(example)); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, filepath.Base(example)+".yaml")
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	lines := slices.DeleteFunc(strings.Split(string(content), "\n"), func(line string) bool { return strings.Contains(line, "requirements.txt") })
	if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// hubEnvironment returns the environment of a cluster that downloads models from the Hugging Face Hub.
func hubEnvironment(t *testing.T, interpreter string) []string {
	t.Helper()
	home, err := os.UserHomeDir()
	if err != nil {
		t.Fatal(err)
	}
	environment := []string{"WEIR_PYTHON=" + interpreter, "PYTHONDONTWRITEBYTECODE=1", "HF_HOME=" + filepath.Join(home, ".cache", "huggingface")}
	for _, variable := range os.Environ() {
		if strings.HasPrefix(variable, "HF_") || strings.HasPrefix(variable, "SSL_CERT_") {
			environment = append(environment, variable)
		}
	}
	return append(environment, "PATH="+filepath.Dir(interpreter)+":"+os.Getenv("PATH"))
}
