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

// A stranger is a machine on the same wire with all programs and no credentials of the cluster. It tries every port that any process of the
// cluster listens at, and there every method and every address.
func TestAStrangerGetsNothing(t *testing.T) {
	t.Parallel()
	c := found(t, 1, 1)
	c.ready()
	var addresses []string
	for _, m := range append(append([]*machine(nil), c.coordinators...), c.nodes...) {
		addresses = append(addresses, m.listens()...)
	}
	t.Logf("ports: %v", addresses)
	if len(addresses) < 3 { // people, the log, predictions
		t.Fatalf("only %v listen", addresses)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	stranger := c.machine("stranger", 66)
	stranger.environment = []string{"WEIR_TEST_PROBE=" + strings.Join(addresses, ",")}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	output, err := stranger.command(ctx, self, "-test.run=^TestProbe$", "-test.v").CombinedOutput()
	if err != nil || !bytes.Contains(output, []byte("--- PASS: TestProbe")) {
		t.Errorf("the stranger got something: %v\n%s", err, output)
	}
	t.Logf("%s", output)
}

// listens returns where other machines can connect to this one.
func (m *machine) listens() (addresses []string) {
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

// TestProbe runs on the machine of the stranger.
func TestProbe(t *testing.T) {
	addresses := os.Getenv("WEIR_TEST_PROBE")
	if addresses == "" {
		t.Skip("runs within TestAStrangerGetsNothing")
	}
	theirs, err := pki.NewAuthority("another cluster")
	if err != nil {
		t.Fatal(err)
	}
	connections := map[string]*tls.Config{"in clear": nil, "without a certificate": {InsecureSkipVerify: true}}
	for _, role := range []pki.Role{pki.Coordinator, pki.Node} {
		own, err := theirs.Own(pki.Identity{Role: role, Name: "host1"}, nil, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		connections["as a "+string(role)+" of another cluster"] = &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{*own}}
	}
	tokens := []string{"", "guess", "run/step/1/worker/0/1.0123", pki.NewToken(theirs.Digest()).String()}
	answered := 0 // connections on which somebody spoke gRPC
	for address := range strings.SplitSeq(addresses, ",") {
		for name, secured := range connections {
			calls := probeGRPC(t, address, secured, tokens)
			requests := probeHTTP(t, address, secured, tokens)
			probeLog(t, address, secured)
			if calls > 0 {
				answered++
			}
			t.Logf("%s %s: %d calls and %d requests were refused", address, name, calls, requests)
		}
	}
	if answered < 2*len(connections) {
		t.Errorf("a coordinator and a gateway speak gRPC on every connection, and %d did", answered)
	}
}

// probeGRPC calls every method of every service, and returns how many were refused: none where nobody speaks gRPC.
func probeGRPC(t *testing.T, address string, secured *tls.Config, tokens []string) (refused int) {
	safety := insecure.NewCredentials()
	if secured != nil {
		safety = credentials.NewTLS(secured.Clone())
	}
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(safety))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	call := func(method, token string) codes.Code {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if token != "" {
			ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token)
		}
		stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, method)
		if err == nil {
			_ = stream.SendMsg(new(emptypb.Empty)) // the answer says why not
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
			for j := range service.Methods().Len() {
				method := fmt.Sprintf("/%s/%s", service.FullName(), service.Methods().Get(j).Name())
				for _, token := range tokens {
					switch code := call(method, token); code {
					case codes.Unauthenticated, codes.PermissionDenied, codes.Unimplemented:
						refused++
					default:
						t.Errorf("%s answers %s with %v", address, method, code)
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

// open are answers that everybody may have: the files of the console, descriptions of the interface, and whether a process is well.
var open = regexp.MustCompile(`^/(login|login\.css|icon\.svg|api/v1/openapi\.json|api/v1/workflow\.schema\.json|livez|readyz|health|v2/health/(live|ready))?$`)

// probeHTTP asks for every address that the interface describes, and for those of other interfaces.
func probeHTTP(t *testing.T, address string, secured *tls.Config, tokens []string) (refused int) {
	scheme := "http://"
	transport := &http.Transport{ResponseHeaderTimeout: 5 * time.Second}
	if secured != nil {
		scheme, transport.TLSClientConfig = "https://", secured.Clone()
	}
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	ask := func(method, path, token string) (code int, body string, err error) {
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
	if _, _, err := ask("GET", "/", ""); err != nil {
		return 0 // nobody speaks HTTP
	}
	var described struct{ Paths map[string]map[string]any }
	if code, body, err := ask("GET", "/api/v1/openapi.json", ""); err == nil && code == http.StatusOK {
		if err := json.Unmarshal([]byte(body), &described); err != nil {
			t.Fatal(err)
		}
	}
	parameter := regexp.MustCompile(`\{[^}]*\}`)
	for path, methods := range described.Paths {
		for method := range methods {
			targets = append(targets, target{strings.ToUpper(method), parameter.ReplaceAllString(path, "1")})
		}
	}
	for _, wanted := range targets {
		for _, token := range tokens {
			code, body, err := ask(wanted.method, wanted.path, token)
			path, _, _ := strings.Cut(wanted.path, "?")
			page := strings.HasPrefix(strings.ToLower(body), "<!doctype html>") // of the console, which is in every release
			switch {
			case err != nil || code >= 300 && code < 500:
				refused++
			case !open.MatchString(path) && !page:
				t.Errorf("%s answers %s %s with %d: %.200s", address, wanted.method, wanted.path, code, body)
			}
		}
	}
	return refused
}

// probeLog speaks to a port as coordinators do to each other's log: it asks for a vote.
func probeLog(t *testing.T, address string, secured *tls.Config) {
	conn, err := net.DialTimeout("tcp", address, 5*time.Second)
	if err != nil {
		return
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if secured != nil {
		config := secured.Clone()
		config.NextProtos = []string{"weir-log"}
		conn = tls.Client(conn, config)
	}
	const requestVote, emptyMap = 1, 0x80 // in hashicorp/raft and MessagePack
	if _, err := conn.Write([]byte{requestVote, emptyMap}); err != nil {
		return
	}
	answer := make([]byte, 100)
	if n, _ := conn.Read(answer); n > 0 && !bytes.HasPrefix(answer, []byte("HTTP/1.1 400")) {
		t.Errorf("%s answers a call for votes with %q", address, answer[:n])
	}
}
