package mux_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/serve/mux"
	"github.com/weir-ml/weir/serve/protocol"
)

// earlierRelease hides a process's announcement that it reads metadata.
type earlierRelease struct{ net.Conn }

func (c earlierRelease) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	copy(b, bytes.ReplaceAll(b[:n], []byte("Weir-Link-Metadata"), []byte("Something-Else-Now")))
	return n, err
}

func TestMetadataIsSentOnlyToProcessesThatReadIt(t *testing.T) {
	server := httptest.NewServer(mux.NewServer(mux.ServerConfig{
		Limiter: mux.NewMemoryLimiter(1 << 30), Logger: slog.New(slog.DiscardHandler),
		Handler: handler(func(_ context.Context, r *protocol.Request) *protocol.Answer {
			return &protocol.Answer{Code: 200, Body: fmt.Appendf(nil, "%s,%s,%s,%s,%d", r.Prediction, r.RequestID, r.Trace.Parent, r.Trace.State, len(r.Body))}
		}),
	}))
	defer server.Close()
	for _, c := range []struct {
		isEarlier bool
		state     string
		bodyBytes int
		want      string
	}{
		{false, "state", 4, "token,id,parent,state,4"},
		{false, "state", 200_000, "token,id,parent,state,200000"},
		{false, strings.Repeat("s", 513), 4, "token,id,parent,,4"},
		{true, "state", 4, "token,,,,4"},
	} {
		client := mux.NewClient(mux.ClientConfig{Address: server.Listener.Addr().String(), Dial: func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := dialTCP(ctx, address)
			if err == nil && c.isEarlier {
				conn = earlierRelease{conn}
			}
			return conn, err
		}})
		a, err := client.Answer(t.Context(), &protocol.Request{
			Prediction: "token", RequestID: "id", Trace: protocol.TraceContext{Parent: "parent", State: c.state}, Body: make([]byte, c.bodyBytes),
		})
		client.Close()
		if err != nil || string(a.Body) != c.want {
			t.Errorf("got %+v, %v, want %s", a, err, c.want)
		}
	}
}
