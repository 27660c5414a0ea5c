// Package gateway routes prediction requests for all deployments of a cluster to serving processes, and retries on
// another process if one fails.
//
// All that it knows of the cluster is a file with the table of routes, which the agent of its node keeps current. So it starts and works
// without agent and coordinators, and a request waits for neither. What it learns on the way, such as who is busy, comes with the
// answers. Start with New and Gateway.Run.
package gateway

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"path/filepath"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/internal/serve/auth"
	"github.com/weir-ml/weir/internal/serve/discovery"
	"github.com/weir-ml/weir/internal/serve/mux"
	"github.com/weir-ml/weir/serve/feedback"
	"github.com/weir-ml/weir/serve/front"
	"github.com/weir-ml/weir/serve/protocol"
	"github.com/weir-ml/weir/serve/traffic"
)

// Config is what a gateway needs from its process. Zero limits mean the defaults.
type Config struct {
	// Folder has the table of routes, and takes the journals of trials.
	Folder string
	Logger *slog.Logger
	// Version of the program, for the server's metadata.
	Version string
	// DrainTimeout is how long requests in progress may go on after the end. Default 30 s.
	DrainTimeout time.Duration
	// Registry takes the series of the gateway; nil for none.
	Registry prometheus.Registerer
	// Dial connects to processes; nil for the usual way.
	Dial func(ctx context.Context, address string) (net.Conn, error)
}

// Gateway passes requests to serving processes. It is a link.Handler.
type Gateway struct {
	cfg     Config
	routes  follower
	fleet   fleet
	load    load
	metrics *metrics
	journal *feedback.Journal
	shadows chan copied
	// certificate is for callers from other machines.
	certificate certificate
}

// New returns a gateway that knows the table of routes if there is one.
func New(cfg Config) (*Gateway, error) {
	if cfg.DrainTimeout == 0 {
		cfg.DrainTimeout = 30 * time.Second
	}
	journal, err := feedback.Open(filepath.Join(cfg.Folder, feedback.Folder), cfg.Logger)
	if err != nil {
		return nil, err
	}
	g := &Gateway{cfg: cfg, journal: journal, shadows: make(chan copied, maxShadows)}
	g.fleet = fleet{dial: cfg.Dial, processes: make(map[string]*process), leaving: make(map[*process]*time.Timer)}
	g.load.begin(time.Now())
	g.metrics = newMetrics(cfg.Registry, &g.load)
	g.routes = follower{path: filepath.Join(cfg.Folder, discovery.RoutesFile), fleet: &g.fleet, logger: cfg.Logger, changed: make(chan struct{})}
	g.routes.look()
	g.certificate.path = filepath.Join(cfg.Folder, discovery.CertificateFile)
	return g, nil
}

// rules say who may come in.
func (g *Gateway) rules() *auth.Rules {
	if t := g.routes.table(); t != nil {
		return t.rules
	}
	return auth.Pending
}

// Run answers requests from a listener until ctx ends, and then what is in progress. It calls ready when the first ones are welcome.
func (g *Gateway) Run(ctx context.Context, listener net.Listener, ready func() error) error {
	entrance := front.New(front.Config{Handler: g, Logger: g.cfg.Logger, Rules: g.rules, TLS: g.certificate.config})
	working, stop := context.WithCancel(context.WithoutCancel(ctx))
	var owned sync.WaitGroup
	owned.Go(func() { g.routes.run(working) })
	owned.Go(func() { _ = g.journal.Run(working) }) // It logs what goes wrong.
	if beside, err := listenBeside(g.cfg.Folder); err != nil {
		g.cfg.Logger.Error("cannot open the socket that reports load to the agent; autoscaling is disabled", "folder", g.cfg.Folder, "error", err)
	} else {
		owned.Go(func() { g.tell(working, beside, listener) })
	}
	for range shadowWorkers {
		owned.Go(func() { g.shadow(working) })
	}
	served := make(chan error, 1)
	go func() { served <- entrance.Serve(listener) }() // ends with Shutdown
	if err := ready(); err != nil {
		g.cfg.Logger.Error("cannot announce the gateway's address", "error", err)
	}
	var err error
	select {
	case err = <-served:
	case <-ctx.Done():
		ending, cancel := context.WithTimeout(working, g.cfg.DrainTimeout)
		if entrance.Shutdown(ending) != nil {
			g.cfg.Logger.Warn("drain timed out; in-flight requests were aborted", "after", g.cfg.DrainTimeout)
		}
		cancel()
		err = <-served
	}
	stop()
	owned.Wait()
	g.fleet.close()
	return err
}

// Answer answers a request.
func (g *Gateway) Answer(ctx context.Context, r *mux.Request) *mux.Answer {
	began := time.Now()
	a := g.answer(ctx, r)
	g.metrics.note(r, a, time.Since(began))
	return a
}

func (g *Gateway) answer(ctx context.Context, r *mux.Request) *mux.Answer {
	t := g.routes.table()
	if r.Deployment == "" {
		return g.about(ctx, t, r)
	}
	if r.Visitor == auth.Unauthenticated { // Wait for the first table. If it requires tokens, the caller must retry.
		if t, _, _ = g.routes.find(ctx, t, r); t == nil || t.rules != nil {
			return knowsNothing()
		}
		r.Visitor = nil
	}
	t, d, err := g.routes.find(ctx, t, r)
	if t == nil {
		return knowsNothing()
	}
	if err != nil {
		return protocol.Refuse(http.StatusNotFound, "%v", err).Answer()
	}
	if !r.Visitor.Sees(d.Teams...) { // the same words as if there were none
		return protocol.Refuse(http.StatusNotFound, "deployment %q not found", r.Deployment).Answer()
	}
	if refusal := r.CheckPlace(); refusal != nil {
		return refusal
	}
	if r.Path == protocol.PathFeedback && r.Protocol == mux.HTTP {
		return g.feedback(ctx, d, r)
	}
	trial := d.Route.GetTrial()
	if r.Version = d.Version; r.Version == nil {
		r.Version = d.Route.GetVersion()
	}
	if d.Unsure && !t.routes.GetDoors().GetOneTeam() { // The team of the run decides, which only the store knows.
		r.Version = proto.CloneOf(r.Version)
		r.Version.CallerTeams = r.Visitor.Teams()
	}
	if r.Path == protocol.PathStats || r.Path == "ModelStatistics" {
		if d.sharesName {
			return protocol.Refuse(http.StatusForbidden, "%s: statistics are not available to your team", d.Name).Answer()
		}
		return g.statistics(ctx, d.processes[:d.holders], r)
	}
	if !r.IsPrediction() {
		return g.dispatch(ctx, t, d, r)
	}
	r.Keep = d.Route.GetLog() > 0 && rand.Float64() < d.Route.GetLog()
	var prediction *traffic.Prediction
	isTried := trial != nil && d.Version == nil && trial.GetReady()
	if isTried && !trial.GetShadow() {
		prediction = assign(trial, r)
		if prediction.Arm == traffic.Treatment {
			r.Version = trial.GetVersion()
		}
		prediction.Version = r.Version.GetVersion()
		r.Prediction = traffic.Sign(trial, *prediction)
	}
	if d.Version == nil && r.Version.GetPoint() != "" {
		var refusal *mux.Answer
		if t, d, refusal = g.awaitPoint(ctx, t, d, r); refusal != nil {
			return refusal
		}
	}
	began := time.Now()
	a := g.dispatch(ctx, t, d, r)
	if prediction != nil && prediction.Arm == traffic.Treatment && blamesCaller(a) {
		began = time.Now()
		a = g.doubt(ctx, t, d, r, prediction, a)
	}
	g.load.answered(d.Name, r, a, time.Since(began))
	if a.Code < http.StatusBadRequest {
		switch {
		case prediction != nil:
			g.journal.Answered(trial, *prediction)
		case isTried && rand.Uint32N(traffic.Whole) < trial.GetShare():
			g.cast(d, trial, r, a, time.Since(began))
		}
	}
	if d.choosesItself {
		r.Version = nil // The body alone knows which one it was.
	}
	return a
}

// feedback keeps what became of predictions.
func (g *Gateway) feedback(ctx context.Context, d *destination, r *mux.Request) *mux.Answer {
	code, body := g.journal.Take(ctx, d.Route.GetTrial(), r.Body)
	return &mux.Answer{Code: code, Header: mux.Header{ContentType: "application/json", JSONBytes: -1}, Body: body}
}

var errNoTable = errors.New("this gateway has not received a routing table from its agent yet")

// knowsNothing refuses a request while there is no table.
func knowsNothing() *mux.Answer { return later("%v", errNoTable) }

// later refuses a request that may be answered in a moment.
func later(format string, args ...any) *mux.Answer {
	a := protocol.Refuse(http.StatusServiceUnavailable, format, args...).Answer()
	a.RetryAfter = 1
	return a
}
