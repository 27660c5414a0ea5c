//go:build linux

package hosts

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/test/hang"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/emptypb"
)

// An outsider is a machine on the same LAN that has the weir binary but no credentials. It probes every gRPC method and
// HTTP route on every port of the cluster, and all of them must reject it.
func TestUnauthenticatedMachineIsRejected(t *testing.T) {
	t.Parallel()
	c := setUpCluster(t, 1, 1)
	c.awaitReady()
	var addresses []string
	for _, m := range append(append([]*machine(nil), c.coordinators...), c.nodes...) {
		addresses = append(addresses, m.listenAddresses()...)
	}
	t.Logf("ports: %v", addresses)
	if len(addresses) < 3 { // API, Raft and predictions
		t.Fatalf("too few listening addresses: %v", addresses)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	outsider := c.addMachine("stranger", 66)
	outsider.environment = []string{"WEIR_TEST_PROBE=" + strings.Join(addresses, ",")}
	ctx, cancel := context.WithTimeout(t.Context(), hang.Timeout)
	defer cancel()
	output, err := outsider.command(ctx, self, "-test.run=^TestProbe$", "-test.v").CombinedOutput()
	if err != nil || !bytes.Contains(output, []byte("--- PASS: TestProbe")) {
		t.Errorf("the probe failed: %v\n%s", err, output)
	}
	t.Logf("%s", output)
}

// listenAddresses returns the machine's listening TCP addresses, except those on loopback.
func (m *machine) listenAddresses() (addresses []string) {
	m.t.Helper()
	table, err := m.command(m.t.Context(), "cat", "/proc/net/tcp", "/proc/net/tcp6").Output()
	if err != nil {
		m.t.Fatal(err)
	}
	const listening, loopback, loopback6 = "0A", "0100007F", "00000000000000000000000001000000"
	for line := range strings.Lines(string(table)) {
		fields := strings.Fields(line)
		if len(fields) < 4 || fields[3] != listening {
			continue
		}
		host, port, _ := strings.Cut(fields[1], ":")
		number, err := strconv.ParseUint(port, 16, 16)
		if err != nil {
			m.t.Fatalf("%q: %v", line, err)
		}
		if host != loopback && host != loopback6 {
			addresses = append(addresses, fmt.Sprintf("%s:%d", m.address, number))
		}
	}
	return addresses
}

// TestProbe runs on the outsider's machine, in a child process.
func TestProbe(t *testing.T) {
	addresses := os.Getenv("WEIR_TEST_PROBE")
	if addresses == "" {
		t.Skip("runs within TestUnauthenticatedMachineIsRejected")
	}
	authority, err := pki.NewAuthority("another cluster")
	if err != nil {
		t.Fatal(err)
	}
	connections := map[string]*tls.Config{"plaintext": nil, "without a certificate": {InsecureSkipVerify: true}}
	for _, role := range []pki.Role{pki.Coordinator, pki.Node} {
		cert, err := authority.IssueWithKey(pki.Identity{Role: role, Name: "host1"}, nil, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		connections["as a "+string(role)+" of another cluster"] = &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{*cert}}
	}
	tokens := []string{"", "guess", "run/step/1/worker/0/1.0123", pki.NewToken(authority.Digest()).String()}
	numServed := 0 // connections on which the server spoke gRPC
	for address := range strings.SplitSeq(addresses, ",") {
		for name, tlsConfig := range connections {
			calls := probeGRPC(t, address, tlsConfig, tokens)
			requests := probeHTTP(t, address, tlsConfig, tokens)
			probeRaft(t, address, tlsConfig)
			if calls > 0 {
				numServed++
			}
			t.Logf("%s %s: %d calls and %d requests were refused", address, name, calls, requests)
		}
	}
	if numServed < 2*len(connections) {
		t.Errorf("gRPC was served on %d connections, want all connections to the coordinator and the gateway", numServed)
	}
}

// probeGRPC calls every method of every service and returns the number of rejected calls, or 0 if the port does not
// serve gRPC.
func probeGRPC(t *testing.T, address string, tlsConfig *tls.Config, tokens []string) (refused int) {
	creds := insecure.NewCredentials()
	if tlsConfig != nil {
		creds = credentials.NewTLS(tlsConfig.Clone())
	}
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(creds))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	call := func(method, token string) codes.Code {
		ctx, cancel := context.WithTimeout(t.Context(), hang.Timeout)
		defer cancel()
		if token != "" {
			ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token)
		}
		stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, method)
		if err == nil {
			_ = stream.SendMsg(new(emptypb.Empty)) // RecvMsg reports any error.
			_ = stream.CloseSend()
			err = stream.RecvMsg(new(emptypb.Empty))
		}
		if err == io.EOF {
			return codes.OK
		}
		return status.Code(err)
	}
	if code := call("/grpc.health.v1.Health/Check", ""); code == codes.Unavailable || code == codes.DeadlineExceeded || code == codes.Internal || code == codes.Unknown {
		return 0
	}
	protoregistry.GlobalFiles.RangeFiles(func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			if service.FullName() == "grpc.health.v1.Health" { // It is public, like the health checks in publicPaths.
				continue
			}
			for j := range service.Methods().Len() {
				method := fmt.Sprintf("/%s/%s", service.FullName(), service.Methods().Get(j).Name())
				for _, token := range tokens {
					switch code := call(method, token); code {
					case codes.Unauthenticated, codes.PermissionDenied, codes.Unimplemented:
						refused++
					default:
						t.Errorf("%s responds to %s with %v", address, method, code)
					}
				}
			}
		}
		return true
	})
	if refused < 50 {
		t.Errorf("only %d methods were tried: %v", refused, weirv1.File_weir_v1_control_proto.Services())
	}
	return refused
}

// publicPaths matches the routes that need no authentication: console assets, API descriptions and health checks.
var publicPaths = regexp.MustCompile(`^/(login|login\.css|icon\.svg|api/v1/openapi\.json|api/v1/workflow\.schema\.json|livez|readyz|health|v2/health/(live|ready))?$`)

// probeHTTP requests every route in the OpenAPI description, and routes of the other HTTP APIs. It returns the number
// of rejected requests.
func probeHTTP(t *testing.T, address string, tlsConfig *tls.Config, tokens []string) (refused int) {
	scheme := "http://"
	transport := &http.Transport{ResponseHeaderTimeout: 5 * time.Second}
	if tlsConfig != nil {
		scheme, transport.TLSClientConfig = "https://", tlsConfig.Clone()
	}
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	send := func(method, path, token string) (code int, body string, err error) {
		request, err := http.NewRequestWithContext(t.Context(), method, scheme+address+path, strings.NewReader(`{}`))
		if err != nil {
			t.Fatal(err)
		}
		if token != "" {
			request.Header.Set("Authorization", "Bearer "+token)
		}
		response, err := client.Do(request)
		if err != nil {
			return 0, "", err
		}
		defer response.Body.Close()
		content, err := io.ReadAll(io.LimitReader(response.Body, 1<<20))
		return response.StatusCode, string(content), err
	}
	type target struct{ method, path string }
	targets := []target{
		{"GET", "/metrics"},
		{"GET", "/debug/pprof/"},
		{"GET", "/debug/pprof/profile"},
		{"GET", "/v2"},
		{"GET", "/v2/models/x"},
		{"POST", "/v2/models/x/infer"},
		{"POST", "/v2/repository/index"},
		{"POST", "/v1/models/x:predict"},
		{"GET", "/api/2.0/mlflow/experiments/search?max_results=1"},
		{"POST", "/api/2.0/mlflow/runs/create"},
		{"GET", "/api/2.0/mlflow-artifacts/artifacts"},
		{"GET", "/load"},
		{"GET", "/"},
		{"GET", "/login"},
	}
	if _, _, err := send("GET", "/", ""); err != nil {
		return 0 // The port does not serve HTTP.
	}
	var openAPI struct{ Paths map[string]map[string]any }
	if code, body, err := send("GET", "/api/v1/openapi.json", ""); err == nil && code == http.StatusOK {
		if err := json.Unmarshal([]byte(body), &openAPI); err != nil {
			t.Fatal(err)
		}
	}
	parameter := regexp.MustCompile(`\{[^}]*\}`)
	for path, methods := range openAPI.Paths {
		for method := range methods {
			targets = append(targets, target{strings.ToUpper(method), parameter.ReplaceAllString(path, "1")})
		}
	}
	for _, target := range targets {
		for _, token := range tokens {
			code, body, err := send(target.method, target.path, token)
			path, _, _ := strings.Cut(target.path, "?")
			page := strings.HasPrefix(strings.ToLower(body), "<!doctype html>") // The console's page is public, because every release contains it.
			switch {
			case err != nil || (code >= 300 && code < 500):
				refused++
			case !publicPaths.MatchString(path) && !page:
				t.Errorf("%s responds to %s %s with %d: %.200s", address, target.method, target.path, code, body)
			}
		}
	}
	return refused
}

// probeRaft sends a Raft RequestVote RPC, which must get no response.
func probeRaft(t *testing.T, address string, tlsConfig *tls.Config) {
	conn, err := net.DialTimeout("tcp", address, 5*time.Second)
	if err != nil {
		return
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if tlsConfig != nil {
		config := tlsConfig.Clone()
		config.NextProtos = []string{"weir-log"}
		conn = tls.Client(conn, config)
	}
	const requestVote, emptyMap = 1, 0x80 // in hashicorp/raft and MessagePack
	if _, err := conn.Write([]byte{requestVote, emptyMap}); err != nil {
		return
	}
	response := make([]byte, 100)
	if n, _ := conn.Read(response); n > 0 && !bytes.HasPrefix(response, []byte("HTTP/1.1 400")) {
		t.Errorf("%s responds to RequestVote with %q", address, response[:n])
	}
}
