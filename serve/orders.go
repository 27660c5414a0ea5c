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

// A version that could not be loaded is tried again after a pause, which doubles: the store may only be out of reach.
const (
	firstRetry = time.Second
	lastRetry  = time.Minute
)

// errStopped ends a replica that was told to stop.
var errStopped = errors.New("stop requested")

// orders makes the process have in memory what the coordinators wish, and tells them what became of it. One goroutine runs follow and owns
// the wishes; what it has to tell waits in news.
type orders struct {
	process  *Process
	wishes   map[string][]*wish // of each deployment
	waiting  []*wish            // to be loaded, the first one next
	loading  int
	outcomes chan outcome
	again    chan *wish // those whose pause is over
	tasks    sync.WaitGroup
	news     *news
	// isFirstRelease says that the coordinators know one model a process.
	isFirstRelease bool
}

// wish is a version that a deployment shall have in memory.
type wish struct {
	deployment string
	version    *weirv1.ServedVersion
	isGone     bool
	isLoading  bool
	volume     *volume // held if it is loaded
	err        error   // of the last attempt
	pause      time.Duration
	told       proto.Message // what the coordinators know of it
}

// outcome is what became of loading a version.
type outcome struct {
	wish   *wish
	volume *volume
	err    error
}

func newOrders(p *Process) *orders {
	return &orders{process: p, wishes: make(map[string][]*wish), outcomes: make(chan outcome), again: make(chan *wish), news: newNews()}
}

// follow does what is ordered until ctx ends or the coordinators tell the task to stop.
func (o *orders) follow(ctx context.Context, orders <-chan *weirv1.TaskOrder) error {
	loading, cancel := context.WithCancel(ctx)
	defer o.tasks.Wait()
	defer cancel()
	for {
		for len(o.waiting) > 0 && o.loading < maxLoads {
			o.begin(loading, o.waiting[0])
			o.waiting = o.waiting[1:]
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case got := <-o.outcomes:
			o.end(loading, got)
		case v := <-o.process.struck:
			o.strike(v)
		case w := <-o.again:
			if !w.isGone {
				o.waiting = append(o.waiting, w)
			}
		case order := <-orders:
			switch order := order.GetOrder().(type) {
			case *weirv1.TaskOrder_Stop:
				return errStopped
			case *weirv1.TaskOrder_Spec:
				o.process.rules.Store(auth.New(order.Spec.GetDoors()))
			case *weirv1.TaskOrder_Deployment:
				o.isFirstRelease = true
				o.takeDeployment(order.Deployment)
			case *weirv1.TaskOrder_Held:
				o.isFirstRelease = false
				o.takeHeld(order.Held)
			}
		}
	}
}

// takeDeployment takes the one wish of coordinators of the first release.
func (o *orders) takeDeployment(d *weirv1.Deployment) {
	for deployment := range o.wishes {
		if deployment != d.GetName() {
			o.change(deployment, nil)
		}
	}
	o.change(d.GetName(), []*weirv1.ServedVersion{{Model: d.GetModel(), Version: d.GetVersion(), Prefix: d.GetPrefix(), Digest: d.GetDigest()}})
}

// takeHeld takes all wishes, or those that have changed.
func (o *orders) takeHeld(held *weirv1.HeldModels) {
	if memory := held.GetMemoryBytes(); memory > 0 {
		o.process.shelf.resize(int64(memory))
	}
	o.process.metrics.wanted.take(held)
	named := make(map[string]bool)
	for _, m := range held.GetModels() {
		named[m.GetDeployment()] = true
		o.change(m.GetDeployment(), m.GetVersions())
	}
	for _, deployment := range held.GetGone() {
		o.change(deployment, nil)
	}
	if held.GetOnlyChanges() {
		return
	}
	for deployment := range o.wishes {
		if !named[deployment] {
			o.change(deployment, nil)
		}
	}
}

// change replaces the versions that a deployment shall have in memory.
func (o *orders) change(deployment string, versions []*weirv1.ServedVersion) {
	before := o.wishes[deployment]
	next := make([]*wish, len(versions))
	for i, v := range versions {
		same := func(w *wish) bool { return isSameVersion(w.version, v) }
		if place := slices.IndexFunc(before, same); place >= 0 {
			next[i] = before[place]
			continue
		}
		next[i] = &wish{deployment: deployment, version: v, pause: firstRetry, isLoading: true}
		o.waiting = append(o.waiting, next[i])
	}
	for _, w := range before {
		if !slices.Contains(next, w) {
			o.drop(w)
		}
	}
	o.wishes[deployment] = next
	if len(next) == 0 {
		delete(o.wishes, deployment)
		o.process.names.set(deployment, nil)
		return
	}
	o.announce(deployment)
	for _, w := range next {
		if !w.isLoading {
			w.told = nil // Whoever wishes it again waits for an answer.
			o.tell(w)
		}
	}
}

func isSameVersion(a, b *weirv1.ServedVersion) bool {
	return a.GetModel() == b.GetModel() && a.GetVersion() == b.GetVersion() && keyOf(a) == keyOf(b)
}

// drop gives up a wish.
func (o *orders) drop(w *wish) {
	w.isGone = true
	if w.volume != nil {
		o.process.shelf.hold(w.volume, -1)
		w.volume = nil
	}
}

// announce lets callers who come here have the loaded versions of a deployment. Until there is one, what answered before goes on.
func (o *orders) announce(deployment string) {
	var loaded []*weirv1.ServedVersion
	for _, w := range o.wishes[deployment] {
		if w.volume != nil {
			loaded = append(loaded, w.version)
		}
	}
	if len(loaded) > 0 {
		o.process.names.set(deployment, loaded)
	}
}

// begin loads a version.
func (o *orders) begin(ctx context.Context, w *wish) {
	o.loading++
	o.tasks.Go(func() {
		v, err := o.process.shelf.take(ctx, w.version, false)
		if err == nil {
			o.process.shelf.hold(v, 1)
			o.process.shelf.release(v)
		}
		select {
		case o.outcomes <- outcome{w, v, err}:
		case <-ctx.Done():
		}
	})
}

// end takes what became of loading a version.
func (o *orders) end(ctx context.Context, got outcome) {
	w := got.wish
	o.loading--
	w.isLoading, w.volume, w.err = false, got.volume, got.err
	if w.isGone {
		o.drop(w)
		return
	}
	logger := o.process.cfg.Logger.With("deployment", w.deployment, "model", w.version.GetModel(), "version", w.version.GetVersion())
	if w.err != nil {
		err := wrapLoading(w.version, w.err)
		o.process.names.explain(err.Error())
		logger.Warn("cannot load the model", "error", err, "retry", w.pause)
		time.AfterFunc(w.pause, func() {
			select {
			case o.again <- w:
			case <-ctx.Done():
			}
		})
		w.pause = min(2*w.pause, lastRetry)
	} else {
		logger.Info("model ready")
		o.announce(w.deployment)
	}
	o.tell(w)
}

// strike tells of a model that is refused, and when it is not any more.
func (o *orders) strike(v *volume) {
	err := v.strikes.check(time.Now())
	for _, wishes := range o.wishes {
		for _, w := range wishes {
			if w.volume == v {
				w.err = err
				o.tell(w)
			}
		}
	}
	if err != nil {
		time.AfterFunc(refusalTime, func() { o.process.strike(v) })
	}
}
