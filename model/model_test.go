package model

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
)

// schemaOf returns a schema with the given numbers of features and classes. With 0 classes, the label is numeric.
func schemaOf(features, classes int) Schema {
	s := Schema{Label: "label"}
	for i := range features {
		s.Features = append(s.Features, Feature{Name: fmt.Sprint("x", i), Scale: 1})
	}
	for i := range classes {
		s.Classes = append(s.Classes, fmt.Sprint(i))
	}
	if classes == 0 {
		s.Target = &Feature{Name: s.Label, Scale: 1}
	}
	return s
}

func mustNew(t testing.TB, spec Spec, features, classes int) *Model {
	t.Helper()
	m, err := New(spec, schemaOf(features, classes))
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestTensorsAreSortedByName(t *testing.T) {
	layers := make([]Layer, 11)
	for i := range layers {
		layers[i] = Layer{Type: "dense", Units: i + 1}
	}
	m := mustNew(t, Spec{Layers: layers}, 3, 2)
	var names []string
	next := 0
	for _, tensor := range m.Tensors() {
		names = append(names, tensor.Name)
		size := 1
		for _, n := range tensor.Shape {
			size *= n
		}
		if tensor.Offset != next || tensor.Size != size {
			t.Errorf("%+v: want offset %d and size %d", tensor, next, size)
		}
		next += size
	}
	if !slices.IsSorted(names) || names[2] != "layer01/bias" || names[len(names)-1] != "output/weight" {
		t.Errorf("names: %v", names)
	}
	if m.NumParameters() != next {
		t.Errorf("got %d parameters, but the tensors have %d", m.NumParameters(), next)
	}
}

func TestInvalidSpecs(t *testing.T) {
	dense := func(units int, activation string) Spec {
		return Spec{Layers: []Layer{{Type: "dense", Units: 8}, {Type: "dense", Units: units, Activation: activation}}}
	}
	for _, c := range []struct {
		spec    Spec
		schema  Schema
		message string
	}{
		{Spec{Loss: "hinge"}, schemaOf(2, 2), `unknown loss "hinge"`},
		{Spec{Layers: []Layer{{Type: "conv"}}}, schemaOf(2, 2), `layers[0]: unknown type "conv"`},
		{dense(0, ""), schemaOf(2, 2), "layers[1]: 'units' must be between 1"},
		{dense(4, "gelu"), schemaOf(2, 2), `layers[1]: unknown activation "gelu"`},
		{Spec{Layers: []Layer{{Type: "dropout"}}}, schemaOf(2, 2), "layers[0]: dropout needs a rate between 0 and 1, got 0"},
		{Spec{Layers: []Layer{{Type: "dropout", Rate: 0.1, Units: 3}}}, schemaOf(2, 2), "layers[0]: dropout does not accept 'units'"},
		{Spec{Layers: []Layer{{Type: "dense", Rate: 0.1, Units: 3}}}, schemaOf(2, 2), "layers[0]: 'rate' applies only to dropout"},
		{Spec{Layers: []Layer{{Type: "dense", Units: 3, Rank: 2}}}, schemaOf(2, 2), "layers[0]: 'rank' applies only to cross"},
		{Spec{Image: []int{28}}, schemaOf(28, 2), "image must be [height, width]"},
		{Spec{Image: []int{2, 0}}, schemaOf(2, 2), "image[1] must be between 1 and 16384, got 0"},
		{Spec{Image: []int{2, 2}}, schemaOf(3, 2), "image shape 2×2×1 needs 4 values, but each record has 3"},
		{Spec{Layers: []Layer{{Type: "max_pool", Size: 1}}}, schemaOf(4, 2), "layers[0]: max_pool needs image input; declare"},
		{Spec{Image: []int{2, 2}, Layers: []Layer{{Type: "conv2d", Units: 2, Size: 3}}}, schemaOf(4, 2), "layers[0]: the 3×3 window is larger than the input image (shape 2×2×1)"},
		{Spec{Image: []int{2, 2}, Layers: []Layer{{Type: "conv2d", Units: 2}}}, schemaOf(4, 2), "layers[0]: 'size' of conv2d must be between"},
		{Spec{Image: []int{2, 2}, Layers: []Layer{{Type: "conv2d", Units: maxUnits, Size: 1}}}, schemaOf(4, 2), "layers[0]: output shape 2×2×1048576 is too large: the limit is 1048576 values"},
		{Spec{Layers: []Layer{{Type: "dense", Units: 2, Size: 3}}}, schemaOf(4, 2), "layers[0]: 'size' applies only to conv2d"},
		{Spec{Loss: "ranking"}, schemaOf(2, 3), `needs 2 classes, but label column "label" has 3`},
		{Spec{Loss: "ranking", Group: "x0"}, schemaOf(2, 2), `group "x0" is not one of the data's categories []`},
		{Spec{Loss: "ranking", Group: "each(x0)"}, schemaOf(2, 2), "one value per record, not a list"},
		{Spec{Group: "x0"}, schemaOf(2, 3), `'group' requires a label with 2 classes, but column "label" has 3`},
		{Spec{}, schemaOf(0, 2), "no features"},
		{Spec{}, schemaOf(2, 1), "at least 2 classes"},
		{Spec{Loss: "mse"}, schemaOf(2, 2), "set 'predict: number'"},
		{Spec{Loss: "cross_entropy"}, schemaOf(2, 0), "use mse"},
		{Spec{}, Schema{Features: make([]Feature, 1), Label: "y", Target: &Feature{}}, `scale of label column "y" must be greater than 0`},
		{Spec{Layers: []Layer{{Type: "dense", Units: maxUnits}, {Type: "dense", Units: maxUnits}}}, schemaOf(2, 2), "layer1/weight with shape [1048576 1048576]"},
		{Spec{Layers: make([]Layer, maxLayers+1)}, schemaOf(2, 2), "too many layers: got 1001"},
	} {
		if _, err := New(c.spec, c.schema); err == nil || !strings.Contains(err.Error(), c.message) {
			t.Errorf("error %v, want %q", err, c.message)
		}
	}
}

// Servers initialize their partitions independently, and together must produce the same vector as one call.
func TestSlicesInitializeIndependently(t *testing.T) {
	m := mustNew(t, Spec{Layers: []Layer{{Type: "dense", Units: 7}, {Type: "layer_norm"}, {Type: "dense", Units: 5, Activation: "tanh"}}}, 6, 3)
	want := make([]float32, m.NumParameters())
	m.Initialize(want, 0, 42)
	for first := range want {
		for end := first + 1; end <= len(want); end += 3 {
			part := make([]float32, end-first)
			m.Initialize(part, first, 42)
			if !slices.Equal(part, want[first:end]) {
				t.Fatalf("[%d, %d) differs", first, end)
			}
		}
	}
	for _, tensor := range m.Tensors() {
		values := want[tensor.Offset:][:tensor.Size]
		if allZero := !slices.ContainsFunc(values, func(v float32) bool { return v != 0 }); allZero != strings.HasSuffix(tensor.Name, "bias") {
			t.Errorf("%s: %v", tensor.Name, values)
		}
	}
	limit := float32(math.Sqrt(6.0 / 6))
	if w := m.Tensors()[1]; slices.Max(want[w.Offset:][:w.Size]) > limit || slices.Max(want[w.Offset:][:w.Size]) < limit/2 {
		t.Errorf("%s does not span ±%v", w.Name, limit)
	}
}

// Digests are displayed and compared across releases, so their definition must not change.
func TestDigestIsPinned(t *testing.T) {
	m := mustNew(t, Spec{}, 2, 2)
	params := []float32{1, -2, 0.5, 0, 3, float32(math.Copysign(0, -1))}
	got := m.Digest(params)
	if want := "42bfcdf838071ddffaef9c2d4768380502f75077e9816c07b8257e1eac9b1233"; got != want {
		t.Errorf("digest %s, want %s", got, want)
	}
	params[5] = 0
	if m.Digest(params) == got {
		t.Error("the digest ignores the sign of zero")
	}
}

func TestNormalize(t *testing.T) {
	s := schemaOf(2, 2)
	s.Features[0].Offset, s.Features[0].Scale = 1, 2
	x := []float32{3, 4, 0, -1}
	s.Normalize(x, x)
	if want := []float32{4, 4, -2, -1}; !slices.Equal(x, want) {
		t.Errorf("%v, want %v", x, want)
	}
	s.Features = []Feature{{Name: "a", Offset: 1, Scale: 2, Missing: new(float32(5))}, {Name: "a", Scale: 1, Indicator: true}, {Name: "b", Scale: 1}}
	nan := float32(math.NaN())
	x = make([]float32, 6)
	s.Normalize(x, []float32{3, 7, -1, nan, 8, -1}) // Each raw record has a trailing extra value.
	if want := []float32{4, 0, 7, 8, 1, 8}; !slices.Equal(x, want) {
		t.Errorf("%v, want %v", x, want)
	}
}
