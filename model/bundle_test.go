package model

import (
	"bytes"
	"reflect"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/test/allocs"
	"github.com/weir-ml/weir/internal/test/edit"
)

func newBundle(tb testing.TB) Bundle {
	tb.Helper()
	b := Bundle{
		Name: "shapes", Checkpoint: "checkpoints/1/train/000000000007-1.json", TrainingVersion: 7,
		Spec: Spec{Layers: []Layer{{Type: "dense", Units: 3}}},
		Schema: Schema{
			Features: []Feature{{Name: "width", Offset: 1, Scale: 0.5}, {Name: "height", Scale: 1}},
			Label:    "shape", Classes: []string{"flat", "tall"},
		},
	}
	m, err := New(b.Spec, b.Schema)
	if err != nil {
		tb.Fatal(err)
	}
	b.Parameters = make([]float32, m.NumParameters())
	m.Initialize(b.Parameters, 0, 1)
	b.Digest = m.Digest(b.Parameters)
	return b
}

func TestBundleRoundTrip(t *testing.T) {
	// A bundle that the first release would misinterpret must have a format version that it rejects.
	for e, format := range map[edition.Edition]int{0: 1, edition.First: 1, edition.Newest: 2} {
		want := newBundle(t)
		want.Schema.Edition = e
		description, weights, err := want.Marshal()
		if err != nil {
			t.Fatal(err)
		}
		got, m, err := UnmarshalBundle(description, weights)
		if err != nil {
			t.Fatal(err)
		}
		want.Format = format
		if !reflect.DeepEqual(*got, want) || m.Digest(got.Parameters) != want.Digest {
			t.Errorf("edition %d: got %+v, want %+v", e, *got, want)
		}
	}
}

// Loading must not copy the weights, which would double the memory of a large model.
func TestUnmarshalBundleDoesNotCopyWeights(t *testing.T) {
	description, weights, err := newBundle(t).Marshal()
	if err != nil {
		t.Fatal(err)
	}
	b, _, err := UnmarshalBundle(description, weights)
	if err != nil {
		t.Fatal(err)
	}
	clear(weights)
	if last := b.Parameters[len(b.Parameters)-1]; last != 0 {
		t.Errorf("got last parameter %v after clearing the file buffer, want 0", last)
	}
}

func TestUnmarshalBundleReportsMismatches(t *testing.T) {
	description, weights, err := newBundle(t).Marshal()
	if err != nil {
		t.Fatal(err)
	}
	flipped := bytes.Clone(weights)
	flipped[len(flipped)-1] ^= 1
	replace := func(file []byte, old, new string) []byte {
		if !bytes.Contains(file, []byte(old)) {
			t.Fatalf("cannot corrupt the file: %q is not in %s", old, file)
		}
		return edit.First(file, old, new)
	}
	for _, c := range []struct {
		name                 string
		description, weights []byte
		want                 string
	}{
		{"a flipped bit", description, flipped, "digest"},
		{"another model's weights", replace(description, `"units": 3`, `"units": 4`), weights, "want F32 [4]"},
		{"a renamed tensor", description, replace(weights, "output/bias", "output/bios"), `"output/bias" is missing`},
		{"fewer tensors", replace(description, `"layers"`, `"before"`), weights, "tensor count mismatch: expected 2, got 4"},
		{"a later format", replace(description, `"format": 1`, `"format": 3`), weights, "format version 3"},
		{"a later edition", replace(description, `"schema": {`, `"schema": {"edition": 999,`), weights, "edition 999"},
		{"half a description", description[:40], weights, "model.json"},
		{"half the weights", description, weights[:len(weights)/2], "weights.safetensors"},
	} {
		if _, _, err := UnmarshalBundle(c.description, c.weights); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want an error with %q", c.name, err, c.want)
		}
	}
}

// tableBundle is newBundle with one category that has two known values.
func tableBundle(tb testing.TB) Bundle {
	tb.Helper()
	b := newBundle(tb)
	b.Spec.Factors, b.Schema.Categories = 1, []string{"city"}
	m, err := New(b.Spec, b.Schema)
	if err != nil {
		tb.Fatal(err)
	}
	b.Parameters = make([]float32, m.NumParameters())
	if b.Rows, err = m.NewRows([]uint64{3, 5}, []float32{0.5, -1, 2, 4}); err != nil {
		tb.Fatal(err)
	}
	b.Digest = m.Digest(b.Parameters, b.Rows.Digest()...)
	return b
}

// FuzzBundle parses arbitrary bytes as a bundle. An accepted bundle must be usable and round-trip. Errors must name the
// package, and little memory may be allocated before the two files are known to match.
func FuzzBundle(f *testing.F) {
	for _, b := range []Bundle{newBundle(f), tableBundle(f)} {
		description, weights, err := b.Marshal()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(description, weights)
		f.Add(edit.First(description, `"units": 3`, `"units": 1000000`), weights)
	}
	f.Fuzz(func(t *testing.T, description, weights []byte) {
		var b *Bundle
		var m *Model
		var err error
		allocs.Limit(t, len(description)+len(weights), 200, func() { b, m, err = UnmarshalBundle(description, weights) })
		if err != nil {
			if !strings.HasPrefix(err.Error(), "model: ") {
				t.Errorf("error lacks the package prefix: %v", err)
			}
			return
		}
		batch := Batch{Rows: 1, Features: make([]float32, m.NumFeatures())}
		for _, table := range m.Tables() {
			batch.Table, batch.Categories = make([]float32, table.Dimension), make([]uint32, len(b.Schema.Categories))
		}
		m.Predict(NewWorkspace(), b.Parameters, batch, make([]float32, m.NumOutputs()))
		description, weights, err = b.Marshal()
		if err != nil {
			t.Fatalf("cannot marshal a parsed bundle: %v", err)
		}
		if decoded, _, err := UnmarshalBundle(description, weights); err != nil || !reflect.DeepEqual(decoded, b) {
			t.Errorf("round trip of %+v: got %+v, %v", b, decoded, err)
		}
	})
}

func TestDigestAndFormatCoverTheBase(t *testing.T) {
	digests := make(map[string]bool)
	for base, format := range map[Base]string{{}: `"format": 2`, {Digest: "aa", Bytes: 9}: `"format": 4`, {Digest: "bb", Bytes: 9}: `"format": 4`} {
		layout := &Layout{Tensors: []TensorShape{{Name: "weight", Shape: []int{2}}}, Base: base}
		b := Bundle{Spec: Spec{Program: &Program{Class: "net:Net", Layout: layout}}, Parameters: []float32{1, 2}}
		m, err := New(b.Spec, b.Schema)
		if err != nil {
			t.Fatal(err)
		}
		b.Digest = m.Digest(b.Parameters)
		digests[b.Digest] = true
		description, weights, err := b.Marshal()
		if err == nil {
			_, _, err = UnmarshalBundle(description, weights)
		}
		if err != nil || !strings.Contains(string(description), format) || BaseOf(description) != base {
			t.Errorf("base %v: %v in %s", base, err, description)
		}
	}
	if len(digests) != 3 {
		t.Errorf("three bases yield the digests %v", digests)
	}
}

// An older release would ignore the lock, and run the program with the node's packages.
func TestLockRaisesTheFormat(t *testing.T) {
	b := Bundle{Spec: Spec{Program: &Program{Class: "net:Net", Lock: "aa", Layout: new(Layout)}}}
	if got := b.format(); got != formatBase {
		t.Errorf("format %d, want %d", got, formatBase)
	}
}
