package workflow

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
)

// jobSpec returns a workflow whose train step precedes its split. fields are further fields of the train step.
func jobSpec(split, train, fields string) string {
	if !strings.Contains(train, "trees") && !strings.Contains(train, "optimizer") {
		train += ", optimizer: {name: sgd, learning_rate: 0.1}"
	}
	return fmt.Sprintf(`apiVersion: weir/v1
kind: Workflow
name: job
inputs: {data: {type: file, default: /data.csv}}
steps:
  train:
    operator: train
    with: {data: "${steps.split.train}", %s}
    %s
  split: {operator: split, with: {data: "${inputs.data}", %s}}
  choose: {operator: command, with: {command: [choose]}}
`, train, fields, split)
}

// outcomeOfJob compiles a spec, and describes its first problem or warning.
func outcomeOfJob(spec string) string {
	w, err := Compile("job.yaml", spec, Options{})
	if problems, ok := err.(Problems); ok {
		return "refused: " + problems[0].Message
	}
	if warnings := w.Warnings(); len(warnings) > 0 {
		return "warning: " + warnings[0].Message
	}
	return "accepted"
}

func TestCompilerKnowsWhatTasksRefuse(t *testing.T) {
	const (
		plain       = "label: y"
		categorical = "label: y, categories: [c]"
		stream      = "label: y, follow: true"
		validated   = `validation: "${steps.split.validation}", `
		several     = "label: [y, z], predict: {z: number}, validation: 0.1"
		counts      = "label: y, predict: number, ignore: [i]"
		poisson     = "model: {trees: {}, loss: poisson, "
		modes       = "each: {mode: [sync, local]}"
	)
	for _, test := range []struct{ split, train, fields, want string }{
		{categorical, "mode: local", "", "refused: mode 'local' is not supported with an embedding table"},
		{categorical, "model_parallel: {shards: 2}", "", "refused: model_parallel is not supported with an embedding table"},
		{plain, "mode: local, stop_after: 5", "", "refused: stop_after is not supported with mode 'local'"},
		{plain, "mode: async, stop_after: 5", "", "refused: stop_after is not supported with mode 'async'"},
		{plain, "model: {trees: {}}, stop_after: 5", "", "refused: stop_after is not supported with a model of trees"},
		{plain, "mode: ssp, codec: topk, model: {layers: [{type: batch_norm}]}", "", "refused: codec 'topk' is not supported with running"},
		{plain + ", validation: 0.1", validated + "score: rmse", "", "refused: score 'rmse'"},
		{plain + ", validation: 0.1", validated + "score: group_auc", "", "refused: score 'group_auc' requires"},
		{plain + ", weight: w", "model: {command: [plugin]}", "", "refused: a model plugin is not supported with record weights"},
		{plain + ", missing: {x: keep}", "epochs: 1", "", "refused: 'missing: keep' requires"},
		{"categories: [user]", "catalog: {by: item}, model: {factors: 4}", "", "refused: a catalog requires a category"},
		{stream, "stop_after: 5", "", "refused: stop_after is not supported with a stream"},
		{stream, "optimizer: {name: sgd, learning_rate: 1, schedule: {name: cosine}}", "", "refused: a cosine schedule"},
		{stream + ", window: 8, group: g", "model: {loss: ranking}", "", "refused: a stream's 'window'"},
		{categorical, `mode: "${each.mode}"`, modes, "refused: mode 'local'"},
		{plain, validated + "epochs: 1", "", "refused: a validation set requires"},
		{several, validated + "score: rmse", "", "refused: score 'rmse' is not supported with several"},
		{"label: [z, y], predict: {z: number}, validation: 0.1", validated + "score: auc", "", "refused: score 'auc'"},
		{several, "model: {label_weights: {q: 2}}", "", "refused: 'label_weights' is not supported"},
		{categorical, "model: {trees: {}, monotone: {c: increasing}}", "", "refused: 'monotone' is not supported"},
		{counts, poisson + "monotone: {i: increasing}}", "", "refused: 'monotone' is not supported"},
		{counts, poisson + "offset: y}", "", "refused: 'offset' is not supported"},
		{categorical + ", group: g", "model: {loss: ranking, group: h}", "", "refused: 'model.group'"},

		{plain, "table: {admit_after: 2}", "", "warning: 'table' has no effect without an embedding table"},
		{categorical, "table: {admit_after: 2}", "", "accepted"},

		// These workflows can succeed.
		{categorical, "mode: local, model: {class: 'net:Net'}", "", "accepted"},
		{categorical, `mode: "${steps.choose.mode}"`, "", "accepted"},
		{`label: y, categories: "${steps.choose.columns}"`, "mode: local", "", "accepted"},
		{plain + ", missing: keep", "epochs: 1", "", "warning: this job is likely to fail: 'missing: keep'"},
		{counts, poisson + "offset: log(i)}", "", "warning: this job is likely to fail: 'offset'"},
		{counts, poisson + "offset: log(e), monotone: {x: increasing}}", "", "accepted"},
		{several, validated + "score: auc, model: {label_weights: {z: 2}}", "", "accepted"},
		{plain, `validation: "${steps.split.test}"`, "", "accepted"},
		{categorical + ", group: g", "model: {loss: ranking, group: c}", "", "accepted"},
		{plain, "model: {loss: ranking, group: h}", "", "accepted"},
		{categorical, "mode: local", "when: steps.split.records > 9", "warning: this job fails if it runs: mode 'local'"},
		{categorical, `mode: "${each.mode}"`, modes + "\n    best: lowest loss", "warning: this job fails if it runs: mode 'local'"},
		{stream, `epochs: "${each}"`, "each: [1, 2]", "warning: 'epochs' is not supported with a stream"},
	} {
		if got := outcomeOfJob(jobSpec(test.split, test.train, test.fields)); !strings.HasPrefix(got, test.want) {
			t.Errorf("split {%s}, train {%s} %s:\n got %s\nwant %s", test.split, test.train, test.fields, got, test.want)
		}
	}
}

func TestWarmStartIsComparedWithTheEarlierStep(t *testing.T) {
	const (
		narrow = "model: {layers: [{type: dense, units: 4}]}"
		module = "model: {class: 'net:Net'}"
		staged = module + ", model_parallel: {shards: 2, split: pipeline}"
		step   = `  next:
    operator: train
    with: {data: "${steps.split.%s}", from: "${steps.train.model}", optimizer: {name: sgd, learning_rate: 0.1}, %s}
`
	)
	for _, test := range []struct{ earlier, data, next, want string }{
		{narrow, "train", narrow, "refused: a warm start ('from') with the earlier model's training set"},
		{narrow, "train", "again: true, model: {layers: [{type: dense, units: 8}]}", "refused: a warm start ('from') is not supported"},
		{narrow + `, validation: "${steps.split.test}"`, "train", narrow, "warning: this job is likely to fail: a warm start"},
		{narrow + ", stop_after: 1", "train", narrow, "accepted"},
		{narrow, "all", narrow, "accepted"},
		{narrow, "all", narrow + ", model_parallel: {shards: 2}", "accepted"},
		{staged, "all", staged, "accepted"},
		{module, "all", staged, "refused: a warm start ('from') with a module"},
		{staged, "all", module, "refused: a warm start ('from') with an earlier model"},
		{narrow, "train", "again: true, model: {layers: [{type: dense, units: 4, activation: tanh}]}", "accepted"},
		{narrow, "train", `again: true, model: {layers: [{type: dense, units: "${steps.choose.units}"}]}`, "accepted"},
	} {
		spec := jobSpec("label: y, holdout_rows: last", test.earlier, "") + fmt.Sprintf(step, test.data, test.next)
		if got := outcomeOfJob(spec); !strings.HasPrefix(got, test.want) {
			t.Errorf("{%s} after {%s}:\n got %s\nwant %s", test.next, test.earlier, got, test.want)
		}
	}
}

func TestRunThatAnEarlierReleaseAcceptedStillCompiles(t *testing.T) {
	run := &weirv1.Run{Spec: jobSpec("label: y, categories: [c]", "mode: local", "")}
	if _, err := CompileRun(run, run, nil); err != nil {
		t.Error(err)
	}
}

// Package model checks a model against its data for every caller. The table must predict these checks exactly.
func TestCompilerAgreesWithPackageModel(t *testing.T) {
	number := &model.Feature{Name: "y", Scale: 1}
	labels := map[string]model.Schema{
		"label: y, classes: [a, b]":      {Classes: []string{"a", "b"}},
		"label: y, classes: [a, b, c]":   {Classes: []string{"a", "b", "c"}},
		"label: y, predict: number":      {Target: number},
		"label: [y, z], predict: number": {Target: number, Tasks: model.Tasks{{Name: "y", Scale: 1}, {Name: "z", Scale: 1}}},
	}
	const layers = `"layers": [{"type": "dense", "units": 2}]`
	specs := []string{
		"", layers, `"factors": 2`, `"factors": 2, ` + layers, `"factors": 2, "pairs": true, ` + layers,
		`"label_weights": {"y": 2}`, `"trees": {}`, `"trees": {}, "loss": "poisson"`,
	}
	for _, loss := range model.LossNames() {
		specs = append(specs, fmt.Sprintf(`"loss": %q`, loss))
	}
	for label, schema := range labels {
		for _, categories := range [][]string{nil, {"c"}, {"each(c)"}, {"c", "(d) as c"}} {
			schema.Label, schema.Features, schema.Categories = "y", []model.Feature{{Name: "x", Scale: 1}}, categories
			split := label + ", categories: [" + strings.Join(categories, ", ") + "]"
			for _, spec := range specs {
				var decoded model.Spec
				if err := json.Unmarshal([]byte("{"+spec+"}"), &decoded); err != nil {
					t.Fatal(err)
				}
				_, err := model.New(decoded, schema)
				got := outcomeOfJob(jobSpec(split, "model: {"+spec+"}", ""))
				if (got == "accepted") != (err == nil) {
					t.Errorf("split {%s}, model {%s}: %s, but model.New returns %v", split, spec, got, err)
				}
			}
		}
	}
}
