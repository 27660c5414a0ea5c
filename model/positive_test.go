package model_test

import (
	"slices"
	"testing"

	"github.com/weir-ml/weir/model"
)

func TestChoosePositive(t *testing.T) {
	for _, c := range []struct {
		positive, negative   string
		positives, negatives int
	}{
		{"1", "0", 90, 10},
		{"1.0", "-1", 90, 10},
		{"Yes", "no", 50, 50},
		{"TRUE", "False", 90, 10},
		{"fraud", "not_fraud", 90, 10},
		{"spam", "nonspam", 90, 10},
		{"fraud", "ok", 3, 97},
		{"1", "2", 1, 2},
	} {
		classes, records := []string{c.positive, c.negative}, []int{c.positives, c.negatives}
		if got := model.ChoosePositive(classes, records); got != model.FirstIsPositive {
			t.Errorf("%q: got %q, want the first", classes, got)
		}
		slices.Reverse(classes)
		slices.Reverse(records)
		if got := model.ChoosePositive(classes, records); got != model.SecondIsPositive {
			t.Errorf("%q: got %q, want the second", classes, got)
		}
	}
	if got := model.ChoosePositive([]string{"cat", "dog"}, []int{40, 60}); got != model.NeitherIsPositive {
		t.Errorf("similar frequencies: got %q, want neither", got)
	}
}

func TestWarmStartKeepsThePositiveClass(t *testing.T) {
	const first, second, neither = model.FirstIsPositive, model.SecondIsPositive, model.NeitherIsPositive
	for _, c := range []struct{ earlier, data, want model.Positive }{
		{first, first, first},
		{second, second, second},
		{first, neither, first},
		{neither, neither, neither},
		{neither, first, second},
		{neither, second, first}, // The data has the classes in the other order.
	} {
		earlier := model.Schema{Label: "y", Classes: []string{"a", "b"}, Positive: c.earlier}
		next, _, err := model.Schema{Label: "y", Classes: []string{"b", "a"}, Positive: c.data}.Continue(earlier)
		if err != nil || next.Positive != c.want {
			t.Errorf("%+v: got %q, %v", c, next.Positive, err)
		}
	}
}
