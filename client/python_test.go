package client

import (
	_ "embed"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

//go:embed testdata/sum.py
var sumScript string

// A Python workflow is submitted like a YAML one, and a plain script as a workflow with one step. Errors point to the
// Python source.
func TestPythonFilesAreWorkflows(t *testing.T) {
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("python3 is not installed")
	}
	dir := t.TempDir()
	for name, text := range map[string]string{"sum.py": sumScript, "my-script.py": "print(1)\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]string{
		"sum.py:sums":  `[python3, -m, weir, "sum.py:add", --a, "${steps.add.value}"]`,
		"my-script.py": `[python3, -m, weir, my-script.py], files: {files: .}`,
		"sum.py":       "sum.py: defines several workflows (sums, wrong); select one, such as",
		"sum.py:add":   "not a @weir.workflow function",
		"sum.py:wrong": "sum.py:19:1: ",
		"none.py":      "none.py",
	} {
		s, err := Prepare(t.Context(), filepath.Join(dir, name), nil)
		got := ""
		if err != nil {
			got = err.Error()
		} else {
			got = s.Request.GetSpec()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s", name, got)
		}
	}
}

func TestPrepareChecksModelClass(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{
		"data.csv": "a,b\n1,2\n3,4\n", "net.py": "import torch\n\nclass Net(torch.nn.Module): ...\nclass Deep(Net): ...\n", "parts/__init__.py": "from .wide import Wide\n",
	} {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for class, want := range map[string]string{
		"net:Net": "", "parts:Wide": "", "torchvision.models:ResNet": "",
		"net:Nett": "step train: model.class: net.py has no class Nett (available: Net, Deep)",
		"nets:Net": "step train: model.class: nets.py not found next to the workflow file (did you mean net:Net?)",
	} {
		spec := filepath.Join(dir, "own.yaml")
		text := `apiVersion: weir/v1
kind: Workflow
name: own
inputs: {data: {type: file, default: data.csv}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: b}}
  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 1}, model: {class: "` + class + `"}}}
`
		if err := os.WriteFile(spec, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Prepare(t.Context(), spec, nil); (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v, want %q", class, err, want)
		}
	}
}

// The workflow and the module in the PyTorch guide must pass validation.
func TestPrepareAcceptsPyTorchGuideExample(t *testing.T) {
	page, err := os.ReadFile(filepath.Join("..", "docs", "guides", "pytorch.md"))
	if err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(filepath.Join("..", "examples", "digits", "digits.csv.gz"))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	files := map[string][]byte{"digits.csv.gz": data}
	for name, language := range map[string]string{"net.py": "python", "digits.yaml": "yaml"} {
		_, block, _ := strings.Cut(string(page), "```"+language+"\n# "+name+"\n")
		block, _, _ = strings.Cut(block, "```")
		files[name] = []byte(block)
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	submission, err := Prepare(t.Context(), filepath.Join(dir, "digits.yaml"), nil)
	if err != nil {
		t.Fatal(err)
	}
	if len(submission.code) != 1 || !slices.Contains(submission.code[0].files, "net.py") {
		t.Errorf("uploaded code: %v", submission.code)
	}
}
