package e2e

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/internal/s3"
)

const bucketName = "weir"

// s3Environment holds the credentials for the test S3 server.
var s3Environment = []string{"AWS_ACCESS_KEY_ID=weir", "AWS_SECRET_ACCESS_KEY=0123456789", "AWS_EC2_METADATA_DISABLED=true"}

// startS3 starts an S3 server with an empty bucket, sets its credentials in the environment of this process, and
// returns its address.
func startS3(t *testing.T) string {
	t.Helper()
	soak.Only(t) // The server is downloaded and built first.
	for _, variable := range s3Environment {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
	program := s3.Server(t)
	directory := t.TempDir()
	for _, dir := range []string{"buckets", "metadata", "users", "buckets/" + bucketName} {
		if err := os.MkdirAll(filepath.Join(directory, dir), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	return startOnFreePort(t, func(address string) *exec.Cmd {
		server := exec.Command(program, "--port", address, "--quiet", "--iam-dir", filepath.Join(directory, "users"),
			"posix", "--sidecar", filepath.Join(directory, "metadata"), filepath.Join(directory, "buckets"))
		server.Env = []string{"ROOT_ACCESS_KEY=weir", "ROOT_SECRET_KEY=0123456789", "HOME=" + directory}
		return server
	})
}

// startOnFreePort runs a server on a free loopback address until the test ends, and returns the address.
func startOnFreePort(t *testing.T, command func(address string) *exec.Cmd) string {
	t.Helper()
	for range 5 { // Retry, because another process may bind the port first.
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		address := listener.Addr().String()
		listener.Close()
		server := command(address)
		server.SysProcAttr = exitWithParent()
		var output strings.Builder
		server.Stdout, server.Stderr = &output, &output
		if err := server.Start(); err != nil {
			t.Fatal(err)
		}
		exited := make(chan struct{})
		go func() {
			_ = server.Wait() // It was killed, or its output is logged below.
			close(exited)
		}()
		t.Cleanup(func() {
			_ = server.Process.Kill() // It may have exited already.
			<-exited
		})
		if awaitPort(address, exited) {
			return address
		}
		t.Logf("%s does not listen at %s:\n%s", server.Path, address, &output)
	}
	t.Fatal("no server")
	return ""
}

// awaitPort waits until address accepts connections. It returns false if exited is closed first.
func awaitPort(address string, exited <-chan struct{}) bool {
	for {
		if conn, err := net.Dial("tcp", address); err == nil {
			conn.Close()
			return true
		}
		select {
		case <-exited:
			return false
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// s3Fault is a failure that is injected into an S3 request or its response.
type s3Fault string

const (
	noFault     s3Fault = ""
	serverError s3Fault = "500"
	slowDown    s3Fault = "503"
	brokenBody  s3Fault = "reset in mid-body"
	// With the next two faults the request takes effect, but the client gets no response or a gateway timeout.
	noResponse         s3Fault = "timeout after success"
	gatewayTimeout     s3Fault = "504 after success"
	preconditionFailed s3Fault = "412 without reason"
	writeConflict      s3Fault = "409"
	policyDenial       s3Fault = "denied by the bucket policy"
)

// faultProxy is a reverse proxy for an S3 server that injects faults.
type faultProxy struct {
	*httptest.Server
	forward *httputil.ReverseProxy
	// choose selects the fault for a request. Calls are serialized.
	choose func(r *http.Request) s3Fault

	mu   sync.Mutex // guards choose and seen
	seen map[s3Fault]int
}

func startFaultProxy(t *testing.T, server string, choose func(r *http.Request) s3Fault) *faultProxy {
	p := &faultProxy{choose: choose, seen: make(map[s3Fault]int)}
	p.forward = &httputil.ReverseProxy{
		// The Host header is signed, so it must not change.
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: server})
			r.Out.Host = r.In.Host
		},
		Transport: &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 64},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) {
			w.WriteHeader(http.StatusBadGateway) // Usually the client has disconnected.
		},
	}
	p.Server = httptest.NewServer(p)
	t.Cleanup(func() {
		p.CloseClientConnections()
		p.Close()
	})
	return p
}

// bucketURL returns the URL of a directory in the bucket, with p as the endpoint.
func (p *faultProxy) bucketURL(dir string) string {
	parameters := url.Values{"endpoint": {p.URL}, "use_path_style": {"true"}, "region": {"us-east-1"}}
	return "s3://" + bucketName + "/" + dir + "?" + parameters.Encode()
}

// upload copies a file to the bucket and returns its URL.
func (p *faultProxy) upload(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	store, err := bucket.Open(t.Context(), p.bucketURL("data"))
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	if err := store.Put(t.Context(), filepath.Base(path), content); err != nil {
		t.Fatal(err)
	}
	return p.bucketURL("data/" + filepath.Base(path))
}

func (p *faultProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	next := p.choose(r)
	p.seen[next]++
	p.mu.Unlock()
	switch next {
	case noFault:
		p.forward.ServeHTTP(w, r)
	case serverError:
		writeS3Error(w, r, http.StatusInternalServerError, "InternalError")
	case slowDown:
		writeS3Error(w, r, http.StatusServiceUnavailable, "SlowDown")
	case preconditionFailed:
		writeS3Error(w, r, http.StatusPreconditionFailed, "PreconditionFailed")
	case writeConflict:
		writeS3Error(w, r, http.StatusConflict, "ConditionalRequestConflict")
	case policyDenial:
		writeS3Error(w, r, http.StatusForbidden, "AccessDenied")
	case noResponse:
		p.forward.ServeHTTP(httptest.NewRecorder(), r)
		<-r.Context().Done()
	case gatewayTimeout:
		p.forward.ServeHTTP(httptest.NewRecorder(), r)
		w.WriteHeader(http.StatusGatewayTimeout)
	case brokenBody:
		p.resetMidBody(w, r)
	}
}

// writeS3Error responds with an error in the format of S3.
func writeS3Error(w http.ResponseWriter, r *http.Request, status int, code string) {
	_, _ = io.Copy(io.Discard, r.Body) // Responding before the request is read would be a different fault.
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>injected by a test</Message></Error>", code)
}

// resetMidBody resets the connection halfway through the request body of a write, or the response body of a read.
func (p *faultProxy) resetMidBody(w http.ResponseWriter, r *http.Request) {
	var half []byte
	if r.Method != http.MethodGet {
		_, _ = io.CopyN(io.Discard, r.Body, r.ContentLength/2) // The client may have disconnected.
	} else {
		response := httptest.NewRecorder()
		p.forward.ServeHTTP(response, r)
		head := fmt.Sprintf("HTTP/1.1 %d OK\r\nContent-Length: %d\r\n", response.Code, response.Body.Len())
		for name, values := range response.Header() {
			if name != "Content-Length" {
				head += name + ": " + strings.Join(values, ", ") + "\r\n"
			}
		}
		half = append([]byte(head+"\r\n"), response.Body.Bytes()[:response.Body.Len()/2]...)
	}
	conn, _, err := w.(http.Hijacker).Hijack()
	if err != nil {
		panic(err) // An httptest server supports hijacking.
	}
	_, _ = conn.Write(half)
	_ = conn.(*net.TCPConn).SetLinger(0) // Send RST instead of FIN.
	conn.Close()
}

// report summarizes how often each fault was injected.
func (p *faultProxy) report() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	lines := []string{strconv.Itoa(p.seen[noFault]) + " requests without a fault"}
	for _, fault := range []s3Fault{serverError, slowDown, brokenBody, noResponse, gatewayTimeout, preconditionFailed, writeConflict} {
		if n := p.seen[fault]; n > 0 {
			lines = append(lines, fmt.Sprintf("%d × %s", n, fault))
		}
	}
	return strings.Join(lines, ", ")
}
