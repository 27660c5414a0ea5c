package workflow

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
)

// TestDeploymentSettings checks deploy settings that are given outside a spec.
func TestDeploymentSettings(t *testing.T) {
	find := func(_ Kind, name Name) (string, error) {
		return `{"name":"` + name.Base + `","version":3,"prefix":"p","digest":"d"}`, nil
	}
	for _, c := range []struct {
		settings   string
		minEdition edition.Edition
		problem    string
	}{
		{`{"model": "digits@3"}`, 0, ""},
		{`{"model": "digits@3", "replicas": "0..8", "log": true}`, 0, ""},
		{`{"model": "digits@3", "canary": {}}`, 0, ""},
		{`{"model": "digits@latest", "follow": true, "test": {"metric": "sold", "window": "a week"}}`, 0, "window must be a duration"},
		{`{"model": "digits@latest", "follow": true, "test": {"metric": "sold", "window": "1d12h"}}`, 0, ""},
		{`{"model": "digits"}`, 0, "digits@latest"},
		{`{"model": "digits@3", "follow": true}`, 0, "referenced by an alias"},
		{`{"model": "digits@3", "traffic": 0.1, "canary": {}}`, 0, "choose one"},
		{`{"model": "digits@3", "canary": {"steps": [0.5, 0.1]}}`, 0, "canary.steps must be increasing fractions"},
		{`{"model": "digits@3", "by": "user"}`, 0, "requires 'traffic', 'canary' or 'test'"},
		{`{"model": "digits@3", "min_replicas": 1}`, 0, "write a range such as 'replicas: 1..4'"},
		{`{"model": "digits@3", "canary": {"worse": -1}}`, 0, "canary.max_regression must be at least 0"},
		{`{"model": "digits@3", "replicas": "8..1"}`, 0, "an ascending range, such as 1..8"},
		{`["digits@3"]`, 0, "must be a mapping"},
	} {
		config, minEdition, err := CompileDeployment(c.settings, find)
		if c.problem != "" {
			if err == nil || !strings.Contains(err.Error(), c.problem) {
				t.Errorf("%s: %v, want %s", c.settings, err, c.problem)
			}
			continue
		}
		if strings.Contains(c.settings, "1d12h") && !strings.Contains(config, `"window":129600000`) {
			t.Errorf("36 hours became %s", config)
		}
		var read DeployConfig
		if err != nil || minEdition != c.minEdition || json.Unmarshal([]byte(config), &read) != nil || read.Model.Version != 3 {
			t.Errorf("%s became %s of edition %d: %v", c.settings, config, minEdition, err)
		}
	}
}

func TestMetricsAndSlicesAreChecked(t *testing.T) {
	find := func(_ Kind, name Name) (string, error) {
		return `{"name":"` + name.Base + `","version":3,"prefix":"p","digest":"d"}`, nil
	}
	for settings, problem := range map[string]string{
		`"metrics": {"expensive": "price > 100000", "age": "age", "sure": "weir_probability_sold > 0.9"}, "slices": ["city"]`: "",
		`"metrics": {"expensive": "price >"}`:                               "metrics.expensive: price >: at character",
		`"metrics": {"age": "mean(age)"}`:                                   "metrics.age: mean(age) is an aggregate",
		`"metrics": {"name": "city + \"!\""}`:                               "must be a number or true or false",
		`"slices": ["city"], "replicas": 0`:                                 "require at least one serving replica",
		`"slices": ["city"], "replicas": "0..2"`:                            "",
		`"slices": ["a", "b", "c", "d", "e", "f"]`:                          "slices is too long",
		`"metrics": {"expensive": "price > 100000"}, "canary": {"steps":1}`: "canary.steps",
	} {
		_, _, err := CompileDeployment(`{"model": "flats@3", `+settings+`}`, find)
		if (err == nil) != (problem == "") || (err != nil && !strings.Contains(err.Error(), problem)) {
			t.Errorf("%s: %v, want %q", settings, err, problem)
		}
	}
}

func TestMetricsWarnWhereTypedRulesDiffer(t *testing.T) {
	for text, want := range map[string]string{
		`at >= "2025-03-01"`:                  "dates are compared as strings",
		`n > 1 and at in ["01.03.2025"]`:      "dates are compared as strings",
		`"2025-03" < at`:                      "dates are compared as strings",
		`user == 9100000000000000012`:         "rounded",
		`user % 2`:                            "rounded",
		`city == ""`:                          "use missing()",
		`paid >= price`:                       "write paid - price >= 0",
		`paid - price >= 0`:                   "",
		`user == "9100000000000000012"`:       "",
		`user endsWith "2"`:                   "",
		`missing(city) or code == "007"`:      "",
		`price > weir_prediction`:             "",
		`price > 100000 and hour(at) % 2 > 0`: "",
	} {
		settings := fmt.Sprintf(`{"model": "flats@3", "metrics": {"m": %q}}`, text)
		got := DeploymentWarnings([]string{settings, settings})
		if (want == "" && len(got) > 0) || (want != "" && (len(got) != 1 || !strings.Contains(got[0], want))) {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
		w, err := Compile("spec.yaml", `apiVersion: weir/v1
kind: Workflow
name: flats
steps:
  deploy: {operator: deploy, with: `+settings+`}
`, Options{Names: func(Kind, Name) (string, error) {
			return `{"name":"flats","version":3,"prefix":"p","digest":"d"}`, nil
		}})
		if err != nil {
			t.Fatal(err)
		}
		if found := w.Warnings(); len(found) != len(got) || (len(got) > 0 && found[0].Message != got[0]) {
			t.Errorf("%s: the step has the warnings %v, want %q", text, found, got)
		}
	}
}
