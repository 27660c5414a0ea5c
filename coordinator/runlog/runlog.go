// Package runlog merges the logs of a run's processes into one sequence with stable line numbers, and reads and
// searches it. Start with Logs.
//
// Agents store each process's output as chunks under "logs/<task id>/". A log is scanned once for its timestamps, and
// the index keeps only how the tasks' lines interleave. The text stays in the blob store, so reading a page fetches the
// chunks that contain it.
//
// Agents upload with a delay, so while a run is active, a line's number becomes final only when the line is a few
// seconds old. A line that arrives even later is appended out of time order.
package runlog

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/blob"
)

// Logs is an LRU cache of log indexes. It is safe for concurrent use.
type Logs struct {
	store    blob.Store
	maxBytes int // memory budget in bytes

	mu   sync.Mutex // guards the fields below
	logs map[string]*log
	lru  []string // run ids, most recently used last
	size map[string]int
}

// New returns an empty cache that uses about maxBytes of memory at most, but always keeps at least one index.
func New(store blob.Store, maxBytes int) *Logs {
	return &Logs{store: store, maxBytes: maxBytes, logs: make(map[string]*log), size: make(map[string]int)}
}

// View returns a current view of a run's log.
func (l *Logs) View(ctx context.Context, from Source) (*View, error) {
	l.mu.Lock()
	index := l.logs[from.Run]
	if index == nil {
		index = newLog(l.store)
		l.logs[from.Run] = index
	}
	l.mu.Unlock()
	view, size, err := index.view(ctx, from, time.Now())
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.logs[from.Run] == index {
		l.lru = append(slices.DeleteFunc(l.lru, func(run string) bool { return run == from.Run }), from.Run)
		l.size[from.Run] = size
		l.evict()
	}
	return view, err
}

// evict evicts the least recently used indexes. The caller must hold mu.
func (l *Logs) evict() {
	total := 0
	for _, size := range l.size {
		total += size
	}
	for len(l.lru) > 1 && (total > l.maxBytes || len(l.lru) > maxLogs) {
		total -= l.size[l.lru[0]]
		l.forgetLocked(l.lru[0])
	}
}

// maxLogs limits the number of indexes, however small they are.
const maxLogs = 1000

// Forget drops a run's index. It must be called after chunks of the log are deleted.
func (l *Logs) Forget(run string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.forgetLocked(run)
}

func (l *Logs) forgetLocked(run string) {
	delete(l.logs, run)
	delete(l.size, run)
	l.lru = slices.DeleteFunc(l.lru, func(other string) bool { return other == run })
}
