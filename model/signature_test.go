package model_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

func TestSignatureNamesColumnsAndClasses(t *testing.T) {
	mean := float32(3)
	s := model.Schema{
		Edition: edition.Newest,
		Features: []model.Feature{
			{Name: "income", Scale: 1, Missing: &mean}, {Name: "income (missing)", Scale: 1, Indicator: true}, {Name: "years", Scale: 1},
		},
		Categories: []string{"city", "hour(date) * city", "each(genres)", "words(comment)", "bin(age, 10)"},
		Classes:    []string{"no", "yes"},
	}
	got, err := s.Signature()
	if err != nil {
		t.Fatal(err)
	}
	want := []model.Port{
		{Name: "income", Datatype: "FP32", Kind: model.KindNumber, Optional: true},
		{Name: "years", Datatype: "FP32", Kind: model.KindNumber},
		{Name: "city", Datatype: "BYTES", Kind: model.KindCategory, Optional: true},
		{Name: "date", Datatype: "BYTES", Kind: model.KindTime, Optional: true},
		{Name: "genres", Datatype: "BYTES", Kind: model.KindList, Optional: true},
		{Name: "comment", Datatype: "BYTES", Kind: model.KindText, Optional: true},
		{Name: "age", Datatype: "BYTES", Kind: model.KindNumber, Optional: true},
	}
	if !slices.EqualFunc(got.Inputs, want, func(a, b model.Port) bool {
		return a.Name == b.Name && a.Datatype == b.Datatype && a.Kind == b.Kind && a.Optional == b.Optional
	}) {
		t.Errorf("inputs %+v\nwant   %+v", got.Inputs, want)
	}
	if got.Numbers != 2 || !slices.Equal(got.Classes, s.Classes) || len(got.Outputs) != 2 || got.Outputs[1].Shape[0] != 2 {
		t.Errorf("got %+v", got)
	}
}

func TestSignatureDifferenceReportsIncompatibilities(t *testing.T) {
	base := func() model.Schema {
		return model.Schema{
			Features: []model.Feature{{Name: "area", Scale: 1, Missing: new(float32)}, {Name: "rooms", Scale: 1}}, Categories: []string{"city"}, Classes: []string{"no", "yes"},
		}
	}
	for want, mutate := range map[string]func(s *model.Schema){
		"":                                              func(s *model.Schema) { s.Features[0].Offset = 7 },
		`input 1 changed from "area" to "rooms"`:        func(s *model.Schema) { slices.Reverse(s.Features) },
		`input "rooms" was removed`:                     func(s *model.Schema) { s.Features[1].Name = "floors" },
		`input "day" was added`:                         func(s *model.Schema) { s.Categories = append(s.Categories, "day") },
		`class 1 changed from "no" to "yes"`:            func(s *model.Schema) { slices.Reverse(s.Classes) },
		`class "maybe" was added`:                       func(s *model.Schema) { s.Classes = append(s.Classes, "maybe") },
		`input "area" was optional and is now required`: func(s *model.Schema) { s.Features[0].Missing = nil },
		`class "no" was removed`:                        func(s *model.Schema) { s.Classes, s.Target = nil, &model.Feature{Scale: 1} },
	} {
		before, changed := base(), base()
		mutate(&changed)
		a, err := before.Signature()
		if err != nil {
			t.Fatal(err)
		}
		b, err := changed.Signature()
		if err != nil {
			t.Fatal(err)
		}
		if got := a.Difference(b); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		if reverse := b.Difference(a); (reverse == "") != (want == "") && !strings.Contains(want, "was optional") {
			t.Errorf("difference is %q, but %q in reverse", want, reverse)
		}
	}
}
