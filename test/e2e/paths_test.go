package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const pathsWorkflow = `apiVersion: weir/v1
kind: Workflow
name: paths
inputs:
  data: {type: file, default: "parts/*.csv.gz"}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: label, holdout: 0.2}}
  train:
    operator: train
    with: {data: "${steps.split.train}", model: {layers: []}, optimizer: {name: sgd, rate: 0.01}, epochs: 1}
  export: {operator: export, with: {model: "${steps.train.model}", name: paths}}
  note:
    operator: command
    with: {command: [sh, -c, "echo kept > note.txt"], files: {note: "note.*"}}
`

// The cluster, its temporary files and the user's project are all in a directory whose name contains every character
// that is special in a glob or a URL.
func TestClusterRestartsInPathWithSpecialCharacters(t *testing.T) {
	t.Parallel()
	binary := weirBinary(t)
	parent := filepath.Join(rootDir, "paths")
	directory := filepath.Join(parent, `[a]\ #%?*é`)
	spec := filepath.Join(directory, "project", "workflow.yaml")
	digits, err := os.ReadFile("../../examples/digits/digits.csv.gz")
	err = errors.Join(err, os.MkdirAll(filepath.Join(directory, "project", "parts"), 0o755),
		os.WriteFile(filepath.Join(directory, "project", "parts", "1.csv.gz"), digits, 0o644),
		os.WriteFile(spec, []byte(pathsWorkflow), 0o644))
	if err != nil {
		t.Fatal(err)
	}
	withCluster := func(use func(*cluster)) {
		c := startCluster(t, binary, directory)
		defer c.close(t)
		use(c)
	}

	withCluster(func(c *cluster) { c.mustSucceed(t, spec) })
	withCluster(func(c *cluster) {
		if r := c.weir(t, "model", "pull", "paths@1", filepath.Join(directory, "pulled")); r.code != 0 {
			t.Errorf("the model is lost: %s", r.stderr)
		}
		if second := c.mustSucceed(t, spec); second.Number != 2 {
			t.Errorf("the run after the restart has number %d", second.Number)
		}
	})
	if entries, err := os.ReadDir(parent); err != nil || len(entries) != 1 {
		t.Errorf("files were created outside the cluster's directory: %v, %v", entries, err)
	}

	c1 := filepath.Join(directory, "data", "c1")
	if err := os.RemoveAll(filepath.Join(c1, "entries")); err != nil {
		t.Fatal(err)
	}
	r := run(t, binary, []string{"WEIR_TOKEN=" + planeToken}, "coordinator", "--dir", c1, "--metrics-listen", "",
		"--peers", "c1=127.0.0.1:0/127.0.0.1:0")
	if r.code == 0 || !strings.Contains(r.stderr, "the Raft log is damaged") {
		t.Errorf("a coordinator without its log exits with code %d: %s", r.code, r.stderr)
	}
}
