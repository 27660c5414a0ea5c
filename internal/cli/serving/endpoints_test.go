package serving

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestHedgedGetSkipsFailedReplicas(t *testing.T) {
	replica := func(handler http.HandlerFunc) string {
		server := httptest.NewServer(handler)
		t.Cleanup(server.Close)
		return server.Listener.Addr().String()
	}
	healthy := replica(func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.URL.Path) })
	hanging := replica(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	loading := replica(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "not ready", http.StatusServiceUnavailable)
	})
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	closedPort := listener.Addr().String()
	listener.Close()
	for _, addresses := range [][]string{{healthy, hanging}, {hanging, healthy}, {closedPort, healthy}, {hanging, loading, closedPort, healthy}} {
		address, content, err := new(httpClient).hedgedGet(t.Context(), addresses, "/v2/models/m")
		if err != nil || address != healthy || string(content) != "/v2/models/m" {
			t.Errorf("%v: got address %s, body %q, %v", addresses, address, content, err)
		}
	}
	if _, _, err := new(httpClient).hedgedGet(t.Context(), []string{closedPort, loading}, "/"); err == nil || !strings.Contains(err.Error(), "not ready") {
		t.Errorf("all replicas failing: got %v", err)
	}
	if _, _, err := new(httpClient).hedgedGet(t.Context(), nil, "/"); err == nil {
		t.Error("got no error without addresses")
	}
}
