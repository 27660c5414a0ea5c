package serve

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/serve/auth"
)

// A failed load is retried with exponential backoff, because the blob store may be only temporarily unavailable.
const (
	minBackoff = time.Second
	maxBackoff = time.Minute
)

// errStopped is returned when the coordinators order the task to stop.
var errStopped = errors.New("stop requested")

// reconciler loads the versions that the coordinators request and reports their status (RT3). The goroutine in run owns
// all of its state. Reports go through a statusQueue, so that sending them never blocks it.
type reconciler struct {
	process  *Process
	desired  map[string][]*desiredVersion // by deployment
	waiting  []*desiredVersion            // FIFO of versions to load
	loading  int
	results  chan loadResult
	retries  chan *desiredVersion // receives versions whose backoff has expired
	tasks    sync.WaitGroup
	statuses *statusQueue
	// isLegacy is set if the coordinators are of the first release, which assigns one model per process.
	isLegacy bool
}

// desiredVersion is a version that must stay in memory for a deployment.
type desiredVersion struct {
	deployment string
	version    *weirv1.ServedVersion
	isDropped  bool
	isLoading  bool
	entry      *cacheEntry // pinned; nil until loaded
	err        error       // from the last attempt
	backoff    time.Duration
	reported   proto.Message // the last status that was queued
}

// loadResult is the result of loading a version.
type loadResult struct {
	desired *desiredVersion
	entry   *cacheEntry
	err     error
}

func newReconciler(p *Process) *reconciler {
	return &reconciler{process: p, desired: make(map[string][]*desiredVersion), results: make(chan loadResult), retries: make(chan *desiredVersion), statuses: newStatusQueue()}
}

// run applies orders until ctx is done or the coordinators stop the task.
func (o *reconciler) run(ctx context.Context, orders <-chan *weirv1.TaskOrder) error {
	loading, cancel := context.WithCancel(ctx)
	defer o.tasks.Wait()
	defer cancel()
	for {
		for len(o.waiting) > 0 && o.loading < maxLoads {
			o.startLoad(loading, o.waiting[0])
			o.waiting = o.waiting[1:]
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case got := <-o.results:
			o.finishLoad(loading, got)
		case v := <-o.process.blocked:
			o.reportBlocked(v)
		case w := <-o.retries:
			if !w.isDropped {
				o.waiting = append(o.waiting, w)
			}
		case order := <-orders:
			switch order := order.GetOrder().(type) {
			case *weirv1.TaskOrder_Stop:
				return errStopped
			case *weirv1.TaskOrder_Spec:
				o.process.rules.Store(auth.New(order.Spec.GetDoors()))
			case *weirv1.TaskOrder_Deployment:
				o.isLegacy = true
				o.applyLegacy(order.Deployment)
			case *weirv1.TaskOrder_Held:
				o.isLegacy = false
				o.applyHeld(order.Held)
			}
		}
	}
}

// applyLegacy applies the single deployment that coordinators of the first release assign.
func (o *reconciler) applyLegacy(d *weirv1.Deployment) {
	for deployment := range o.desired {
		if deployment != d.GetName() {
			o.setDesired(deployment, nil)
		}
	}
	o.setDesired(d.GetName(), []*weirv1.ServedVersion{{Model: d.GetModel(), Version: d.GetVersion(), Prefix: d.GetPrefix(), Digest: d.GetDigest()}})
}

// applyHeld applies a full or incremental update of the desired versions.
func (o *reconciler) applyHeld(held *weirv1.HeldModels) {
	if memory := held.GetMemoryBytes(); memory > 0 {
		o.process.cache.resize(int64(memory))
	}
	o.process.metrics.configs.update(held)
	named := make(map[string]bool)
	for _, m := range held.GetModels() {
		named[m.GetDeployment()] = true
		o.setDesired(m.GetDeployment(), m.GetVersions())
	}
	for _, deployment := range held.GetGone() {
		o.setDesired(deployment, nil)
	}
	if held.GetOnlyChanges() {
		return
	}
	for deployment := range o.desired {
		if !named[deployment] {
			o.setDesired(deployment, nil)
		}
	}
}

// setDesired replaces the desired versions of a deployment.
func (o *reconciler) setDesired(deployment string, versions []*weirv1.ServedVersion) {
	before := o.desired[deployment]
	next := make([]*desiredVersion, len(versions))
	for i, v := range versions {
		same := func(w *desiredVersion) bool { return isSameVersion(w.version, v) }
		if index := slices.IndexFunc(before, same); index >= 0 {
			next[i] = before[index]
			continue
		}
		next[i] = &desiredVersion{deployment: deployment, version: v, backoff: minBackoff, isLoading: true}
		o.waiting = append(o.waiting, next[i])
	}
	for _, w := range before {
		if !slices.Contains(next, w) {
			o.drop(w)
		}
	}
	o.desired[deployment] = next
	if len(next) == 0 {
		delete(o.desired, deployment)
		o.process.index.set(deployment, nil)
		return
	}
	o.publish(deployment)
	for _, w := range next {
		if !w.isLoading {
			w.reported = nil // The coordinators expect a status for every request, even if it is unchanged.
			o.reportStatus(w)
		}
	}
}

func isSameVersion(a, b *weirv1.ServedVersion) bool {
	return a.GetModel() == b.GetModel() && a.GetVersion() == b.GetVersion() && keyOf(a) == keyOf(b)
}

// drop marks a version as no longer desired and unpins it.
func (o *reconciler) drop(w *desiredVersion) {
	w.isDropped = true
	if w.entry != nil {
		o.process.cache.pin(w.entry, -1)
		w.entry = nil
	}
}

// publish makes a deployment's loaded versions available to direct clients. Until one is loaded, the previous versions
// keep serving.
func (o *reconciler) publish(deployment string) {
	var loaded []*weirv1.ServedVersion
	for _, w := range o.desired[deployment] {
		if w.entry != nil {
			loaded = append(loaded, w.version)
		}
	}
	if len(loaded) > 0 {
		o.process.index.set(deployment, loaded)
	}
}

// startLoad loads and pins a version in the background.
func (o *reconciler) startLoad(ctx context.Context, w *desiredVersion) {
	o.loading++
	o.tasks.Go(func() {
		v, err := o.process.cache.acquire(ctx, w.version, false)
		if err == nil {
			o.process.cache.pin(v, 1)
			o.process.cache.release(v)
		}
		select {
		case o.results <- loadResult{w, v, err}:
		case <-ctx.Done():
		}
	})
}

// finishLoad records the result of a load, schedules a retry if it failed, and reports the status.
func (o *reconciler) finishLoad(ctx context.Context, got loadResult) {
	w := got.desired
	o.loading--
	w.isLoading, w.entry, w.err = false, got.entry, got.err
	if w.isDropped {
		o.drop(w)
		return
	}
	logger := o.process.cfg.Logger.With("deployment", w.deployment, "model", w.version.GetModel(), "version", w.version.GetVersion())
	if w.err != nil {
		err := wrapLoading(w.version, w.err)
		o.process.index.setNotReadyReason(err.Error())
		logger.Warn("cannot load the model", "error", err, "retry", w.backoff)
		time.AfterFunc(w.backoff, func() {
			select {
			case o.retries <- w:
			case <-ctx.Done():
			}
		})
		w.backoff = min(2*w.backoff, maxBackoff)
	} else {
		logger.Info("model ready")
		o.publish(w.deployment)
	}
	o.reportStatus(w)
}

// reportBlocked reports whether a model is blocked after repeated panics. If it is, another report is scheduled for
// when the block expires.
func (o *reconciler) reportBlocked(v *cacheEntry) {
	err := v.panics.check(time.Now())
	for _, desired := range o.desired {
		for _, w := range desired {
			if w.entry == v {
				w.err = err
				o.reportStatus(w)
			}
		}
	}
	if err != nil {
		time.AfterFunc(blockDuration, func() { o.process.notifyBlocked(v) })
	}
}
