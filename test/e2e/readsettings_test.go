package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// Criteo's click logs have tabs, no header line and no extension.
func TestModelRemembersHowItsDataWasRead(t *testing.T) {
	t.Parallel()
	c := pooledCluster(t)
	var day, unlabeled strings.Builder
	for i := range 200 {
		inputs := fmt.Sprintf("%d\t\t\tsite%d\n", i%7, i%2)
		fmt.Fprintf(&day, "%d\t%s", i%2, inputs)
		unlabeled.WriteString(inputs)
	}
	root := t.TempDir()
	saveFiles(t, root, map[string]string{
		"days/day_0": day.String(), "days/day_1": day.String(), "test.tsv": day.String(), "unlabeled": unlabeled.String(),
		"named.csv": "C3,C2,C1,I1,click\nsite0,,,1,0\nsite1,,,2,1\n", "reversed": "site0\t\t\t1\t0\nsite1\t\t\t2\t1\n",
		"workflow.yaml": `apiVersion: weir/v1
kind: Workflow
name: raw-clicks
inputs:
  days: {type: file, default: days}
  new: {type: file, default: unlabeled}
steps:
  split:
    operator: split
    with: {data: "${inputs.days}", read: {format: tsv}, header: [click, I1, C1, C2, C3], label: click, categories: [C1, C2, C3]}
  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, learning_rate: 0.1}, epochs: 1, batch: 32}}
  export: {operator: export, with: {model: "${steps.train.model}", name: raw-clicks}}
  predict: {operator: predict, with: {data: "${inputs.new}", model: "${steps.train.model}", columns: [C3]}}
`,
	})
	path := func(name string) string { return filepath.Join(root, name) }
	c.mustSucceed(t, path("workflow.yaml"))

	for _, data := range [][]string{{path("test.tsv")}, {path("days")}, {path("named.csv")}, {path("reversed"), "--header", "C3,C2,C1,I1,click"}} {
		c.outputOrFail(t, append([]string{"model", "evaluate", "raw-clicks", "--data"}, data...)...)
	}
	if got := c.weir(t, "model", "evaluate", "raw-clicks", "--data", path("unlabeled")); !strings.Contains(got.stderr, "add the label") {
		t.Errorf("evaluating a file without the label: got %+v", got)
	}
	want := c.outputOrFail(t, "predict", "raw-clicks@1", "--file", path("unlabeled"))
	if got := c.outputOrFail(t, "predict", "raw-clicks@1", "--file", path("days/day_0")); got != want {
		t.Errorf("predictions with the label: got\n%.200s\nwant\n%.200s", got, want)
	}
}
