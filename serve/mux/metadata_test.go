package mux_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve/mux"
)

func TestMetadataReachesTheProcess(t *testing.T) {
	server := httptest.NewServer(mux.NewServer(mux.ServerConfig{
		Limiter: mux.NewMemoryLimiter(1 << 30), Logger: slog.New(slog.DiscardHandler),
		Handler: handler(func(_ context.Context, r *protocol.Request) *protocol.Answer {
			return &protocol.Answer{Code: 200, Body: fmt.Appendf(nil, "%s,%s,%s,%s,%d", r.Prediction, r.RequestID, r.Trace.Parent, r.Trace.State, len(r.Body))}
		}),
	}))
	defer server.Close()
	for _, c := range []struct {
		state     string
		bodyBytes int
		want      string
	}{
		{"state", 4, "token,id,parent,state,4"},
		{"state", 200_000, "token,id,parent,state,200000"},
		{strings.Repeat("s", 513), 4, "token,id,parent,,4"},
	} {
		client := mux.NewClient(mux.ClientConfig{Address: server.Listener.Addr().String(), Dial: dialTCP})
		a, err := client.Answer(t.Context(), &protocol.Request{
			Prediction: "token", RequestID: "id", Trace: protocol.TraceContext{Parent: "parent", State: c.state}, Body: make([]byte, c.bodyBytes),
		})
		client.Close()
		if err != nil || string(a.Body) != c.want {
			t.Errorf("got %+v, %v, want %s", a, err, c.want)
		}
	}
}
