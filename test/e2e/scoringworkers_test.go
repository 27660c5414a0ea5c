package e2e

import (
	"encoding/json"
	"errors"
	"path/filepath"
	"reflect"
	"testing"
)

const scoringWorkflow = `apiVersion: weir/v1
kind: Workflow
name: scoring
inputs:
  days: {type: file}
  workers: {type: integer}
steps:
  split: {operator: split, with: {data: "${inputs.days}", label: click, categories: [user, each(seen) as user], holdout: 0.9}}
  train:
    operator: train
    with: {data: "${steps.split.train}", model: {factors: 2}, optimizer: {name: adagrad, learning_rate: 0.1}, epochs: 1, batch: 1024}
  evaluate:
    operator: evaluate
    cache: false
    with: {data: "${steps.split.test}", model: "${steps.train.model}", importance: false, workers: "${inputs.workers}"}
  predict:
    operator: predict
    cache: false
    after: [evaluate]
    with: {data: "${inputs.days}", model: "${steps.train.model}", workers: "${inputs.workers}"}
`

// SC1 to SC3: four workers give the outputs of one, although all are killed once a step has stored a part.
func TestScoresSurviveKilledWorkers(t *testing.T) {
	t.Parallel()
	c, root := newCluster(t), t.TempDir()
	saveFiles(t, root, map[string]string{"days/0.csv": clickDay(0), "days/1.csv": clickDay(1), "workflow.yaml": scoringWorkflow})
	spec, days := filepath.Join(root, "workflow.yaml"), "days="+filepath.Join(root, "days")
	want := c.mustSucceed(t, spec, "-p", days, "-p", "workers=1")

	var got runRecord
	if err := json.Unmarshal([]byte(c.outputOrFail(t, "submit", spec, "-p", days, "-p", "workers=4", "-o", "json")), &got); err != nil {
		t.Fatal(err)
	}
	for _, step := range []string{"evaluate", "predict"} {
		awaitSuccess(t, func() error {
			if parts, _ := filepath.Glob(filepath.Join(c.directory, "data/storage/checkpoints/*", step, "parts/*")); parts == nil {
				return errors.New(step + " has stored no part")
			}
			return nil
		})
		c.kill(t, "worker")
	}
	c.awaitEnd(t, &got)
	for _, step := range []string{"evaluate", "predict"} {
		if got, want := got.step(t, step).Outputs, want.step(t, step).Outputs; !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %s, want %s", step, got, want)
		}
	}
}
