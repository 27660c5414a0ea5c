package tracing

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/weir-ml/weir/inference/protocol"
)

// BenchmarkRequest measures what the gateway and the serving process together spend on tracing, without the export.
func BenchmarkRequest(b *testing.B) {
	for _, share := range []float64{0, 0.01, 1} {
		b.Run(fmt.Sprint("sampled=", share), func(b *testing.B) {
			t := New(sdktrace.NewTracerProvider(
				sdktrace.WithSampler(sdktrace.ParentBased(sdktrace.TraceIDRatioBased(share))), sdktrace.WithBatcher(tracetest.NewNoopExporter())))
			defer t.Close()
			r, a := &protocol.Request{Deployment: "shop", Path: protocol.PathPredict}, &protocol.Answer{Code: http.StatusOK}
			phase := Phase{Name: "model", Start: time.Now(), End: time.Now()}
			b.ReportAllocs()
			for b.Loop() {
				r.Trace = protocol.TraceContext{}
				request := t.StartRequest(r)
				forward := t.StartForward(r, "127.0.0.1:8001")
				if t.IsSampled(r) {
					t.Record(r, phase, phase, phase, phase, phase)
				}
				forward.End(r, a, nil)
				request.End(r, a, nil)
			}
		})
	}
}
