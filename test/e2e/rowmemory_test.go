package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// The rows take 237 MiB, so they do not fit a server's default memory.
func TestServersGetTheMemoryOfTheirRows(t *testing.T) {
	t.Parallel()
	c, dir := newCluster(t), t.TempDir()
	var text strings.Builder
	text.WriteString("user,click\n")
	for i := range 100_000 {
		fmt.Fprintf(&text, "u%d,%d\n", i, i%2)
	}
	writeTestFile(t, filepath.Join(dir, "clicks.csv"), text.String())
	spec := writeTestFile(t, filepath.Join(dir, "rows.yaml"), `apiVersion: weir/v1
kind: Workflow
name: rows
inputs:
  data: {type: file, default: clicks.csv}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: click, categories: [user], holdout: 0.2}}
  train:
    operator: train
    retries: 0
    with: {data: "${steps.split.train}", model: {factors: 255}, optimizer: {name: adam, learning_rate: 0.01}, epochs: 1, batch: 256, servers: 1}
`)
	grown := c.mustSucceed(t, spec)
	shown := c.outputOrFail(t, "run", "show", fmt.Sprint(grown.Number), "-o", "json")
	if !strings.Contains(shown, "reserves 512 MiB per") || strings.Contains(shown, "out of memory") {
		t.Errorf("want one raise to 512 MiB, and no lost server:\n%s", shown)
	}
	fixed := c.mustSucceed(t, spec, "--set", "train.resources={servers: {memory: 1GiB}}")
	if a, b := grown.step(t, "train").Outputs["digest"], fixed.step(t, "train").Outputs["digest"]; len(a) == 0 || string(a) != string(b) {
		t.Errorf("the digest is %s with the default memory, and %s with a fixed amount", a, b)
	}
	refused := c.weir(t, "submit", spec, "--fresh", "--watch", "--set", "train.resources={servers: {memory: 128MiB}}")
	if refused.code == 0 || !strings.Contains(refused.stdout+refused.stderr, "has 128 MiB of memory, but needs at least") {
		t.Errorf("want a refusal with the size, got %+v", refused)
	}
}
