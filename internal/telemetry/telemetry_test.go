package telemetry

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func get(t *testing.T, handler http.Handler, path, caller string) (code int, body string) {
	t.Helper()
	request := httptest.NewRequest(http.MethodGet, path, nil)
	request.RemoteAddr = caller
	response := httptest.NewRecorder()
	handler.ServeHTTP(response, request)
	content, err := io.ReadAll(response.Result().Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.Code, string(content)
}

func TestReadinessFollowsTheChecks(t *testing.T) {
	ctx, end := context.WithCancel(t.Context())
	var missing error
	checks := []Check{{Name: "leader", Fails: func() error { return missing }}}
	handler := Handler(ctx, NewRegistry("v1", "f32"), checks, slog.New(slog.DiscardHandler))
	expect := func(path string, wantCode int, want string) {
		t.Helper()
		if code, body := get(t, handler, path, "10.0.0.1:9"); code != wantCode || body != want {
			t.Errorf("GET %s = %d\n%s\nwant %d\n%s", path, code, body, wantCode, want)
		}
	}
	expect("/readyz", 200, "ok\n")
	expect("/readyz?verbose", 200, "[+]running ok\n[+]leader ok\nreadyz check passed\n")
	missing = errors.New("no leader is known")
	expect("/readyz", 503, "[+]running ok\n[-]leader failed: no leader is known\nreadyz check failed\n")
	expect("/livez", 200, "ok\n") // A restart would not help to find a leader.
	missing = nil
	end()
	expect("/readyz", 503, "[-]running failed: this process is shutting down\n[+]leader ok\nreadyz check failed\n")
	expect("/livez", 200, "ok\n")
}

func TestProfilesAreLocalOnly(t *testing.T) {
	handler := Handler(t.Context(), NewRegistry("v1", "f32"), nil, slog.New(slog.DiscardHandler))
	for caller, want := range map[string]int{"127.0.0.1:5": 200, "[::1]:5": 200, "[::ffff:127.0.0.1]:5": 200, "10.0.0.1:5": 403, "@": 403} {
		if code, _ := get(t, handler, "/debug/pprof/cmdline", caller); code != want {
			t.Errorf("a profile for %s: %d, want %d", caller, code, want)
		}
	}
	if code, body := get(t, handler, "/metrics", "10.0.0.1:5"); code != 200 || !strings.Contains(body, `weir_build_info{go="`) {
		t.Errorf("GET /metrics = %d\n%s", code, body)
	}
}

func TestServeRespondsUntilStopped(t *testing.T) {
	if _, err := Serve("no address", nil, nil, slog.New(slog.DiscardHandler), slog.LevelInfo); err == nil {
		t.Error("an invalid address was accepted")
	}
	var log strings.Builder
	stop, err := Serve("127.0.0.1:0", http.NotFoundHandler(), nil, slog.New(slog.NewTextHandler(&log, nil)), slog.LevelInfo)
	if err != nil {
		t.Fatal(err)
	}
	_, url, _ := strings.Cut(strings.TrimSpace(log.String()), "url=")
	response, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	stop()
	if _, err := http.Get(url); err == nil {
		t.Error("the server still responds after stop")
	}
}
