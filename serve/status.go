package serve

import (
	"context"
	"errors"
	"sync"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait"
)

// statusQueue holds the status updates that have not been sent to the coordinators. It keeps only the latest per
// deployment and version, and sends them in batches.
type statusQueue struct {
	ready chan struct{} // signaled when updates are pending

	mu     sync.Mutex // guards the fields below
	legacy *weirv1.ServingStatus
	held   map[statusKey]*weirv1.HeldStatus
}

type statusKey struct {
	deployment string
	entry      cacheKey
}

// maxStatusesPerReport bounds the size of one report.
const maxStatusesPerReport = 5000

func newStatusQueue() *statusQueue {
	return &statusQueue{ready: make(chan struct{}, 1), held: make(map[statusKey]*weirv1.HeldStatus)}
}

// reportStatus queues the status of a desired version, unless it is unchanged since the last report.
func (o *reconciler) reportStatus(w *desiredVersion) {
	var status proto.Message
	if o.isLegacy {
		status = o.legacyStatus(w)
	} else {
		status = o.status(w)
	}
	if proto.Equal(status, w.reported) {
		return
	}
	w.reported = status
	o.statuses.mu.Lock()
	switch status := status.(type) {
	case *weirv1.ServingStatus:
		o.statuses.legacy = status
	case *weirv1.HeldStatus:
		o.statuses.held[statusKey{w.deployment, keyOf(w.version)}] = status
	}
	o.statuses.mu.Unlock()
	o.statuses.wake()
}

func (n *statusQueue) wake() { wait.Notify(n.ready) }

// legacyStatus returns the status in the form for one model per process: the version being served, and the error if the
// desired version failed to load.
func (o *reconciler) legacyStatus(w *desiredVersion) *weirv1.ServingStatus {
	status := new(weirv1.ServingStatus)
	if v, _, err := o.process.index.find(w.deployment, ""); err == nil {
		status.Version, status.Digest = v.GetVersion(), o.process.digestOf(v)
	}
	if w.err != nil {
		status.Error = wrapLoading(w.version, w.err).Error()
	}
	return status
}

func (o *reconciler) status(w *desiredVersion) *weirv1.HeldStatus {
	status := &weirv1.HeldStatus{Deployment: w.deployment, Version: w.version.GetVersion(), Digest: o.process.digestOf(w.version)}
	memErr := (*memoryError)(nil)
	switch {
	case errors.As(w.err, &memErr):
		status.MemoryBytes = uint64(memErr.bytes)
	case w.entry != nil:
		status.MemoryBytes = uint64(o.process.cache.bytesOf(w.entry))
	}
	if w.err != nil {
		status.Error = wrapLoading(w.version, w.err).Error()
	}
	return status
}

// run sends pending updates until ctx is done.
func (n *statusQueue) run(ctx context.Context, session Session) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.ready:
		}
		n.mu.Lock()
		status := n.legacy
		if status == nil {
			status = new(weirv1.ServingStatus)
		}
		for key, held := range n.held {
			if len(status.Models) == maxStatusesPerReport {
				n.wake()
				break
			}
			status.Models = append(status.Models, held)
			delete(n.held, key)
		}
		n.legacy = nil
		n.mu.Unlock()
		// Deliver fails only if ctx is done.
		_ = session.Deliver(ctx, &weirv1.TaskReport{Report: &weirv1.TaskReport_Serving{Serving: status}})
	}
}
