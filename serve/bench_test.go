package serve

import (
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model"
)

// BenchmarkAnswer measures single-record requests without the network, from one caller and from 32.
func BenchmarkAnswer(b *testing.B) {
	store, err := blob.Open(b.Context(), "mem://")
	if err != nil {
		b.Fatal(err)
	}
	p := New(Config{Store: store, Logger: slog.New(slog.DiscardHandler)})
	defer p.Close()
	for name, c := range map[string]struct {
		features int
		spec     model.Spec
	}{
		"small":   {2, model.Spec{}},
		"fashion": {784, model.Spec{Layers: []model.Layer{{Type: "dense", Units: 128}}}},
	} {
		bundle := newBundleOf(b, c.spec, c.features, 0)
		writeBundle(b, store, "models/"+name, bundle)
		values := make([]float32, c.features)
		for i := range values {
			values[i] = float32(math.Mod(float64(i)*7.3, 255))
		}
		text := strings.ReplaceAll(strings.Trim(fmt.Sprint(values), "[]"), " ", ",")
		asJSON := fmt.Appendf(nil, `{"inputs":[{"name":"features","shape":[1,%d],"datatype":"FP32","data":[%s]}]}`, c.features, text)
		head := fmt.Appendf(nil, `{"inputs":[{"name":"features","shape":[1,%d],"datatype":"FP32","parameters":{"binary_data_size":%d}}]}`, c.features, 4*c.features)
		for encoding, r := range map[string]protocol.Request{
			"json":   {Body: asJSON, Header: protocol.Header{JSONBytes: -1}},
			"binary": {Body: append(head, raw.Bytes(values)...), Header: protocol.Header{JSONBytes: len(head)}},
		} {
			r.Deployment, r.Method, r.Path = name, http.MethodPost, protocol.PathInfer
			r.Version = &weirv1.ServedVersion{Version: 1, Prefix: "models/" + name}
			send := func() {
				r := r
				if a := p.Answer(b.Context(), &r); a.Code != http.StatusOK {
					b.Errorf("%d %s", a.Code, a.Body)
				}
			}
			b.Run(fmt.Sprintf("%s/%s/callers=1", name, encoding), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					send()
				}
			})
			b.Run(fmt.Sprintf("%s/%s/callers=32", name, encoding), func(b *testing.B) {
				b.ReportAllocs()
				b.SetParallelism(32 / 2)
				b.RunParallel(func(pb *testing.PB) {
					for pb.Next() {
						send()
					}
				})
			})
		}
	}
}
