package gateway

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve/auth"
	"github.com/weir-ml/weir/serve/mux"
	"github.com/weir-ml/weir/serve/tracing"
)

// backend is a client of one serving process. Answer fails only with mux.ErrBroken or ctx's error.
type backend interface {
	Answer(ctx context.Context, r *protocol.Request) (*protocol.Answer, error)
	Close()
}

// process is the gateway's view of a serving process.
type process struct {
	backend
	address string
	tracer  *tracing.Tracer
	// inFlight counts this gateway's requests at the process. otherLoad is the remaining load that the process reported
	// in its last response.
	inFlight, otherLoad atomic.Int32
	// failedAt is the Unix time in nanoseconds of the last connection failure, or 0 if the process has responded since.
	failedAt atomic.Int64
	// startedAt is the Unix time in nanoseconds of the first response. It is 0 while the process has only rejected
	// requests, since it may still be loading its first model.
	startedAt atomic.Int64
}

// isNew reports whether the process is starting or started within scaleUpTime.
func (p *process) isNew() bool {
	startedAt := p.startedAt.Load()
	return startedAt == 0 || time.Since(time.Unix(0, startedAt)) < scaleUpTime
}

// suspectTime is how long a process is tried last after a connection failure.
const suspectTime = time.Second

func (p *process) isSuspect() bool {
	failedAt := p.failedAt.Load()
	return failedAt != 0 && time.Since(time.Unix(0, failedAt)) < suspectTime
}

// load returns the number of requests at the process, with a large penalty if it is suspect.
func (p *process) load() int32 {
	load := p.inFlight.Load() + p.otherLoad.Load()
	if p.isSuspect() {
		load += 1 << 20
	}
	return load
}

// forward sends a request to the process and updates its load and health.
func (p *process) forward(ctx context.Context, r *protocol.Request) (*protocol.Answer, error) {
	inFlight := p.inFlight.Add(1)
	span := p.tracer.StartForward(r, p.address)
	a, err := p.backend.Answer(ctx, r)
	span.End(r, a, err)
	p.inFlight.Add(-1)
	switch {
	case err == nil:
		if !a.Untouched && p.startedAt.Load() == 0 {
			p.startedAt.Store(time.Now().UnixNano())
		}
		p.otherLoad.Store(max(int32(a.Working+a.Waiting)-inFlight, 0))
		if p.failedAt.Load() != 0 {
			p.failedAt.Store(0)
		}
	case errors.Is(err, mux.ErrBroken):
		p.failedAt.Store(time.Now().UnixNano())
	}
	return a, err
}

// fleet holds the connections to the processes of all pools. They are reused across routing tables.
type fleet struct {
	dial   func(ctx context.Context, address string) (net.Conn, error)
	tracer *tracing.Tracer
	// policy has the secrets that authenticate this gateway to the processes.
	policy atomic.Pointer[weirv1.Doors]

	mu        sync.Mutex // guards the fields below
	processes map[string]*process
	retiring  map[*process]*time.Timer
}

// update returns a process for each one in the routing table. Processes that are no longer listed are closed after
// retireTime.
func (f *fleet) update(routes *weirv1.Routes) map[*weirv1.ServingProcess]*process {
	if policy := routes.GetDoors(); len(policy.GetSecrets()) > 0 {
		f.policy.Store(policy)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	bySpec := make(map[*weirv1.ServingProcess]*process)
	current := make(map[string]*process)
	for _, pool := range routes.GetPools() {
		for _, p := range pool.GetProcesses() {
			key := p.GetTaskId() + " " + p.GetAddress()
			known := f.processes[key]
			if known == nil {
				known = &process{backend: f.newBackend(p), address: p.GetAddress(), tracer: f.tracer}
			}
			bySpec[p], current[key] = known, known
		}
	}
	for key, p := range f.processes {
		if current[key] == nil {
			f.retiring[p] = time.AfterFunc(retireTime, func() {
				f.mu.Lock()
				delete(f.retiring, p)
				f.mu.Unlock()
				p.Close()
			})
		}
	}
	f.processes = current
	return bySpec
}

func (f *fleet) newBackend(p *weirv1.ServingProcess) backend {
	return mux.NewClient(mux.ClientConfig{Address: p.GetAddress(), Certificate: p.GetCertificate(), Dial: f.dial, Secret: func() string {
		if secrets := auth.ProcessSecrets(f.policy.Load(), p.GetTaskId()); len(secrets) > 0 {
			return secrets[0]
		}
		return ""
	}})
}

// retireTime is how long the connection to a removed process stays open. It may have requests in flight, or have just
// been chosen for one.
const retireTime = time.Minute

// close closes all connections.
func (f *fleet) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.processes {
		p.Close()
	}
	for p, timer := range f.retiring {
		timer.Stop()
		p.Close()
	}
	f.processes, f.retiring = nil, nil
}
