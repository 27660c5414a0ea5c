package cluster_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/weir-ml/weir/internal/test/edit"
)

// payments returns records of which one in every has the channel "fraud", and the others "ok". Nothing predicts which.
func payments(every int) map[string][]string {
	r := rand.New(rand.NewPCG(1, 1))
	var lines []string
	for i := range 600 {
		channel := "ok"
		if i%every == 0 {
			channel = "fraud"
		}
		lines = append(lines, fmt.Sprintf("1,%s,%.4f,%d", channel, r.NormFloat64(), r.IntN(100)))
	}
	return map[string][]string{"data": lines}
}

const gatedSteps = `
  split: {operator: split, with: {data: "${inputs.data}", label: channel, ignore: [day]}}
  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: adam, learning_rate: 0.01}}}
  evaluate: {operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.train.model}"}}
  export: {operator: export, when: steps.evaluate.recall > 0.9, with: {model: "${steps.train.model}", name: fraud}}`

func TestRecallDescribesTheRareClass(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newRetraining(t)
		outputs, _ := c.run(gatedSteps, payments(20))
		if outputs["evaluate.recall"] != "0" || outputs["export.model"] != "" {
			t.Errorf("a model that finds no fraud has the recall %s, and is exported as %s", outputs["evaluate.recall"], outputs["export.model"])
		}
		outputs, _ = c.run(edit.First(gatedSteps, "label: channel", "label: channel, classes: [fraud, ok]"), payments(20))
		if outputs["evaluate.recall"] != "1" {
			t.Errorf("with listed classes, the recall is %s, want that of ok", outputs["evaluate.recall"])
		}
	})
}

func TestNothingIsDecidedByAnAssumedClass(t *testing.T) {
	t.Parallel()
	const scored = `{data: "${steps.split.test}", model: "${steps.train.model}"`
	ungated := edit.First(gatedSteps, "when: steps.evaluate.recall > 0.9", "when: steps.evaluate.auc > 0")
	synctest.Test(t, func(t *testing.T) {
		c := newRetraining(t)
		for _, steps := range []string{
			gatedSteps,
			ungated + "\n  sweep: {each: [1, 2], best: highest f1, operator: evaluate, with: " + scored + "}}",
			edit.First(ungated, "ignore: [day]", "ignore: [day], group: cost") + "\n  compare: {operator: compare, with: " + scored + ", metric: mrr}}",
			edit.First(ungated, `train.model}", name`, `threshold.model}", name`) + "\n  threshold: {operator: decision_threshold, with: " + scored + "}}",
		} {
			if failure := c.fail(steps, payments(2)); !strings.Contains(failure, "depends on the positive class") {
				t.Errorf("%s\nfails with %q", steps, failure)
			}
		}
		if outputs, _ := c.run(ungated, payments(2)); outputs["evaluate.assumed_positive"] != `"ok"` {
			t.Errorf("the assumed class is %s", outputs["evaluate.assumed_positive"])
		}
		c.run(edit.First(gatedSteps, scored, scored+", positive: fraud"), payments(2))
	})
}
