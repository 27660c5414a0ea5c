package labeling

import (
	"context"
	"log/slog"
	"maps"
	"slices"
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

	mu sync.Mutex // guards the fields below
	// statuses and recent are by Dir. Their values are immutable.
	statuses map[string]*weirv1.LabelStatus
	recent   map[string]recentFiles
	// storedUntil has the watermarks of the nodes.
	storedUntil map[string]uint64
}

// recentFiles lists all files of a deployment whose numbers are in (after, through].
type recentFiles struct {
	after, through uint64
	files          []File
}

// maxRecentFiles bounds recentFiles. A stream that falls further behind lists the blob store.
const maxRecentFiles = 1000

// NewManager returns a Manager that has read nothing.
func NewManager(store blob.Store, logger *slog.Logger) *Manager {
	return &Manager{
		store: store, logger: logger, statuses: make(map[string]*weirv1.LabelStatus),
		recent: make(map[string]recentFiles), storedUntil: make(map[string]uint64),
	}
}

// RecordWatermark records that a node's gateway has stored all of its label events before the given time, in Unix
// microseconds.
func (m *Manager) RecordWatermark(node string, until uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.storedUntil[node] = until
}

// gateways returns the nodes that have a gateway, by name.
func (m *Manager) gateways(nodes []*weirv1.Node) map[string]Gateway {
	m.mu.Lock()
	defer m.mu.Unlock()
	gateways := make(map[string]Gateway)
	for _, node := range nodes {
		g := Gateway{StoredUntil: m.storedUntil[node.Name]}
		if !node.Connected {
			g.AwaySince = node.AwaySince.AsTime()
		}
		if node.Gateway != "" {
			gateways[node.Name] = g
		}
	}
	maps.DeleteFunc(m.storedUntil, func(node string, _ uint64) bool { _, ok := gateways[node]; return !ok })
	return gateways
}

// FilesAfter returns the files of a deployment whose numbers are in (after, through], oldest first. If after is recent,
// it does not list the blob store.
func (m *Manager) FilesAfter(ctx context.Context, d *weirv1.Deployment, after uint64) (files []File, through uint64, err error) {
	m.mu.Lock()
	recent, isOpen := m.recent[Dir(d)]
	m.mu.Unlock()
	files, through = slices.Clone(recent.files), recent.through
	if !isOpen || after < recent.after {
		if files, err = Files(ctx, m.store, d); err != nil {
			return nil, after, err
		}
		if !isOpen && len(files) > 0 {
			through = files[len(files)-1].Number
		}
	}
	return slices.DeleteFunc(files, func(f File) bool { return f.Number <= after || f.Number > through }), max(after, through), nil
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

// Run closes the windows of the deployments that view returns, one at a time, until ctx is done.
func (m *Manager) Run(ctx context.Context, view func() ([]*weirv1.Deployment, []*weirv1.Node)) {
	tasks := make(map[string]*task)
	for wait.Sleep(ctx, minInterval) {
		current := make(map[string]*task)
		deployments, nodes := view()
		for _, d := range deployments {
			dir := Dir(d)
			current[dir] = tasks[dir]
			if current[dir] == nil {
				current[dir] = new(task)
			}
			if t := current[dir]; !time.Now().Before(t.next) {
				m.advance(ctx, d, t, nodes)
			}
		}
		tasks = current
		m.mu.Lock()
		maps.DeleteFunc(m.statuses, func(dir string, _ *weirv1.LabelStatus) bool { return tasks[dir] == nil })
		maps.DeleteFunc(m.recent, func(dir string, _ recentFiles) bool { return tasks[dir] == nil })
		m.mu.Unlock()
	}
}

func (m *Manager) advance(ctx context.Context, d *weirv1.Deployment, t *task, nodes []*weirv1.Node) {
	var err error
	var hasMore bool
	now, window := time.Now(), longestWindow(d.GetSettings().GetLabels())
	if t.joiner == nil {
		t.joiner, err = openJoiner(ctx, m.store, d)
	}
	if err == nil {
		hasMore, err = t.joiner.round(ctx, now, window, m.gateways(nodes))
	}
	if !hasMore {
		t.next = now.Add(min(window/10, maxInterval))
	}
	status := new(weirv1.LabelStatus)
	if err == nil {
		status = t.joiner.status()
		status.Problem = t.joiner.problem
	} else {
		if ctx.Err() == nil {
			m.logger.Warn("cannot join requests with feedback; retrying", "deployment", d.Name, "error", err)
		}
		if last := m.Status(d); last != nil {
			status = proto.CloneOf(last)
		}
		t.joiner = nil
		status.Problem = "Labeling is delayed, because the blob store cannot be read or written; see the coordinator's log."
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.statuses[Dir(d)] = status
	if t.joiner != nil {
		m.recent[Dir(d)] = t.joiner.recent
	} else {
		delete(m.recent, Dir(d))
	}
}
