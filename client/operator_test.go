package client

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/workflow"
)

// A registered workflow includes its code and its default input files, and they do not collide with the caller's files
// of the same names.
func TestRegisteredWorkflowIncludesCode(t *testing.T) {
	c, dir := newFakeCluster(t), t.TempDir()
	for name, text := range map[string]string{
		"ops/names.csv": "ann", "ops/who.py": "print()", "lib/a.py": "pass",
		"ops/prep.yaml": `apiVersion: weir/v1
kind: Workflow
name: prep-op
inputs: {raw: {type: file}, rate: {type: number}, names: {type: file, default: names.csv}, to: {type: string, default: /tmp/x}}
steps:
  who: {operator: command, with: {command: [python3, who.py, "${inputs.raw}", "${inputs.names}", "${inputs.to}"]}}
  split: {operator: split, with: {data: "${inputs.raw}", label: y}}
  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: "${inputs.rate}"}}}
  lib: {operator: command, with: {command: [python3, a.py], code: ../lib}}
`,
	} {
		path := filepath.Join(dir, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	submission, err := PrepareOperator(t.Context(), filepath.Join(dir, "ops/prep.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	version, err := submission.StoreOperator(t.Context(), c, nil)
	if err != nil {
		t.Fatal(err)
	}
	if refs, err := cas.References(version.Value); err != nil || len(refs) != 3 {
		t.Errorf("the version references %v, %v; want 3 objects", refs, err)
	}
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}

	w, err := workflow.Compile("use.yaml", `apiVersion: weir/v1
kind: Workflow
name: use
inputs: {raw: {type: file}}
steps:
  prep: {operator: prep-op@1, with: {raw: "${inputs.raw}", rate: 0.1}}
`, workflow.Options{Inputs: map[string]string{"raw": `"/a.csv"`}, Names: func(workflow.Kind, workflow.Name) (string, error) { return version.Value, nil }})
	if err != nil {
		t.Fatal(err)
	}
	run := new(weirv1.Run)
	w.Fill(run)
	if with := run.Steps[0].Children.With; !strings.Contains(with, `"names":{"$file":"names.csv"`) || !strings.Contains(with, `"to":"/tmp/x"`) {
		t.Errorf("the operator gets %s", with)
	}
	body := run.Steps[0].Children.Body
	for setting, file := range map[string]string{"": "who.py", "../lib": "a.py"} {
		name := workflow.CodeFolder(body, setting)
		if name == workflow.CodeFolder("", setting) {
			t.Errorf("code %q of the operator collides with the caller's code", setting)
		}
		found := false
		for _, code := range run.Code {
			if code.Name != name {
				continue
			}
			found = true
			dest := filepath.Join(t.TempDir(), "code")
			if err := c.objects.Fetch(t.Context(), cas.File{Folder: true, Digest: code.Content.Digest}, dest); err != nil {
				t.Fatal(err)
			}
			if _, err := os.Stat(filepath.Join(dest, file)); err != nil {
				t.Errorf("code %q: %v", setting, err)
			}
		}
		if !found {
			encoded, _ := json.Marshal(run.Code)
			t.Errorf("code %q resolves to %s, which is not in %s", setting, name, encoded)
		}
	}
}
