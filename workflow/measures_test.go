package workflow

import (
	"strings"
	"testing"
)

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
		if (err == nil) != (problem == "") || err != nil && !strings.Contains(err.Error(), problem) {
			t.Errorf("%s: %v, want %q", settings, err, problem)
		}
	}
}

func TestMetricColumnsMustExistInModel(t *testing.T) {
	columns := []string{"price", "city", "weir_prediction"}
	for _, c := range []struct {
		config  DeployConfig
		problem string
	}{
		{DeployConfig{Metrics: map[string]string{"expensive": "price > 100000"}, Slices: []string{"city"}}, ""},
		{DeployConfig{Metrics: map[string]string{"expensive": "prize > 100000"}}, `metrics.expensive: the model has no column "prize" (did you mean "price"?)`},
		{DeployConfig{Slices: []string{"town"}}, `slices: the model has no column "town" (available: price, city, weir_prediction)`},
	} {
		if got := c.config.CheckMeasures(columns); got != c.problem {
			t.Errorf("%+v: %q, want %q", c.config, got, c.problem)
		}
	}
}
