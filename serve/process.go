package serve

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/serve/auth"
	"github.com/weir-ml/weir/serve/feedback"
	"github.com/weir-ml/weir/serve/internal/rowserver"
	"github.com/weir-ml/weir/serve/mux"
	"github.com/weir-ml/weir/serve/tracing"
)

// Process serves predictions for many models. It loads any requested version on demand, in addition to those that the
// coordinators ask it to preload. Its methods are safe for concurrent use.
type Process struct {
	cfg        Config
	cache      *modelCache
	batcher    *batcher
	index      versionIndex
	metrics    *metrics
	requestLog *requestLogger
	recorder   *feedback.Recorder
	owners     runOwners
	draining   atomic.Bool
	// rules is the authentication policy.
	rules atomic.Pointer[auth.Rules]
	// blocked notifies the reconciler of models that were blocked or unblocked after repeated panics.
	blocked chan *cacheEntry
	// runtimeExits notifies the reconciler of programs that have exited.
	runtimeExits chan runtimeExit
}

// New returns a Process with no models loaded. Call Close after the last request has completed.
func New(cfg Config) *Process {
	cfg = cfg.withDefaults()
	p := &Process{cfg: cfg, blocked: make(chan *cacheEntry, 1), runtimeExits: make(chan runtimeExit, maxPendingExits)}
	p.cache = newModelCache(cfg.Store, cfg.MemoryBytes, imported.Config{Store: cfg.Store, Logger: cfg.Logger, Dir: cfg.Folder, OnExit: p.notifyRuntimeExit})
	p.cache.peers, p.cache.rowFiles = rowserver.NewPeers(cfg.Dial), rowserver.NewFileCache(cfg.Cache, cfg.Store)
	p.batcher = newBatcher(cfg.Places, int(cfg.MaxBodyBytes), p.cache)
	p.index.deployments = make(map[string]*servedVersions)
	p.index.setNotReadyReason("no model is loaded yet")
	p.metrics = newMetrics(cfg.Registry, p)
	p.requestLog = newRequestLogger(cfg.Store, cfg.Logger)
	p.recorder = feedback.NewRecorder(cfg.Store, cfg.Logger)
	p.rules.Store(auth.New(&weirv1.Doors{Closed: cfg.Closed}))
	return p
}

// Close cancels loads in progress and releases all models.
func (p *Process) Close() {
	p.cache.close()
	p.cache.peers.Close()
}

// maintain periodically updates the metric series and evicts idle versions, until ctx is done.
func (p *Process) maintain(ctx context.Context) {
	ticks := time.Tick(maintenanceInterval)
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-ticks:
			p.metrics.rank(p.cache.allStats)
			p.metrics.updateDrift(p.cache.allStats())
			p.cache.sweep(now.Add(-idleTimeout))
		}
	}
}

const (
	maintenanceInterval = time.Minute
	// idleTimeout is how long an unpinned version stays cached without requests.
	idleTimeout = 10 * time.Minute
)

// drain makes readiness checks fail. Requests that still arrive are served.
func (p *Process) drain() { p.draining.Store(true) }

// ready returns an error if the process is draining or has no model for direct clients.
func (p *Process) ready() error {
	if p.draining.Load() {
		return errShuttingDown
	}
	return p.index.ready()
}

// open returns the requested version, loading it if necessary. The caller must pass the result to close.
func (p *Process) open(ctx context.Context, r *protocol.Request) (servable, error) {
	v, err := p.acquire(ctx, r.Version)
	if err != nil {
		return servable{}, wrapLoading(r.Version, err)
	}
	if err := v.panics.check(time.Now()); err != nil {
		p.cache.release(v)
		return servable{}, err
	}
	if r.Version.GetPoint() != "" {
		if r.Version.GetModel() == "" && v.workflow != r.Deployment {
			p.cache.release(v)
			return servable{}, protocol.Errorf(http.StatusNotFound,
				"no deployment or model is named %q; checkpoint %s belongs to workflow %s, so request it from %[3]s",
				r.Deployment, r.Version.Point, v.workflow)
		}
		if r.Version.GetDigest() == "" {
			r.Version = proto.CloneOf(r.Version)
			r.Version.Digest = v.digest
		}
	}
	withLayout, err := v.arrangeFor(r)
	if err != nil {
		p.cache.release(v)
		return servable{}, err
	}
	return servable{
		cacheEntry: v, name: r.Deployment, version: r.Version, withLayout: withLayout, stats: v.statsFor(p.metrics, r.Deployment, r.Version.GetVersion()),
	}, nil
}

func (p *Process) close(s servable) { p.cache.release(s.cacheEntry) }

// Answer handles a request and returns the response. Rejections that can be retried on another process are marked
// Untouched.
func (p *Process) Answer(ctx context.Context, r *protocol.Request) *protocol.Answer {
	var response *protocol.Answer
	var err error = protocol.ErrOverloaded
	if !r.Shadow || p.batcher.isIdle() {
		response, err = p.handle(ctx, r)
	}
	if err != nil {
		response = p.errorResponse(r, err)
	}
	running, waiting := p.batcher.load()
	response.Working, response.Waiting = uint32(running), uint32(waiting)
	return response
}

// shed rejects a direct client's large request from its headers if the queue has no capacity for it. It implements
// front.Config.Shed.
func (p *Process) shed(r *protocol.Request, size int64) *protocol.Answer {
	version, _, err := p.index.find(r.Deployment, r.Named)
	if err != nil {
		return nil
	}
	v := p.cache.find(version)
	if v == nil || !p.batcher.rejects(v.loadedModel, size) {
		return nil
	}
	now := time.Now()
	v.statsFor(p.metrics, r.Deployment, version.GetVersion()).record(&job{times: timings{arrivedAt: now, startedAt: now}}, http.StatusTooManyRequests, 0)
	r.Version = version
	return p.errorResponse(r, protocol.ErrOverloaded)
}

// infer handles a prediction request.
func (p *Process) infer(ctx context.Context, r *protocol.Request) (*protocol.Answer, error) {
	arrivedAt := time.Now()
	if len(r.Body) > smallBytes { // Small requests neither run nor queue for long, so they skip the timer.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, p.cfg.RequestTimeout)
		defer cancel()
	}
	s, err := p.open(ctx, r)
	isTraced := p.cfg.Tracer.IsSampled(r)
	var openedAt time.Time
	if isTraced {
		openedAt = time.Now()
		p.cfg.Tracer.Record(r, tracing.Phase{Name: "load", Start: arrivedAt, End: openedAt, Failed: err != nil})
	}
	if err != nil {
		if !errors.As(err, new(*refusalError)) { // Another process will count the request.
			p.metrics.seriesOf(r.Deployment, r.Version.GetVersion()).count(codeOf(err))
		}
		return nil, err
	}
	defer p.close(s)
	j := newJob(ctx, s, r)
	defer j.release()
	j.times.arrivedAt, j.times.startedAt = arrivedAt, arrivedAt
	if err = p.batcher.do(j); err == nil {
		j.observed = observe(j)
	}
	if isTraced {
		p.cfg.Tracer.Record(r, j.phases(openedAt, time.Now(), err)...)
	}
	s.stats.record(j, codeOf(err), time.Since(arrivedAt))
	if errors.As(err, new(*panicError)) && s.panics.add(time.Now()) {
		p.notifyBlocked(s.cacheEntry)
	}
	if err != nil {
		return nil, err
	}
	if r.Keep {
		p.requestLog.add(j)
	}
	if r.ReturnRecords {
		if j.response.Records, err = loggedRecords(j); err != nil { // The gateway counts the request as lost.
			p.cfg.Logger.Debug("cannot log a request for labeling", "request_id", r.RequestID, "deployment", r.Deployment, "error", err)
		}
	}
	if r.Track && j.query.ID() != "" && j.query.Records.Count > 0 {
		p.recorder.Record(served(j, &j.observed), arrivedAt)
	}
	j.response.Took = j.times.computeTime
	return j.response, nil
}

// notifyBlocked asks the reconciler to report whether a model is blocked.
func (p *Process) notifyBlocked(v *cacheEntry) {
	select {
	case p.blocked <- v:
	default: // The reconciler is busy or not running. It is notified again the next time the model is blocked.
	}
}

// errorResponse converts an error to a response. Internal errors are logged and hidden from the client.
func (p *Process) errorResponse(r *protocol.Request, err error) *protocol.Answer {
	if refusal, ok := errors.AsType[*refusalError](err); ok {
		return mux.NoCapacity(refusal.Error(), uint64(refusal.bytes))
	}
	var rejection *protocol.StatusError
	switch {
	case errors.As(err, &rejection):
	case errors.Is(err, context.DeadlineExceeded):
		rejection = protocol.Errorf(http.StatusServiceUnavailable, "the prediction timed out; send fewer records per request")
	case errors.Is(err, context.Canceled):
		rejection = protocol.Errorf(protocol.CodeClientGone, "the client disconnected")
	default:
		p.cfg.Logger.Error("request failed", "request_id", r.RequestID,
			"deployment", r.Deployment, "version", r.Version.GetVersion(), "path", r.Path, "error", err)
		rejection = protocol.Errorf(http.StatusInternalServerError, "internal error; see the log of this serving process")
	}
	response := rejection.Response()
	if rejection.Code == http.StatusTooManyRequests || rejection.Code == http.StatusServiceUnavailable {
		response.Untouched, response.RetryAfter = true, 1
	}
	return response
}

// wrapLoading adds the version to a load error and gives it status 503. Context errors, refusals and 404s are returned
// unchanged.
func wrapLoading(version *weirv1.ServedVersion, err error) error {
	var rejection *protocol.StatusError
	isNotFound := errors.As(err, &rejection) && rejection.Code == http.StatusNotFound
	if isNotFound || errors.As(err, new(*refusalError)) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	if errors.Is(err, exec.ErrNotFound) {
		err = fmt.Errorf("%w; install it on this node, select another with 'where' in a deploy step, or on Kubernetes deploy with an 'image' that has it", err)
	}
	return protocol.Errorf(http.StatusServiceUnavailable, "load version %d of model %s: %v", version.GetVersion(), version.GetModel(), reader.WithRemedy(err))
}

// digestOf returns the digest of a version's parameters. It prefers the loaded model's, because a stored deployment
// may have none.
func (p *Process) digestOf(version *weirv1.ServedVersion) string {
	if v := p.cache.find(version); v != nil {
		return v.digest
	}
	return version.GetDigest()
}
