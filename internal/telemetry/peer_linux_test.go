package telemetry

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/weir-ml/weir/internal/host/uid"
)

func TestRunsCannotReadMetrics(t *testing.T) {
	if !uid.CanSwitch() {
		t.Skip("only root can open a socket as another user")
	}
	if err := os.MkdirAll(uid.LockDir, 0o711); err != nil { // as an agent does
		t.Skip(err)
	}
	registry := prometheus.NewRegistry()
	promauto.With(registry).NewGauge(prometheus.GaugeOpts{Name: "up", ConstLabels: prometheus.Labels{"model": "payroll"}})
	handler := Handler(t.Context(), registry, []Check{{Name: "payroll", Fails: func() error { return nil }}}, slog.New(slog.DiscardHandler))
	for _, address := range []string{"127.0.0.1:0", "[::1]:0"} {
		t.Run(address, func(t *testing.T) {
			listener, err := net.Listen("tcp", address)
			if err != nil {
				t.Skip(err)
			}
			var guard *Guard
			server := &httptest.Server{Listener: guard.listen(listener), Config: &http.Server{Handler: guard.protect(handler), ConnContext: withConn}}
			server.Start()
			defer server.Close()
			run, prometheusUser := &uid.User{ID: uid.DefaultRange.First}, &uid.User{ID: 65534}
			for _, test := range []struct {
				user        *uid.User
				path        string
				status      int
				wantRunName bool
			}{
				{nil, "/metrics", http.StatusOK, true},
				{prometheusUser, "/metrics", http.StatusOK, true},
				{prometheusUser, "/readyz?verbose", http.StatusOK, true},
				{run, "/metrics", http.StatusForbidden, false},
				{run, "/debug/pprof/heap", http.StatusForbidden, false},
				{run, "/readyz?verbose", http.StatusOK, false},
			} {
				// A socket belongs to the file system user of the thread that creates it.
				dial := func(_ context.Context, network, address string) (conn net.Conn, err error) {
					err = test.user.Do(func() error { conn, err = net.Dial(network, address); return err })
					return conn, err
				}
				client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
				response, err := client.Get(server.URL + test.path)
				if err != nil {
					t.Fatal(err)
				}
				body, _ := io.ReadAll(response.Body)
				_ = response.Body.Close()
				if response.StatusCode != test.status || strings.Contains(string(body), "payroll") != test.wantRunName {
					t.Errorf("user %d, %s: %s: %.200s", test.user.UID(), test.path, response.Status, body)
				}
			}
		})
	}
}
