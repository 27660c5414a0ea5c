package gateway

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/serve/mux"
)

// asker asks a serving process. Its error is link.ErrBroken, or that of ctx.
type asker interface {
	Answer(ctx context.Context, r *mux.Request) (*mux.Answer, error)
	Close()
}

// process is a serving process as this gateway knows it.
type process struct {
	asker
	// asking is how many requests of this gateway it has, and others how many more it had when it answered last.
	asking, others atomic.Int32
	// broken is when it last gave no answer, in nanoseconds since 1970; 0 if it has answered since.
	broken atomic.Int64
	// began is when it first answered, in nanoseconds since 1970; 0 while it has only refused, since it may still load its first model.
	began atomic.Int64
}

// isNew reports whether it has just begun, or not yet.
func (p *process) isNew() bool {
	began := p.began.Load()
	return began == 0 || time.Since(time.Unix(0, began)) < growTime
}

// suspectTime is how long a process that gave no answer is asked last.
const suspectTime = time.Second

func (p *process) isSuspect() bool {
	broken := p.broken.Load()
	return broken != 0 && time.Since(time.Unix(0, broken)) < suspectTime
}

// load is how busy the process is.
func (p *process) load() int32 {
	load := p.asking.Load() + p.others.Load()
	if p.isSuspect() {
		load += 1 << 20
	}
	return load
}

// ask passes on a request.
func (p *process) ask(ctx context.Context, r *mux.Request) (*mux.Answer, error) {
	asking := p.asking.Add(1)
	a, err := p.asker.Answer(ctx, r)
	p.asking.Add(-1)
	switch {
	case err == nil:
		if !a.Untouched && p.began.Load() == 0 {
			p.began.Store(time.Now().UnixNano())
		}
		p.others.Store(max(int32(a.Working+a.Waiting)-asking, 0))
		if p.broken.Load() != 0 {
			p.broken.Store(0)
		}
	case errors.Is(err, mux.ErrBroken):
		p.broken.Store(time.Now().UnixNano())
	}
	return a, err
}

// fleet has the processes of all pools, which outlive a table of routes.
type fleet struct {
	dial func(ctx context.Context, address string) (net.Conn, error)
	// secret shows processes that this gateway belongs to the cluster.
	secret atomic.Value

	mu        sync.Mutex // guards the fields below
	processes map[string]*process
	leaving   map[*process]*time.Timer
}

// follow returns the processes that a table names, and lets go of all others when they have answered what they were asked.
func (f *fleet) follow(routes *weirv1.Routes) map[*weirv1.ServingProcess]*process {
	if secrets := routes.GetDoors().GetSecrets(); len(secrets) > 0 {
		f.secret.Store(secrets[0])
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	named := make(map[*weirv1.ServingProcess]*process)
	current := make(map[string]*process)
	for _, pool := range routes.GetPools() {
		for _, p := range pool.GetProcesses() {
			key := p.GetTaskId() + " " + p.GetAddress()
			known := f.processes[key]
			if known == nil {
				known = &process{asker: f.newAsker(p)}
			}
			named[p], current[key] = known, known
		}
	}
	for key, p := range f.processes {
		if current[key] == nil {
			f.leaving[p] = time.AfterFunc(retireTime, func() {
				f.mu.Lock()
				delete(f.leaving, p)
				f.mu.Unlock()
				p.Close()
			})
		}
	}
	f.processes = current
	return named
}

func (f *fleet) newAsker(p *weirv1.ServingProcess) asker {
	if p.GetFrames() {
		return mux.NewClient(mux.ClientConfig{Address: p.GetAddress(), Certificate: p.GetCertificate(), Dial: f.dial, Secret: func() string {
			secret, _ := f.secret.Load().(string)
			return secret
		}})
	}
	return newPlain(p.GetAddress())
}

// retireTime is how long connections to a process stay that the routes do not name any more: it may have requests, and one may just have
// chosen it.
const retireTime = time.Minute

// close ends all connections.
func (f *fleet) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.processes {
		p.Close()
	}
	for p, timer := range f.leaving {
		timer.Stop()
		p.Close()
	}
	f.processes, f.leaving = nil, nil
}
