package workflow

import (
	"fmt"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
)

func compileOneStep(step string) (*Workflow, error) {
	const spec = "apiVersion: weir/v1\nkind: Workflow\nname: a\ninputs: {image: {type: string, default: 'torch:2'}}\nsteps:\n  a: {%s}\n  b: {operator: command, with: {command: ['${inputs.image}']}}\n"
	return Compile("a.yaml", fmt.Sprintf(spec, step), Options{})
}

const commandStep = "operator: command, with: {command: [a]}, "

func TestImageIsPartOfTheCacheKey(t *testing.T) {
	keys := make(map[string]bool)
	for _, image := range []string{"", ", image: 'torch:1'", ", image: '${inputs.image}'"} {
		w, err := compileOneStep(commandStep + "cache: true" + image)
		if err != nil {
			t.Fatal(err)
		}
		keys[ResultKey(&weirv1.Run{OwnFolders: true}, w.Steps()[0])] = true
	}
	if len(keys) != 3 || keys[""] {
		t.Errorf("got keys %v, want three different ones", keys)
	}
}

func TestCachedStepWarnsOfImageTag(t *testing.T) {
	for fields, warns := range map[string]bool{
		"cache: true, image: 'torch:2'":           true,
		"cache: true, image: '${inputs.image}'":   true,
		"cache: true, image: torch, each: [1, 2]": true,
		"cache: true, image: 'torch@sha256:0123'": false,
		"image: 'torch:2'":                        false,
	} {
		w, err := compileOneStep(commandStep + fields)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(w.Warnings()); strings.Contains(got, "tag moves") != warns {
			t.Errorf("%s: got warnings %s", fields, got)
		}
	}
}

func TestSettingsThatCannotBeHonored(t *testing.T) {
	for step, want := range map[string]string{
		commandStep + "image: 'two words'":                                                             "a container image such as",
		"steps: {c: {" + commandStep + "}}, image: torch":                                              "'image'",
		"operator: command, with: {command: [a], mlflow: true, environment: {MLFLOW_TRACKING_URI: x}}": "mlflow sets MLFLOW_TRACKING_URI",
	} {
		if _, err := compileOneStep(step); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", step, err, want)
		}
	}
}

func TestDeploymentTakesAnImage(t *testing.T) {
	names := func(Kind, Name) (string, error) {
		return `{"name": "a", "version": 1, "prefix": "models/a/1", "digest": "d"}`, nil
	}
	config, _, err := CompileDeployment(`{"model": "a@1", "image": "torch:2"}`, names)
	if err != nil || !strings.Contains(config, `"image":"torch:2"`) {
		t.Errorf("got %s, %v", config, err)
	}
	if _, _, err := CompileDeployment(`{"model": "a@1", "image": "two words"}`, names); err == nil {
		t.Error("an invalid image was accepted")
	}
}

func TestBuiltInStepIsCachedOnlyInAPinnedImage(t *testing.T) {
	for image, want := range map[string]bool{"": true, "torch@sha256:0123": true, "torch:2": false} {
		step := &weirv1.Step{Operator: "evaluate", Config: "{}", Reuse: true, Image: image}
		if got := ResultKey(&weirv1.Run{Edition: uint32(edition.Newest)}, step) != ""; got != want {
			t.Errorf("image %q: cached is %t", image, got)
		}
	}
}
