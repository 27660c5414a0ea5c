package gateway

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/host/checksum"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/serve/auth"
	"github.com/weir-ml/weir/serve/route"
)

// pollInterval is how often the routing table file is checked for changes. maxPollPause caps the pause after a slow poll,
// because the cause may be a stalled machine rather than a large table.
const pollInterval, maxPollPause = 50 * time.Millisecond, 2 * time.Second

// routeWatcher reloads the routing table when its file changes.
type routeWatcher struct {
	path    string
	fleet   *fleet
	logger  *slog.Logger
	current atomic.Pointer[table]
	// pollMu guards last, which describes the file as last read, and next, the earliest time of the next poll.
	pollMu sync.Mutex
	last   fs.FileInfo
	next   time.Time

	mu      sync.Mutex // guards changed
	changed chan struct{}
}

// table returns the current routing table, or nil if there is none yet.
func (w *routeWatcher) table() *table { return w.current.Load() }

// changeChan returns a channel that is closed when the table is next replaced.
func (w *routeWatcher) changeChan() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.changed
}

// run polls the file until ctx is done.
func (w *routeWatcher) run(ctx context.Context) {
	ticks := time.Tick(pollInterval)
	for wait.Tick(ctx, ticks) {
		w.poll()
	}
}

// poll reloads the table if the file has changed. If the file is unreadable, the previous table stays in effect. Polls
// are throttled, so that a large table that changes constantly takes about 10% of a CPU.
func (w *routeWatcher) poll() {
	w.pollMu.Lock()
	defer w.pollMu.Unlock()
	start := time.Now()
	if start.Before(w.next) {
		return
	}
	defer func() { w.next = time.Now().Add(min(9*time.Since(start), maxPollPause)) }()
	info, err := os.Stat(w.path)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && os.SameFile(w.last, info) && w.last.ModTime().Equal(info.ModTime()) && w.last.Size() == info.Size()) {
		return
	}
	routes := new(weirv1.Routes)
	if err == nil {
		w.last = info
		var content []byte
		if content, err = checksum.ReadFile(w.path); err == nil {
			err = proto.Unmarshal(content, routes)
		}
	}
	if err != nil {
		w.logger.Warn("cannot read the routing table; keeping the previous one", "file", w.path, "error", err)
		return
	}
	w.install(routes)
}

// install makes routes the current table and wakes the requests that wait for a change.
func (w *routeWatcher) install(routes *weirv1.Routes) {
	t := &table{routes: routes, rules: auth.New(routes.GetDoors()), pools: w.fleet.update(routes)}
	t.overflow = t.newDestination(route.Target{Pool: route.OverflowPool(routes)})
	w.current.Store(t)
	w.mu.Lock()
	close(w.changed)
	w.changed = make(chan struct{})
	w.mu.Unlock()
}

// propagationTime is how long a request for an unknown name waits for a newer table. A client may use a deployment
// immediately after creating it, before the table arrives.
const propagationTime = time.Second

// find looks up a request in t, and then in each table that arrives within propagationTime. It also returns the last
// table that it tried.
func (w *routeWatcher) find(ctx context.Context, t *table, r *protocol.Request) (*table, *destination, error) {
	if t != nil {
		if d, err := t.find(r); err == nil {
			return t, d, nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, propagationTime)
	defer cancel()
	for {
		changed := w.changeChan()
		if latest := w.table(); latest != nil {
			t = latest
		}
		var err error
		if t != nil {
			var d *destination
			if d, err = t.find(r); err == nil {
				return t, d, nil
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return t, nil, err
		}
	}
}

// table is a routing table with the connections to its processes.
type table struct {
	routes *weirv1.Routes
	rules  *auth.Rules
	pools  map[*weirv1.ServingProcess]*process
	// overflow has the processes of the overflow pool.
	overflow *destination
	// destinations caches lookups, by destinationKey.
	destinations sync.Map
}

// processes returns the processes of all pools.
func (t *table) processes() []*process { return slices.Collect(maps.Values(t.pools)) }

// destination is the result of looking up a name and version.
type destination struct {
	route.Target
	// processes are the pool's processes in rendezvous order. The first numHolders of them have the model loaded.
	processes  []*process
	numHolders int
	// sharesName is set for a model that has the name of another team's deployment. Processes key their statistics by
	// name, so the statistics must not be shown for this model.
	sharesName bool
	roundRobin atomic.Uint32
	// window limits the large requests in flight. candidateWindow does the same for the candidate of a rollout.
	window, candidateWindow window
}

type destinationKey struct {
	name, version string
	// model is set if the name refers to a model, because the deployment of the same name is not visible to the client.
	model bool
}

// find returns the destination of a request. Any error is a *route.NotFound.
func (t *table) find(r *protocol.Request) (*destination, error) {
	key := destinationKey{name: r.Deployment, version: r.Named}
	find := route.Find
	if r.Named != "" && r.Visitor != nil {
		if deployed := route.Route(t.routes, r.Deployment); deployed != nil && !r.Visitor.Sees(deployed.GetTeam()) {
			key.model, find = true, route.FindModel
		}
	}
	if known, ok := t.destinations.Load(key); ok {
		return known.(*destination), nil
	}
	target, err := find(t.routes, key.name, key.version)
	if err != nil {
		return nil, err
	}
	d := t.newDestination(target)
	d.sharesName = key.model
	if target.Unverified {
		return d, nil
	}
	// Only existing versions are cached, so clients cannot exhaust memory with made-up names.
	known, _ := t.destinations.LoadOrStore(key, d)
	return known.(*destination), nil
}

// newDestination connects a target with the processes of its pool.
func (t *table) newDestination(target route.Target) *destination {
	d := &destination{Target: target}
	for _, p := range route.Order(target.Name, target.Pool) {
		d.processes = append(d.processes, t.pools[p])
	}
	d.numHolders = min(max(int(target.Route.GetReplicas()), 1), len(d.processes))
	return d
}

// choose returns the next process to try: the least loaded of those that have the model, and then the others in order.
// It returns nil if all have been tried.
func (d *destination) choose(tried []*process) *process {
	if d.numHolders == 1 && len(tried) == 0 && !d.processes[0].isSuspect() {
		return d.processes[0]
	}
	var best *process
	minValue := int32(-1)
	offset := int(d.roundRobin.Add(1))
	for i := range d.numHolders {
		p := d.processes[(i+offset)%d.numHolders] // Break ties round-robin.
		if load := p.load(); !slices.Contains(tried, p) && (best == nil || load < minValue) {
			best, minValue = p, load
		}
	}
	if best != nil && !best.isSuspect() {
		return best
	}
	for _, p := range d.processes[d.numHolders:] {
		if !slices.Contains(tried, p) && (best == nil || !p.isSuspect()) {
			return p
		}
	}
	return best
}
