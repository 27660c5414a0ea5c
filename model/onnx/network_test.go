package onnx_test

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/onnx"
	"gorgonia.org/tensor"
)

// readNetwork returns the graph of a PyTorch module, its model and parameters, and sample inputs with PyTorch's
// outputs.
func readNetwork(t *testing.T) (content []byte, b *model.Bundle, m *model.Model, features, outputs []float32) {
	t.Helper()
	var e struct {
		model.Layout
		Values, Features, Answers []float32
	}
	content, err := os.ReadFile("testdata/networks/image.onnx")
	if err != nil {
		t.Fatal(err)
	}
	example, err := os.ReadFile("testdata/networks/image.json")
	if err == nil {
		err = json.Unmarshal(example, &e)
	}
	if err != nil {
		t.Fatal(err)
	}
	b = &model.Bundle{
		Spec:       model.Spec{Program: &model.Program{Class: "image:Image", Layout: &e.Layout}},
		Schema:     model.Schema{Features: slices.Repeat([]model.Feature{{Scale: 1}}, 16), Classes: []string{"a", "b", "c"}},
		Parameters: e.Values,
	}
	if m, err = model.New(b.Spec, b.Schema); err != nil {
		t.Fatal(err)
	}
	return content, b, m, e.Features, e.Answers
}

func TestNetworkMatchesPyTorch(t *testing.T) {
	content, b, m, features, want := readNetwork(t)
	n, err := onnx.OpenNetwork(content, m, b.Parameters)
	if err != nil {
		t.Fatal(err)
	}
	got := make([]float32, len(want))
	if err := n.Outputs(model.Arrays{Rows: 5, Features: features}, got); err != nil {
		t.Fatal(err)
	}
	for i := range want {
		if math.Abs(float64(got[i]-want[i])) > 1e-5 {
			t.Fatalf("got %v, want PyTorch's %v", got, want)
		}
	}
	// A record's outputs are bit-for-bit identical alone and in a batch.
	single := make([]float32, 3)
	if err := n.Outputs(model.Arrays{Rows: 1, Features: features[:16]}, single); err != nil || !slices.Equal(single, got[:3]) {
		t.Errorf("got %v alone and %v in a batch (%v)", single, got[:3], err)
	}
}

func TestOpenNetworkRejectsMismatchedModel(t *testing.T) {
	content, b, _, _, _ := readNetwork(t)
	b.Spec.Program.Layout.Tensors = slices.Clone(b.Spec.Program.Layout.Tensors)
	b.Spec.Program.Layout.Tensors[0].Name = "another"
	m, err := model.New(b.Spec, b.Schema)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := onnx.OpenNetwork(content, m, b.Parameters); err == nil || !strings.Contains(err.Error(), `input "convolution.weight"`) {
		t.Errorf("the error is %v", err)
	}
	for _, content := range [][]byte{nil, content[:100], []byte("{}")} {
		if _, err := onnx.OpenNetwork(content, m, b.Parameters); err == nil {
			t.Errorf("OpenNetwork accepted %q", content)
		}
	}
}

// An exported file combines normalization, parameters and network, and predicts the same as Weir.
func TestExportedNetworkMatchesWeir(t *testing.T) {
	content, b, m, features, _ := readNetwork(t)
	missing := float32(0.5)
	for i := range b.Schema.Features {
		b.Schema.Features[i] = model.Feature{Name: fmt.Sprint("pixel", i), Offset: 0.25, Scale: 2, Missing: &missing}
	}
	features[3] = float32(math.NaN())
	b.Graph = content
	var err error
	if b.Network, err = onnx.OpenNetwork(content, m, b.Parameters); err != nil {
		t.Fatal(err)
	}
	p, err := model.NewPredictor(b, m)
	if err != nil {
		t.Fatal(err)
	}
	want := make([]float32, 5*3)
	if err := p.Predict(t.Context(), model.Records{Count: 5, Features: features}, want, nil); err != nil {
		t.Fatal(err)
	}
	encoded, err := onnx.Write(b, m)
	if err != nil {
		t.Fatal(err)
	}
	if dir := os.Getenv("WEIR_ONNX_FOLDER"); dir != "" {
		if err := os.WriteFile(filepath.Join(dir, "program.onnx"), encoded, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	loaded, err := onnx.Open(encoded, nil)
	if err != nil {
		t.Fatal(err)
	}
	outputs, err := loaded.Run([]tensor.Tensor{tensor.New(tensor.WithShape(5, 16), tensor.WithBacking(features))})
	if err != nil {
		t.Fatal(err)
	}
	for i, got := range outputs[1].Data().([]float32) {
		if math.Abs(float64(got-want[i])) > 1e-5 {
			t.Fatalf("the exported model predicts %v, want %v", outputs[1], want)
		}
	}
}
