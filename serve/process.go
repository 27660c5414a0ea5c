package serve

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/model/runtime"
	"github.com/weir-ml/weir/internal/serve/auth"
	"github.com/weir-ml/weir/internal/serve/mux"
	"github.com/weir-ml/weir/serve/protocol"
)

// Process answers requests for many models. It loads a version when it is asked for it, whatever it was told to have ready. Its methods may
// be called from several goroutines.
type Process struct {
	cfg      Config
	shelf    *shelf
	desk     *desk
	names    names
	metrics  *metrics
	keeper   *keeper
	owners   runOwners
	draining atomic.Bool
	// rules say who may come in.
	rules atomic.Pointer[auth.Rules]
	// struck has models that are refused from now on, for whoever tells the coordinators.
	struck chan *volume
}

// New returns a process without models. Close it when no request is in progress any more.
func New(cfg Config) *Process {
	cfg = cfg.withDefaults()
	p := &Process{cfg: cfg, shelf: newShelf(cfg.Store, cfg.MemoryBytes, runtime.Config{Store: cfg.Store, Logger: cfg.Logger, Folder: cfg.Folder}), struck: make(chan *volume, 1)}
	p.desk = newDesk(cfg.Places, int(cfg.MaxBodyBytes), p.shelf)
	p.names.deployments = make(map[string]*answering)
	p.names.explain("no model is loaded yet")
	p.metrics = newMetrics(cfg.Registry, p)
	p.keeper = newKeeper(cfg.Store, cfg.Logger)
	p.rules.Store(auth.New(&weirv1.Doors{Closed: cfg.Closed}))
	return p
}

// Close ends what is being loaded.
func (p *Process) Close() { p.shelf.close() }

// tend looks after models now and then until ctx ends.
func (p *Process) tend(ctx context.Context) {
	ticker := time.NewTicker(tendEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-ticker.C:
			p.metrics.rank(p.shelf.accounts)
			p.metrics.showDrift(p.shelf.accounts())
			p.shelf.sweep(now.Add(-unusedTime))
		}
	}
}

const (
	tendEvery = time.Minute
	// unusedTime is how long a version stays in memory that nobody asks, and no deployment needs.
	unusedTime = 10 * time.Minute
)

// drain tells whoever asks that the process is ending. It goes on answering what comes nevertheless.
func (p *Process) drain() { p.draining.Store(true) }

// ready returns an error if callers who come here themselves find no model.
func (p *Process) ready() error {
	if p.draining.Load() {
		return errEnding
	}
	return p.names.ready()
}

// open returns the version that a request names, loaded; the caller closes it.
func (p *Process) open(ctx context.Context, r *mux.Request) (servable, error) {
	v, err := p.shelf.take(ctx, r.Version, true)
	if err != nil {
		return servable{}, wrapLoading(r.Version, err)
	}
	if err := v.strikes.check(time.Now()); err != nil {
		p.shelf.release(v)
		return servable{}, err
	}
	if r.Version.GetPoint() != "" {
		if r.Version.GetModel() == "" && v.workflow != r.Deployment {
			p.shelf.release(v)
			return servable{}, protocol.Refuse(http.StatusNotFound, "no deployment or model is named %q; checkpoint %s belongs to workflow %s, so request it from %[3]s",
				r.Deployment, r.Version.Point, v.workflow)
		}
		if r.Version.GetDigest() == "" {
			r.Version = proto.CloneOf(r.Version)
			r.Version.Digest = v.digest
		}
	}
	return servable{volume: v, name: r.Deployment, version: r.Version, account: v.account(p.metrics, r.Deployment, r.Version.GetVersion())}, nil
}

func (p *Process) close(s servable) { p.shelf.release(s.volume) }

// Answer answers a request. What it refuses without having begun is marked untouched.
func (p *Process) Answer(ctx context.Context, r *mux.Request) *mux.Answer {
	var answer *mux.Answer
	var err error = errBusy
	if !r.Shadow || p.desk.isIdle() {
		answer, err = p.answer(ctx, r)
	}
	if err != nil {
		answer = p.refuse(r, err)
	}
	working, waiting := p.desk.load()
	answer.Working, answer.Waiting = uint32(working), uint32(waiting)
	return answer
}

// infer answers a request for predictions.
func (p *Process) infer(ctx context.Context, r *mux.Request) (*mux.Answer, error) {
	arrived := time.Now()
	if len(r.Body) > smallBytes { // Small ones never take long, nor wait for it.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, p.cfg.RequestTimeout)
		defer cancel()
	}
	s, err := p.open(ctx, r)
	if err != nil {
		p.metrics.seriesOf(r.Deployment, r.Version.GetVersion()).count(codeOf(err))
		return nil, err
	}
	defer p.close(s)
	j := newJob(ctx, s, r)
	defer j.release()
	j.times.arrived, j.times.began = arrived, arrived
	err = p.desk.do(j)
	s.account.note(j, codeOf(err), time.Since(arrived))
	if errors.As(err, new(*panicError)) && s.strikes.add(time.Now()) {
		p.strike(s.volume)
	}
	if err != nil {
		return nil, err
	}
	if r.Keep {
		p.keeper.add(j)
	}
	j.answer.Took = j.times.computed
	return j.answer, nil
}

// strike lets the coordinators hear whether a model is refused.
func (p *Process) strike(v *volume) {
	select {
	case p.struck <- v:
	default: // Nobody listens, or hears of another one: then this one is told when it happens again.
	}
}

// refuse tells a caller what is wrong. What only we can mend is logged.
func (p *Process) refuse(r *mux.Request, err error) *mux.Answer {
	var refusal *protocol.Refusal
	switch {
	case errors.As(err, &refusal):
	case errors.Is(err, context.DeadlineExceeded):
		refusal = protocol.Refuse(http.StatusServiceUnavailable, "the prediction timed out; send fewer records per request")
	case errors.Is(err, context.Canceled):
		refusal = protocol.Refuse(protocol.CodeClientGone, "the client disconnected")
	default:
		p.cfg.Logger.Error("request failed", "deployment", r.Deployment, "version", r.Version.GetVersion(), "path", r.Path, "error", err)
		refusal = protocol.Refuse(http.StatusInternalServerError, "internal error; see the log of this serving process")
	}
	answer := refusal.Answer()
	if refusal.Code == http.StatusTooManyRequests || refusal.Code == http.StatusServiceUnavailable {
		answer.Untouched, answer.RetryAfter = true, 1
	}
	return answer
}

// wrapLoading says which version could not be loaded.
func wrapLoading(version *weirv1.ServedVersion, err error) error {
	var refusal *protocol.Refusal
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) || errors.As(err, &refusal) && refusal.Code == http.StatusNotFound {
		return err
	}
	return protocol.Refuse(http.StatusServiceUnavailable, "load version %d of model %s: %v", version.GetVersion(), version.GetModel(), err)
}

// digestOf returns the digest of a version's parameters. Coordinators of the first release do not say it.
func (p *Process) digestOf(version *weirv1.ServedVersion) string {
	if v := p.shelf.find(version); v != nil {
		return v.digest
	}
	return version.GetDigest()
}
