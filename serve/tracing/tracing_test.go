package tracing

import (
	"net/http"
	"testing"

	"go.opentelemetry.io/otel/attribute"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	semconv "go.opentelemetry.io/otel/semconv/v1.39.0"

	"github.com/weir-ml/weir/inference/protocol"
)

func TestSpansFollowTheSemanticConventions(t *testing.T) {
	for _, c := range []struct {
		request protocol.Request
		want    map[attribute.Key]string
	}{
		{
			protocol.Request{Method: http.MethodPost, Deployment: "churn", Named: "2", Path: protocol.PathInfer},
			map[attribute.Key]string{
				semconv.URLPathKey: "/v2/models/churn/versions/2/infer", semconv.URLSchemeKey: "https", semconv.HTTPResponseStatusCodeKey: "404",
			},
		},
		{
			protocol.Request{Protocol: protocol.GRPC, Method: http.MethodPost, Deployment: "churn", Path: "ModelInfer"},
			map[attribute.Key]string{semconv.RPCSystemNameKey: "grpc", semconv.RPCResponseStatusCodeKey: "NOT_FOUND", semconv.HTTPResponseStatusCodeKey: ""},
		},
	} {
		recorder := tracetest.NewSpanRecorder()
		tracer := New(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder)))
		span := tracer.StartRequest(&c.request)
		span.SetURL(&c.request, true)
		span.End(&c.request, &protocol.Answer{Code: http.StatusNotFound}, nil)
		got := make(map[attribute.Key]string)
		for _, a := range recorder.Ended()[0].Attributes() {
			got[a.Key] = a.Value.String()
		}
		for key, want := range c.want {
			if got[key] != want {
				t.Errorf("%s: %s is %q, want %q", c.request.Path, key, got[key], want)
			}
		}
	}
}
