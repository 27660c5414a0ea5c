package workflow

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// compileModel compiles a workflow whose train step has the given model and extra fields, and returns that step.
func compileModel(t *testing.T, settings, extra string) (*Workflow, *weirv1.Step, error) {
	t.Helper()
	w, err := Compile("spec.yaml", `apiVersion: weir/v1
kind: Workflow
name: own
inputs: {data: {type: file, default: a.csv}, width: {type: integer, default: 32}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y}}
  train: {operator: train, `+extra+`with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 1}, model: `+settings+`}}
`, Options{})
	if err != nil {
		return nil, nil, err
	}
	return w, w.Steps()[1], nil
}

func TestCustomModel(t *testing.T) {
	w, step, err := compileModel(t, `{class: "models/net.py:Net", code: src, arguments: {hidden: "${inputs.width}", sizes: [1, {a: "x ${inputs.width}"}], rate: 0.5, bias: null}}`, "")
	if err != nil {
		t.Fatal(err)
	}
	var config TrainConfig
	if err := json.Unmarshal([]byte(step.Config[:strings.Index(step.Config, `"data":`)]+`"data":{}`+step.Config[strings.Index(step.Config, `"data":`)+len(`"data":"${steps.split.train}"`):]), &config); err != nil {
		t.Fatal(err)
	}
	p := config.Model.Program
	if p == nil || p.Class != "models.net:Net" || p.Folder != "src" || string(p.Arguments) != `{"bias":null,"hidden":32,"rate":0.5,"sizes":[1,{"a":"x 32"}]}` {
		t.Errorf("the program is %+v with the arguments %s", p, p.Arguments)
	}
	if workers, servers := step.Groups[0].Resources.MemoryBytes, step.Groups[1].Resources.MemoryBytes; workers != pythonMemory || servers != defaultMemory {
		t.Errorf("workers have %d bytes of memory and servers %d", workers, servers)
	}
	if step.Reuse {
		t.Error("a custom model is cached by default")
	}
	if dirs := SeenFolders("steps: {train: {operator: train, with: {model: {class: a:B, code: lib}}}, other: {operator: train, with: {}}}", nil, w.Steps()); !slices.Equal(dirs, []string{"lib", "src"}) {
		t.Errorf("got the code directories %v", dirs)
	}
	if _, step, err = compileModel(t, `{command: [./net]}`, "cache: true, "); err != nil || !step.Reuse {
		t.Errorf("cache: true has no effect: %v", err)
	}
}

func TestInvalidCustomModels(t *testing.T) {
	for settings, want := range map[string]string{
		`{class: "net:Net", layers: [{type: dense, units: 3}]}`: "spec.yaml:7:124: 'layers' applies only to built-in models; net:Net defines its own layers",
		`{class: net}`:                          `must be MODULE:CLASS, such as net:Net for the class Net in net.py, got "net"`,
		`{arguments: {hidden: 3}}`:              "'class' or 'command' is required",
		`{class: "net:Net", command: [./net]}`:  "mutually exclusive",
		`{class: "net:Net", loss: ranking}`:     "define a custom loss in net:Net",
		`{class: "net:Net", argument: {a: 1}}`:  `unknown field "argument" (did you mean "arguments"?)`,
		`{class: "net:Net", arguments: [1, 2]}`: "must be a mapping",
	} {
		if _, _, err := compileModel(t, settings, ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v\nwant %s", settings, err, want)
		}
	}
}
