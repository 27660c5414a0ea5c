package workflow

import (
	"fmt"
	"strings"
	"testing"
)

func TestGatesThatMissTheirPurposeAreRefused(t *testing.T) {
	const head = `
  split: {operator: split, with: {data: "${inputs.data}", label: y, validation: 0.2}}
  train: {operator: train, with: {data: "${steps.split.train}", model: {trees: {}}}}
  score: {operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.train.model}"}}
`
	const tune = `  tune: {operator: decision_threshold, with: {data: "${steps.split.validation}", model: "${steps.train.model}"}}` + "\n"
	step := func(name, op, source, when string) string {
		if when != "" {
			when = "when: '" + when + "', "
		}
		return fmt.Sprintf("  %s: {operator: %s, %swith: {model: \"${steps.%s.model}\", name: %[1]s}}\n", name, op, when, source)
	}
	gated := step("keep", "export", "train", "steps.score.auc > 0.9")
	const seen = `  seen: {operator: evaluate, with: {data: "${steps.split.train}", model: "${steps.train.model}"}}` + "\n"
	sweep := func(rounds string) string {
		return `  t: {each: {n: [5, 9]}, best: lowest loss, operator: train, with: {data: "${steps.split.train}", model: {trees: {rounds: ` + rounds + `}}}}`
	}
	for steps, want := range map[string]string{
		seen + step("keep", "export", "train", "steps.seen.auc > 0.9"):                   "evaluate it on ${steps.split.test}",
		seen + step("keep", "export", "train", "steps.seen.auc < steps.score.auc + 0.1"): "",
		sweep("5"):           "no setting uses n",
		sweep(`"${each.n}"`): "",
		step("keep", "export", "train", "steps.score.accuracy > 70"):                                                                                "for 70%, write 0.7",
		step("keep", "export", "train", "steps.score.auc > 0.5 and steps.score.recall >= 90"):                                                       "recall is at most 1",
		step("keep", "export", "train", "steps.score.accuracy > 2 * steps.score.recall"):                                                            "",
		step("keep", "export", "train", "steps.score.rmse < 70"):                                                                                    "",
		gated + step("serve", "deploy", "train", ""):                                                                                                "even if the condition of step keep rejects it",
		gated + step("serve", "deploy", "keep", ""):                                                                                                 "",
		gated + step("serve", "deploy", "train", "steps.score.auc > 0.5"):                                                                           "",
		tune + step("keep", "export", "train", ""):                                                                                                  "lacks the threshold that step tune chooses",
		tune + step("keep", "export", "tune", ""):                                                                                                   "",
		tune + step("raw", "export", "train", "") + step("tuned", "export", "tune", ""):                                                             "",
		"  t: {each: [1, 2], best: highest val_loss, operator: command, with: {command: [x]}}":                                                      "would select the worst run",
		"  t: {each: [1, 2], best: lowest eval/acc, operator: command, with: {command: [x]}}":                                                       "would select the worst run",
		"  t: {each: [1, 2], best: highest neg_log_loss, operator: command, with: {command: [x]}}":                                                  "",
		"  t: {each: [1, 2], best: lowest 1_minus_auc, operator: command, with: {command: [x]}}":                                                    "",
		"  cv: {each: {fold: [1, 2]}, steps: {part: " + strings.TrimPrefix(strings.TrimSpace(splitStepWith("folds: 2, fold: 1")), "split: ") + "}}": "the same fold",
	} {
		_, err := compileSplits(head + steps)
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s\ngot %v, want %q", steps, err, want)
		}
	}
}
