// Package serve loads model versions and serves predictions. One process serves many models: it preloads the versions
// that the coordinators assign to it and loads others on demand. A single port accepts frames from gateways (see
// package mux) and direct requests in the Open Inference Protocol v2, over HTTP or gRPC.
//
// Each request is served by exactly one model version, which the response identifies. If a new version fails to load,
// the previous one keeps serving and the error is reported to the coordinators. Start with Run and Process.Answer.
package serve

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"runtime"
	"runtime/debug"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/serve/front"
	"github.com/weir-ml/weir/serve/mux"
	"github.com/weir-ml/weir/serve/tracing"
)

// Config configures a serving process. A zero limit selects the default.
type Config struct {
	// Listener accepts client connections. Run closes it.
	Listener net.Listener
	Store    blob.Store
	Logger   *slog.Logger
	// Registry receives the process's metrics. It may be nil.
	Registry prometheus.Registerer
	// Tracer records the spans of sampled requests. It may be nil.
	Tracer *tracing.Tracer
	// Version is the program version reported in the server metadata.
	Version string
	// TLS is used for connections from gateways on other machines. It may be nil.
	TLS *tls.Config
	// Closed rejects all clients until the coordinators have sent the authentication policy.
	Closed bool
	// Folder is the directory for the files of imported models. If it is empty, a temporary directory is used.
	Folder string
	// Cache is the node's directory for copies of row files. If it is empty, each process makes temporary ones.
	Cache string
	// Dial connects to the other shards of a deployment. The default is transport.Dial.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// MaxBodyBytes bounds a request after decompression. Default 16 MiB.
	MaxBodyBytes int64
	// MemoryBytes limits the memory of models and requests together. The default is 90% of GOMEMLIMIT, or 4 GiB if that
	// is not set.
	MemoryBytes int64
	// Places is the number of batches that are computed concurrently. The default is GOMAXPROCS.
	Places int
	// RequestTimeout applies separately to reading a request, to queuing and computing it, and to writing the response.
	// Default 10 s.
	RequestTimeout time.Duration
	// DrainTimeout is how long in-flight requests may run during shutdown. Default 4 s, because the agent kills the
	// process after 5 s.
	DrainTimeout time.Duration
}

func (c Config) withDefaults() Config {
	c.MaxBodyBytes = cmp.Or(c.MaxBodyBytes, 16<<20)
	if c.MemoryBytes == 0 {
		c.MemoryBytes = 4 << 30
		if limit := debug.SetMemoryLimit(-1); limit < math.MaxInt64 { // A negative argument only queries the limit.
			c.MemoryBytes = limit / 10 * 9
		}
	}
	c.Places = cmp.Or(c.Places, runtime.GOMAXPROCS(0))
	c.RequestTimeout = cmp.Or(c.RequestTimeout, 10*time.Second)
	c.DrainTimeout = cmp.Or(c.DrainTimeout, 4*time.Second)
	return c
}

// Session is Run's connection to the coordinators. *control.Session implements it.
type Session interface {
	Orders() <-chan *weirv1.TaskOrder
	Deliver(ctx context.Context, report *weirv1.TaskReport) error
}

// Run serves until ctx is done or the coordinators stop the task, and then drains in-flight requests. It returns nil in
// both cases.
func Run(ctx context.Context, cfg Config, session Session) error {
	cfg = cfg.withDefaults()
	p := New(cfg)
	defer p.Close()
	server := front.New(front.Config{
		Handler: p, Shed: p.shed, Logger: cfg.Logger, Tracer: cfg.Tracer, Frames: true,
		Limiter: mux.NewMemoryLimiter(cfg.MemoryBytes / 4), MaxBodyBytes: cfg.MaxBodyBytes, ReadTimeout: cfg.RequestTimeout,
		// Longer than the timeout in Process.infer, which gives a more helpful error.
		ResponseTimeout: 2 * cfg.RequestTimeout,
		Rules:           p.rules.Load, TLS: func() *tls.Config { return cfg.TLS },
	})

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		if err := server.Serve(cfg.Listener); err != nil {
			cancel(fmt.Errorf("serve: %w", err))
		}
	})
	logCtx, stopLog := context.WithCancel(context.WithoutCancel(ctx)) // The request log and the recorder must outlive the drain.
	defer stopLog()
	wg.Go(func() { p.requestLog.run(logCtx) })
	wg.Go(func() { p.recorder.Run(logCtx) })
	rec := newReconciler(p)
	wg.Go(func() { rec.statuses.run(ctx, session) })
	wg.Go(func() { p.maintain(ctx) })
	wg.Go(func() { cancel(rec.run(ctx, session.Orders())) })

	<-ctx.Done()
	p.drain()
	drainCtx, stop := context.WithTimeout(context.WithoutCancel(ctx), cfg.DrainTimeout)
	defer stop()
	if err := server.Shutdown(drainCtx); err != nil {
		cfg.Logger.Warn("drain timed out; in-flight requests were aborted", "after", cfg.DrainTimeout)
	}
	if err := context.Cause(ctx); !errors.Is(err, errStopped) && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}
