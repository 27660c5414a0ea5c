package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

// TestPythonLargeModelsNeedNoResources trains, evaluates, serves and pulls models of a realistic size with the default
// memory. It downloads two of them from Hugging Face.
func TestPythonLargeModelsNeedNoResources(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	interpreter, code := python.With(t, "torch", "transformers", "peft"), absPath(t, "testdata", "frozen")
	table := "x0,x1,x2,x3,x4,x5,x6,x7,x8,x9,x10,x11,label\n"
	for row := range 100 {
		for column := range 12 {
			table += fmt.Sprint((row*row+7*column*row+column)%30, ",")
		}
		table += []string{"a\n", "b\n", "c\n"}[row%3]
	}
	data := filepath.Join(t.TempDir(), "data.csv")
	if err := os.WriteFile(data, []byte(table), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		class, pretrained string
		frozen            bool
	}{{"Wide", "", true}, {"LoRA", "sentence-transformers/all-MiniLM-L6-v2", true}, {"ResNet", "microsoft/resnet-18", false}} {
		t.Run(test.class, func(t *testing.T) {
			c := newPythonCluster(t, interpreter)
			r := c.mustSucceed(t, filepath.Join(code, "frozen.yaml"), "-p", "data="+data, "-p", "class="+test.class, "-p", "pretrained="+download(t, interpreter, test.pretrained))
			t.Log(c.weir(t, "run", "show").stdout)
			peak := c.serverPeakBytes(t, r.Number)
			t.Logf("the server used %d MiB", peak>>20)
			if test.frozen && (peak == 0 || peak > 100<<20) {
				t.Error("want at most 100 MiB")
			}
			pulled := filepath.Join(t.TempDir(), "model")
			if got := c.weir(t, "model", "pull", "frozen", pulled); got.code != 0 {
				t.Fatal(got.stderr)
			}
			c.runPython(t, interpreter, code, "compare.py", test.class, pulled)
		})
	}
}

// download returns the directory of a model in the user's Hugging Face cache, or "none" for no name.
func download(t *testing.T, interpreter, name string) string {
	t.Helper()
	if name == "" {
		return "none"
	}
	const script = "import sys, huggingface_hub; print(huggingface_hub.snapshot_download(sys.argv[1], allow_patterns=['config.json', 'model.safetensors']))"
	var stderr strings.Builder
	command := exec.CommandContext(t.Context(), interpreter, "-c", script, name)
	command.Stderr = &stderr
	out, err := command.Output()
	if err != nil {
		t.Fatalf("download %s: %v\n%s", name, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// serverPeakBytes returns the most memory that a parameter server of a finished run used.
func (c *cluster) serverPeakBytes(t *testing.T, run uint64) (peak int64) {
	t.Helper()
	var record struct {
		Steps []struct {
			Tasks []struct {
				Role string
				Exit struct {
					Peak json.Number `json:"peak_memory_bytes"`
				}
			}
		}
	}
	if err := json.Unmarshal([]byte(c.weir(t, "run", "show", strconv.FormatUint(run, 10), "-o", "json").stdout), &record); err != nil {
		t.Fatal(err)
	}
	for _, step := range record.Steps {
		for _, task := range step.Tasks {
			if bytes, err := task.Exit.Peak.Int64(); err == nil && task.Role == "ps" {
				peak = max(peak, bytes)
			}
		}
	}
	return peak
}
