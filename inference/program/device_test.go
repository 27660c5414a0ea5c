package program_test

import (
	"reflect"
	"slices"
	"testing"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/model"
)

// The device "cpu" stands in for a GPU: everything is copied to separate tensors and back. The results must be
// bit-for-bit those of the shared memory.
func TestPythonDeviceMatchesSharedMemory(t *testing.T) {
	for _, class := range []string{"kinds:Normal", "kinds:Random", "kinds:Frozen", "kinds:Lazy", "kinds:Moves", "kinds:Own", "net:Bag"} {
		s := schema(7, 3)
		if class == "net:Bag" {
			s.Categories = []string{"each(items)", "city"}
		}
		compute := func(device string) (results [][]float32) {
			p, d := start(t, program.Config{Program: model.Program{Class: class}, Schema: s, Seed: 3, Device: device})
			parameters := slices.Clone(d.Start)
			for step := range uint64(3) {
				b := batch(9, s, step)
				for i, e := range d.Layout.Embeddings {
					rows := model.Embedded{Values: make([]float32, b.Rows*e.Rows()*e.Dimension), Mask: slices.Repeat([]float32{1}, b.Rows*e.Length)}
					random.Uniform(rows.Values, random.Key{Seed: step, Stream: uint64(i)}, 0)
					b.Embedded, b.EmbeddedGradients = append(b.Embedded, rows), append(b.EmbeddedGradients, make([]float32, len(rows.Values)))
				}
				gradient, outputs := mustGradient(t, p, parameters, b), make([]float32, b.Rows*3)
				for i, g := range gradient {
					parameters[i] -= g / 1024
				}
				if err := p.Outputs(parameters, b.Arrays, outputs); err != nil {
					t.Fatal(err)
				}
				results = append(append(results, gradient, outputs), b.EmbeddedGradients...)
			}
			return results
		}
		if !reflect.DeepEqual(compute("cpu"), compute("")) {
			t.Errorf("%s: the device computes other results than the shared memory", class)
		}
	}
}

func TestPythonPreparedTensorsAreMovedToTheDevice(t *testing.T) {
	compute := func(device, arguments string) []float32 {
		cfg, b := rawConfig("Copied", arguments)
		cfg.Device = device
		p, d := start(t, cfg)
		outputs := make([]float32, b.Rows*2)
		if err := p.Outputs(d.Start, b.Arrays, outputs); err != nil {
			t.Fatal(err)
		}
		return append(outputs, mustGradient(t, p, d.Start, b)...)
	}
	if got, want := compute("cpu", `{"copies": true}`), compute("", `{"copies": false}`); !slices.Equal(got, want) {
		t.Errorf("the device computes %v, want %v", got, want)
	}
}
