package model

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// The new data has reordered columns, other means and additional columns. Before any training, the model must predict
// as the earlier one did.
func TestWarmStartPreservesPredictions(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		columns := []string{"a", "b", "c", "d", "e"}
		features := func(names []string, label string) (f []Feature) {
			for _, name := range names {
				f = append(f, Feature{
					Name: name, Offset: rapid.Float32Range(-3, 3).Draw(t, label+" offset"), Scale: rapid.Float32Range(0.1, 3).Draw(t, label+" scale"),
				})
			}
			return f
		}
		classes := rapid.IntRange(2, 4).Draw(t, "classes")
		names := []string{"u", "v", "w", "x"}[:classes]
		earlier := Schema{Label: "y", Classes: names, Features: features(columns[:rapid.IntRange(1, 4).Draw(t, "columns")], "earlier")}
		newColumns := rapid.Permutation(append([]string{"new", "newer"}[:rapid.IntRange(0, 2).Draw(t, "new")], func() (known []string) {
			for _, f := range earlier.Features {
				known = append(known, f.Name)
			}
			return known
		}()...)).Draw(t, "order")
		now := Schema{Label: "y", Classes: rapid.Permutation(names).Draw(t, "classes"), Features: features(newColumns, "now")}
		if classes > 2 && rapid.Bool().Draw(t, "new class") {
			now.Classes = append(now.Classes, "another")
		}
		spec := Spec{Layers: []Layer{{Type: "dense", Units: 3, Activation: "tanh"}}[:rapid.IntRange(0, 1).Draw(t, "layers")]}

		next, notes, err := now.Continue(earlier)
		if err != nil {
			t.Fatal(err)
		}
		if warned := strings.Contains(strings.Join(notes, " "), "new columns"); warned != (len(newColumns) > len(earlier.Features)) {
			t.Fatalf("notes %q", notes)
		}
		old, err := New(spec, earlier)
		if err != nil {
			t.Fatal(err)
		}
		newModel, err := New(spec, next)
		if err != nil {
			t.Fatal(err)
		}
		mapping, err := newModel.Inherit(next, old, earlier)
		if err != nil {
			t.Fatal(err)
		}
		params, inherited := make([]float32, old.NumParameters()), make([]float32, newModel.NumParameters())
		for i := range params {
			params[i] = rapid.Float32Range(-1, 1).Draw(t, "parameter")
		}
		newModel.Initialize(inherited, 0, 7)
		read := mapping.ReadParameters(ReaderOf(params))
		cut := rapid.IntRange(0, len(inherited)).Draw(t, "cut")
		if err := errors.Join(read(inherited[:cut], 0), read(inherited[cut:], cut)); err != nil {
			t.Fatal(err)
		}

		values := make(map[string]float32)
		predict := func(m *Model, s Schema, params []float32) []float32 {
			raw := make([]float32, len(s.Features))
			for i, f := range s.Features {
				if _, known := values[f.Name]; !known {
					values[f.Name] = rapid.Float32Range(-5, 5).Draw(t, f.Name)
				}
				raw[i] = values[f.Name]
			}
			s.Normalize(raw, raw)
			_, outputs, _ := m.Score(NewWorkspace(), params, Batch{Rows: 1, Features: raw, Labels: []int32{0}})
			return slices.Clone(outputs)
		}
		before, after := predict(old, earlier, params), predict(newModel, next, inherited)
		for i, value := range before {
			if math.Abs(float64(value-after[i])) > 1e-5 {
				t.Fatalf("output %d: got %v, want %v", i, after[i], value)
			}
		}
	})
}

func TestIncompatibleWarmStartIsRejected(t *testing.T) {
	threshold := float32(3)
	base := Schema{Label: "y", Classes: []string{"0", "1"}, Features: []Feature{{Name: "a", Scale: 1}}, Categories: []string{"city", "hour( t )"}}
	for want, mutate := range map[string]func(s *Schema){
		`predicts "y", but the data's label is "z"`:                        func(s *Schema) { s.Label = "z" },
		"has threshold none, but the data has 3":                           func(s *Schema) { s.Threshold = &threshold },
		"is a regression model and the other is a classifier":              func(s *Schema) { s.Classes, s.Target = nil, &Feature{Name: "y", Scale: 1} },
		"uses Weir edition 1, but the dataset was prepared with edition 2": func(s *Schema) { s.Edition = 2 },
		`uses the time zone ""`:                                            func(s *Schema) { s.Zone = "Europe/Rome" },
		"for 0 and 1, but the data also has 2":                             func(s *Schema) { s.Classes = []string{"0", "1", "2"} },
	} {
		now := base
		mutate(&now)
		if _, _, err := now.Continue(base); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	now := base
	now.Categories = []string{"street", "hour(t)"}
	next, notes, err := now.Continue(base)
	if err != nil || fmt.Sprint(next.Categories) != "[hour( t ) street]" || len(notes) != 2 {
		t.Errorf("%v, %q, %v", next.Categories, notes, err)
	}
}

// Vocabularies are merged. A column has none if its vocabulary is unknown in either schema.
func TestVocabulariesAreJoined(t *testing.T) {
	earlier := Schema{Categories: []string{"city", "job", "hour(at)"}, Vocabulary: map[string][]string{"city": {"oslo", "rome"}, "job": {"cook"}}}
	now := Schema{Categories: []string{"city", "job", "user"}, Vocabulary: map[string][]string{"city": {"bern", "oslo"}, "user": {"1"}}}
	want := map[string][]string{"city": {"bern", "oslo", "rome"}, "user": {"1"}}
	if got := joinVocabularies(earlier, now); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestWarmStartOfAProgramNamesANewClass(t *testing.T) {
	build := func(classes ...string) (*Model, Schema) {
		schema := Schema{Label: "y", Classes: classes, Features: []Feature{{Name: "x", Scale: 1}}}
		layout := &Layout{Tensors: []TensorShape{{Name: "bias", Shape: []int{len(classes)}}}}
		m, err := New(Spec{Program: &Program{Class: "net:Net", Layout: layout}}, schema)
		if err != nil {
			t.Fatal(err)
		}
		return m, schema
	}
	earlier, from := build("cat", "dog", "fox")
	m, schema := build("cat", "dog", "fox", "bird")
	if _, err := m.Inherit(schema, earlier, from); err == nil || !strings.Contains(err.Error(), `new class "bird"`) {
		t.Errorf("got %v", err)
	}
}
