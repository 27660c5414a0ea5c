// Package consensus runs one member of the Raft group: its log and snapshots, the TLS transport to its peers, its
// membership, and the watchdog for its disk. It commits entries but does not interpret them; package fsm applies them.
//
// Start with Node, which lives as long as the coordinator. Node.Open starts Raft, Node.Run keeps the node in the cluster,
// and Node.Lead calls a function for each term that the node leads. During a term, a Leadership reconciles Raft's
// configuration with the state, raises the state format and watches the disk.
package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/coordinator/internal/core/metrics"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/control/overload"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow/wording"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// RetryInterval is the delay before retrying a proposal that failed while this coordinator still leads.
const RetryInterval = 100 * time.Millisecond

// RPCTimeout bounds one RPC between coordinators, and thus how long such a call can delay shutdown.
const RPCTimeout = 2 * time.Second

// Config identifies a node and its cluster. The fields have the same meaning as in coordinator.Config and coordinator.Network.
type Config struct {
	Self               Peer
	Peers              []Peer
	Join, RaftSeeds    []string
	Directory, Profile string
	Faults             *fault.Plan
	Dial               func(ctx context.Context, address string) (net.Conn, error)
	// Bootstrap is called if there is neither a log nor a cluster to join, and reports whether to create a cluster. If it
	// returns false, it has either written a state to the storage or called Node.Rejoin successfully. If Bootstrap is
	// nil, a cluster is always created.
	Bootstrap func(context.Context, *Storage) (create bool, err error)
}

// Node is one member of the Raft group. Methods that use Raft may be called only after Open has succeeded.
type Node struct {
	cfg     Config
	storage *Storage // nil to use cfg.Directory
	store   *fsm.Store
	ring    *keyring.Ring
	certs   *keyring.Certificates
	metrics *metrics.Metrics
	logger  *slog.Logger

	// Open sets these, and then opened.
	raft       *raft.Raft
	disk       *retryingStorage
	stable     raft.StableStore
	canary     func() error // see Storage
	transport  *serialTransport
	leaderLost chan struct{} // signaled when a peer closes a connection or this node steps down; see adaptTimeouts
	opened     atomic.Bool

	savedTimeline string        // from the stable store; set by Open
	divergedAt    atomic.Uint64 // see DivergedAt

	reads atomic.Pointer[readQuorum] // belongs to the last term in which the node led and caught up

	timeSource atomic.Pointer[TimeSource] // see SetTimeSource

	diskHung chan error     // see Stuck
	futures  sync.WaitGroup // goroutines that may outlive their caller; see Go

	blockedByTransfer chan struct{} // signaled when Raft rejects a request because of a leadership transfer
	numTransfers      atomic.Uint64 // transfers that no earlier transfer has blocked
	lastAddresses     sync.Map      // by id, the Raft address at which dialPeer last found a peer

	stallsMu sync.Mutex // guards stalls
	stalls   overload.Stalls
}

// New returns a node that applies committed entries to store. A nil storage means cfg.Directory.
func New(cfg Config, storage *Storage, store *fsm.Store, ring *keyring.Ring, certs *keyring.Certificates, m *metrics.Metrics, logger *slog.Logger) *Node {
	return &Node{
		cfg: cfg, storage: storage, store: store, ring: ring, certs: certs, metrics: m, logger: logger,
		diskHung: make(chan error, 1), blockedByTransfer: make(chan struct{}, 1),
	}
}

// Run keeps the node a member of the cluster until ctx ends. It returns ErrRemoved if the cluster has removed the node,
// and another error if the log has an entry of a newer release or a leadership transfer is stuck.
func (n *Node) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { n.adaptTimeouts(ctx); return nil })
	group.Go(func() error { return n.watchMembership(ctx) })
	group.Go(func() error { n.saveTimeline(ctx); return nil })
	group.Go(func() error { return n.watchFormat(ctx) })
	group.Go(func() error { return n.watchTransfers(ctx) })
	return group.Wait()
}

// Stuck returns a channel that receives an error if the leader's disk hangs. The process must then exit without waiting.
func (n *Node) Stuck() <-chan error { return n.diskHung }

// Go runs f in a goroutine that may outlive its caller. Closing the node waits for f, for a bounded time.
func (n *Node) Go(f func()) { n.futures.Go(f) }

// Raft returns the underlying Raft instance, to read its term and indexes. Entries must go through Propose.
func (n *Node) Raft() *raft.Raft { return n.raft }

// DiskError returns the error of the last write to the log, or nil.
func (n *Node) DiskError() error { return n.disk.lastError() }

// NewClient returns a client that calls other coordinators with this one's credentials.
func (n *Node) NewClient(addresses ...string) (*control.Client, error) {
	return control.New(control.Config{Addresses: addresses, CurrentToken: n.ring.Current, Keys: n.certs.Keys, Dial: n.cfg.Dial})
}

// Leader returns the id of the leader, or "" if none is known. While Raft's main loop waits for the disk, it still names the
// leader of a term that has ended.
func (n *Node) Leader() raft.ServerID {
	if n.transport.announcedTerm.Load() > n.raft.CurrentTerm() {
		return ""
	}
	_, id := n.raft.LeaderWithID()
	return id
}

// NotLeaderError returns the error that redirects a caller to the leader, if one is known. The node names itself only
// while inTerm, that is, once it serves requests.
func (n *Node) NotLeaderError(inTerm bool) error {
	var address string
	if id := n.Leader(); id != raft.ServerID(n.cfg.Self.ID) || inTerm {
		n.store.View(func(m *state.Machine) { address = m.Coordinator(string(id)).GetAddress() })
	}
	message := fmt.Sprintf("coordinator %s is not the leader", n.cfg.Self.ID)
	if err := n.DiskError(); err != nil {
		message += fmt.Sprintf(": cannot write its Raft log: %v", err)
	} else if n.mayHaveLostPeers() {
		message += ": " + movedAdvice
	}
	return Redirect(message, address)
}

// Redirect returns an error that makes a client retry: at address, or at any coordinator if address is empty.
func Redirect(message, address string) error {
	s := status.New(codes.Unavailable, message)
	if withHint, err := s.WithDetails(&weirv1.LeaderHint{Address: address}); err == nil {
		s = withHint
	}
	return s.Err()
}

// timeouts determine how quickly a failed leader, or one with a hung disk, is replaced.
type timeouts struct {
	heartbeat, election, lease    time.Duration // passed to hashicorp/raft
	canaryInterval, canaryTimeout time.Duration // period and minimum timeout of the disk watchdog
}

var profiles = map[string]timeouts{
	"local": {
		heartbeat: time.Second, election: time.Second, lease: 500 * time.Millisecond,
		canaryInterval: time.Second, canaryTimeout: 5 * time.Second,
	},
	"lan": {
		heartbeat: 200 * time.Millisecond, election: 200 * time.Millisecond, lease: 150 * time.Millisecond,
		canaryInterval: 100 * time.Millisecond, canaryTimeout: 300 * time.Millisecond,
	},
}

const (
	// lockTimeout is how long to wait for the data directory lock, which an exiting process may still hold.
	lockTimeout = 2 * time.Second
	// stopTimeout bounds each wait for Raft during shutdown.
	stopTimeout   = 5 * time.Second
	keptSnapshots = 2
	// maxEntryBytes limits the size of an entry, because Raft sends entries in batches. It exceeds the largest gRPC
	// message.
	maxEntryBytes = 2 * control.MaxMessageBytes
	raftPool      = 3 // idle connections to each peer
	// commitNotice is the interval at which an idle leader sends its commit index to each follower. Only the leader
	// serves requests, so the interval delays no client.
	commitNotice = 400 * time.Millisecond
)

// Open starts Raft. A node without a log first joins Config.Join, or else bootstraps a cluster of Config.Peers if
// Config.Bootstrap agrees. The returned function stops Raft in bounded time, whatever the state of the peers.
func (n *Node) Open(ctx context.Context, listener net.Listener) (closeRaft func() error, err error) {
	logger := NewRaftLogger(n.logger)
	storage, closeStorage := n.storage, func() error { return nil }
	if storage == nil {
		if storage, closeStorage, err = OpenStorage(n.cfg.Directory, logger); err != nil {
			return nil, err
		}
	}
	if err := storage.verify(); err != nil {
		return nil, errors.Join(fmt.Errorf("coordinator: %s: %w", n.cfg.Directory, err), closeStorage())
	}
	n.stable = storage.Stable
	n.savedTimeline = loadTimeline(storage.Stable)
	create, err := n.findCluster(ctx, storage) // This may block indefinitely, so call it before starting the transport, which would queue RPCs.
	if err != nil {
		return nil, errors.Join(fmt.Errorf("coordinator: %w", err), closeStorage())
	}
	streams := newStreamLayer(n.newRaftListener(listener), n.cfg.Self.RaftAddress, n.dialPeer)
	network := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: streams, ServerAddressProvider: idResolver{}, MaxPool: raftPool, Timeout: RPCTimeout, Logger: logger,
	})
	transport := newSerialTransport(bufferedTransport{network})
	fail := func(err error) (func() error, error) {
		return nil, errors.Join(fmt.Errorf("coordinator: %w", err), transport.Close(), closeStorage())
	}

	cfg := raft.DefaultConfig()
	cfg.LocalID = raft.ServerID(n.cfg.Self.ID)
	t := profiles[n.cfg.Profile]
	cfg.HeartbeatTimeout = t.heartbeat
	cfg.ElectionTimeout = t.election
	cfg.LeaderLeaseTimeout = t.lease
	cfg.CommitTimeout = commitNotice
	cfg.Logger, cfg.LogLevel = logger, ""
	cfg.ShutdownOnRemove = false // watchMembership stops the whole coordinator instead
	cfg.BatchApplyCh = true      // group commit (K1)
	cfg.NoLegacyTelemetry = true // omit duplicate metrics that have the peer in their name
	if create {
		if err := raft.BootstrapCluster(cfg, storage.Logs, storage.Stable, storage.Snapshots, transport, n.bootstrapConfiguration()); err != nil {
			return fail(fmt.Errorf("bootstrap log: %w", err))
		}
	}
	n.canary = storage.Canary
	n.divergedAt.Store(storage.divergedAt())
	n.transport = transport
	n.leaderLost = streams.disconnects
	n.disk = newRetryingStorage(storage, n.logger)
	n.disk.faults = n.cfg.Faults
	if n.raft, err = raft.NewRaft(cfg, n.store, n.disk, n.disk, storage.Snapshots, guardedTransport{transport, n}); err != nil {
		return fail(fmt.Errorf("start raft: %w", cmp.Or(n.store.NewerError(), withReplacementAdvice(err))))
	}
	transport.respondToHeartbeats(n.raft.CurrentTerm)
	n.opened.Store(true)
	return func() error {
		// Wait while Raft still runs: it then resolves every future, because a leader without a quorum soon steps down.
		n.awaitFutures()
		// Close the connections first, because Shutdown waits for the goroutines that use them.
		closeErr := transport.Close()
		transport.CloseStreams()
		n.disk.close()
		ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
		defer cancel()
		if err := n.await(ctx, func() error { return n.raft.Shutdown().Error() }); err != nil {
			closeErr = errors.Join(closeErr, fmt.Errorf("coordinator: stop raft: %w", err))
		}
		return errors.Join(closeErr, closeStorage())
	}, nil
}

// findCluster finds a cluster for a node that has no log, or reports that the node must create a cluster.
func (n *Node) findCluster(ctx context.Context, storage *Storage) (create bool, err error) {
	known, err := raft.HasExistingState(storage.Logs, storage.Stable, storage.Snapshots)
	switch {
	case err != nil:
		return false, fmt.Errorf("read log: %w", err)
	case known:
		return false, nil
	case len(n.cfg.Join) > 0:
		return false, n.joinCluster(ctx)
	case n.cfg.Bootstrap == nil:
		return true, nil
	}
	return n.cfg.Bootstrap(ctx, storage)
}

// awaitFutures waits up to stopTimeout for the goroutines in n.futures.
func (n *Node) awaitFutures() {
	done := make(chan struct{})
	go func() { // leaks until the process exits if a future never resolves
		n.futures.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(stopTimeout):
		n.logger.Warn("Raft operations still pending at shutdown")
	}
}

// bootstrapConfiguration returns the initial Raft configuration of a new cluster.
func (n *Node) bootstrapConfiguration() raft.Configuration {
	var configuration raft.Configuration
	for _, peer := range n.cfg.Peers {
		configuration.Servers = append(configuration.Servers, raft.Server{
			ID: raft.ServerID(peer.ID), Address: raft.ServerAddress(peer.RaftAddress),
		})
	}
	return configuration
}

// await runs f in a goroutine and waits for it or for ctx, because Raft's futures do not accept a context.
func (n *Node) await(ctx context.Context, f func() error) error {
	done := make(chan error, 1)
	n.futures.Go(func() { done <- f() })
	select {
	case err := <-done:
		if errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			wait.Notify(n.blockedByTransfer)
		}
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Propose commits an entry and returns the state machine's result. An entry without a format gets the one in force.
// After an error the outcome is unknown: the entry may still be committed.
func (n *Node) Propose(ctx context.Context, entry *weirv1.Entry) (state.Result, error) {
	results, err := n.ProposeAll(ctx, []*weirv1.Entry{entry})
	if err != nil {
		return state.Result{}, err
	}
	return results[0], nil
}

// ProposeAll is like Propose for several entries, which can share one disk write. They are applied in order, but not
// atomically: other entries may be interleaved.
func (n *Node) ProposeAll(ctx context.Context, entries []*weirv1.Entry) ([]state.Result, error) {
	if len(entries) == 0 {
		return nil, nil
	}
	now, err := n.entryTime(ctx)
	if err != nil {
		return nil, fmt.Errorf("commit entry: %w", err)
	}
	contents := make([][]byte, len(entries))
	for i, entry := range entries {
		if entry.Format == 0 {
			entry.Format = n.store.Format()
		}
		entry.Time = timestamppb.New(now)
		if contents[i], err = proto.Marshal(entry); err != nil {
			return nil, fmt.Errorf("encode entry: %w", err)
		}
		if len(contents[i]) > maxEntryBytes {
			return nil, fmt.Errorf("%w: the entry has %d bytes, but the Raft log limit is %d", rules.ErrInvalid, len(contents[i]), maxEntryBytes)
		}
	}
	n.cfg.Faults.At(fault.EntryProposed, fault.LatestVersion)
	start := time.Now()
	results := make([]state.Result, len(entries))
	err = n.await(ctx, func() error {
		futures := make([]raft.ApplyFuture, len(contents))
		for i, content := range contents {
			futures[i] = n.raft.Apply(content, RPCTimeout)
		}
		for i, future := range futures {
			if err := future.Error(); err != nil {
				return err
			}
			result, ok := future.Response().(state.Result)
			if !ok {
				return fmt.Errorf("unexpected response type %T", future.Response())
			}
			results[i] = result
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("commit entry: %w", err)
	}
	n.metrics.ApplySeconds.Observe(time.Since(start).Seconds())
	for _, result := range results {
		n.metrics.CountEvents(result.Events)
		n.logEvents(result.Events)
	}
	return results, nil
}

// Peer identifies a coordinator of the cluster.
type Peer struct {
	ID string
	// Address is the host:port of the peer's gRPC services, and RaftAddress is the host:port of its Raft transport.
	Address, RaftAddress string
}

func (p Peer) hasAddresses(member *weirv1.Coordinator) bool {
	return p.Address == member.GetAddress() && p.RaftAddress == member.GetRaftAddress()
}

// servers returns Raft's latest configuration.
func (n *Node) servers() []raft.Server {
	future := n.raft.GetConfiguration()
	if future.Error() != nil {
		return nil // unreachable: the configuration is read from memory
	}
	return future.Configuration().Servers
}

// HasServer reports whether a coordinator is in Raft's configuration.
func (n *Node) HasServer(id string) bool {
	return slices.ContainsFunc(n.servers(), func(s raft.Server) bool { return s.ID == raft.ServerID(id) })
}

// logEvents logs run events: lost tasks and finished runs at info level, and the rest at debug level.
func (n *Node) logEvents(events []state.RunEvent) {
	for _, item := range events {
		level := slog.LevelDebug
		if item.Ended != 0 || item.Event.Kind == weirv1.EventKind_EVENT_KIND_TASK_LOST {
			level = slog.LevelInfo
		}
		n.logger.Log(context.Background(), level, "event", "run", item.Run, "step", item.Event.Step,
			"task", item.Event.TaskId, "message", wording.Display(item.Event.Message))
	}
}

// Lead calls runTerm for each term that this node leads, until ctx ends. The context of a term ends with ErrTermEnded,
// and runTerm must return before the next term starts.
func (n *Node) Lead(ctx context.Context, runTerm func(context.Context)) {
	end := func() {}
	for {
		select {
		case isLeader := <-n.raft.LeaderCh():
			end() // LeaderCh can skip a loss of leadership between two wins.
			end = func() {}
			if isLeader {
				end = n.startTerm(ctx, runTerm)
			} else {
				wait.Notify(n.leaderLost)
			}
		case <-ctx.Done():
			n.transferLeadership()
			end()
			return
		}
	}
}

// transferTimeout bounds the leadership transfer at shutdown.
const transferTimeout = time.Second

// transferLeadership hands over leadership at shutdown, so that the followers need not wait for an election timeout.
func (n *Node) transferLeadership() {
	if len(n.servers()) < 2 || n.raft.State() != raft.Leader {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), transferTimeout)
	defer cancel()
	if err := n.await(ctx, func() error { return n.raft.LeadershipTransfer().Error() }); err != nil {
		n.logger.Info("leadership transfer failed", "error", err)
	}
}

// startTerm starts runTerm in a goroutine. The returned function cancels it and waits for it.
func (n *Node) startTerm(ctx context.Context, runTerm func(context.Context)) (end func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		// Before serving the first request, apply everything that earlier leaders committed.
		for ctx.Err() == nil {
			term := n.raft.CurrentTerm()
			err := n.Barrier(ctx)
			if err == nil {
				n.reads.Store(newReadQuorum(n, term))
				break
			}
			n.logger.Info("the Raft log has not caught up yet", "error", err)
			wait.Sleep(ctx, RetryInterval)
		}
		runTerm(ctx)
	})
	return func() {
		cancel(ErrTermEnded)
		running.Wait()
	}
}

// Barrier commits an empty entry, and returns when all earlier entries are applied.
func (n *Node) Barrier(ctx context.Context) error {
	return n.await(ctx, func() error { return n.raft.Barrier(RPCTimeout).Error() })
}

// ErrTermEnded is the cancellation cause of a term's context.
var ErrTermEnded = errors.New("this coordinator is no longer the leader")

// IsProfile reports whether name is a known profile of timeouts.
func IsProfile(name string) bool { return profiles[name] != timeouts{} }
