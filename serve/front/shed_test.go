package front_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/serve/front"
	"github.com/weir-ml/weir/serve/mux"
)

func shedBusy(r *protocol.Request, _ int64) *protocol.Answer {
	if r.Deployment == "busy" {
		return protocol.ErrOverloaded.Response()
	}
	return nil
}

func requestHead(path, headers string, size int) string {
	return fmt.Sprintf("POST /v2/models/%s HTTP/1.1\r\nHost: x\r\n%sContent-Length: %d\r\n\r\n", path, headers, size)
}

// A client that sends its whole request before it reads gets the rejection, and can reuse the connection.
func TestShedRequestKeepsItsConnection(t *testing.T) {
	certificate, digest, err := pki.NewSelfSigned()
	if err != nil {
		t.Fatal(err)
	}
	const large = 8 << 20 // more than the socket buffers hold
	address, _ := start(t, front.Config{Handler: handler(echo), Shed: shedBusy, TLS: func() *tls.Config {
		return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{*certificate}}
	}})
	for _, test := range []struct {
		name, headers string
		isTLS         bool
	}{{name: "fast path"}, {name: "TLS", isTLS: true}, {name: "net/http", headers: "Te: trailers\r\n"}} {
		t.Run(test.name, func(t *testing.T) {
			conn, err := net.Dial("tcp", address)
			if err != nil {
				t.Fatal(err)
			}
			if test.isTLS {
				conn = tls.Client(conn, pki.PinnedClient(digest))
			}
			defer conn.Close()
			requests := []struct {
				path       string
				size, code int
			}{
				{"busy/infer", large, 429},
				{"busy/infer", mux.SmallBytes + 1, 429},
				{"busy/infer", mux.SmallBytes, 200},
				{"busy/feedback", mux.SmallBytes + 1, 200},
				{"idle/infer", mux.SmallBytes + 1, 200},
			}
			responses := bufio.NewReader(conn)
			for _, r := range requests {
				body := strings.Repeat("x", r.size)
				if _, err := io.WriteString(conn, requestHead(r.path, test.headers, r.size)+body); err != nil {
					t.Fatal(err)
				}
				response, err := http.ReadResponse(responses, nil)
				if err != nil {
					t.Fatal(err)
				}
				content, err := io.ReadAll(response.Body)
				if err != nil || response.StatusCode != r.code || response.Close || strings.HasSuffix(string(content), body) != (r.code == 200) ||
					(response.Header.Get("Retry-After") != "") != (r.code == 429) {
					t.Fatalf("%d bytes for %s: %s %v %.100s, %v", r.size, r.path, response.Status, response.Header, content, err)
				}
			}
		})
	}
}

func TestShedRequestOverHTTP2IsNotRead(t *testing.T) {
	address, _ := start(t, front.Config{Handler: handler(echo), Shed: shedBusy})
	var dials atomic.Int32
	transport := &http.Transport{Protocols: new(http.Protocols), ExpectContinueTimeout: testTimeout}
	transport.Protocols.SetUnencryptedHTTP2(true)
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		dials.Add(1)
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	defer transport.CloseIdleConnections()
	const size = 15 << 20 // more than the flow control window
	for _, test := range []struct {
		deployment, expect string
		code, maxSent      int64
	}{{"busy", "100-continue", 429, 0}, {"busy", "", 429, size - 1}, {"idle", "100-continue", 200, size}} {
		body := &countingReader{Reader: strings.NewReader(strings.Repeat("x", size))}
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+address+"/v2/models/"+test.deployment+"/infer", body)
		if err != nil {
			t.Fatal(err)
		}
		request.ContentLength = size
		if test.expect != "" {
			request.Header.Set("Expect", test.expect)
		}
		response, err := transport.RoundTrip(request)
		if err != nil {
			t.Fatal(err)
		}
		_, err = io.Copy(io.Discard, response.Body)
		response.Body.Close()
		if err != nil || response.ProtoMajor != 2 || int64(response.StatusCode) != test.code || body.count.Load() > test.maxSent || dials.Load() != 1 {
			t.Errorf("%+v: %s %s after %d bytes and %d connections, %v", test, response.Proto, response.Status, body.count.Load(), dials.Load(), err)
		}
	}
}

type countingReader struct {
	io.Reader
	count atomic.Int64
}

func (r *countingReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	r.count.Add(int64(n))
	return n, err
}

func TestRejectionsBeforeTheBody(t *testing.T) {
	const size = 1 << 20
	address, _ := start(t, front.Config{Handler: handler(echo), Shed: shedBusy, MaxBodyBytes: size, Limiter: mux.NewMemoryLimiter(size / 2)})
	impatient, _ := start(t, front.Config{Handler: handler(echo), Shed: shedBusy, ReadTimeout: 200 * time.Millisecond})
	body, next := strings.Repeat("x", size), requestHead("idle/infer", "Connection: close\r\n", 1)+"y"
	for _, test := range []struct{ name, address, request, status, end string }{
		{"a pipelined request follows", address, requestHead("busy/infer", "", size) + body + next, "429", " y"},
		{"the memory limit keeps the connection too", address, requestHead("idle/infer", "", size) + body + next, "429", " y"},
		{"the body is not asked for", address, requestHead("busy/infer", "Expect: 100-continue\r\nConnection: close\r\n", size), "429", `replicas"}`},
		{"the body never arrives", impatient, requestHead("busy/infer", "", size) + "x", "429", `replicas"}`},
		{"a retry would not help", address, requestHead("busy/infer", "", size+1), "413", `request"}`},
	} {
		if got := exchange(t, test.address, test.request); !strings.HasPrefix(got, "HTTP/1.1 "+test.status) || !strings.HasSuffix(got, test.end) {
			t.Errorf("%s: %.500s", test.name, got)
		}
	}
}
