package operator

import (
	"testing"
)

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
