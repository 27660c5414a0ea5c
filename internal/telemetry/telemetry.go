// Package telemetry exposes the metrics and health of Weir's processes to operators.
//
// Processes serve the HTTP endpoints listed at Handler. Tasks are too short-lived to scrape individually, so each also
// writes its metrics to a file (Record), and its agent aggregates the files (Tasks). Each node is thus one Prometheus
// target, and the counts of a dead task are retained.
//
// Each component registers its metrics on the Registerer that it is given. A nil Registerer disables them.
package telemetry

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"net/netip"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// NewRegistry returns a registry with the standard process metrics: build information, memory, threads and open files.
func NewRegistry(version, numerics string) *prometheus.Registry {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	promauto.With(registry).NewGauge(prometheus.GaugeOpts{
		Name: "weir_build_info", Help: "Always 1. The labels identify the build.",
		ConstLabels: prometheus.Labels{"version": version, "numerics": numerics, "go": runtime.Version()},
	}).Set(1)
	return registry
}

// Check is a readiness check.
type Check struct {
	// Name is a one-word label for the output of /readyz.
	Name string
	// Fails returns an error if the check does not pass. It must be safe for concurrent use and must not block.
	Fails func() error
}

// Handler serves:
//
//	/metrics        the metrics of gatherer, for Prometheus
//	/livez          always 200, because a restart helps only a process that does not respond
//	/readyz         200 while all checks pass and ctx is not done, else 503; ?verbose lists the checks
//	/debug/pprof/   profiles, for local callers only
func Handler(ctx context.Context, gatherer prometheus.Gatherer, checks []Check, logger *slog.Logger) http.Handler {
	checks = append([]Check{{Name: "running", Fails: func() error {
		if ctx.Err() != nil {
			return fmt.Errorf("this process is shutting down")
		}
		return nil
	}}}, checks...)
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(gatherer, promhttp.HandlerOpts{
		// A series that cannot be gathered must not hide the others.
		ErrorHandling: promhttp.ContinueOnError,
		ErrorLog:      slog.NewLogLogger(logger.Handler(), slog.LevelWarn),
	}))
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) { serveReadyz(w, r, checks) })
	for path, handler := range map[string]http.HandlerFunc{
		"": pprof.Index, "cmdline": pprof.Cmdline, "profile": pprof.Profile, "symbol": pprof.Symbol, "trace": pprof.Trace,
	} {
		mux.HandleFunc("GET /debug/pprof/"+path, localOnly(handler))
	}
	return mux
}

// serveReadyz runs the checks. Like the Kubernetes API server, it lists them if one fails or ?verbose is set.
func serveReadyz(w http.ResponseWriter, r *http.Request, checks []Check) {
	var lines strings.Builder
	ready := true
	for _, check := range checks {
		if err := check.Fails(); err != nil {
			ready = false
			fmt.Fprintf(&lines, "[-]%s failed: %v\n", check.Name, err)
		} else {
			fmt.Fprintf(&lines, "[+]%s ok\n", check.Name)
		}
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	switch {
	case isUnauthenticated(r.Context()) && ready:
		fmt.Fprintln(w, "ok")
	case isUnauthenticated(r.Context()):
		http.Error(w, "not ready", http.StatusServiceUnavailable)
	case !ready:
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprintf(w, "%sreadyz check failed\n", &lines)
	case r.URL.Query().Has("verbose"):
		fmt.Fprintf(w, "%sreadyz check passed\n", &lines)
	default:
		fmt.Fprintln(w, "ok")
	}
}

// localOnly rejects remote callers, because profiles expose internals and cost CPU time.
func localOnly(handler http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if caller, err := netip.ParseAddrPort(r.RemoteAddr); err != nil || !caller.Addr().Unmap().IsLoopback() {
			http.Error(w, "profiles are available only to local clients", http.StatusForbidden)
			return
		}
		handler(w, r)
	}
}

// Serve serves handler at address (host:port) until stop is called, which also closes active connections. An empty
// address disables serving. guard authenticates remote callers; if it is nil, they can reach only the health endpoints.
// Serve logs its URL at the given level.
func Serve(address string, handler http.Handler, guard *Guard, logger *slog.Logger, level slog.Level) (stop func(), err error) {
	if address == "" {
		return func() {}, nil
	}
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("listen for /metrics: %w", err)
	}
	server := &http.Server{
		Handler: guard.protect(handler), ConnContext: withConn, ReadHeaderTimeout: 5 * time.Second, IdleTimeout: 2 * time.Minute,
		ErrorLog: slog.NewLogLogger(logger.Handler(), slog.LevelDebug),
	}
	var wg sync.WaitGroup
	wg.Go(func() { _ = server.Serve(guard.listen(listener)) }) // returns when stop is called
	logger.Log(context.Background(), level, "serving metrics and health", "url", fmt.Sprintf("http://%s/metrics", listener.Addr()))
	return func() {
		_ = server.Close() // Errors from closing connections do not matter.
		wg.Wait()
	}, nil
}
