package tracing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
)

// FromEnvironment returns the Tracer that the process's OTEL_ variables configure, or nil if they configure none. An
// invalid configuration is logged and disables tracing, because it must not stop a node from serving. service is the
// default service name. The caller must call Close.
func FromEnvironment(service, version string, logger *slog.Logger) *Tracer {
	exporter, err := newExporter(os.Getenv)
	if err != nil {
		logger.Error("tracing is disabled", "error", err)
	}
	if exporter == nil || err != nil {
		return nil
	}
	otel.SetErrorHandler(&errorLog{logger: logger})
	attributes, err := resource.New(context.Background(),
		resource.WithAttributes(attribute.String("service.name", service), attribute.String("service.version", version)),
		resource.WithHost(), resource.WithProcessPID(), resource.WithTelemetrySDK(), resource.WithFromEnv())
	if err != nil { // The valid attributes are still returned.
		logger.Warn("ignoring some resource attributes of spans", "error", err)
	}
	logger.Info("exporting traces over OTLP")
	// The SDK reads the variables for sampling and batching. Its queue is bounded, and drops spans rather than block.
	return New(sdktrace.NewTracerProvider(sdktrace.WithBatcher(exporter), sdktrace.WithResource(attributes)))
}

// newExporter returns the exporter that the variables select, or nil if tracing is off. Unlike in the specification,
// the default is no exporter unless an endpoint is set. The exporter reads its other variables itself, and connects
// when it first has spans.
func newExporter(getenv func(string) string) (sdktrace.SpanExporter, error) {
	otlp := func(name string) string {
		return strings.TrimSpace(cmp.Or(getenv("OTEL_EXPORTER_OTLP_TRACES_"+name), getenv("OTEL_EXPORTER_OTLP_"+name)))
	}
	switch kind := strings.ToLower(strings.TrimSpace(getenv("OTEL_TRACES_EXPORTER"))); {
	case strings.EqualFold(getenv("OTEL_SDK_DISABLED"), "true"), kind == "none", kind == "" && otlp("ENDPOINT") == "":
		return nil, nil
	case kind != "" && kind != "otlp":
		return nil, fmt.Errorf("OTEL_TRACES_EXPORTER: %q is not supported; use otlp or none", kind)
	}
	// An exporter that cannot parse its endpoint would silently use the default one.
	if endpoint := otlp("ENDPOINT"); endpoint != "" {
		if u, err := url.Parse(endpoint); err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
			return nil, errors.New("OTEL_EXPORTER_OTLP_ENDPOINT: not an http or https URL; use a value such as http://collector:4318")
		}
	}
	switch name := otlp("PROTOCOL"); name {
	case "", "http/protobuf", "http/json":
		return otlptracehttp.New(context.Background())
	case "grpc":
		return otlptracegrpc.New(context.Background())
	default:
		return nil, fmt.Errorf("OTEL_EXPORTER_OTLP_PROTOCOL: %q is not supported; use http/protobuf, http/json or grpc", name)
	}
}

// errorLog logs the SDK's errors, at most one per minute. They are mostly failed exports.
type errorLog struct {
	logger *slog.Logger
	minute atomic.Int64 // the minute of the last entry, in Unix time
}

func (l *errorLog) Handle(err error) {
	if now := time.Now().Unix() / 60; l.minute.Swap(now) != now {
		l.logger.Warn("tracing error; spans may be lost", "error", err)
	}
}
