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
	"github.com/weir-ml/weir/internal/serve/auth"
	"github.com/weir-ml/weir/internal/serve/mux"
	"github.com/weir-ml/weir/serve/route"
)

// lookInterval is how soon a gateway notices a new table.
const lookInterval = 50 * time.Millisecond

// follower reads the table of routes whenever it has changed.
type follower struct {
	path    string
	fleet   *fleet
	logger  *slog.Logger
	current atomic.Pointer[table]
	// looking guards what is known of the file that was read, and when it is looked at again.
	looking sync.Mutex
	last    fs.FileInfo
	next    time.Time

	mu      sync.Mutex // guards changed
	changed chan struct{}
}

// table returns the newest one; nil if there is none yet.
func (f *follower) table() *table { return f.current.Load() }

// change returns a channel that is closed when another table comes.
func (f *follower) change() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changed
}

// run looks for new tables until ctx ends.
func (f *follower) run(ctx context.Context) {
	ticker := time.NewTicker(lookInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			f.look()
		}
	}
}

// look reads the table if it is another one than before. One that cannot be read changes nothing. A large one that changes all the time
// takes a tenth of a processor at most.
func (f *follower) look() {
	f.looking.Lock()
	defer f.looking.Unlock()
	began := time.Now()
	if began.Before(f.next) {
		return
	}
	defer func() { f.next = time.Now().Add(9 * time.Since(began)) }()
	info, err := os.Stat(f.path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && f.last != nil &&
		os.SameFile(info, f.last) && info.ModTime().Equal(f.last.ModTime()) && info.Size() == f.last.Size() {
		return
	}
	routes := new(weirv1.Routes)
	if err == nil {
		f.last = info
		var content []byte
		if content, err = os.ReadFile(f.path); err == nil {
			err = proto.Unmarshal(content, routes)
		}
	}
	if err != nil {
		f.logger.Warn("cannot read the routing table; keeping the previous one", "file", f.path, "error", err)
		return
	}
	f.use(routes)
}

// use puts a table in force.
func (f *follower) use(routes *weirv1.Routes) {
	f.current.Store(&table{routes: routes, rules: auth.New(routes.GetDoors()), pools: f.fleet.follow(routes)})
	f.mu.Lock()
	close(f.changed)
	f.changed = make(chan struct{})
	f.mu.Unlock()
}

// newsTime is how long the table that names a new deployment may be on its way here. Whoever has made it may ask at once.
const newsTime = time.Second

// find looks for a name in a table, and then in those that come within newsTime. It returns the last one.
func (f *follower) find(ctx context.Context, t *table, r *mux.Request) (*table, *destination, error) {
	if t != nil {
		if d, err := t.find(r); err == nil {
			return t, d, nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, newsTime)
	defer cancel()
	for {
		change := f.change()
		if newest := f.table(); newest != nil {
			t = newest
		}
		var err error
		if t != nil {
			var d *destination
			if d, err = t.find(r); err == nil {
				return t, d, nil
			}
		}
		select {
		case <-change:
		case <-ctx.Done():
			return t, nil, err
		}
	}
}

// table is a table of routes with the processes that it names.
type table struct {
	routes *weirv1.Routes
	rules  *auth.Rules
	pools  map[*weirv1.ServingProcess]*process
	// destinations are those that have been asked for, by name and version.
	destinations sync.Map
}

// processes returns those of all pools.
func (t *table) processes() []*process { return slices.Collect(maps.Values(t.pools)) }

// destination is where requests for a name and version go.
type destination struct {
	route.Target
	// processes of the pool, those first that have the model; of these there are holders.
	processes []*process
	holders   int
	// choosesItself is set for a process of the first release, which answers with the version that it has.
	choosesItself bool
	// sharesName is set for a model with the name of another team's deployment. Processes keep statistics by name.
	sharesName bool
	turn       atomic.Uint32
}

type asked struct {
	name, version string
	// model is set if the name means a model although it is also that of a deployment, which the caller may not see.
	model bool
}

// find returns where a request goes. An error is a *route.NotFound.
func (t *table) find(r *mux.Request) (*destination, error) {
	key, find := asked{name: r.Deployment, version: r.Named}, route.Find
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
	d := &destination{Target: target, sharesName: key.model}
	for _, p := range route.Ranked(target.Name, target.Pool.GetProcesses()) {
		d.processes = append(d.processes, t.pools[p])
		d.choosesItself = d.choosesItself || !p.GetFrames()
	}
	d.holders = min(max(int(target.Route.GetReplicas()), 1), len(d.processes))
	if target.Unsure {
		return d, nil
	}
	// Only what exists is kept, so that callers cannot fill the memory with names.
	known, _ := t.destinations.LoadOrStore(key, d)
	return known.(*destination), nil
}

// choose returns the process to ask next: of those that have the model the least busy one, then the others in their order; nil if all
// have been tried.
func (d *destination) choose(tried []*process) *process {
	if d.holders == 1 && len(tried) == 0 && !d.processes[0].isSuspect() {
		return d.processes[0]
	}
	var best *process
	least := int32(-1)
	turn := int(d.turn.Add(1))
	for i := range d.holders {
		p := d.processes[(i+turn)%d.holders] // Equal ones take turns.
		if load := p.load(); !has(tried, p) && (best == nil || load < least) {
			best, least = p, load
		}
	}
	if best != nil && !best.isSuspect() {
		return best
	}
	for _, p := range d.processes[d.holders:] {
		if !has(tried, p) && (best == nil || !p.isSuspect()) {
			return p
		}
	}
	return best
}

func has(list []*process, p *process) bool {
	for _, known := range list {
		if known == p {
			return true
		}
	}
	return false
}
