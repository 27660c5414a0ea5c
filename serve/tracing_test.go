package serve_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	inferencev2 "github.com/weir-ml/weir/api/inference/v2"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/serve"
	"github.com/weir-ml/weir/serve/discovery"
	"github.com/weir-ml/weir/serve/gateway"
	"github.com/weir-ml/weir/serve/route"
	"github.com/weir-ml/weir/serve/tracing"
)

// startTraced starts a gateway and a serving process that both use a tracer, and returns the gateway's address.
func startTraced(t *testing.T, tracer *tracing.Tracer) (*replica, string) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	r, dir := start(t, serve.Config{Tracer: tracer}), t.TempDir()
	r.deploy(1)
	routes, err := proto.Marshal(&weirv1.Routes{
		Index: 1, Pools: []*weirv1.Pool{{Name: route.Shared, Processes: []*weirv1.ServingProcess{{TaskId: "p", Address: r.address}}}},
		Routes: []*weirv1.Route{{Name: "shapes", Pool: route.Shared, Replicas: 1, Version: &weirv1.ServedVersion{Model: "shapes", Version: 1, Prefix: "models/shapes/1"}}},
	})
	check(err)
	check(os.WriteFile(filepath.Join(dir, discovery.RoutesFile), routes, 0o600))
	g, err := gateway.New(gateway.Config{Dir: dir, Logger: slog.New(slog.DiscardHandler), Tracer: tracer})
	check(err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	done := make(chan error, 1)
	go func() { done <- g.Run(t.Context(), listener, func() error { return nil }) }()
	t.Cleanup(func() { r.client.CloseIdleConnections(); check(<-done) })
	return r, listener.Addr().String()
}

func (r *replica) post(url string, body io.Reader, header ...string) (*http.Response, string) {
	r.t.Helper()
	request, err := http.NewRequestWithContext(r.t.Context(), http.MethodPost, url, body)
	if err != nil {
		r.t.Fatal(err)
	}
	for pair := range slices.Chunk(header, 2) {
		request.Header.Add(pair[0], pair[1])
	}
	response, err := r.client.Do(request)
	if err != nil {
		r.t.Fatal(err)
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err != nil {
		r.t.Fatal(err)
	}
	return response, string(content)
}

// spanTree formats the descendants of a span, in the order in which they ended. "!" marks an error.
func spanTree(spans []sdktrace.ReadOnlySpan, parent string) string {
	var children []string
	for _, s := range spans {
		if s.Parent().SpanID().String() != parent {
			continue
		}
		text := s.Name()
		if s.Status().Code != 0 {
			text += "!"
		}
		if s.EndTime().Before(s.StartTime()) {
			text += " ends before it starts"
		}
		if inner := spanTree(spans, s.SpanContext().SpanID().String()); inner != "" {
			text += "(" + inner + ")"
		}
		children = append(children, text)
	}
	return strings.Join(children, " ")
}

const (
	plainRecord = `{"width": 3, "height": 1}`
	callerTrace = "0af7651916cd43dd8448eb211c80319c"
	callerSpan  = "b7ad6b7169203331"
	noSpan      = "0000000000000000"
)

func TestEachRequestHasOneTrace(t *testing.T) {
	recorder := tracetest.NewSpanRecorder()
	r, address := startTraced(t, tracing.New(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder))))
	expect := func(name, parent, want string) {
		t.Helper()
		spans := recorder.Ended()
		recorder.Reset()
		if got := spanTree(spans, parent); got != want || (want == "" && len(spans) > 0) {
			t.Errorf("%s: got %d spans %q, want %q", name, len(spans), got, want)
		}
		for _, s := range spans {
			c := s.SpanContext()
			if c.TraceID() != spans[0].SpanContext().TraceID() || (parent == callerSpan && (c.TraceID().String() != callerTrace || c.TraceState().String() != "a=1,b=2")) {
				t.Errorf("%s: span %s has the context %v", name, s.Name(), c)
			}
		}
	}
	const (
		phases  = "load queue decode model encode"
		root    = "POST /v2/models/{name}/predict"
		sampled = "00-" + callerTrace + "-" + callerSpan + "-01"
	)
	url := "http://" + address + "/v2/models/shapes/predict"
	for _, c := range []struct {
		name, url, body string
		header          []string
		parent, want    string
	}{
		{"new trace", url, plainRecord, nil, noSpan, root + "(forward(" + phases + "))"},
		{"sampled by the caller", url, plainRecord, []string{"Traceparent", sampled, "Tracestate", "a=1,b=2"}, callerSpan, root + "(forward(" + phases + "))"},
		{"not sampled by the caller", url, plainRecord, []string{"Traceparent", strings.TrimSuffix(sampled, "1") + "0"}, callerSpan, ""},
		{"invalid context", url, plainRecord, []string{"Traceparent", "nonsense"}, noSpan, root + "(forward(" + phases + "))"},
		{"invalid record", url, `{}`, nil, noSpan, root + "(forward!(load queue decode!))"},
		{"unknown model", edit.First(url, "shapes", "other"), plainRecord, nil, noSpan, root},
		{"without a gateway", edit.First(url, address, r.address), plainRecord, nil, noSpan, root + "(" + phases + ")"},
		{"not a prediction", "http://" + address + "/v2/repository/index", "", nil, noSpan, ""},
		{"net/http", url, plainRecord, []string{"Traceparent", sampled, "Tracestate", "a=1", "Tracestate", "b=2"}, callerSpan, root + "(forward(" + phases + "))"},
	} {
		r.post(c.url, strings.NewReader(c.body), c.header...)
		expect(c.name, c.parent, c.want)
	}

	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	var header metadata.MD
	ctx := metadata.AppendToOutgoingContext(context.Background(), "traceparent", sampled, "tracestate", "a=1,b=2", "x-request-id", "call-1")
	_, err = inferencev2.NewGRPCInferenceServiceClient(conn).ModelInfer(ctx, &inferencev2.ModelInferRequest{
		ModelName: "shapes", Inputs: []*inferencev2.ModelInferRequest_InferInputTensor{
			{Name: "features", Datatype: "FP32", Shape: []int64{1, 2}, Contents: &inferencev2.InferTensorContents{Fp32Contents: []float32{3, 1}}},
		},
	}, grpc.Header(&header))
	if err != nil || fmt.Sprint(header.Get("x-request-id")) != "[call-1]" {
		t.Errorf("gRPC: got %v, %v", header, err)
	}
	expect("gRPC", callerSpan, "inference.GRPCInferenceService/ModelInfer(forward("+phases+"))")
}

func TestEveryResponseHasARequestID(t *testing.T) {
	r, address := startTraced(t, nil)
	seen := make(map[string]bool)
	for _, wrap := range []func(io.Reader) io.Reader{
		func(body io.Reader) io.Reader { return body },
		func(body io.Reader) io.Reader { return io.MultiReader(body) }, // An unknown length needs net/http.
	} {
		for _, path := range []string{"/v2/models/shapes/predict", "/v2/models/shapes/predict", "/v2/models/other/predict", "/nowhere"} {
			for _, sent := range []string{"", "", "with space", "order-17"} {
				response, body := r.post("http://"+address+path, wrap(strings.NewReader(plainRecord)), "X-Request-Id", sent)
				id := response.Header.Get("X-Request-Id")
				if (sent == "order-17" && id != sent) || (sent != "order-17" && (len(id) != 32 || seen[id])) {
					t.Errorf("%s with the id %q: got %q", path, sent, id)
				}
				seen[id] = true
				if response.StatusCode == http.StatusOK && !strings.Contains(body, `"request_id":"`+id+`"`) {
					t.Errorf("the serving process did not get the id %s: %s", id, body)
				}
			}
		}
	}
}
