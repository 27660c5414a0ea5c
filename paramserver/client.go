package paramserver

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/internal/telemetry/timing/stopwatch"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/training/worker"
)

// ErrGone is returned by Pull and Step if the job has advanced past the requested version. The caller must Join again.
var ErrGone = shard.ErrGone

// ReassignedError is returned when all partitions roll back to a checkpoint. The client cannot be used afterward.
type ReassignedError struct {
	// Assignment is the newer assignment, possibly without its secret.
	Assignment *weirv1.Assignment
}

func (e *ReassignedError) Error() string {
	return fmt.Sprintf("the current assignment is %v", training.FenceOf(e.Assignment.GetFence()))
}

// ClientConfig configures a Client.
type ClientConfig struct {
	TaskID string
	// NumParameters is the length of the flat vector.
	NumParameters int
	// Ends has the end of each model-parallel shard in the flat vector; nil without model parallelism.
	Ends []int
	// First and Last are the range of shards that this worker runs. Its parameter slices cover only these shards, and
	// it pulls no values from the other partitions.
	First, Last int
	// Dimensions has the number of values in a row of each embedding table.
	Dimensions []int
	// RowMemory is the memory of the rows that the job's data will create, or zero if it is unknown. A server compares it
	// with its reservation before it responds.
	RowMemory shard.RowMemory
	// Codec compresses the gradients. With a lossy codec, each contribution must cover a single replica (C5).
	Codec codec.Codec
	// Precision rounds what crosses the network, except the NumAverages values at the end of the flat vector (C11).
	Precision   codec.Precision
	NumAverages int
	// Seed is the run's seed, for the codec's stochastic rounding.
	Seed uint64
	// Async selects ssp or async mode, in which a pull may return a version up to Staleness older than requested.
	Async     bool
	Staleness uint64
	// Relay lets the workers of a node add their gradients before they cross the network (C9). It requires Vectors, and
	// a synchronous job without a codec, tables or shards.
	Relay bool
	// Hosted is nil unless a server of the job runs in this process.
	Hosted *Hosted
	// Dial opens connections to the servers.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// DialLocal reaches only the servers on this machine. If it is nil, no version is read from a backup (B11).
	DialLocal func(ctx context.Context, address string) (net.Conn, error)
	// Fallbacks remembers which servers need gRPC, for all clients of a process. If it is nil, each connection probes
	// independently.
	Fallbacks *transport.Fallbacks
	// Accuse is called repeatedly while a server is unresponsive. It must not block.
	Accuse func(taskID, reason string)
	// Faults has the faults to inject into the worker; nil means none.
	Faults *fault.Plan
	// Learned, if not nil, is called with a newer assignment that a server returned.
	Learned func(a *weirv1.Assignment)
	// Meter, if not nil, counts the transfers.
	Meter *stopwatch.Meter
	// Logger, if not nil, gets the reason of each lost connection.
	Logger *slog.Logger
}

// Client pushes gradients to, and pulls parameters from, all partitions of a training job. It keeps one connection per
// server, and stays valid across assignments until a rollback. Package training/worker decides what to send and resend;
// Client performs the I/O. Only Follow is safe for concurrent use.
type Client struct {
	cfg       ClientConfig
	ctx       context.Context // lifetime of the client; canceling it closes all connections
	cancel    context.CancelCauseFunc
	secret    []byte // the secret of the gang
	running   sync.WaitGroup
	vectors   *vectors // nil unless Vectors was called
	untrusted *vectors // nil unless UntrustedVectors was called
	backups   backups
	numRemaps int // number of times that memory was replaced (W3)

	current       exchange // in progress
	early         earlyStep
	direct        direct
	contributions []worker.Contribution
	parts         []partitionView // by partition
	arrivals      []stopwatch.Arrival

	relayHost string                    // task that runs the relay of this node, or ""
	relay     atomic.Pointer[relayHost] // nil unless this worker has hosted the relay
	relays    sync.WaitGroup            // the relay's goroutines

	newest     atomic.Pointer[training.Gang] // latest known assignment, which applyAssignment adopts
	reassigned chan struct{}                 // signals that newest has changed

	mu     sync.Mutex // guards the fields below while several goroutines use the peers
	worker *worker.Worker
	out    worker.Out
	peers  []*peer // the primaries, in the order of the assignment
}

// Contribution is the gradient of a subtree of replicas, for the flat vector and the referenced embedding rows.
type Contribution struct {
	shard.Subtree
	// Shard is the model-parallel shard that the gradient belongs to; 0 without model parallelism.
	Shard int
	// Records and Loss are summed over the replicas, Loss along the same tree as the gradient.
	Records  int
	Loss     float64
	Gradient []float32
	// Scans is optional. It has one entry for each partition of the job, and must be cleared if Gradient changes.
	Scans []shard.Scan
	// Integers replaces Gradient in a job that trains trees. It has one payload for each partition.
	Integers [][]int64
	// Tables has one entry for each embedding table.
	Tables []shard.RowGradients
	// Control is nil unless a program has sent one (P6).
	Control *optim.Control
}

// Summary describes the training step that produced a version.
type Summary struct {
	// Records is 0 for the initial model and for a skipped step.
	Records int
	// Loss is summed over the records.
	Loss float64
	// Frozen reports that the version is being checkpointed.
	Frozen bool
}

// Connect returns a client for an assignment. It opens connections lazily. Close must be called after the last call has
// returned.
func Connect(ctx context.Context, cfg ClientConfig, a *weirv1.Assignment) (*Client, error) {
	g := training.GangOf(a)
	c := &Client{
		cfg: cfg, secret: a.GetSecret(), reassigned: make(chan struct{}, 1),
		worker: worker.New(worker.Config{Task: cfg.TaskID, Async: cfg.Async, Staleness: cfg.Staleness, Shards: cfg.owners(len(g.Partitions))}),
	}
	for p := range g.Partitions {
		if !g.Replicated && g.Partitions[p].Primary() == "" {
			return nil, fmt.Errorf("assignment %v has no server for partition %d of %d", training.FenceOf(a.GetFence()), p, len(g.Partitions))
		}
		c.parts = append(c.parts, cfg.partitionView(p, len(g.Partitions)))
	}
	c.ctx, c.cancel = context.WithCancelCause(ctx)
	c.backups.client = c
	c.newest.Store(g)
	return c, c.applyAssignment()
}

// Follow delivers a newer assignment. Pending requests to a replaced server are resent to its successor, even during a
// call.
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
	wait.Notify(c.reassigned)
	c.relay.Load().follow(next)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.peers {
		p.reassign(next)
	}
}

// owners maps each partition to its model-parallel shard; nil without model parallelism.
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

// partitionView returns this worker's view of a partition.
func (cfg *ClientConfig) partitionView(index, partitions int) partitionView {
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
	return partitionView{
		partition: uint32(index), partitions: partitions, first: first, end: end, rows: make([][2]int, len(cfg.Dimensions)),
		format:      cfg.Precision.Of(min(end, cfg.NumParameters-cfg.NumAverages) - first),
		pulledKeys:  make([][]uint64, len(cfg.Dimensions)),
		pullsValues: owner >= cfg.First && owner <= cfg.Last, offset: first - start(cfg.First), shardOffset: first - start(owner),
	}
}

// Close closes all connections, waits for the client's goroutines, and unmaps the memory from Vectors.
func (c *Client) Close() {
	c.direct.reclaim()
	c.cancel(nil)
	c.early.running.Wait()
	c.relays.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.peers {
		close(p.startRound)
	}
	c.running.Wait()
	for _, p := range c.peers {
		p.disconnect()
	}
	c.peers = nil
	c.backups.close()
	c.vectors.close()
	c.untrusted.close()
}

// Join finds the latest version that all partitions can serve, and pulls it. rows returns the embedding rows to pull
// with a version, and is nil without tables. lost is the number of this worker's updates that were rolled back; see
// Marks.
func (c *Client) Join(parameters []float32, rows func(version uint64) []Rows, lost int) (version uint64, s Summary, err error) {
	c.current = exchange{parameters: parameters, prepare: rows, lost: uint32(lost)}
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
	newest := c.worker.Response(0).Version
	for p := range c.parts {
		newest = min(newest, c.worker.Response(p).Version)
	}
	return newest, nil
}

// Skipped returns the number of training steps that were skipped for a non-finite gradient.
func (c *Client) Skipped() (int, error) {
	if err := c.exchange(exchange{request: training.FrameNewest}); err != nil {
		return 0, err
	}
	return int(c.worker.Response(0).Records), nil
}

// Pull waits until a version is published and reads it into parameters. It also reads the requested rows into tables,
// which has one entry per embedding table.
func (c *Client) Pull(version uint64, parameters []float32, tables ...Rows) (Summary, error) {
	return c.pull(exchange{request: training.FramePull, version: version, parameters: parameters, tables: tables})
}

// Step pushes all of this worker's contributions to training step t and pulls version t+1, in one round trip. It
// returns when every partition has published t+1, after which the gradients may be overwritten. freeze requests a
// checkpoint of version t+1; only the worker with replica 0 may set it.
func (c *Client) Step(t uint64, contributions []Contribution, freeze bool, parameters []float32, tables ...Rows) (Summary, error) {
	defer c.cfg.Meter.End(c.cfg.Meter.Begin(timing.WaitServers))
	defer c.compareResponses()
	if c.isComputing() {
		return c.finishEarlyStep(contributions)
	}
	return c.pull(exchange{
		request: training.FramePull, version: t + 1, parameters: parameters, tables: tables, contributions: contributions, freeze: freeze,
	})
}

func (c *Client) pull(x exchange) (Summary, error) {
	if err := c.exchange(x); err != nil {
		return Summary{}, err
	}
	return c.summary(), nil
}

// summary describes the version pulled last. The same contributions went into every partition, so partition 0 is
// representative.
func (c *Client) summary() Summary {
	h := c.worker.Response(0)
	s := Summary{Records: int(h.Records), Loss: h.Loss, Frozen: true}
	for p := range c.parts {
		s.Frozen = s.Frozen && c.worker.Response(p).Flags&training.FlagFreeze != 0
	}
	return s
}

// Digests returns the digest of every embedding table at a version. It returns ErrGone unless that version is the latest.
// For example, a version that the worker has pulled but not yet contributed to is the latest.
func (c *Client) Digests(version uint64) ([]sparse.Digest, error) {
	if len(c.cfg.Dimensions) == 0 {
		return nil, nil
	}
	return c.digests(exchange{request: training.FrameDigest, version: version})
}

// ReadyDigests is like Digests for a version that is being checkpointed, but also returns ErrGone if a server has yet to hash many
// rows. Frozen then waits for them, while training can continue.
func (c *Client) ReadyDigests(version uint64) ([]sparse.Digest, error) {
	return c.digests(exchange{request: training.FrameDigest, version: version, mayDefer: true})
}

// digests runs an exchange and combines the digests of all partitions.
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

// Missing returns, in ascending order, the replicas whose contribution to training step t is missing from any
// partition. A worker that died may have reached only some partitions.
func (c *Client) Missing(t uint64) ([]uint32, error) { return c.missing(t, false) }

// Stragglers is Missing without the replicas that only wait for admission on a server.
func (c *Client) Stragglers(t uint64) ([]uint32, error) { return c.missing(t, true) }

func (c *Client) missing(t uint64, standIn bool) ([]uint32, error) {
	if err := c.exchange(exchange{request: training.FrameMissing, version: t, standIn: standIn}); err != nil {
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
	return c.exchange(exchange{request: training.FrameNewest, version: t + 1, contributions: contributions, freeze: freeze, standIn: true})
}

// Counts returns the number of replica gradients applied since the start of the lineage, by the index of the worker
// that computed them. With model parallelism it counts only first shards.
func (c *Client) Counts() (map[uint32]uint64, error) {
	counts := make(map[uint32]uint64)
	return counts, c.exchange(exchange{request: training.FrameCounts, counts: counts})
}

// decodeCounts decodes the payload of training.FrameCountsReply, which lists workers in ascending order.
func decodeCounts(b []byte, counts map[uint32]uint64) error {
	next := uint64(0)
	for ; len(b) >= countBytes; b = b[countBytes:] {
		workerIndex := binary.LittleEndian.Uint32(b)
		if uint64(workerIndex) < next {
			return fmt.Errorf("%w: per-worker counters are not in ascending order at worker %d", wire.ErrCorrupt, workerIndex)
		}
		next = uint64(workerIndex) + 1
		counts[workerIndex] = binary.LittleEndian.Uint64(b[4:])
	}
	if len(b) > 0 {
		return fmt.Errorf("%w: %d trailing bytes after the per-worker counters", wire.ErrCorrupt, len(b))
	}
	return nil
}

// Point is a point of the loss curve. It describes the training step that produced a version.
type Point = server.Point

// decodePoints decodes the payload of training.FramePointsReply.
func decodePoints(b []byte, after uint64) ([]Point, error) {
	if len(b)%server.PointBytes != 0 {
		return nil, fmt.Errorf("%w: invalid metrics size: %d bytes", wire.ErrCorrupt, len(b))
	}
	points := make([]Point, 0, len(b)/server.PointBytes)
	for ; len(b) > 0; b = b[server.PointBytes:] {
		point := server.DecodePoint(b)
		if point.Version <= after {
			return nil, fmt.Errorf("%w: metrics for step %d arrived after those for step %d", wire.ErrCorrupt, point.Version, after)
		}
		after = point.Version
		points = append(points, point)
	}
	return points, nil
}

// Points returns the loss curve of the current lineage after a version.
func (c *Client) Points(after uint64) ([]Point, error) {
	var points []Point
	err := c.exchange(exchange{request: training.FramePoints, version: after, points: &points})
	return points, err
}

// SquaredNorms returns the squared norm of the summed gradient for the versions of one result of Points, by version. It
// omits a version for which some partition has no term (P9).
func (c *Client) SquaredNorms(points []Point) (map[uint64]float64, error) {
	if len(points) == 0 {
		return nil, nil
	}
	histories := make([]server.NormHistory, len(c.parts))
	if err := c.exchange(exchange{request: training.FrameNorms, version: points[0].Version - 1, norms: histories}); err != nil {
		return nil, err
	}
	norms := make(map[uint64]float64, len(points))
	terms := make([]shard.NormTerm, len(histories))
	for _, point := range points {
		known := true
		for p := 0; p < len(terms) && known; p++ {
			terms[p], known = histories[p].At(point.Version)
		}
		if known {
			norms[point.Version] = server.Total(terms)
		}
	}
	return norms, nil
}
