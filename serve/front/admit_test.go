package front_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/serve/auth"
	"github.com/weir-ml/weir/serve/front"
	"github.com/weir-ml/weir/serve/mux"
)

// remoteListener makes every connection appear to come from another machine.
type remoteListener struct{ net.Listener }

func (l remoteListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return remoteConn{conn.(*net.TCPConn)}, nil
}

// remoteConn embeds *net.TCPConn to keep its CloseWrite method.
type remoteConn struct{ *net.TCPConn }

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 9, 8, 7), Port: 4711} }

func TestCallersFromOtherMachines(t *testing.T) {
	certificate, digest, err := pki.NewSelfSigned()
	if err != nil {
		t.Fatal(err)
	}
	rules := auth.New(&weirv1.Doors{Closed: true, OneTeam: true, Secrets: []string{"gate"}})
	server := front.New(front.Config{
		Handler: handler(echo), Logger: slog.New(slog.DiscardHandler), Frames: true,
		Rules: func() *auth.Rules { return rules },
		TLS: func() *tls.Config {
			return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{*certificate}, NextProtos: []string{"h2", "http/1.1"}}
		},
	})
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- server.Serve(remoteListener{listener}) }()
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		if err := server.Shutdown(ctx); err != nil {
			t.Error(err)
		}
		if err := <-served; err != nil {
			t.Error(err)
		}
	}()
	address := listener.Addr().String()

	large := strings.Repeat("x", 100_000)
	for _, version := range []string{"http/1.1", "h2"} { // HTTP/1.1 takes the fast path, and HTTP/2 goes to net/http.
		transport := &http.Transport{TLSClientConfig: pki.PinnedClient(digest, version), ForceAttemptHTTP2: version == "h2"}
		client := http.Client{Transport: transport}
		for _, test := range []struct {
			scheme, token string
			code          int
		}{
			{"http", "gate", http.StatusForbidden}, // token sent without TLS
			{"https", "", http.StatusUnauthorized},
			{"https", "another", http.StatusUnauthorized},
			{"https", "gate", http.StatusOK},
			{"https", "gate", http.StatusOK}, // reuses the cached head
		} {
			request, err := http.NewRequest(http.MethodPost, test.scheme+"://"+address+"/v2/models/digits/infer", strings.NewReader(large))
			if err != nil {
				t.Fatal(err)
			}
			if test.token != "" {
				request.Header.Set("Authorization", "Bearer "+test.token)
			}
			response, err := client.Do(request)
			if err != nil {
				t.Errorf("%s %s with token %q: %v", version, test.scheme, test.token, err)
				continue
			}
			content, err := io.ReadAll(response.Body)
			if err != nil || response.StatusCode != test.code || (test.code == http.StatusOK && !bytes.Contains(content, []byte(large))) {
				t.Errorf("%s %s with token %q: %s, %.100s, %v", version, test.scheme, test.token, response.Status, content, err)
			}
			_ = response.Body.Close()
		}
		for path, code := range map[string]int{"health/ready": http.StatusOK, "health/ready/x": http.StatusUnauthorized, "": http.StatusUnauthorized} {
			response, err := client.Get("https://" + address + "/v2/" + path)
			if err != nil {
				t.Fatal(err)
			}
			_ = response.Body.Close()
			if response.StatusCode != code {
				t.Errorf("%s GET /v2/%s without a token: %s", version, path, response.Status)
			}
		}
		transport.CloseIdleConnections()
	}

	dial := func(ctx context.Context, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	for secret, ok := range map[string]bool{"gate": true, "": false} {
		gateway := mux.NewClient(mux.ClientConfig{Address: address, Certificate: digest, Secret: func() string { return secret }, Dial: dial})
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		_, err := gateway.Answer(ctx, &protocol.Request{Deployment: "digits", Path: "infer"})
		cancel()
		if (err == nil) != ok {
			t.Errorf("a gateway with the secret %q: %v", secret, err)
		}
		gateway.Close()
	}
}

// A disconnect must cancel the request's context over TLS too.
func TestTLSDisconnectCancelsRequest(t *testing.T) {
	certificate, digest, err := pki.NewSelfSigned()
	if err != nil {
		t.Fatal(err)
	}
	started, canceled := make(chan struct{}), make(chan struct{})
	address, _ := start(t, front.Config{
		Handler: handler(func(ctx context.Context, r *protocol.Request) *protocol.Answer {
			close(started)
			<-ctx.Done()
			close(canceled)
			return echo(ctx, r)
		}),
		TLS: func() *tls.Config {
			return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{*certificate}}
		},
	})
	conn, err := tls.Dial("tcp", address, pki.PinnedClient(digest))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(conn, "GET /v2/models/digits HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	<-started
	if err := conn.Close(); err != nil {
		t.Fatal(err)
	}
	select {
	case <-canceled:
	case <-time.After(testTimeout / 4): // The response timeout would fire after twice as long.
		t.Error("the request was not canceled after the client disconnected")
	}
}
