package workflow

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// aliasSpec uses every alias.
const aliasSpec = `apiVersion: weir/v1
kind: Workflow
name: aliases
inputs: {data: {type: file, default: data.csv}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y, holdout_rows: last}}
  train:
    operator: train
    with:
      data: ${steps.split.train}
      optimizer: {name: sgd, learning_rate: 0.1}
      table: {optimizer: {name: sgd, learning_rate: 0.2}}
      speculate_after: 2
  trial:
    each: {lr: log(0.01..1.0)}
    search: {samples: 3}
    steps:
      fit: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, learning_rate: "${each.lr}"}}}
  deploy:
    operator: deploy
    with: {model: "${steps.train.model}", canary: {metric: clicked, max_regression: 0.5, max_latency_ratio: 3}}
`

var aliasCases = []struct{ alias, stored, setting, value string }{
	{"holdout_rows", "hold_out", "split.", `"random"`},
	{"learning_rate", "rate", "train.optimizer.", "0.3"},
	{"learning_rate", "rate", "train.table.optimizer.", "0.3"},
	{"learning_rate", "rate", "trial/fit.optimizer.", "0.3"},
	{"speculate_after", "double_after", "train.", "3"},
	{"samples", "draws", "trial.search.", "5"},
	{"max_regression", "worse", "deploy.canary.", "0.25"},
	{"max_latency_ratio", "slower", "deploy.canary.", "4"},
}

func compileAliases(t *testing.T, spec string) *Workflow {
	t.Helper()
	w, err := Compile("spec.yaml", spec, Options{})
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func TestAliasesCompileToTheSameSteps(t *testing.T) {
	schema, preferred := compiledSchema(t), compileAliases(t, aliasSpec)
	for _, c := range aliasCases {
		spec := strings.ReplaceAll(aliasSpec, c.alias, c.stored)
		stored := compileAliases(t, spec)
		if a, b := (&weirv1.Run{Steps: preferred.Steps()}), (&weirv1.Run{Steps: stored.Steps()}); !proto.Equal(a, b) || preferred.Edition() != stored.Edition() {
			t.Errorf("%s compiles to\n%v\nbut %s to\n%v", c.alias, a, c.stored, b)
		}
		if changed := Changed(stored, preferred, nil, nil); changed != nil {
			t.Errorf("renaming %s changes the steps %v", c.stored, changed)
		}
		if err := validate(t, schema, spec); err != nil {
			t.Errorf("the schema rejects %s: %v", c.stored, err)
		}
	}
}

func TestAliasesInChildRuns(t *testing.T) {
	var children []*weirv1.Run
	for _, spec := range []string{aliasSpec, strings.ReplaceAll(aliasSpec, "learning_rate", "rate")} {
		origin := &weirv1.Run{Spec: spec}
		child := &weirv1.Run{Parent: "r/trial/0", Body: "#trial", Around: map[string]string{"each.lr": "0.5", "steps.split.train": `{"records":1}`}}
		w, err := CompileRun(child, origin, nil)
		if err != nil {
			t.Fatal(err)
		}
		children = append(children, &weirv1.Run{Steps: w.Steps()})
	}
	if !proto.Equal(children[0], children[1]) || !strings.Contains(children[0].Steps[0].Config, `"rate":0.5`) {
		t.Errorf("got\n%v\nand\n%v", children[0], children[1])
	}
}

func TestBothSpellingsAreRejected(t *testing.T) {
	schema := compiledSchema(t)
	for _, c := range aliasCases {
		separator := ", "
		if c.alias == "speculate_after" {
			separator = "\n      "
		}
		spec := edit.First(aliasSpec, c.alias, c.stored+": "+c.value+separator+c.alias)
		_, err := Compile("spec.yaml", spec, Options{})
		if want := c.alias + " and " + c.stored + " are the same setting"; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		if validate(t, schema, spec) == nil {
			t.Errorf("the schema accepts both %s and %s", c.alias, c.stored)
		}
		if _, _, err := WriteSettings(aliasSpec, map[string]string{c.setting + c.alias: c.value, c.setting + c.stored: c.value}); err == nil {
			t.Errorf("overrides of both %s and %s were accepted", c.alias, c.stored)
		}
	}
}

func TestProblemsUseTheSpellingOfTheFile(t *testing.T) {
	for _, c := range []struct{ alias, stored, old, mistake, want string }{
		{"learning_rate", "rate", "learning_rate: 0.1", "learning_rate: -1", "optimizer.learning_rate must be greater than 0"},
		{"learning_rate", "rate", "learning_rate: 0.1", "learning_rate: 0.1, weight_decay: 20", "below 1/learning_rate"},
		{"learning_rate", "rate", "learning_rate: 0.2", "learning_rate: 0.2, weight_decay: 20", "below 1/learning_rate"},
		{"speculate_after", "double_after", "speculate_after: 2", "speculate_after: 2\n      mode: async", " speculate_after is not supported"},
		{"holdout_rows", "hold_out", "label: y", `label: y, test: "${inputs.data}"`, "'holdout_rows'"},
		{"max_regression", "worse", "metric: clicked, ", "", "canary.max_regression requires"},
		{"max_latency_ratio", "slower", "max_latency_ratio: 3", "max_latency_ratio: 0.5", "canary.max_latency_ratio must be"},
		{"samples", "draws", "samples: 3", "samples: 0", "samples must be"},
	} {
		for _, name := range []string{c.alias, c.stored} {
			spec := strings.ReplaceAll(edit.First(aliasSpec, c.old, c.mistake), c.alias, name)
			_, err := Compile("spec.yaml", spec, Options{})
			if want := strings.ReplaceAll(c.want, c.alias, name); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
	}
}

func TestOverridesKeepTheSpellingOfTheFile(t *testing.T) {
	for _, c := range aliasCases {
		for _, spec := range []string{aliasSpec, strings.ReplaceAll(aliasSpec, c.alias, c.stored)} {
			byAlias, _, err := WriteSettings(spec, map[string]string{c.setting + c.alias: c.value})
			byName, _, _ := WriteSettings(spec, map[string]string{c.setting + c.stored: c.value})
			if err != nil || byAlias != byName || byAlias == spec {
				t.Fatalf("%s: %v\n%s\n%s", c.alias, err, byAlias, byName)
			}
			compileAliases(t, byAlias)
		}
	}
}

func TestDraftOffersLearningRate(t *testing.T) {
	if got := Check("", aliasSpec, Options{}).Settings; len(got) != 2 || got[1].Name != "train.optimizer.learning_rate" || got[1].Value != "0.1" {
		t.Errorf("got %+v", got)
	}
}

// Run-time checks write to the replicated state, so they must behave as in releases without aliases.
func TestRunTimeChecksIgnoreAliases(t *testing.T) {
	const config = `{"optimizer":{"learning_rate":"x"}}`
	if got, err := checkResolved(new(weirv1.Run), "train", syntax.DecodeOrNil(config)); got != config || err != nil {
		t.Errorf("got %s, %v", got, err)
	}
	_, err := checkResolved(new(weirv1.Run), "train", syntax.DecodeOrNil(`{"optimizer":1}`))
	if err == nil || !strings.Contains(err.Error(), "a mapping with name, rate, momentum") {
		t.Errorf("got %v", err)
	}
}

func TestStoredName(t *testing.T) {
	for name, want := range map[string]string{
		"learning_rate": "optimizer.rate", "train.optimizer.learning_rate": "train.optimizer.rate", "each.learning_rate": "",
		"split.holdout_rows": "split.hold_out", "trial.samples": "trial.draws", "max_regression": "canary.worse", "rate": "",
	} {
		if got, ok := StoredName(name); got != want || ok != (want != "") {
			t.Errorf("StoredName(%q) = %q, %v; want %q", name, got, ok, want)
		}
	}
}
