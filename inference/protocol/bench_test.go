package protocol

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// BenchmarkRequest measures decoding one image record and encoding its response, without the prediction.
func BenchmarkRequest(b *testing.B) {
	for _, pixels := range []int{64, 784} {
		schema := model.Schema{Edition: edition.Newest, Label: "digit"}
		for i := range pixels {
			schema.Features = append(schema.Features, model.Feature{Name: fmt.Sprintf("pixel%d", i), Scale: 1})
		}
		for i := range 10 {
			schema.Classes = append(schema.Classes, fmt.Sprint(i))
		}
		m := newModel(b, schema)
		random := rand.New(rand.NewPCG(1, 1))
		image := &table{records: 1, numbers: make(map[string][]float32)}
		for _, p := range m.signature.Inputs {
			image.numbers[p.Name] = []float32{float32(random.IntN(256)) / 255}
		}
		values := make([]float32, 10)
		for i := range values {
			values[i] = random.Float32()
		}
		for name, format := range map[string]string{"JSON": "JSON", "binary": "binary", "gRPC": "gRPC, raw", "V1": "rows", "columns": "JSON"} {
			b.Run(fmt.Sprintf("%s/pixels=%d", name, pixels), func(b *testing.B) {
				r := image.write(b, m, random, format, name != "columns")
				q := new(Query)
				b.SetBytes(int64(len(r.Body)))
				b.ReportAllocs()
				for b.Loop() {
					if err := m.Decode(r, 1<<20, q); err != nil {
						b.Fatal(err)
					}
					if _, err := m.Encode(r, q, &Result{Values: values}); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
