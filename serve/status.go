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

	mu    sync.Mutex // guards the fields below
	held  map[statusKey]*weirv1.HeldStatus
	exits []*weirv1.RuntimeExit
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
func (r *reconciler) reportStatus(w *desiredVersion) {
	status := r.status(w)
	if proto.Equal(status, w.reported) {
		return
	}
	w.reported = status
	r.statuses.mu.Lock()
	r.statuses.held[statusKey{w.deployment, keyOf(w.version)}] = status
	r.statuses.mu.Unlock()
	r.statuses.wake()
}

func (q *statusQueue) wake() { wait.Notify(q.ready) }

func (r *reconciler) status(w *desiredVersion) *weirv1.HeldStatus {
	status := &weirv1.HeldStatus{
		Deployment: w.deployment, Version: w.version.GetVersion(), Digest: r.process.digestOf(w.version), Shards: w.version.GetShards(),
		UserCode: w.hasUserCode(),
	}
	memErr := (*memoryError)(nil)
	switch {
	case errors.As(w.err, &memErr):
		status.MemoryBytes = uint64(memErr.bytes)
		status.TableBytes = uint64(memErr.tableBytes)
		status.FixedBytes = uint64(memErr.fixedBytes)
	case w.entry != nil:
		status.MemoryBytes = uint64(r.process.cache.bytesOf(w.entry))
		status.Defect = w.entry.defect
	}
	if w.err != nil {
		status.Error = wrapLoading(w.version, w.err).Error()
	}
	return status
}

// run sends pending updates until ctx is done.
func (q *statusQueue) run(ctx context.Context, session Session) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-q.ready:
		}
		q.mu.Lock()
		status := new(weirv1.ServingStatus)
		for key, held := range q.held {
			if len(status.Models) == maxStatusesPerReport {
				q.wake()
				break
			}
			status.Models = append(status.Models, held)
			delete(q.held, key)
		}
		status.RuntimeExits, q.exits = q.exits, nil
		if len(status.RuntimeExits) > 0 && len(status.Models) == 0 { // See ServingStatus.runtime_exits.
			status.Models = []*weirv1.HeldStatus{{}}
		}
		q.mu.Unlock()
		// Deliver fails only if ctx is done.
		_ = session.Deliver(ctx, &weirv1.TaskReport{Report: &weirv1.TaskReport_Serving{Serving: status}})
	}
}
