// Package gateway routes prediction requests for all deployments of a cluster to serving processes, and retries on
// another process if one fails.
//
// Its only source of cluster state is a routing table file, which the node's agent keeps up to date. It therefore
// starts and runs without the agent and the coordinators, and requests never wait for them. Load information is
// piggybacked on responses. Start with New and Gateway.Run.
package gateway

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve/auth"
	"github.com/weir-ml/weir/serve/discovery"
	"github.com/weir-ml/weir/serve/feedback"
	"github.com/weir-ml/weir/serve/front"
	"github.com/weir-ml/weir/serve/tracing"
	"github.com/weir-ml/weir/serve/traffic"
)

// Config configures a Gateway. A zero limit selects the default.
type Config struct {
	// Dir is the directory with the routing table and the rollout journals.
	Dir    string
	Logger *slog.Logger
	// Version is the program version reported in the server metadata.
	Version string
	// DrainTimeout is how long in-flight requests may run during shutdown. Default 30 s.
	DrainTimeout time.Duration
	// Registry receives the gateway's metrics. It may be nil.
	Registry prometheus.Registerer
	// Tracer records the spans of sampled requests. It may be nil.
	Tracer *tracing.Tracer
	// Dial connects to serving processes. If it is nil, the default dialer is used.
	Dial func(ctx context.Context, address string) (net.Conn, error)
}

// Gateway forwards requests to serving processes. It implements mux.Handler.
type Gateway struct {
	cfg            Config
	routes         routeWatcher
	fleet          fleet
	load           load
	overflowDemand overflowDemand
	metrics        *metrics
	journal        *feedback.Journal
	shadows        chan shadowRequest
	// certificates are presented to clients on other machines.
	certificates *certificates
	// leaving is set once the agent has announced that the gateway is about to stop.
	leaving atomic.Bool
}

// New returns a Gateway. It loads the routing table if the file exists.
func New(cfg Config) (*Gateway, error) {
	cfg.DrainTimeout = cmp.Or(cfg.DrainTimeout, 30*time.Second)
	journal, err := feedback.Open(filepath.Join(cfg.Dir, feedback.DirName), cfg.Logger)
	if err != nil {
		return nil, err
	}
	g := &Gateway{cfg: cfg, journal: journal, shadows: make(chan shadowRequest, maxShadows)}
	g.fleet = fleet{dial: cfg.Dial, tracer: cfg.Tracer, processes: make(map[string]*process), retiring: make(map[*process]*time.Timer)}
	g.load.reset(time.Now())
	g.overflowDemand.shortages = make(map[uint64]shortage)
	g.metrics = newMetrics(cfg.Registry, &g.load)
	g.routes = routeWatcher{path: filepath.Join(cfg.Dir, discovery.RoutesFile), fleet: &g.fleet, logger: cfg.Logger, changed: make(chan struct{})}
	g.routes.poll()
	g.certificates = newCertificates(cfg.Dir, cfg.Logger)
	return g, nil
}

// rules returns the current authentication policy.
func (g *Gateway) rules() *auth.Rules {
	if t := g.routes.table(); t != nil {
		return t.rules
	}
	return auth.Pending
}

// Run serves requests from listener until ctx is done, and then drains those in flight. It calls ready once it accepts
// requests.
func (g *Gateway) Run(ctx context.Context, listener net.Listener, ready func() error) error {
	server := front.New(front.Config{
		Handler: g, Shed: g.shed, MaxBodyBytes: maxBodyBytes, Logger: g.cfg.Logger, Tracer: g.cfg.Tracer, Rules: g.rules, TLS: g.certificates.config,
		Leaving: g.leaving.Load,
	})
	backgroundCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	var wg sync.WaitGroup
	wg.Go(func() { g.routes.run(backgroundCtx) })
	wg.Go(func() { _ = g.journal.Run(backgroundCtx) }) // Run logs its own errors.
	if control, err := listenControl(g.cfg.Dir); err != nil {
		g.cfg.Logger.Error("cannot open the socket that reports load to the agent; autoscaling is disabled", "folder", g.cfg.Dir, "error", err)
	} else {
		wg.Go(func() { g.serveControl(backgroundCtx, control, listener) })
	}
	for range shadowWorkers {
		wg.Go(func() { g.runShadows(backgroundCtx) })
	}
	serveErr := make(chan error, 1)
	go func() { serveErr <- server.Serve(listener) }() // returns on Shutdown
	if err := ready(); err != nil {
		g.cfg.Logger.Error("cannot announce the gateway's address", "error", err)
	}
	var err error
	select {
	case err = <-serveErr:
	case <-ctx.Done():
		drainCtx, cancel := context.WithTimeout(backgroundCtx, g.cfg.DrainTimeout)
		if server.Shutdown(drainCtx) != nil {
			g.cfg.Logger.Warn("drain timed out; in-flight requests were aborted", "after", g.cfg.DrainTimeout)
		}
		cancel()
		err = <-serveErr
	}
	stop()
	wg.Wait()
	g.fleet.close()
	return err
}

// Answer routes a request and returns the response.
func (g *Gateway) Answer(ctx context.Context, r *protocol.Request) *protocol.Answer {
	start := time.Now()
	a := g.route(ctx, r)
	g.metrics.record(r, a, time.Since(start))
	return a
}

func (g *Gateway) route(ctx context.Context, r *protocol.Request) *protocol.Answer {
	t := g.routes.table()
	if r.Deployment == "" {
		return g.handleServer(ctx, t, r)
	}
	if r.Visitor == auth.Unauthenticated { // Wait for the first table. If it requires tokens, the caller must retry.
		if t, _, _ = g.routes.find(ctx, t, r); t == nil || t.rules != nil {
			return noTableResponse()
		}
		r.Visitor = nil
	}
	t, d, err := g.routes.find(ctx, t, r)
	if t == nil {
		return noTableResponse()
	}
	if err != nil {
		return protocol.Errorf(http.StatusNotFound, "%v", err).Response()
	}
	if !r.Visitor.Sees(d.Teams...) { // Use the same error as for a missing deployment, to reveal nothing.
		return protocol.Errorf(http.StatusNotFound, "deployment %q not found", r.Deployment).Response()
	}
	if rejection := r.CheckPlace(); rejection != nil {
		return rejection
	}
	if r.Path == protocol.PathFeedback && r.Protocol == protocol.HTTP {
		return g.feedback(ctx, d, r)
	}
	rollout := d.Route.GetTrial()
	r.Version = d.Version
	if r.Version == nil {
		r.Version = d.Route.GetVersion()
	}
	if d.Unverified && !t.routes.GetDoors().GetOneTeam() { // Access depends on the run's team, which the serving process reads from the blob store.
		r.Version = proto.CloneOf(r.Version)
		r.Version.CallerTeams = r.Visitor.Teams()
	}
	if r.Path == protocol.PathStats || r.Path == "ModelStatistics" {
		if d.sharesName {
			return protocol.Errorf(http.StatusForbidden, "%s: statistics are not available to your team", d.Name).Response()
		}
		holders := d.processes[:d.numHolders]
		if d.OverflowVersion != nil {
			holders = slices.Concat(holders, t.overflow.processes)
		}
		return g.statistics(ctx, holders, r)
	}
	if !r.IsPrediction() {
		return g.send(ctx, t, d, r)
	}
	r.Track = d.Route != nil
	r.Keep = d.Route.GetLog() > 0 && rand.Float64() < d.Route.GetLog()
	if r.Keep {
		r.KeepColumns = strings.Join(d.Route.GetKeepColumns(), "\n")
		r.ReturnRecords = len(d.Route.GetLabels()) > 0
	}
	var prediction *traffic.Prediction
	inRollout := rollout != nil && d.Version == nil && rollout.GetReady()
	if inRollout && !rollout.GetShadow() {
		prediction = assign(rollout, r)
		if prediction.Arm == traffic.Treatment {
			r.Version = rollout.GetVersion()
		}
		prediction.Version = r.Version.GetVersion()
		r.Prediction = traffic.Sign(rollout, *prediction)
	}
	if d.Version == nil && r.Version.GetPoint() != "" {
		var rejection *protocol.Answer
		if t, d, rejection = g.awaitCheckpoint(ctx, t, d, r); rejection != nil {
			return rejection
		}
	}
	began := time.Now()
	a := g.send(ctx, t, d, r)
	if prediction != nil && prediction.Arm == traffic.Treatment && isClientError(a) {
		began = time.Now()
		a = g.fallBack(ctx, t, d, r, prediction, a)
	}
	g.load.recordResponse(d.Name, r, a, time.Since(began))
	if a.Code < http.StatusBadRequest {
		if r.ReturnRecords && len(d.Route.GetLabels()) > 0 {
			g.journal.RecordRequest(d.Route, a.Records)
		}
		switch {
		case prediction != nil:
			g.journal.RecordPrediction(rollout, *prediction)
		case inRollout && rand.Uint32N(traffic.FullShare) < rollout.GetShare():
			g.mirror(d, rollout, r, a, time.Since(began))
		}
	}
	return a
}

// feedback stores a client's feedback on earlier predictions.
func (g *Gateway) feedback(ctx context.Context, d *destination, r *protocol.Request) *protocol.Answer {
	code, body := g.journal.Handle(ctx, d.Route, r.Body)
	return &protocol.Answer{Code: code, Header: protocol.Header{ContentType: "application/json", JSONBytes: -1}, Body: body}
}

var (
	errNoTable = errors.New("this gateway has not received a routing table from its agent yet")
	errLeaving = errors.New("this gateway is about to stop")
)

// noTableResponse rejects a request that arrives before the first routing table.
func noTableResponse() *protocol.Answer { return retryLater("%v", errNoTable) }

// retryLater returns a 503 response that asks the client to retry in a second.
func retryLater(format string, args ...any) *protocol.Answer {
	a := protocol.Errorf(http.StatusServiceUnavailable, format, args...).Response()
	a.RetryAfter = 1
	return a
}
