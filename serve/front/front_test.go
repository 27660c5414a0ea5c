package front_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	inferencev2 "github.com/weir-ml/weir/api/inference/v2"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve/front"
	"github.com/weir-ml/weir/serve/mux"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testTimeout bounds waits that end promptly unless the test fails.
const testTimeout = time.Minute

type handler func(ctx context.Context, r *protocol.Request) *protocol.Answer

func (h handler) Answer(ctx context.Context, r *protocol.Request) *protocol.Answer { return h(ctx, r) }

// start starts a server and returns its address and a function that stops it.
func start(t *testing.T, cfg front.Config) (address string, stop func() error) {
	t.Helper()
	cfg.Logger = slog.New(slog.DiscardHandler)
	server := front.New(cfg)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	stop = sync.OnceValue(func() error {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		return errors.Join(server.Shutdown(ctx), <-served)
	})
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
	return listener.Addr().String(), stop
}

func echo(_ context.Context, r *protocol.Request) *protocol.Answer {
	return &protocol.Answer{
		Code: 200, Header: protocol.Header{ContentType: r.Header.ContentType, JSONBytes: r.Header.JSONBytes},
		Body: fmt.Appendf(nil, "%s %s %s %s %s %s", r.Method, r.Deployment, r.Named, r.Path, r.Key, r.Body),
	}
}

// exchange writes raw data to a new connection and returns everything that the server sends before closing it.
func exchange(t *testing.T, address string, chunks ...string) string {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for _, text := range chunks {
		if _, err := io.WriteString(conn, text); err != nil {
			t.Fatal(err)
		}
	}
	content, err := io.ReadAll(conn)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// The fast path and net/http must respond identically, also when one connection uses both.
func TestFastPathMatchesNetHTTP(t *testing.T) {
	address, _ := start(t, front.Config{Handler: handler(echo), MaxBodyBytes: 1 << 20})
	const plain = "POST /v2/models/digits/versions/3/infer HTTP/1.1\r\nHost: x\r\nContent-Type: a/b\r\nWeir-Key: me\r\nContent-Length: 4\r\n"
	const chunked = "POST /v2/models/digits/versions/3/infer HTTP/1.1\r\nHost: x\r\nContent-Type: a/b\r\nWeir-Key: me\r\nTransfer-Encoding: chunked\r\n"
	const closing = "Connection: close\r\n"
	got := exchange(t, address, plain+"\r\nbody"+plain+"\r\nbody"+chunked+"\r\n4\r\nbody\r\n0\r\n\r\n"+plain+closing+"\r\nbody")
	r := bufio.NewReader(strings.NewReader(got))
	for i := range 4 {
		response, err := http.ReadResponse(r, nil)
		if err != nil {
			t.Fatalf("response %d of %q: %v", i, got, err)
		}
		body, err := io.ReadAll(response.Body)
		if err != nil || string(body) != "POST digits 3 infer me body" || response.StatusCode != 200 || response.Header.Get("Content-Type") != "a/b" || response.Header.Get("Date") == "" {
			t.Errorf("response %d: %s %v %v", i, body, response.Header, err)
		}
		if response.Close != (i == 3) {
			t.Errorf("response %d closes the connection: %v", i, response.Close)
		}
	}
}

func TestBodiesOfAllSizes(t *testing.T) {
	address, _ := start(t, front.Config{MaxBodyBytes: 1 << 20, Handler: handler(func(_ context.Context, r *protocol.Request) *protocol.Answer {
		return &protocol.Answer{Code: 200, Header: protocol.Header{JSONBytes: -1}, Body: bytes.Clone(r.Body)}
	})})
	client := http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	for _, size := range []int{0, 1, 8 << 10, 64 << 10, 64<<10 + 1, 500_000, 1 << 20, 1<<20 + 1, 3 << 20} {
		for _, known := range []bool{true, false} {
			content := bytes.Repeat([]byte("0123456789abcde\n"), size/16+1)[:size]
			body := io.Reader(bytes.NewReader(content))
			if !known {
				body = io.MultiReader(body)
			}
			response, err := client.Post("http://"+address+"/v2/models/x/infer", "", body)
			if err != nil {
				t.Fatalf("%d bytes: %v", size, err)
			}
			got, err := io.ReadAll(response.Body)
			response.Body.Close()
			if size > 1<<20 {
				if response.StatusCode != 413 {
					t.Errorf("%d bytes: %d", size, response.StatusCode)
				}
			} else if err != nil || !bytes.Equal(got, content) {
				t.Errorf("%d bytes came back as %d: %v", size, len(got), err)
			}
		}
	}
}

// Clients that stall during the body must not block others, whatever Content-Length they declare.
func TestSlowClientsDoNotBlockOthers(t *testing.T) {
	address, _ := start(t, front.Config{Handler: handler(echo), Limiter: mux.NewMemoryLimiter(10 << 20), ReadTimeout: testTimeout})
	for i := range 300 {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := fmt.Fprintf(conn, "POST /v2/models/x/infer HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\nx", 10+i%2*16_000_000); err != nil {
			t.Fatal(err)
		}
	}
	for _, size := range []int{10, 1 << 20} {
		response, err := http.Post("http://"+address+"/v2/models/x/infer", "", bytes.NewReader(make([]byte, size)))
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if response.StatusCode != 200 {
			t.Errorf("%d bytes beside slow clients: %d", size, response.StatusCode)
		}
	}
	http.DefaultClient.CloseIdleConnections()
}

func TestStalledRequestGets408(t *testing.T) {
	address, _ := start(t, front.Config{Handler: handler(echo), ReadTimeout: time.Millisecond})
	if got := exchange(t, address, "POST /v2/models/x/infer HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\nx"); !strings.HasPrefix(got, "HTTP/1.1 408 ") {
		t.Error(got)
	}
}

// A request's context is canceled when the client disconnects or the response timeout expires.
func TestContextIsCanceledOnDisconnectOrTimeout(t *testing.T) {
	started, ended := make(chan struct{}), make(chan error)
	hang := handler(func(ctx context.Context, r *protocol.Request) *protocol.Answer {
		derived, cancel := context.WithCancel(ctx) // Handlers derive contexts.
		defer cancel()
		started <- struct{}{}
		<-derived.Done()
		ended <- ctx.Err()
		return protocol.Errorf(503, "late").Response()
	})
	address, _ := start(t, front.Config{Handler: hang})
	for _, header := range []string{"", "Expect: nothing\r\n"} { // fast path and net/http
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(conn, "POST /v2/models/x/infer HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nx"); err != nil {
			t.Fatal(err, header)
		}
		<-started
		conn.Close()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	}
	address, _ = start(t, front.Config{Handler: hang, ResponseTimeout: time.Millisecond})
	go func() { <-started; <-ended }()
	if got := exchange(t, address, "POST /v2/models/x/infer HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"); !strings.HasPrefix(got, "HTTP/1.1 503 ") {
		t.Error(got)
	}
}

// grpcEcho is a handler that echoes the id and inputs of a ModelInfer request.
func grpcEcho(_ context.Context, r *protocol.Request) *protocol.Answer {
	if r.Path == "ready" && r.Deployment == "loading" {
		return protocol.Errorf(503, "not yet").Response()
	}
	if r.Protocol != protocol.GRPC {
		return &protocol.Answer{Code: 200}
	}
	request := new(inferencev2.ModelInferRequest)
	if err := proto.Unmarshal(r.Body, request); err != nil || request.ModelName != r.Deployment || request.ModelVersion != r.Named || r.Path != "ModelInfer" {
		return protocol.Errorf(400, "%v: %v", err, r).Response()
	}
	if request.ModelName == "nobody" {
		return protocol.Errorf(404, "there is no 100%% of “nobody”").Response()
	}
	body, err := proto.Marshal(&inferencev2.ModelInferResponse{ModelName: request.ModelName, Id: request.Id, RawOutputContents: request.RawInputContents})
	if err != nil {
		return protocol.Errorf(500, "%v", err).Response()
	}
	r.Version = &weirv1.ServedVersion{Version: 7}
	return &protocol.Answer{Code: 200, Body: body}
}

func dial(t *testing.T, address string) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

func TestGRPCMessages(t *testing.T) {
	address, _ := start(t, front.Config{Handler: handler(grpcEcho), MaxBodyBytes: 100_000})
	client := inferencev2.NewGRPCInferenceServiceClient(dial(t, address))
	for _, size := range []int{0, 10, 90_000, 200_000} {
		for name, options := range map[string][]grpc.CallOption{"plain": nil, "gzip": {grpc.UseCompressor(gzip.Name)}} {
			var header metadata.MD
			q := &inferencev2.ModelInferRequest{ModelName: "digits", ModelVersion: "3", Id: "a", RawInputContents: [][]byte{make([]byte, size)}}
			response, err := client.ModelInfer(t.Context(), q, append(options, grpc.Header(&header))...)
			if size > 100_000 {
				if status.Code(err) != codes.ResourceExhausted {
					t.Errorf("%s, %d bytes: %v", name, size, err)
				}
			} else if err != nil || response.GetId() != "a" || len(response.GetRawOutputContents()[0]) != size || header.Get("weir-version")[0] != "7" {
				t.Errorf("%s, %d bytes: %v %v", name, size, err, header)
			}
		}
	}
	if _, err := client.ModelInfer(t.Context(), &inferencev2.ModelInferRequest{ModelName: "nobody"}); status.Code(err) != codes.NotFound || status.Convert(err).Message() != "there is no 100% of “nobody”" {
		t.Error(err)
	}
	health := healthv1.NewHealthClient(dial(t, address))
	for service, want := range map[string]healthv1.HealthCheckResponse_ServingStatus{"": 1, "digits": 1, "loading": 2} {
		if response, err := health.Check(t.Context(), &healthv1.HealthCheckRequest{Service: service}); err != nil || response.Status != want {
			t.Errorf("health of %q: %v, %v", service, response, err)
		}
	}
	watch, err := health.Watch(t.Context(), &healthv1.HealthCheckRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if response, err := watch.Recv(); err != nil || response.Status != healthv1.HealthCheckResponse_SERVING {
		t.Errorf("watched health: %v, %v", response, err)
	}
}

// A stream responds in request order and continues after a failed request.
func TestStreamsOfRequests(t *testing.T) {
	address, _ := start(t, front.Config{Handler: handler(grpcEcho)})
	stream, err := dial(t, address).NewStream(t.Context(), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/inference.GRPCInferenceService/ModelStreamInfer")
	if err != nil {
		t.Fatal(err)
	}
	for i := range 100 {
		q := &inferencev2.ModelInferRequest{ModelName: "digits", Id: fmt.Sprint(i)}
		if i%10 == 3 {
			q.ModelName = "nobody"
		}
		if err := stream.SendMsg(q); err != nil {
			t.Fatal(err)
		}
	}
	if err := stream.CloseSend(); err != nil {
		t.Fatal(err)
	}
	for i := range 100 {
		response := new(inferencev2.ModelStreamInferResponse)
		if err := stream.RecvMsg(response); err != nil {
			t.Fatal(err)
		}
		if response.GetInferResponse().GetId() != fmt.Sprint(i) || (response.GetErrorMessage() != "") != (i%10 == 3) {
			t.Errorf("response %d: %v", i, response)
		}
	}
	if err := stream.RecvMsg(new(inferencev2.ModelStreamInferResponse)); err != io.EOF {
		t.Errorf("after the last response: %v", err)
	}
}
