package serving

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestReplicaThatHangsOrIsGoneKeepsNobodyWaiting(t *testing.T) {
	replica := func(answer http.HandlerFunc) string {
		server := httptest.NewServer(answer)
		t.Cleanup(server.Close)
		return server.Listener.Addr().String()
	}
	works := replica(func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.URL.Path) })
	hangs := replica(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	loads := replica(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "not ready", http.StatusServiceUnavailable)
	})
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	gone := listener.Addr().String()
	listener.Close()
	for _, addresses := range [][]string{{works, hangs}, {hangs, works}, {gone, works}, {hangs, loads, gone, works}} {
		address, content, err := new(httpClient).hedgedGet(t.Context(), addresses, "/v2/models/m")
		if err != nil || address != works || string(content) != "/v2/models/m" {
			t.Errorf("%v: %s says %q, %v", addresses, address, content, err)
		}
	}
	if _, _, err := new(httpClient).hedgedGet(t.Context(), []string{gone, loads}, "/"); err == nil || !strings.Contains(err.Error(), "not ready") {
		t.Errorf("nobody answers: %v", err)
	}
	if _, _, err := new(httpClient).hedgedGet(t.Context(), nil, "/"); err == nil {
		t.Error("nobody is there, and answers")
	}
}
