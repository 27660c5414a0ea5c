// Package serve loads model versions and serves predictions. One process has many models: the coordinators say which
// versions it shall have ready, and it loads all others when it is asked for them. Requests come as frames from gateways
// (see package link), and from callers themselves over the Open Inference Protocol v2, HTTP and gRPC, all to one port.
//
// A request is answered by exactly one model version, which the answer names. A version that cannot be loaded
// changes nothing: the one before it goes on answering, and the coordinators hear why. Start with Run, and Process.Answer.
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
	"github.com/weir-ml/weir/internal/serve/mux"
	"github.com/weir-ml/weir/serve/front"
)

// Config is what a serving replica needs from its process. Zero limits mean the defaults.
type Config struct {
	// Listener takes the requests. Run closes it.
	Listener net.Listener
	Store    blob.Store
	Logger   *slog.Logger
	// Registry takes the series of this process; nil means none.
	Registry prometheus.Registerer
	// Version of the program, for the server's metadata.
	Version string
	// TLS is how to answer gateways on other machines; nil for none.
	TLS *tls.Config
	// Closed keeps everybody out until the coordinators have said who may come in.
	Closed bool
	// Folder is where files of models from elsewhere lie. Empty stands for a temporary one.
	Folder string
	// MaxBodyBytes bounds a request after decompression. Default 16 MiB.
	MaxBodyBytes int64
	// MemoryBytes is what models and requests may take. Default: nine tenths of what the garbage collector keeps to (GOMEMLIMIT), or
	// 4 GiB if it has no limit.
	MemoryBytes int64
	// Places is how many batches of requests are worked on at once. Default: the number of processors that Go uses.
	Places int
	// RequestTimeout bounds reading a request, and again waiting and computing its answer, and again sending it. Default 10 s.
	RequestTimeout time.Duration
	// DrainTimeout is how long requests in progress may go on after the end. Default 4 s: an agent kills after 5.
	DrainTimeout time.Duration
}

func (c Config) withDefaults() Config {
	c.MaxBodyBytes = cmp.Or(c.MaxBodyBytes, 16<<20)
	if c.MemoryBytes == 0 {
		c.MemoryBytes = 4 << 30
		if limit := debug.SetMemoryLimit(-1); limit < math.MaxInt64 { // A negative limit only asks.
			c.MemoryBytes = limit / 10 * 9
		}
	}
	c.Places = cmp.Or(c.Places, runtime.GOMAXPROCS(0))
	c.RequestTimeout = cmp.Or(c.RequestTimeout, 10*time.Second)
	c.DrainTimeout = cmp.Or(c.DrainTimeout, 4*time.Second)
	return c
}

// Session is the connection to the coordinators that Run uses; *control.Session is one.
type Session interface {
	Orders() <-chan *weirv1.TaskOrder
	Deliver(ctx context.Context, report *weirv1.TaskReport) error
}

// Run serves until ctx ends or the coordinators tell the task to stop, and then lets the requests in progress finish. It
// returns nil in both cases.
func Run(ctx context.Context, cfg Config, session Session) error {
	cfg = cfg.withDefaults()
	p := New(cfg)
	defer p.Close()
	door := front.New(front.Config{
		Handler: p, Logger: cfg.Logger, Frames: true, Room: mux.NewRoom(cfg.MemoryBytes / 4), MaxBodyBytes: cfg.MaxBodyBytes, ReadTimeout: cfg.RequestTimeout,
		// Waiting and computing have a limit of their own, which says more.
		AnswerTimeout: 2 * cfg.RequestTimeout,
		Rules:         p.rules.Load, TLS: func() *tls.Config { return cfg.TLS },
	})

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var owned sync.WaitGroup
	defer owned.Wait()
	owned.Go(func() {
		if err := door.Serve(cfg.Listener); err != nil {
			cancel(fmt.Errorf("serve: %w", err))
		}
	})
	keeping, stopKeeping := context.WithCancel(context.WithoutCancel(ctx)) // until all are answered
	defer stopKeeping()
	owned.Go(func() { p.keeper.run(keeping) })
	orders := newOrders(p)
	owned.Go(func() { orders.news.report(ctx, session) })
	owned.Go(func() { p.tend(ctx) })
	owned.Go(func() { cancel(orders.follow(ctx, session.Orders())) })

	<-ctx.Done()
	p.drain()
	ending, stop := context.WithTimeout(context.WithoutCancel(ctx), cfg.DrainTimeout)
	defer stop()
	if err := door.Shutdown(ending); err != nil {
		cfg.Logger.Warn("drain timed out; in-flight requests were aborted", "after", cfg.DrainTimeout)
	}
	if err := context.Cause(ctx); !errors.Is(err, errStopped) && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}
