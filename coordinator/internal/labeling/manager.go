package labeling

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
)

// A deployment's join runs ten times per window, within these bounds. Each round writes at most one file.
const (
	minInterval = 2 * time.Second
	maxInterval = time.Minute
)

// Manager runs the joins of all deployments during one leader term. It is safe for concurrent use.
type Manager struct {
	store  blob.Store
	logger *slog.Logger

	mu       sync.Mutex                     // guards statuses
	statuses map[string]*weirv1.LabelStatus // by Dir; the values are immutable
}

// NewManager returns a Manager that has read nothing.
func NewManager(store blob.Store, logger *slog.Logger) *Manager {
	return &Manager{store: store, logger: logger, statuses: make(map[string]*weirv1.LabelStatus)}
}

// Status returns the counts of a deployment, or nil before its first round. The caller must not modify them.
func (m *Manager) Status(d *weirv1.Deployment) *weirv1.LabelStatus {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.statuses[Dir(d)]
}

// task is the join of one deployment.
type task struct {
	joiner *joiner // nil until it is opened, and after an error
	next   time.Time
}

// Run closes the windows of the deployments that the function returns, one at a time, until ctx is done.
func (m *Manager) Run(ctx context.Context, deployments func() []*weirv1.Deployment) {
	tasks := make(map[string]*task)
	for wait.Sleep(ctx, minInterval) {
		current := make(map[string]*task)
		for _, d := range deployments() {
			dir := Dir(d)
			if current[dir] = tasks[dir]; current[dir] == nil {
				current[dir] = new(task)
			}
			if t := current[dir]; !time.Now().Before(t.next) {
				m.advance(ctx, d, t)
			}
		}
		tasks = current
		m.mu.Lock()
		maps.DeleteFunc(m.statuses, func(dir string, _ *weirv1.LabelStatus) bool { return tasks[dir] == nil })
		m.mu.Unlock()
	}
}

func (m *Manager) advance(ctx context.Context, d *weirv1.Deployment, t *task) {
	var err error
	var hasMore bool
	now, window := time.Now(), longestWindow(d.GetSettings().GetLabels())
	if t.joiner == nil {
		t.joiner, err = openJoiner(ctx, m.store, d)
	}
	if err == nil {
		hasMore, err = t.joiner.round(ctx, now, window)
	}
	if !hasMore {
		t.next = now.Add(min(window/10, maxInterval))
	}
	status := new(weirv1.LabelStatus)
	if err == nil {
		status = t.joiner.status()
	} else {
		if ctx.Err() == nil {
			m.logger.Warn("cannot join requests with feedback; retrying", "deployment", d.Name, "error", err)
		}
		if last := m.Status(d); last != nil {
			status = proto.CloneOf(last)
		}
		t.joiner, status.Problem = nil, "Labeling is delayed, because the blob store cannot be read or written; see the coordinator's log."
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.statuses[Dir(d)] = status
}
