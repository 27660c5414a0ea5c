// Package tracing records the OpenTelemetry spans of prediction requests (X9). Start with FromEnvironment.
//
// The current span travels in protocol.Request.Trace rather than in a context, because the request crosses processes
// and its context is reused. Spans have no values of records and no error messages, which may quote such values. All
// methods are safe for concurrent use, and do nothing on a nil Tracer.
package tracing

import (
	"context"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/wait/timescale"
	"github.com/weir-ml/weir/serve/internal/grpcstatus"
)

// Tracer starts spans.
type Tracer struct {
	provider *sdktrace.TracerProvider
	tracer   trace.Tracer
}

// New returns a Tracer that samples and exports through provider.
func New(provider *sdktrace.TracerProvider) *Tracer {
	return &Tracer{provider, provider.Tracer("github.com/weir-ml/weir/serve")}
}

// flushTimeout bounds the export of the last spans, so that an unreachable collector does not delay a restart.
const flushTimeout = 500 * time.Millisecond

// Close exports the queued spans and stops the exporter.
func (t *Tracer) Close() {
	if t == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), timescale.Of(flushTimeout))
	defer cancel()
	_ = t.provider.Shutdown(ctx) // The process is exiting, so the spans are lost in any case.
}

// Span is a span in progress. The zero value is not recorded.
type Span struct {
	span     trace.Span
	parent   protocol.TraceContext
	isServer bool
}

var (
	asServer = []trace.SpanStartOption{trace.WithSpanKind(trace.SpanKindServer)}
	asClient = []trace.SpanStartOption{trace.WithSpanKind(trace.SpanKindClient)}
)

// StartRequest decides whether a client's prediction request is sampled, and starts its span. It sets r.Trace to that
// span, or clears it, so that the rest of the path spends nothing on a request that is not sampled.
func (t *Tracer) StartRequest(r *protocol.Request) Span {
	if t == nil || !r.IsPrediction() {
		return Span{}
	}
	ctx, span := t.tracer.Start(extract(r.Trace), "predict", asServer...)
	r.Trace = (protocol.TraceContext{})
	if !span.IsRecording() {
		return Span{}
	}
	r.Trace = inject(ctx)
	span.SetAttributes(attribute.String("weir.request.id", r.RequestID))
	if r.Protocol == protocol.GRPC {
		span.SetName("inference.GRPCInferenceService/" + r.Path)
		span.SetAttributes(attribute.String("rpc.system.name", "grpc"), attribute.String("rpc.method", "inference.GRPCInferenceService/"+r.Path))
	} else {
		route := (&protocol.Request{Deployment: "{name}", Path: r.Path}).Place()
		span.SetName(http.MethodPost + " " + route)
		span.SetAttributes(attribute.String("http.request.method", r.Method), attribute.String("http.route", route))
	}
	return Span{span: span, parent: r.Trace, isServer: true}
}

// SetURL adds the scheme and the path of an HTTP request to its span.
func (s Span) SetURL(r *protocol.Request, isEncrypted bool) {
	if s.span == nil || r.Protocol == protocol.GRPC {
		return
	}
	scheme, name := "http", exportable(r.Deployment)
	if isEncrypted {
		scheme = "https"
	}
	if r.Named != "" {
		name += "/versions/" + exportable(r.Named)
	}
	path := (&protocol.Request{Deployment: name, Path: r.Path}).Place()
	s.span.SetAttributes(attribute.String("url.scheme", scheme), attribute.String("url.path", path))
}

// StartForward starts the span of one attempt to forward a sampled request to the serving process at an address. r.Trace
// refers to it until End.
func (t *Tracer) StartForward(r *protocol.Request, address string) Span {
	if !t.IsSampled(r) || !r.IsPrediction() {
		return Span{}
	}
	ctx, span := t.tracer.Start(extract(r.Trace), "forward", asClient...)
	if host, text, err := net.SplitHostPort(address); err == nil {
		port, _ := strconv.Atoi(text) // It is 0 for a named port.
		span.SetAttributes(attribute.String("server.address", host), attribute.Int("server.port", port))
	}
	if r.Shadow {
		span.SetAttributes(attribute.Bool("weir.shadow", true))
	}
	s := Span{span: span, parent: r.Trace}
	r.Trace = inject(ctx)
	return s
}

// End ends the span of a request, with either its response or the error that prevented one.
func (s Span) End(r *protocol.Request, a *protocol.Answer, err error) {
	if s.span == nil {
		return
	}
	r.Trace = s.parent
	s.span.SetAttributes(modelAttributes(r)...)
	switch {
	case err != nil:
		s.span.SetStatus(codes.Error, "no response")
	case r.Protocol == protocol.GRPC:
		status := constantName(grpcstatus.Of(a.Code).String())
		s.span.SetAttributes(attribute.String("rpc.response.status_code", status))
		if a.Code >= http.StatusInternalServerError || (a.Code >= http.StatusBadRequest && !s.isServer) {
			s.span.SetStatus(codes.Error, status)
		}
	case a.Code >= http.StatusInternalServerError, a.Code >= http.StatusBadRequest && !s.isServer: // as the HTTP conventions specify
		s.span.SetStatus(codes.Error, http.StatusText(a.Code))
		fallthrough
	default:
		s.span.SetAttributes(attribute.Int("http.response.status_code", a.Code))
	}
	s.span.End()
}

// maxNameBytes bounds the deployment name of a span. A client can send any name.
const maxNameBytes = 256

// exportable shortens a client's text. OTLP is protobuf, so one string with invalid UTF-8 would fail a whole batch.
func exportable(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), maxNameBytes)], "\uFFFD")
}

// constantName converts "NotFound" to "NOT_FOUND".
func constantName(name string) string {
	var words []rune
	for i, r := range name {
		if i > 0 && unicode.IsUpper(r) && unicode.IsLower(rune(name[i-1])) {
			words = append(words, '_')
		}
		words = append(words, unicode.ToUpper(r))
	}
	return string(words)
}

func modelAttributes(r *protocol.Request) []attribute.KeyValue {
	attributes := []attribute.KeyValue{attribute.String("weir.deployment", exportable(r.Deployment))}
	if v := r.Version; v != nil {
		attributes = append(attributes, attribute.Int64("weir.model.version", int64(v.GetVersion())))
	}
	return attributes
}

// IsSampled reports whether a request's trace context has the sampled flag.
func (t *Tracer) IsSampled(r *protocol.Request) bool {
	return t != nil && r.Trace.Parent != "" && trace.SpanContextFromContext(extract(r.Trace)).IsSampled()
}

// Phase is a finished part of the work on a request in a serving process.
type Phase struct {
	Name       string
	Start, End time.Time
	Failed     bool
	// BatchSize is the number of requests that shared the phase, or 0 if it was not batched.
	BatchSize int
}

// Record adds phases to the trace of a sampled request.
func (t *Tracer) Record(r *protocol.Request, phases ...Phase) {
	if t == nil {
		return
	}
	ctx := extract(r.Trace)
	attributes := trace.WithAttributes(modelAttributes(r)...)
	for _, p := range phases {
		_, span := t.tracer.Start(ctx, p.Name, trace.WithTimestamp(p.Start), attributes)
		if p.BatchSize > 0 {
			span.SetAttributes(attribute.Int("weir.batch.requests", p.BatchSize))
		}
		if p.Failed {
			span.SetStatus(codes.Error, "")
		}
		span.End(trace.WithTimestamp(p.End))
	}
}

// carrier adapts a trace context to the propagator.
type carrier protocol.TraceContext

func (c *carrier) field(key string) *string {
	if key == "traceparent" {
		return &c.Parent
	}
	return &c.State
}

func (c *carrier) Get(key string) string { return *c.field(key) }
func (c *carrier) Set(key, value string) { *c.field(key) = value }
func (c *carrier) Keys() []string        { return propagation.TraceContext{}.Fields() }

// extract returns a context with the span that the headers identify. If the headers are invalid, the context has no span.
func extract(headers protocol.TraceContext) context.Context {
	if headers.Parent == "" {
		return context.Background()
	}
	c := carrier(headers)
	return propagation.TraceContext{}.Extract(context.Background(), &c)
}

func inject(ctx context.Context) protocol.TraceContext {
	var c carrier
	propagation.TraceContext{}.Inject(ctx, &c)
	return protocol.TraceContext(c)
}
