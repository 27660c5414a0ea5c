package sample_test

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve/sample"
)

func TestSummary(t *testing.T) {
	schema := model.Schema{Label: "kind", Features: make([]model.Feature, 10), Classes: []string{"a", "b", "c"}}
	program := func(p model.Program, network, reason string) model.Spec {
		p.Layout = &model.Layout{Tensors: []model.TensorShape{{Name: "w", Shape: []int{50, 100}}}, Network: network, NoNetwork: reason}
		return model.Spec{Program: &p}
	}
	for want, spec := range map[string]model.Spec{
		"The model is linear and has 33 parameters.":                                                                                                {},
		"The model has 1 hidden layer and 59 parameters.":                                                                                           {Layers: []model.Layer{{Type: "dense", Units: 4}}},
		"The model is net:Net with 5,000 parameters. Weir runs it without Python.":                                                                  program(model.Program{Class: "net:Net"}, "digest", ""),
		"The model is ./own with 5,000 parameters. Weir runs it without the external program.":                                                      program(model.Program{Command: []string{"./own"}}, "digest", ""),
		"The model is net:Net with 5,000 parameters, and runs alongside each serving process. Weir cannot run it natively: an operator is missing.": program(model.Program{Class: "net:Net"}, "", "an operator is missing"),
		"The model is net:Net with 5,000 parameters, and runs alongside each serving process. Weir cannot run it natively: " +
			"the exported graph returns [1] for a sample record, but the program returns [2].": program(model.Program{Class: "net:Net"}, "", "its graph says [1] of a record, and the program [2]"),
	} {
		if got := sample.Summary(spec, schema); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
	}
}

func TestSummaryOfModelsWithCategories(t *testing.T) {
	categories := []string{"user", "item"}
	for want, got := range map[string]string{
		"linear":                               sample.Summary(model.Spec{}, model.Schema{Label: "y", Classes: []string{"0", "1"}, Categories: categories}),
		"factorization machine with 8 factors": sample.Summary(model.Spec{Factors: 8}, model.Schema{Label: "y", Classes: []string{"0", "1"}, Categories: categories}),
		"catalog of 600 items": sample.Summary(model.Spec{Factors: 8, Catalog: &model.CatalogSpec{By: "item", Items: 600}},
			model.Schema{Positives: true, Target: &model.Feature{Scale: 1}, Categories: categories}),
	} {
		if !strings.Contains(got, want) || !strings.HasSuffix(got, "besides its embedding table.") || strings.Contains(got, " 1 parameters") {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestTreesSummary(t *testing.T) {
	schema := model.Schema{Features: []model.Feature{{Name: "age"}, {Name: "unused"}}, Categories: []string{"city"}}
	got := sample.TreesSummary(&model.ForestSummary{Trees: 120, Leaves: 1900, Importance: []float64{0.25, 0, 0.75}}, schema)
	if want := `The model has 120 gradient-boosted trees with 1,900 leaves in total. Feature importance by gain: "city" 75.0%, "age" 25.0%.`; got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
