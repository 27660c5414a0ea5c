package tracing

import (
	"strings"
	"testing"
)

func TestVariablesSelectTheExporter(t *testing.T) {
	const endpoint = "OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:4318 "
	for variables, want := range map[string]string{
		"":                                     "off",
		"OTEL_SERVICE_NAME=shop":               "off",
		endpoint:                               "on",
		"OTEL_TRACES_EXPORTER=otlp":            "on",
		endpoint + "OTEL_SDK_DISABLED=TRUE":    "off",
		endpoint + "OTEL_TRACES_EXPORTER=none": "off",
		endpoint + "OTEL_EXPORTER_OTLP_PROTOCOL=grpc":          "on",
		endpoint + "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL=thrift": `"thrift" is not supported`,
		"OTEL_TRACES_EXPORTER=zipkin":                          `"zipkin" is not supported`,
		"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=127.0.0.1:4318":    "not an http or https URL",
	} {
		exporter, err := newExporter(func(name string) string { // An exporter without spans does not connect.
			_, rest, _ := strings.Cut(variables, name+"=")
			value, _, _ := strings.Cut(rest, " ")
			return value
		})
		got := "off"
		if err != nil {
			got = err.Error()
		} else if exporter != nil {
			got = "on"
			if exporter.Shutdown(t.Context()) != nil {
				t.Errorf("%s: the exporter did not stop", variables)
			}
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", variables, got, want)
		}
	}
}
