package workflow

import (
	"strings"
	"testing"
)

func TestSearchSettingsAreChecked(t *testing.T) {
	const (
		best    = "best: lowest fit.loss, "
		fit     = `fit: {operator: command, with: {command: [fit, "${each.x}"]}}`
		split   = `, split: {operator: split, with: {data: "${inputs.data}", label: y}}`
		train   = split + `, train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 0.1}}}`
		export  = train + `, export: {operator: export, with: {model: "${steps.train.model}", name: m}}`
		pruning = "search: {prune: {metric: lowest fit.loss}}"
	)
	for _, c := range []struct{ fields, steps, problem string }{
		{best + "search: {sampler: tpe, samples: 2}", "", ""},
		{best + pruning, train, ""},
		{best + "search: {prune: {metric: highest eval.top/1}}", "", ""},
		{best + "search: {sampler: tpe}", "", "requires 'samples'"},
		{best + "search: {sampler: tpe, samples: 1001}", "", "1000"},
		{pruning, "", "require 'best'"},
		{best + "search: {sampler: tpe, samples: 2, halving: true}", train, "cannot be combined"},
		{best + "search: {prune: {metric: loss}}", "", "'highest' or 'lowest'"},
		{best + "search: {prune: {}}", "", "metric"},
		{best + "search: {prune: {metric: lowest loss}}", split, "STEP is one of"},
		{best + "search: {prune: {metric: lowest split.loss}}", split, "logs no metrics"},
		{best + "search: {prune: {metric: lowest train.validation_log_loss}}", train, "only with a validation set"},
		{best + pruning, export, "move the step after the loop"},
		{best + pruning, ", gate: {steps: {review: {operator: approve}}}", "step gate/review could approve"},
	} {
		spec := "apiVersion: weir/v1\nkind: Workflow\nname: w\ninputs: {data: {type: file, default: /d.csv}}\nsteps:\n  trial: {each: {x: [1, 2]}, " + c.fields + ", steps: {" + fit + c.steps + "}}\n"
		w, err := Compile("w.yaml", spec, Options{})
		switch {
		case c.problem != "":
			if err == nil || !strings.Contains(strings.ReplaceAll(err.Error(), ",000", "000"), c.problem) {
				t.Errorf("%s: got %v, want %q", c.fields, err, c.problem)
			}
		case err != nil:
			t.Errorf("%s: %v", c.fields, err)
		case w.Steps()[0].Children.Search == nil:
			t.Errorf("%s: compiled to %v", c.fields, w.Steps()[0].Children)
		}
	}
}
