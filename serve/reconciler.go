package serve

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait/backoff"
	"github.com/weir-ml/weir/serve/auth"
)

// A failed load is retried with exponential backoff, because the blob store may be only temporarily unavailable.
var loadBackoff = backoff.Exponential{Initial: time.Second, Max: time.Minute}

// While the retry delay is at most resizeBackoff, a lack of memory is routine: the coordinators learn the model's size
// from the error, and add memory.
const resizeBackoff = 8 * time.Second

// errStopped is returned when the coordinators order the task to stop.
var errStopped = errors.New("stop requested")

// reconciler loads the versions that the coordinators request and reports their status (RT3). The goroutine in run owns
// all of its state. Reports go through a statusQueue, so that sending them never blocks that goroutine.
type reconciler struct {
	process  *Process
	desired  map[string][]*desiredVersion // by deployment
	waiting  []*desiredVersion            // FIFO of versions to load
	loading  int
	results  chan loadResult
	retries  chan *desiredVersion // receives versions whose backoff has expired
	tasks    sync.WaitGroup
	statuses *statusQueue
}

// desiredVersion is a version that must stay in memory for a deployment.
type desiredVersion struct {
	deployment string
	version    *weirv1.ServedVersion
	isDropped  bool
	isLoading  bool
	entry      *cacheEntry // pinned; nil until loaded
	err        error       // from the last attempt
	failures   int
	reported   *weirv1.HeldStatus // the last status that was queued
}

// loadResult is the result of loading a version.
type loadResult struct {
	desired *desiredVersion
	entry   *cacheEntry
	err     error
}

func newReconciler(p *Process) *reconciler {
	return &reconciler{
		process: p, desired: make(map[string][]*desiredVersion), results: make(chan loadResult),
		retries: make(chan *desiredVersion), statuses: newStatusQueue(),
	}
}

// run applies orders until ctx is done or the coordinators stop the task.
func (r *reconciler) run(ctx context.Context, orders <-chan *weirv1.TaskOrder) error {
	loadCtx, cancel := context.WithCancel(ctx)
	defer r.tasks.Wait()
	defer cancel()
	for {
		for len(r.waiting) > 0 && r.loading < maxLoads {
			r.startLoad(loadCtx, r.waiting[0])
			r.waiting = r.waiting[1:]
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case got := <-r.results:
			r.finishLoad(loadCtx, got)
		case v := <-r.process.blocked:
			r.reportBlocked(v)
		case exit := <-r.process.runtimeExits:
			r.reportRuntimeExit(exit)
		case w := <-r.retries:
			if !w.isDropped {
				r.waiting = append(r.waiting, w)
			}
		case order := <-orders:
			switch order := order.GetOrder().(type) {
			case *weirv1.TaskOrder_Stop:
				return errStopped
			case *weirv1.TaskOrder_Spec:
				r.process.cache.refusesUserCode.Store(order.Spec.GetDoors().GetRefuseUserCode())
				r.process.rules.Store(auth.New(order.Spec.GetDoors()))
				r.process.cache.peers.SetSecrets(order.Spec.GetDoors().GetSecrets())
			case *weirv1.TaskOrder_Held:
				r.applyHeld(order.Held)
			}
		}
	}
}

// applyHeld applies a full or incremental update of the desired versions.
func (r *reconciler) applyHeld(held *weirv1.HeldModels) {
	if memory := held.GetMemoryBytes(); memory > 0 {
		r.process.cache.resize(int64(memory))
	}
	r.process.cache.peers.Update(held.GetTaskId(), held.GetPeers())
	r.process.metrics.configs.update(held)
	listed := make(map[string]bool)
	for _, m := range held.GetModels() {
		listed[m.GetDeployment()] = true
		r.setDesired(m.GetDeployment(), m.GetVersions())
	}
	for _, deployment := range held.GetGone() {
		r.setDesired(deployment, nil)
	}
	if held.GetOnlyChanges() {
		return
	}
	for deployment := range r.desired {
		if !listed[deployment] {
			r.setDesired(deployment, nil)
		}
	}
}

// setDesired replaces the desired versions of a deployment.
func (r *reconciler) setDesired(deployment string, versions []*weirv1.ServedVersion) {
	old := r.desired[deployment]
	next := make([]*desiredVersion, len(versions))
	for i, v := range versions {
		isSame := func(w *desiredVersion) bool { return isSameVersion(w.version, v) }
		if index := slices.IndexFunc(old, isSame); index >= 0 {
			next[i] = old[index]
			next[i].version = v // Its layout may have changed.
			continue
		}
		next[i] = &desiredVersion{deployment: deployment, version: v, isLoading: true}
		r.waiting = append(r.waiting, next[i])
	}
	for _, w := range old {
		if !slices.Contains(next, w) {
			r.drop(w)
		}
	}
	r.desired[deployment] = next
	if len(next) == 0 {
		delete(r.desired, deployment)
		r.process.index.set(deployment, nil)
		return
	}
	r.publish(deployment)
	for _, w := range next {
		if !w.isLoading {
			w.reported = nil // The coordinators expect a status for every request, even if it is unchanged.
			r.reportStatus(w)
		}
	}
}

func isSameVersion(a, b *weirv1.ServedVersion) bool {
	return a.GetModel() == b.GetModel() && a.GetVersion() == b.GetVersion() && keyOf(a) == keyOf(b)
}

// drop marks a version as no longer desired and unpins it.
func (r *reconciler) drop(w *desiredVersion) {
	w.isDropped = true
	if w.entry != nil {
		r.process.cache.pin(w.entry, -1)
		w.entry = nil
	}
}

// publish makes a deployment's loaded versions available to direct clients. Until one is loaded, the previous versions
// keep serving.
func (r *reconciler) publish(deployment string) {
	var loaded []*weirv1.ServedVersion
	for _, w := range r.desired[deployment] {
		if w.entry != nil {
			loaded = append(loaded, w.version)
		}
	}
	if len(loaded) > 0 {
		r.process.index.set(deployment, loaded)
	}
}

// startLoad loads and pins a version in the background.
func (r *reconciler) startLoad(ctx context.Context, w *desiredVersion) {
	r.loading++
	version := w.version
	r.tasks.Go(func() {
		v, err := r.process.cache.acquire(ctx, version, false)
		if err == nil {
			r.process.cache.pin(v, 1)
			r.process.cache.release(v)
		}
		select {
		case r.results <- loadResult{w, v, err}:
		case <-ctx.Done():
		}
	})
}

// finishLoad records the result of a load, schedules a retry if it failed, and reports the status.
func (r *reconciler) finishLoad(ctx context.Context, got loadResult) {
	w := got.desired
	r.loading--
	w.isLoading, w.entry, w.err = false, got.entry, got.err
	if w.isDropped {
		r.drop(w)
		return
	}
	logger := r.process.cfg.Logger.With("deployment", w.deployment, "model", w.version.GetModel(), "version", w.version.GetVersion())
	if w.err != nil {
		w.failures++
		err := wrapLoading(w.version, w.err)
		delay := loadBackoff.Delay(w.failures)
		r.process.index.setNotReadyReason(err.Error())
		if memErr, ok := errors.AsType[*memoryError](w.err); ok && delay <= resizeBackoff {
			logger.Info("asking for more memory to load the model", "needed_mib", ceilMiB(memErr.bytes))
		} else if errors.Is(w.err, errUserCode) && delay <= resizeBackoff {
			logger.Info("asking for separate processes, because the model runs its own code")
		} else {
			logger.Warn("cannot load the model", "error", err, "retry", delay)
		}
		time.AfterFunc(delay, func() {
			select {
			case r.retries <- w:
			case <-ctx.Done():
			}
		})
	} else {
		logger.Info("model ready")
		r.publish(w.deployment)
	}
	r.reportStatus(w)
}

// reportBlocked reports whether a model is blocked after repeated panics. If it is, another report is scheduled for
// when the block expires.
func (r *reconciler) reportBlocked(v *cacheEntry) {
	err := v.panics.check(time.Now())
	for _, desired := range r.desired {
		for _, w := range desired {
			if w.entry == v {
				w.err = err
				r.reportStatus(w)
			}
		}
	}
	if err != nil {
		time.AfterFunc(blockDuration, func() { r.process.notifyBlocked(v) })
	}
}
