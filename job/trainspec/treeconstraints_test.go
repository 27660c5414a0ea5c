package trainspec

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

func TestTreesRejectConstraintsThatCannotHold(t *testing.T) {
	rising := func(column string) map[string]string { return map[string]string{column: "increasing"} }
	for want, spec := range map[string]model.Spec{
		`'monotone' names column "city", which is not a numeric feature`: {Monotone: rising("city")},
		`'offset' names column "day", which is not a numeric feature`:    {Loss: "poisson", Offset: "log(day)"},
		`category "bin(age, 10)" also reads it`:                          {Monotone: rising("age")},
		"which is the offset":                                            {Loss: "tweedie", Offset: "log(days)", Monotone: rising("days")},
		"must be increasing or decreasing":                               {Monotone: map[string]string{"days": "up"}},
		"has 3 classes":                                                  {Loss: "cross_entropy", Monotone: rising("days")},
	} {
		schema := model.Schema{
			Label: "y", Target: &model.Feature{Scale: 1}, Features: []model.Feature{{Name: "age", Scale: 1}, {Name: "days", Scale: 1}},
			Categories: []string{"city", "bin(age, 10)"},
		}
		spec.Trees = new(model.Trees)
		if spec.Loss == "cross_entropy" {
			schema.Target, schema.Classes = nil, []string{"a", "b", "c"}
		}
		config := workflow.TrainConfig{Data: dataloader.Dataset{Schema: schema}, Model: spec}
		if _, err := NewTrees(&config, 0); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
