package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const blocksWorkflow = `apiVersion: weir/v1
kind: Workflow
name: blocks
inputs:
  days: {type: file}
steps:
  split:
    operator: split
    with: {data: "${inputs.days}", label: click, categories: [user, each(seen) as user], holdout: 0.02, workers: 2}
  train:
    operator: train
    with: {data: "${steps.split.train}", model: {factors: 2}, optimizer: {name: adagrad, learning_rate: 0.1}, epochs: 1, batch: 1024}
  evaluate: {operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.train.model}", importance: false}}
  export: {operator: export, with: {model: "${steps.train.model}", name: blocks}}
`

// clickDay returns records that count as large because of their list column.
func clickDay(seed uint64) string {
	random := rand.New(rand.NewPCG(seed, 1))
	var text strings.Builder
	text.WriteString("click,price,user,seen\n")
	for range 400_000 {
		user := random.IntN(3000)
		fmt.Fprintf(&text, "%d,%d,user-%d,user-%d|user-%d\n", min(random.IntN(2+user%5), 1), random.IntN(1000), user, random.IntN(50), random.IntN(90_000))
	}
	return text.String()
}

// D22, D24, D25: training on blocks gives one result through kills and damage, and the same as parsing the files.
func TestBlocksDoNotChangeTheResult(t *testing.T) {
	t.Parallel()
	c, root := newCluster(t), t.TempDir()
	saveFiles(t, root, map[string]string{"days/0.csv": clickDay(0), "days/1.csv": clickDay(1), "days/2.csv": clickDay(2), "workflow.yaml": blocksWorkflow})
	train := func(name string, arguments ...string) (result, logs string) {
		arguments = append(arguments, "-p", "days="+filepath.Join(root, "days"), "--set", "export.name="+name)
		run := c.mustSucceed(t, filepath.Join(root, "workflow.yaml"), arguments...)
		c.outputOrFail(t, "model", "pull", name, filepath.Join(root, name))
		var description struct {
			Baseline json.RawMessage `json:"output_baseline"`
		}
		content, err := os.ReadFile(filepath.Join(root, name, "model.json"))
		if err != nil || json.Unmarshal(content, &description) != nil || description.Baseline == nil {
			t.Fatalf("%s has no baseline: %v", name, err)
		}
		result = fmt.Sprintf("%s %s %s", run.step(t, "train").Outputs["digest"], run.step(t, "evaluate").Outputs["log_loss"], description.Baseline)
		return result, c.outputOrFail(t, "run", "logs", fmt.Sprint(run.Number))
	}
	want, logs := train("first")
	if !strings.Contains(logs, "share of the files decoded") || !strings.Contains(logs, "decoded records fetched") {
		t.Errorf("the run did not decode on two workers and train on blocks:\n%s", logs)
	}

	blocks, _ := filepath.Glob(filepath.Join(c.directory, "data/storage/decoded/default/*/000007-*"))
	if len(blocks) < 3 || os.Remove(blocks[0]) != nil || os.Truncate(blocks[1], 100) != nil {
		t.Fatalf("cannot damage the blocks %v", blocks)
	}
	if got, _ := train("faults", "--set", "train.workers=3", "--fault", "train/worker/1@50", "--fault", "train/ps/0@150"); got != want {
		t.Errorf("with faults: got %.300s, want %.300s", got, want)
	}

	// Without the blocks of the split, training decodes its own. Without those too, it parses the files.
	for _, name := range []string{"decoded-again", "parsed"} {
		summaries, _ := filepath.Glob(filepath.Join(c.directory, "data/storage/decoded/default/*/summary"))
		for _, path := range summaries { // A directory in its place keeps the file from being stored again.
			if err := errors.Join(os.RemoveAll(filepath.Dir(path)), os.MkdirAll(filepath.Join(path, "obstacle"), 0o700)); err != nil {
				t.Fatal(err)
			}
		}
		got, logs := train(name, "--fresh", "--set", "split.workers=1")
		if got != want || !strings.Contains(logs, "3 files could not be stored") || strings.Contains(logs, "decoded records fetched") == (name == "parsed") {
			t.Errorf("%s: got %.300s, want %.300s and a warning:\n%s", name, got, want, logs)
		}
	}
}
