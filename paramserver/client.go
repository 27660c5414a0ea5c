package paramserver

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/sparse"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/training/worker"
)

// ErrGone is returned by Pull and Step if the training has moved on: the caller joins the others anew.
var ErrGone = shard.ErrGone

// ReassignedError is returned if all partitions go back to a checkpoint. The client is of no more use.
type ReassignedError struct {
	// Assignment is the newer one, perhaps without its secret.
	Assignment *weirv1.Assignment
}

func (e *ReassignedError) Error() string {
	return fmt.Sprintf("the current assignment is %v", training.FenceOf(e.Assignment.GetFence()))
}

// ClientConfig is what a client needs from its worker.
type ClientConfig struct {
	TaskID string
	// NumParameters is the length of the flat vector.
	NumParameters int
	// Ends says where the parameters of each shard of a divided model end there; nil for a model that is whole.
	Ends []int
	// First and Last are the shards that this worker carries. Parameters that it reads or writes are those of these shards, from
	// First on. All others it pulls empty.
	First, Last int
	// Dimensions has the number of values in a row of each sparse table.
	Dimensions []int
	// Codec is how gradients travel. With one that rounds, every contribution must be of a single replica.
	Codec codec.Codec
	// Seed is that of the run; the codec draws by it.
	Seed uint64
	// Async is set if replicas do not wait for each other. A pull may then get a version that is older than the wanted one by up
	// to Staleness.
	Async     bool
	Staleness uint64
	// Dial opens connections to the servers.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Fallbacks is shared by all clients of a process; nil means that each connection finds its way by itself.
	Fallbacks *transport.Fallbacks
	// Accuse is told of a server that does not answer, again and again while it does not. It must not block.
	Accuse func(taskID, reason string)
	// Faults are planned for the worker; nil means none.
	Faults *fault.Plan
	// Learned is told of a newer assignment that a server knows; nil if nobody wants to hear of it.
	Learned func(a *weirv1.Assignment)
}

// Client pushes to and pulls from all partitions of a training. It has one connection to each server with which it speaks, and lives through
// assignments as long as no partition goes back to a checkpoint. What it asks whom, again too, is decided by package training/worker; it moves the
// bytes. Only Follow may be called from several goroutines.
type Client struct {
	cfg     ClientConfig
	ctx     context.Context // the life of the client: every connection is closed when it ends
	cancel  context.CancelCauseFunc
	secret  []byte // of the gang
	running sync.WaitGroup
	vectors *vectors // nil unless Vectors was called
	moves   int      // of that memory

	x     exchange // in progress
	names []worker.Contribution
	parts []slice // by partition

	newest atomic.Pointer[training.Gang] // that is known; the worker follows when it can
	news   chan struct{}                 // holds a token when there is a newer one

	mu     sync.Mutex // guards the fields below while several goroutines talk to servers
	worker *worker.Worker
	out    worker.Out
	peers  []*peer // those with which workers speak, in the order of the assignment
}

// Contribution is the gradient of a subtree of replicas: over the whole flat vector, and for the rows that its records name.
type Contribution struct {
	shard.Subtree
	// Shard is the one whose parameters the gradient is for; 0 for a model that is whole.
	Shard int
	// Records and Loss are summed over the replicas, Loss along the same tree as the gradient.
	Records  int
	Loss     float64
	Gradient []float32
	// Tables has one entry for each sparse table.
	Tables []shard.RowGradients
	// Control is nil unless the training has the rule edition.TensorControl, which implies that its servers support it.
	Control *optim.Control
}

// Summary says what went into a version.
type Summary struct {
	// Records is 0 for the initialised model, and if the training step changed nothing.
	Records int
	// Loss is summed over the records.
	Loss float64
	// Frozen says that the version becomes a checkpoint.
	Frozen bool
}

// Connect returns a client for an assignment. Connections are opened when they are needed. Close must be called when the last
// call has returned.
func Connect(ctx context.Context, cfg ClientConfig, a *weirv1.Assignment) (*Client, error) {
	g := training.GangOf(a)
	c := &Client{
		cfg: cfg, secret: a.GetSecret(), news: make(chan struct{}, 1),
		worker: worker.New(worker.Config{Task: cfg.TaskID, Async: cfg.Async, Staleness: cfg.Staleness, Shards: cfg.owners(len(g.Partitions))}),
	}
	for p := range g.Partitions {
		if !g.Followed && g.Partitions[p].Primary() == "" {
			return nil, fmt.Errorf("assignment %v has no server for partition %d of %d", training.FenceOf(a.GetFence()), p, len(g.Partitions))
		}
		c.parts = append(c.parts, cfg.slice(p, len(g.Partitions)))
	}
	c.ctx, c.cancel = context.WithCancelCause(ctx)
	c.newest.Store(g)
	return c, c.catchUp()
}

// Follow takes in a newer assignment. What a server was asked that has been replaced goes to its successor, also while a call is under way.
func (c *Client) Follow(a *weirv1.Assignment) {
	next := training.GangOf(a)
	for {
		old := c.newest.Load()
		if !training.Newer(a, old.Assignment) {
			return
		}
		if c.newest.CompareAndSwap(old, next) {
			break
		}
	}
	select {
	case c.news <- struct{}{}:
	default:
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.peers {
		p.reassign(next)
	}
}

// owners returns the shard of the model to which each partition belongs; nil for a model that is whole.
func (cfg *ClientConfig) owners(partitions int) []int {
	if len(cfg.Ends) <= 1 {
		return nil
	}
	owners := make([]int, partitions)
	for p := range owners {
		owners[p], _, _ = shard.Cut(cfg.Ends, partitions, p)
	}
	return owners
}

// slice returns a partition as this worker sees it.
func (cfg *ClientConfig) slice(index, partitions int) slice {
	ends := cfg.Ends
	if ends == nil {
		ends = []int{cfg.NumParameters}
	}
	owner, first, end := shard.Cut(ends, partitions, index)
	start := func(shard int) int {
		if shard == 0 {
			return 0
		}
		return ends[shard-1]
	}
	return slice{
		partition: uint32(index), partitions: partitions, first: first, end: end, rows: make([][2]int, len(cfg.Dimensions)),
		named: make([][]uint64, len(cfg.Dimensions)),
		held:  owner >= cfg.First && owner <= cfg.Last, place: first - start(cfg.First), within: first - start(owner),
	}
}

// Close ends all connections and waits for what the client started. Memory from Vectors is gone.
func (c *Client) Close() {
	c.cancel(nil)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.peers {
		close(p.work)
	}
	c.running.Wait()
	for _, p := range c.peers {
		p.disconnect()
	}
	c.peers = nil
	c.vectors.close()
}

// Join finds the newest version that this worker can read everywhere, and reads it. rows names those of each sparse table that are read with a
// version; nil if there are none. lost is the number of updates that this worker has seen disappear, see Marks.
func (c *Client) Join(parameters []float32, rows func(version uint64) []Rows, lost int) (version uint64, s Summary, err error) {
	c.x = exchange{parameters: parameters, prepare: rows, lost: uint32(lost)}
	if err := c.run(worker.Begin); err != nil {
		return 0, Summary{}, err
	}
	return c.worker.Version(), c.summary(), nil
}

// Newest returns the newest version that every partition has published.
func (c *Client) Newest() (uint64, error) {
	if err := c.exchange(exchange{request: training.FrameNewest}); err != nil {
		return 0, err
	}
	newest := c.worker.Answer(0).Version
	for p := range c.parts {
		newest = min(newest, c.worker.Answer(p).Version)
	}
	return newest, nil
}

// Skipped returns how many training steps changed nothing because their gradient was not finite.
func (c *Client) Skipped() (int, error) {
	if err := c.exchange(exchange{request: training.FrameNewest}); err != nil {
		return 0, err
	}
	return int(c.worker.Answer(0).Records), nil
}

// Pull reads a version from every partition into parameters, and the rows that are named into tables: one entry for each
// sparse table. It waits until the version is published.
func (c *Client) Pull(version uint64, parameters []float32, tables ...Rows) (Summary, error) {
	return c.values(exchange{request: training.FramePull, version: version, parameters: parameters, tables: tables})
}

// Step contributes to training step t and then reads version t+1 like Pull, in one round trip. contributions are all
// that this worker has for the step. It returns when every partition has published t+1, so the gradients are free again.
// freeze asks for a checkpoint of version t+1; only the worker that carries replica 0 may do so.
func (c *Client) Step(t uint64, contributions []Contribution, freeze bool, parameters []float32, tables ...Rows) (Summary, error) {
	return c.values(exchange{
		request: training.FramePull, version: t + 1, parameters: parameters, tables: tables, contributions: contributions, freeze: freeze,
	})
}

func (c *Client) values(x exchange) (Summary, error) {
	if err := c.exchange(x); err != nil {
		return Summary{}, err
	}
	return c.summary(), nil
}

// summary is that of the version read last. All partitions say the same, since the same contributions went into them.
func (c *Client) summary() Summary {
	h := c.worker.Answer(0)
	s := Summary{Records: int(h.Records), Loss: h.Loss, Frozen: true}
	for p := range c.parts {
		s.Frozen = s.Frozen && c.worker.Answer(p).Flags&training.FlagFreeze != 0
	}
	return s
}

// Digests returns the digest of every sparse table at a version. That must be the newest one, as it is for a worker that has
// read it and not contributed since; otherwise the error is ErrGone.
func (c *Client) Digests(version uint64) ([]sparse.Digest, error) {
	if len(c.cfg.Dimensions) == 0 {
		return nil, nil
	}
	return c.digests(exchange{request: training.FrameDigest, version: version})
}

// digests joins the digests that an exchange brings from all partitions.
func (c *Client) digests(x exchange) ([]sparse.Digest, error) {
	x.digests = make([][]sparse.Digest, len(c.parts))
	if err := c.exchange(x); err != nil {
		return nil, err
	}
	sums := make([]sparse.Digest, len(c.cfg.Dimensions))
	for _, partition := range x.digests {
		for i, d := range partition {
			sums[i].Join(d)
		}
	}
	return sums, nil
}

// Missing returns the replicas that training step t still lacks in some partition, in ascending order; none once it is complete. A
// worker that died may have contributed to some partitions only.
func (c *Client) Missing(t uint64) ([]uint32, error) {
	if err := c.exchange(exchange{request: training.FrameMissing, version: t}); err != nil {
		return nil, err
	}
	var missing []uint32
	for p := range c.parts {
		missing = append(missing, c.parts[p].missing...)
	}
	slices.Sort(missing)
	return slices.Compact(missing), nil
}

// Contribute is Step without waiting for the next version.
func (c *Client) Contribute(t uint64, contributions []Contribution, freeze bool) error {
	return c.exchange(exchange{request: training.FrameNewest, version: t + 1, contributions: contributions, freeze: freeze})
}

// Counts returns how many replicas the servers have counted, by index of the worker that computed them; of a divided model, the first
// shards of replicas. It counts from the beginning of the lineage.
func (c *Client) Counts() (map[uint32]uint64, error) {
	counts := make(map[uint32]uint64)
	return counts, c.exchange(exchange{request: training.FrameCounts, counts: counts})
}

// decodeCounts reads the payload of training.FrameCounted, which has workers in ascending order.
func decodeCounts(b []byte, counts map[uint32]uint64) error {
	next := uint64(0)
	for ; len(b) >= countBytes; b = b[countBytes:] {
		worker := binary.LittleEndian.Uint32(b)
		if uint64(worker) < next {
			return fmt.Errorf("%w: per-worker counters are not in ascending order at worker %d", wire.ErrCorrupt, worker)
		}
		next = uint64(worker) + 1
		counts[worker] = binary.LittleEndian.Uint64(b[4:])
	}
	if len(b) > 0 {
		return fmt.Errorf("%w: %d trailing bytes after the per-worker counters", wire.ErrCorrupt, len(b))
	}
	return nil
}
