package onnx_test

import (
	"fmt"
	"os"
	"testing"

	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/onnx"
)

// BenchmarkPredict compares ONNX networks with the equivalent built-in layers.
func BenchmarkPredict(b *testing.B) {
	schema := func(features int) (s model.Schema) {
		for range features {
			s.Features = append(s.Features, model.Feature{Scale: 1})
		}
		for i := range 10 {
			s.Classes = append(s.Classes, fmt.Sprint(i))
		}
		return s
	}
	tensor := func(name string, shape ...int) model.TensorShape { return model.TensorShape{Name: name, Shape: shape} }
	program := func(tensors ...model.TensorShape) model.Spec {
		return model.Spec{Program: &model.Program{Class: "a:B", Layout: &model.Layout{Tensors: tensors}}}
	}
	for _, c := range []struct {
		name, file string
		features   int
		spec       model.Spec
	}{
		{"perceptron/layers", "", 784, model.Spec{Layers: []model.Layer{{Type: "dense", Units: 128}}}},
		{"perceptron/network", "perceptron", 784, program(tensor("0.bias", 128), tensor("0.weight", 128, 784), tensor("2.bias", 10), tensor("2.weight", 10, 128))},
		{"transformer/network", "transformer", 640, program(
			tensor("1.linear1.bias", 64), tensor("1.linear1.weight", 64, 32), tensor("1.linear2.bias", 32), tensor("1.linear2.weight", 32, 64),
			tensor("1.norm1.bias", 32), tensor("1.norm1.weight", 32), tensor("1.norm2.bias", 32), tensor("1.norm2.weight", 32),
			tensor("1.self_attn.in_proj_bias", 96), tensor("1.self_attn.in_proj_weight", 96, 32),
			tensor("1.self_attn.out_proj.bias", 32), tensor("1.self_attn.out_proj.weight", 32, 32), tensor("3.bias", 10), tensor("3.weight", 10, 640),
		)},
	} {
		m, err := model.New(c.spec, schema(c.features))
		if err != nil {
			b.Fatal(err)
		}
		bundle := &model.Bundle{Spec: c.spec, Schema: schema(c.features), Parameters: make([]float32, m.NumParameters())}
		random.Uniform(bundle.Parameters, random.Key{}, 0)
		if c.file != "" {
			content, err := os.ReadFile("testdata/networks/" + c.file + ".onnx")
			if err != nil {
				b.Fatal(err)
			}
			if bundle.Network, err = onnx.OpenNetwork(content, m, bundle.Parameters); err != nil {
				b.Fatal(err)
			}
		}
		p, err := model.NewPredictor(bundle, m)
		if err != nil {
			b.Fatal(err)
		}
		for _, records := range []int{1, 32} {
			b.Run(fmt.Sprintf("%s/records=%d", c.name, records), func(b *testing.B) {
				request := model.Records{Count: records, Features: make([]float32, records*c.features)}
				random.Uniform(request.Features, random.Key{Seed: 1}, 0)
				out := make([]float32, records*10)
				b.ReportAllocs()
				for b.Loop() {
					if err := p.Predict(b.Context(), request, out, nil); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
