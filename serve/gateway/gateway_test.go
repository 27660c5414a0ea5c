package gateway_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	inferencev2 "github.com/weir-ml/weir/api/inference/v2"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve/discovery"
	"github.com/weir-ml/weir/serve/front"
	"github.com/weir-ml/weir/serve/gateway"
	"github.com/weir-ml/weir/serve/route"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testTimeout bounds waits that end promptly unless the test fails.
const testTimeout = time.Minute

// cluster is a gateway with fake serving processes.
type cluster struct {
	t       *testing.T
	dir     string
	address string
	routes  *weirv1.Routes
	client  *http.Client
	stop    func()
}

type handler func(ctx context.Context, r *protocol.Request) *protocol.Answer

func (h handler) Answer(ctx context.Context, r *protocol.Request) *protocol.Answer { return h(ctx, r) }

func start(t *testing.T) *cluster {
	t.Helper()
	c := &cluster{t: t, dir: t.TempDir(), routes: &weirv1.Routes{Pools: []*weirv1.Pool{{Name: route.Shared}}}}
	c.client = &http.Client{Transport: &http.Transport{}}
	g, err := gateway.New(gateway.Config{Dir: c.dir, Logger: slog.New(slog.DiscardHandler), Version: "v1", DrainTimeout: testTimeout})
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c.address = listener.Addr().String()
	ctx, cancel := context.WithCancel(t.Context())
	done, ready := make(chan error, 1), make(chan struct{})
	go func() { done <- g.Run(ctx, listener, func() error { close(ready); return nil }) }()
	<-ready
	c.stop = sync.OnceFunc(func() {
		c.client.CloseIdleConnections()
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(c.stop)
	return c
}

// process starts a fake serving process in the shared pool, and returns a function that kills it.
func (c *cluster) process(body handler) (kill func()) {
	c.t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		c.t.Fatal(err)
	}
	server := front.New(front.Config{Handler: body, Logger: slog.New(slog.DiscardHandler), Frames: true})
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := server.Serve(listener); err != nil {
			c.t.Error(err)
		}
	})
	kill = sync.OnceFunc(func() {
		now, cancel := context.WithCancel(context.Background())
		cancel()
		if err := server.Shutdown(now); !errors.Is(err, context.Canceled) && err != nil {
			c.t.Error(err)
		}
		wg.Wait()
	})
	c.t.Cleanup(kill)
	pool := c.routes.Pools[0]
	pool.Processes = append(pool.Processes, &weirv1.ServingProcess{
		TaskId: fmt.Sprintf("pool/shared/1/serve/%d/1", len(pool.Processes)), Node: fmt.Sprint("n", len(pool.Processes)), Address: listener.Addr().String(),
	})
	return kill
}

// publish writes the routing table, as an agent does.
func (c *cluster) publish() {
	c.t.Helper()
	c.routes.Index++
	content, err := proto.Marshal(c.routes)
	if err != nil {
		c.t.Fatal(err)
	}
	path := filepath.Join(c.dir, discovery.RoutesFile)
	if err := errors.Join(os.WriteFile(path+".new", content, 0o600), os.Rename(path+".new", path)); err != nil {
		c.t.Fatal(err)
	}
}

// deploy adds the route of a deployment.
func (c *cluster) deploy(name string, version uint64, replicas uint32) *weirv1.Route {
	r := &weirv1.Route{Name: name, Version: servedVersion(name, version), Pool: route.Shared, Replicas: replicas}
	c.routes.Routes = append(c.routes.Routes, r)
	return r
}

func servedVersion(name string, version uint64) *weirv1.ServedVersion {
	return &weirv1.ServedVersion{Model: name, Version: version, Digest: fmt.Sprintf("%s%d", name, version), Prefix: fmt.Sprintf("models/%s/%d", name, version)}
}

// echo responds with the request's deployment, path, version and body.
func echo(_ context.Context, r *protocol.Request) *protocol.Answer {
	return &protocol.Answer{Code: 200, Header: protocol.Header{ContentType: "application/json", JSONBytes: -1}, Body: fmt.Appendf(nil, "%s %s %d %s", r.Deployment, r.Path, r.Version.GetVersion(), r.Body)}
}

// send sends a request to the gateway and returns the response's status, header and body.
func (c *cluster) send(method, path, body string) (int, http.Header, string) {
	c.t.Helper()
	request, err := http.NewRequestWithContext(c.t.Context(), method, "http://"+c.address+path, strings.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	response, err := c.client.Do(request)
	if err != nil {
		c.t.Fatal(err)
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	return response.StatusCode, response.Header, string(content)
}

// await posts to path until the response body is want.
func (c *cluster) await(path, want string) {
	c.t.Helper()
	for end := time.Now().Add(testTimeout); ; {
		_, _, got := c.send("POST", path, "")
		if got == want {
			return
		}
		if time.Now().After(end) {
			c.t.Fatalf("%s: %s, want %s", path, got, want)
		}
	}
}

func TestRoutingByNameAndVersion(t *testing.T) {
	c := start(t)
	if code, _, body := c.send("GET", "/v2/health/live", ""); code != 200 {
		t.Errorf("without a table: %d %s", code, body)
	}
	if code, _, body := c.send("GET", "/v2/health/ready", ""); code != 503 {
		t.Errorf("without a table: %d %s", code, body)
	}
	if code, header, body := c.send("POST", "/v2/models/digits/infer", ""); code != 503 || header.Get("Retry-After") == "" {
		t.Errorf("without a table: %d %v %s", code, header, body)
	}
	c.process(echo)
	c.deploy("digits", 3, 1)
	c.routes.Models = []*weirv1.ServedModel{{Name: "digits", Versions: []*weirv1.ServedVersion{servedVersion("digits", 2), servedVersion("digits", 3)}, Aliases: map[string]uint64{"old": 2}}}
	c.publish()
	c.await("/v2/models/digits/infer", "digits infer 3 ")
	for _, q := range []struct {
		method, path string
		code         int
		body         string
	}{
		{"POST", "/v2/models/digits/infer", 200, "digits infer 3 body"},
		{"POST", "/v2/models/digits/versions/2/infer", 200, "digits infer 2 body"},
		{"POST", "/v2/models/digits/versions/old/infer", 200, "digits infer 2 body"},
		{"POST", "/v2/models/digits/versions/sha256-digits2/infer", 200, "digits infer 2 body"},
		{"POST", "/v1/models/digits:predict", 200, "digits :predict 3 body"},
		{"POST", "/v1/models/digits/labels/old:predict", 200, "digits :predict 2 body"},
		{"GET", "/v2/models/digits", 200, "digits  3 body"},
		{"POST", "/v2/models/digits/versions/9/infer", 404, `{"error":"model digits has no version \"9\""}`},
		{"POST", "/v2/models/nobody/infer", 404, `{"error":"deployment \"nobody\" not found"}`},
		{"POST", "/v2/repository/index", 200, `[{"name":"digits","version":"3","state":"READY","reason":""}]`},
		{"GET", "/v2/health/ready", 200, `{"live":true,"ready":true}`},
		{"POST", "/v2/health/ready", 405, `{"error":"/v2/health/ready requires GET, got POST"}`},
		{"GET", "/v1/models", 200, `{"models":["digits"]}`},
		{"GET", "/nothing", 404, `{"error":"no endpoint at /nothing; use POST /v2/models/NAME/predict, /v2/models/NAME/infer or /v1/models/NAME:predict for predictions, and GET /v1/models to list models"}`},
	} {
		code, header, body := c.send(q.method, q.path, "body")
		if code != q.code || body != q.body {
			t.Errorf("%s %s: %d %s, want %d %s", q.method, q.path, code, body, q.code, q.body)
		}
		if version := header.Get("Weir-Version"); strings.HasPrefix(body, "digits ") && (!strings.Contains(body, " "+version+" ") || header.Get("Weir-Digest") != "sha256-digits"+version) {
			t.Errorf("%s %s: %s comes from version %s", q.method, q.path, body, version)
		}
	}
}

// No request fails when processes are killed with requests in flight.
func TestKilledProcessesFailNoRequest(t *testing.T) {
	c := start(t)
	c.deploy("digits", 1, 2)
	kills := []func(){c.process(echo), c.process(echo)}
	c.publish()
	c.await("/v2/models/digits/infer", "digits infer 1 ")
	var wg sync.WaitGroup
	done := make(chan struct{})
	var responses atomic.Int64
	for range 8 {
		wg.Go(func() {
			for {
				if code, _, body := c.send("POST", "/v2/models/digits/infer", "x"); code != 200 || body != "digits infer 1 x" {
					t.Errorf("%d %s", code, body)
				}
				responses.Add(1)
				select {
				case <-done:
					return
				default:
				}
			}
		})
	}
	for range 6 {
		for before := responses.Load(); responses.Load() < before+50; {
			time.Sleep(time.Millisecond)
		}
		kills[0]()
		c.routes.Pools[0].Processes = c.routes.Pools[0].Processes[1:]
		kills = append(kills[1:], c.process(echo))
		c.publish()
	}
	close(done)
	wg.Wait()
}

// Requests for a deployment without a process wait, and appear in the load report.
func TestRequestsWaitForAProcess(t *testing.T) {
	c := start(t)
	c.deploy("digits", 1, 0)
	c.publish()
	responses := make(chan string, 1)
	go func() {
		for {
			if _, _, body := c.send("POST", "/v2/models/digits/infer", "x"); !strings.Contains(body, "has not received a routing table") {
				responses <- body
				return
			}
		}
	}()
	for c.load().waiting("digits") != 1 {
		time.Sleep(time.Millisecond)
	}
	c.process(echo)
	c.publish()
	if got := <-responses; got != "digits infer 1 x" {
		t.Error(got)
	}
	if load := c.load(); load.waiting("digits") != 0 || len(load.Deployments) != 1 || load.Deployments[0].Versions[0].Answered != 1 {
		t.Errorf("load afterwards: %v", load)
	}
}

type load struct{ *weirv1.ServingLoad }

func (l load) waiting(name string) uint32 {
	for _, d := range l.Deployments {
		if d.Name == name {
			return d.Waiting
		}
	}
	return 0
}

// load fetches the load report, as the agent does.
func (c *cluster) load() load {
	c.t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", filepath.Join(c.dir, discovery.SocketFile))
	}}}
	response, err := client.Get("http://gateway/load")
	if err != nil {
		c.t.Fatal(err)
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	l := load{new(weirv1.ServingLoad)}
	if err = errors.Join(err, proto.Unmarshal(content, l.ServingLoad)); err != nil {
		c.t.Fatal(err)
	}
	return l
}

// An overloaded process's rejection reaches the client with its Retry-After.
func TestOverloadRejectionReachesClient(t *testing.T) {
	c := start(t)
	c.deploy("digits", 1, 1)
	busy := protocol.Errorf(429, "busy").Response()
	busy.Untouched, busy.RetryAfter = true, 3
	c.process(func(context.Context, *protocol.Request) *protocol.Answer { return busy })
	c.publish()
	c.await("/v2/models/digits/infer", `{"error":"busy"}`)
	if code, header, _ := c.send("POST", "/v2/models/digits/infer", ""); code != 429 || header.Get("Retry-After") != "3" {
		t.Errorf("%d %v", code, header)
	}
}

// A key always gets the same version, and keys are split according to the rollout's share.
func TestRolloutSplitsKeysConsistently(t *testing.T) {
	c := start(t)
	c.process(echo)
	c.deploy("digits", 1, 1).Trial = &weirv1.Trial{Id: "t1", Version: servedVersion("digits", 2), Share: 5000, Secret: []byte("secret"), Ready: true}
	c.publish()
	c.await("/v2/models/digits/versions/1/infer", "digits infer 1 ")
	tried := 0
	for i := range 200 {
		var first string
		for range 2 {
			request, err := http.NewRequestWithContext(t.Context(), "POST", "http://"+c.address+"/v2/models/digits/infer", nil)
			if err != nil {
				t.Fatal(err)
			}
			request.Header.Set(front.HeaderKey, fmt.Sprint("user", i))
			response, err := c.client.Do(request)
			if err != nil {
				t.Fatal(err)
			}
			response.Body.Close()
			version := response.Header.Get("Weir-Version")
			if version == "" || response.Header.Get("Weir-Prediction") == "" || (first != "" && version != first) {
				t.Fatalf("user %d: version %q after %q, %v", i, version, first, response.Header)
			}
			first = version
		}
		if first == "2" {
			tried++
		}
	}
	if tried < 60 || tried > 140 {
		t.Errorf("the candidate got %d of 200 keys, want about half", tried)
	}
}

// A request that only the candidate rejects counts as its failure, and the current version serves it.
func TestCandidateRejectionFallsBackToCurrentVersion(t *testing.T) {
	c := start(t)
	c.process(func(ctx context.Context, r *protocol.Request) *protocol.Answer {
		if r.Version.GetVersion() == 2 || string(r.Body) == "wrong" {
			return protocol.Errorf(400, "version %d does not know this", r.Version.GetVersion()).Response()
		}
		return echo(ctx, r)
	})
	c.deploy("digits", 1, 1).Trial = &weirv1.Trial{Id: "t1", Version: servedVersion("digits", 2), Share: 9999, Secret: []byte("secret"), Ready: true}
	c.publish()
	c.await("/v2/models/digits/versions/1/infer", "digits infer 1 ")
	const requests = 20
	for range requests {
		if code, header, body := c.send("POST", "/v2/models/digits/infer", "right"); code != 200 || body != "digits infer 1 right" || header.Get("Weir-Version") != "1" || header.Get("Weir-Prediction") == "" {
			t.Fatalf("%d %v %s", code, header, body)
		}
		if code, _, _ := c.send("POST", "/v2/models/digits/infer", "wrong"); code != 400 {
			t.Fatalf("a request that both versions reject got status %d, want 400", code)
		}
	}
	failed := uint64(0)
	for _, v := range c.load().Deployments[0].Versions {
		if v.Version == 2 {
			failed = v.Failed
		}
	}
	if failed < requests/2 || failed > requests {
		t.Errorf("%d of %d requests count as failed", failed, requests)
	}
}

// A shadow candidate gets copies of requests without affecting clients.
func TestShadowsGetCopies(t *testing.T) {
	c := start(t)
	shadows := make(chan string, 100)
	c.process(func(ctx context.Context, r *protocol.Request) *protocol.Answer {
		if r.Shadow {
			shadows <- fmt.Sprintf("%d %s", r.Version.GetVersion(), r.Body)
			<-ctx.Done() // The candidate hangs.
		}
		return echo(ctx, r)
	})
	c.deploy("digits", 1, 1).Trial = &weirv1.Trial{Id: "t1", Version: servedVersion("digits", 2), Share: 10_000, Shadow: true, Ready: true}
	c.publish()
	c.await("/v2/models/digits/infer", "digits infer 1 ")
	<-shadows // Later copies could overtake this one.

	for range 200 { // more than the shadow queue holds
		if _, header, body := c.send("POST", "/v2/models/digits/infer", "x"); body != "digits infer 1 x" || header.Get("Weir-Version") != "1" {
			t.Fatal(body)
		}
	}
	if got := <-shadows; got != "2 x" {
		t.Error(got)
	}
}

// Shutdown completes in-flight requests and resets no connection.
func TestShutdownResetsNoConnection(t *testing.T) {
	c := start(t)
	c.deploy("digits", 1, 1)
	c.process(echo)
	c.publish()
	c.await("/v2/models/digits/infer", "digits infer 1 ")
	var wg sync.WaitGroup
	const clients = 8
	started := make(chan struct{}, clients)
	for range clients {
		wg.Go(func() {
			client := http.Client{Transport: &http.Transport{}}
			defer client.CloseIdleConnections()
			for first := true; ; first = false {
				response, err := client.Post("http://"+c.address+"/v2/models/digits/infer", "", strings.NewReader("x"))
				if err != nil {
					t.Error(err)
					if first {
						started <- struct{}{}
					}
					return
				}
				_, err = io.Copy(io.Discard, response.Body)
				response.Body.Close()
				if err != nil || response.StatusCode != 200 {
					t.Errorf("%d %v", response.StatusCode, err)
				}
				if first {
					started <- struct{}{}
				}
				if response.Close { // The gateway asked the client to reconnect.
					return
				}
			}
		})
	}
	for range clients {
		<-started
	}
	c.stop()
	wg.Wait()
}

// A deployment's statistics are merged across its processes.
func TestStatisticsAreMerged(t *testing.T) {
	c := start(t)
	for i := range 2 {
		c.process(func(_ context.Context, r *protocol.Request) *protocol.Answer {
			if r.Protocol == protocol.GRPC {
				body, err := proto.Marshal(&inferencev2.ModelStatisticsResponse{ModelStats: []*inferencev2.ModelStatistics{{
					Name: "digits", Version: "1", LastInference: uint64(5 + i), InferenceCount: 10,
					InferenceStats: &inferencev2.InferStatistics{Success: &inferencev2.StatisticDuration{Count: 3, Ns: 100}},
				}}})
				if err != nil {
					t.Error(err)
				}
				return &protocol.Answer{Code: 200, Body: body}
			}
			return &protocol.Answer{Code: 200, Body: fmt.Appendf(nil, `{"model_stats":[{"name":"digits","version":"1","last_inference":%d,"inference_count":9007199254740993,`+
				`"batch_stats":[],"inference_stats":{"success":{"count":3,"ns":100}},"weir":{"requests_per_second":0.5,"scores":[{"up_to":0.5,"count":1},{"up_to":%d,"count":2}]}}]}`, 5+i, 2+i)}
		})
	}
	c.deploy("digits", 1, 2)
	c.publish()
	c.await("/v2/repository/index", `[{"name":"digits","version":"1","state":"READY","reason":""}]`)
	const want = `{"model_stats":[{"batch_stats":[],"inference_count":18014398509481986,"inference_stats":{"success":{"count":6,"ns":200}},"last_inference":6,` +
		`"name":"digits","version":"1","weir":{"requests_per_second":1,"scores":[{"count":2,"up_to":0.5},{"count":2,"up_to":2},{"count":2,"up_to":3}]}}]}`
	for _, path := range []string{"/v2/models/digits/stats", "/v2/models/stats"} {
		if _, _, got := c.send("GET", path, ""); got != want {
			t.Errorf("%s\ngot  %s\nwant %s", path, got, want)
		}
	}
	conn, err := grpc.NewClient(c.address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	got, err := inferencev2.NewGRPCInferenceServiceClient(conn).ModelStatistics(t.Context(), &inferencev2.ModelStatisticsRequest{Name: "digits"})
	if err != nil || len(got.ModelStats) != 1 || got.ModelStats[0].InferenceCount != 20 || got.ModelStats[0].LastInference != 6 || got.ModelStats[0].InferenceStats.Success.Ns != 200 {
		t.Errorf("%v, %v", got, err)
	}
}

// A successor inherits the same socket, so no connection is left in a backlog that is never accepted.
func TestSuccessorInheritsSocket(t *testing.T) {
	c := start(t)
	_, port, err := net.SplitHostPort(c.address)
	if err != nil {
		t.Fatal(err)
	}
	for _, other := range []string{"127.0.0.1:1", "127.0.0.2:" + port, ":" + port} {
		if _, err := gateway.Inherit(c.dir, other); err == nil {
			t.Errorf("inherited the socket of %s for address %s", c.address, other)
		}
	}
	if _, err := gateway.Inherit(t.TempDir(), c.address); err == nil {
		t.Error("inherited a socket from a directory without a gateway")
	}
	socket, err := gateway.Inherit(c.dir, c.address)
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.FileListener(socket)
	if err = errors.Join(err, socket.Close()); err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	c.stop()
	responses := make(chan error, 1)
	go func() {
		response, err := http.Get("http://" + c.address)
		if err == nil {
			response.Body.Close()
		}
		responses <- err
	}()
	server := &http.Server{Handler: http.NotFoundHandler()}
	go func() { _ = server.Serve(listener) }()
	if err := <-responses; err != nil {
		t.Error(err)
	}
	http.DefaultClient.CloseIdleConnections()
	server.Close()
}

// Two gateways on one address would each get half of the requests, and reject those for the other cluster's
// deployments.
func TestGatewaysOfDifferentDirsCannotShareAddress(t *testing.T) {
	first, _, err := gateway.Listen(t.Context(), t.TempDir(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	listener, err := net.FileListener(first)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	address := listener.Addr().String()
	second, _, err := gateway.Listen(t.Context(), t.TempDir(), address)
	if err == nil {
		second.Close()
		t.Fatal("two gateways listen at " + address)
	}
	if text := err.Error(); !strings.Contains(text, address) || !strings.Contains(text, "--serve-port") {
		t.Errorf("error %q lacks the address or the fix", text)
	}
}
