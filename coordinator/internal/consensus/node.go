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
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/fsm"
	"github.com/weir-ml/weir/coordinator/internal/keyring"
	"github.com/weir-ml/weir/coordinator/internal/metrics"
	"github.com/weir-ml/weir/coordinator/internal/wait"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/fault"
)

// Config identifies a node and its cluster. The fields are those of coordinator.Config and coordinator.Network.
type Config struct {
	Self               Peer
	Peers              []Peer
	Join               []string
	Directory, Profile string
	Faults             *fault.Plan
	Dial               func(ctx context.Context, address string) (net.Conn, error)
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
	latch       *tlsLatch
	raft        *raft.Raft
	disk        *retryingStorage
	canary      func() error // see Storage
	transport   *raft.NetworkTransport
	disconnects <-chan struct{} // see watchDisconnects
	opened      atomic.Bool

	stuck   chan error     // see Stuck
	futures sync.WaitGroup // goroutines that may outlive their caller; see Go
}

// New returns a node that applies committed entries to store. A nil storage means cfg.Directory.
func New(cfg Config, storage *Storage, store *fsm.Store, ring *keyring.Ring, certs *keyring.Certificates, m *metrics.Metrics, logger *slog.Logger) *Node {
	return &Node{cfg: cfg, storage: storage, store: store, ring: ring, certs: certs, metrics: m, logger: logger, stuck: make(chan error, 1)}
}

// Run keeps the node a member of the cluster until ctx ends. It returns ErrRemoved if the cluster has removed the node,
// and another error if the log has an entry of a newer release.
func (n *Node) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { n.watchDisconnects(ctx); return nil })
	group.Go(func() error { return n.watchMembership(ctx) })
	group.Go(func() error { return n.followFormat(ctx) })
	return group.Wait()
}

// Stuck returns a channel that receives an error if the leader's disk hangs. The process must then exit without waiting.
func (n *Node) Stuck() <-chan error { return n.stuck }

// Go runs f in a goroutine that may outlive its caller. Closing the node waits for f, for a bounded time.
func (n *Node) Go(f func()) { n.futures.Go(f) }

// Raft returns the underlying Raft instance, to read its term, indexes and leader. Entries must go through Propose.
func (n *Node) Raft() *raft.Raft { return n.raft }

// IsOpen reports whether Open has succeeded.
func (n *Node) IsOpen() bool { return n.opened.Load() }

// DiskError returns the error of the last write to the log, or nil.
func (n *Node) DiskError() error { return n.disk.lastError() }

// NewClient returns a client that calls other coordinators with this one's credentials.
func (n *Node) NewClient(addresses ...string) (*control.Client, error) {
	return control.New(control.Config{Addresses: addresses, Token: n.ring.Current(), Keys: n.certs.Keys, Older: n.MayHaveOlderPeers, Dial: n.cfg.Dial})
}

// VerifyLeader returns nil if a quorum confirms that the node still leads.
func (n *Node) VerifyLeader(ctx context.Context) error {
	return n.await(ctx, func() error { return n.raft.VerifyLeader().Error() })
}

// NotLeaderError returns the error that redirects a caller to the leader, if one is known. The node names itself only
// while inTerm, that is, once it serves requests.
func (n *Node) NotLeaderError(inTerm bool) error {
	var address string
	if _, id := n.raft.LeaderWithID(); id != raft.ServerID(n.cfg.Self.ID) || inTerm {
		n.store.View(func(m *state.Machine) { address = m.Coordinator(string(id)).GetAddress() })
	}
	message := fmt.Sprintf("coordinator %s is not the leader", n.cfg.Self.ID)
	if err := n.DiskError(); err != nil {
		message += fmt.Sprintf(": cannot write its Raft log: %v", err)
	}
	return Redirect(message, address)
}

// Redirect returns an error that makes a client retry: at address, or at any coordinator if address is empty.
func Redirect(message, address string) error {
	s := status.New(codes.Unavailable, message)
	if detailed, err := s.WithDetails(&weirv1.LeaderHint{Address: address}); err == nil {
		s = detailed
	}
	return s.Err()
}

// timeouts say how soon a leader that is silent, or whose disk is, has a successor.
type timeouts struct {
	heartbeat, election, lease    time.Duration // of hashicorp/raft
	canaryInterval, canaryTimeout time.Duration // of the canary: from one to the next, and how long one may take at least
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
	// lockTimeout is how long another process may hold the data directory, which is as long as its end may take.
	lockTimeout = 2 * time.Second
	// stopTimeout bounds the wait for raft at the end.
	stopTimeout   = 5 * time.Second
	keptSnapshots = 2
	// maxEntryBytes bounds an entry. It is more than any message has, and raft sends many at once.
	maxEntryBytes = 2 * control.MaxMessageBytes
	raftPool      = 3 // idle connections to each peer
)

// Open joins the other peers. The returned function leaves them; it takes a few seconds at most, whatever their state.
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
	n.latch = newTLSLatch(storage.Stable)
	streams := newStreamLayer(n.newRaftListener(listener), n.cfg.Self.RaftAddress, n.dialPeer)
	transport := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: streams, ServerAddressProvider: idResolver{}, MaxPool: raftPool, Timeout: wait.RPCTimeout, Logger: logger,
	})
	fail := func(err error) (func() error, error) {
		return nil, errors.Join(fmt.Errorf("coordinator: %w", err), transport.Close(), closeStorage())
	}

	cfg := raft.DefaultConfig()
	cfg.LocalID = raft.ServerID(n.cfg.Self.ID)
	t := profiles[n.cfg.Profile]
	cfg.HeartbeatTimeout, cfg.ElectionTimeout, cfg.LeaderLeaseTimeout = t.heartbeat, t.election, t.lease
	cfg.Logger, cfg.LogLevel = logger, ""
	cfg.ShutdownOnRemove = false // watchMembership ends the whole coordinator
	cfg.BatchApplyCh = true      // what waits while the disk writes is written next, at once
	cfg.NoLegacyTelemetry = true // the same series again, with peers in their names instead of a label
	known, err := raft.HasExistingState(storage.Logs, storage.Stable, storage.Snapshots)
	if err != nil {
		return fail(fmt.Errorf("read log: %w", err))
	}
	if !known && len(n.cfg.Join) > 0 {
		if err := n.joinCluster(ctx); err != nil {
			return fail(err)
		}
	} else if !known {
		if err := n.latch.close(); err != nil { // the other founders are of this release, too
			return fail(fmt.Errorf("bootstrap log: %w", err))
		}
		if err := raft.BootstrapCluster(cfg, storage.Logs, storage.Stable, storage.Snapshots, transport, n.bootstrapConfiguration()); err != nil {
			return fail(fmt.Errorf("bootstrap log: %w", err))
		}
	}
	n.canary, n.transport, n.disconnects = storage.Canary, transport, streams.disconnects
	n.disk = newretryingStorage(storage, n.logger)
	n.disk.faults = n.cfg.Faults
	if n.raft, err = raft.NewRaft(cfg, n.store, n.disk, n.disk, storage.Snapshots, transport); err != nil {
		return fail(fmt.Errorf("start raft: %w", cmp.Or(n.store.NewerError(), err)))
	}
	if err := n.latchTLS(); err != nil {
		n.logger.Warn("cannot record that all coordinators have certificates; checking again after the next start", "error", err)
	}
	n.opened.Store(true)
	return func() error {
		// While raft runs, it answers everybody who waits: without a quorum it soon ceases to lead.
		n.awaitFutures()
		// The connections go first: raft waits for those who use them.
		closed := transport.Close()
		transport.CloseStreams()
		n.disk.close()
		ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
		defer cancel()
		if err := n.await(ctx, func() error { return n.raft.Shutdown().Error() }); err != nil {
			closed = errors.Join(closed, fmt.Errorf("coordinator: stop raft: %w", err))
		}
		return errors.Join(closed, closeStorage())
	}, nil
}

// awaitFutures waits until raft has answered everything, for stopTimeout at most.
func (n *Node) awaitFutures() {
	answered := make(chan struct{})
	go func() { // ends when raft has answered, or with the process
		n.futures.Wait()
		close(answered)
	}()
	select {
	case <-answered:
	case <-time.After(stopTimeout):
		n.logger.Warn("Raft operations still pending at shutdown")
	}
}

// bootstrapConfiguration are the members of a cluster that begins.
func (n *Node) bootstrapConfiguration() raft.Configuration {
	var configuration raft.Configuration
	for _, peer := range n.cfg.Peers {
		configuration.Servers = append(configuration.Servers, raft.Server{
			ID: raft.ServerID(peer.ID), Address: raft.ServerAddress(peer.RaftAddress),
		})
	}
	return configuration
}

// await waits for an answer of raft, or for ctx: raft's own waits know no context.
func (n *Node) await(ctx context.Context, answer func() error) error {
	answered := make(chan error, 1)
	n.futures.Go(func() { answered <- answer() })
	select {
	case err := <-answered:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Propose commits an entry, in the format in force unless it names one, and returns what it did. After an error nobody knows
// whether it will still take effect.
func (n *Node) Propose(ctx context.Context, entry *weirv1.Entry) (state.Result, error) {
	results, err := n.ProposeAll(ctx, []*weirv1.Entry{entry})
	if err != nil {
		return state.Result{}, err
	}
	return results[0], nil
}

// ProposeAll is propose for several entries. They are applied in their order, but others may come between them, and the disk takes all
// together.
func (n *Node) ProposeAll(ctx context.Context, entries []*weirv1.Entry) ([]state.Result, error) {
	if len(entries) == 0 {
		return nil, nil
	}
	contents := make([][]byte, len(entries))
	for i, entry := range entries {
		if entry.Format == 0 {
			entry.Format = n.store.Format()
		}
		entry.Time = timestamppb.Now()
		var err error
		if contents[i], err = proto.Marshal(entry); err != nil {
			return nil, fmt.Errorf("encode entry: %w", err)
		}
		if len(contents[i]) > maxEntryBytes {
			return nil, fmt.Errorf("%w: the entry has %d bytes, but the Raft log limit is %d", state.ErrInvalid, len(contents[i]), maxEntryBytes)
		}
	}
	n.cfg.Faults.At(fault.EntryProposed, fault.Whenever)
	began := time.Now()
	results := make([]state.Result, len(entries))
	err := n.await(ctx, func() error {
		futures := make([]raft.ApplyFuture, len(contents))
		for i, content := range contents {
			futures[i] = n.raft.Apply(content, wait.RPCTimeout)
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
	n.metrics.ApplySeconds.Observe(time.Since(began).Seconds())
	for _, result := range results {
		n.metrics.CountEvents(result.News)
		n.logEvents(result.News)
	}
	return results, nil
}

// Peer is a coordinator of the cluster.
type Peer struct {
	ID string
	// Address is host:port of its gRPC services, RaftAddress that of its log replication.
	Address, RaftAddress string
}

func (p Peer) hasAddresses(member *weirv1.Coordinator) bool {
	return p.Address == member.GetAddress() && p.RaftAddress == member.GetRaftAddress()
}

// servers returns raft's latest configuration.
func (n *Node) servers() []raft.Server {
	future := n.raft.GetConfiguration()
	if future.Error() != nil {
		return nil // never: raft answers from memory
	}
	return future.Configuration().Servers
}

// HasServer reports whether raft counts on a coordinator.
func (n *Node) HasServer(id string) bool {
	return slices.ContainsFunc(n.servers(), func(s raft.Server) bool { return s.ID == raft.ServerID(id) })
}

// logEvents tells what became of runs to whoever reads the leader's log: losses and ends, and all else for debugging.
func (n *Node) logEvents(news []state.News) {
	for _, item := range news {
		level := slog.LevelDebug
		if item.Ended != 0 || item.Event.Kind == weirv1.EventKind_EVENT_KIND_TASK_LOST {
			level = slog.LevelInfo
		}
		n.logger.Log(context.Background(), level, "event", "run", item.Run, "step", item.Event.Step, "task", item.Event.TaskId, "message", item.Event.Message)
	}
}

// Lead calls runTerm for each term that this node leads, until ctx ends. The context of a term ends with ErrTermEnded,
// and runTerm must return before the next term starts.
func (n *Node) Lead(ctx context.Context, runTerm func(context.Context)) {
	end := func() {}
	for {
		select {
		case leads := <-n.raft.LeaderCh():
			end() // raft may have lost and won an election since it last said so
			end = func() {}
			if leads {
				end = n.startTerm(ctx, runTerm)
			}
		case <-ctx.Done():
			n.transferLeadership()
			end()
			return
		}
	}
}

// transferTimeout bounds how long a leaving leader looks for a successor.
const transferTimeout = time.Second

// transferLeadership spares the others the wait for an election.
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

// startTerm begins a term. The returned function ends it and waits for that.
func (n *Node) startTerm(ctx context.Context, runTerm func(context.Context)) (end func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		// The state must have everything that earlier leaders committed before the first response.
		for ctx.Err() == nil {
			err := n.await(ctx, func() error { return n.raft.Barrier(wait.RPCTimeout).Error() })
			if err == nil {
				break
			}
			n.logger.Info("the Raft log has not caught up yet", "error", err)
		}
		runTerm(ctx)
	})
	return func() {
		cancel(ErrTermEnded)
		running.Wait()
	}
}

// ErrTermEnded ends everything that needs leadership.
var ErrTermEnded = errors.New("this coordinator is no longer the leader")

// IsProfile reports whether name is a known profile of timeouts.
func IsProfile(name string) bool { return profiles[name] != timeouts{} }

// Raft misses a silent leader after one to three heartbeat timeouts, since it may only be slow. The connections of a process that has died are
// closed, which those of a slow one are not. A follower that sees this, and then hears nothing for the leader's lease, stands for election at
// once. It still needs the pre-votes of a majority that has lost the leader too, so one broken connection deposes no leader.

// watchDisconnects calls an early election when the leader has closed a connection and stays silent, until ctx ends.
func (n *Node) watchDisconnects(ctx context.Context) {
	lease := profiles[n.cfg.Profile].lease
	var due <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.disconnects:
			// All followers see it at once. They stand one after the other, so that the vote is not split.
			rank := slices.IndexFunc(n.servers(), func(s raft.Server) bool { return s.ID == raft.ServerID(n.cfg.Self.ID) })
			due = time.After(lease + time.Duration(rank+1)*lease/10)
		case <-due:
			if heard := n.raft.LastContact(); n.raft.State() == raft.Follower && !heard.IsZero() && time.Since(heard) >= lease {
				n.electEarly(ctx, heard)
			}
		}
	}
}

// electEarly gives raft the shortest timeouts that it allows, until there is a leader or an ordinary election would have begun. heard is the
// last contact with the old leader.
func (n *Node) electEarly(ctx context.Context, heard time.Time) {
	t := profiles[n.cfg.Profile]
	n.logger.Info("the leader closed its connection; starting an election early")
	n.setTimeouts(t.lease, t.lease) // A follower looks at its last contact as soon as the timeout is lowered.
	defer n.setTimeouts(t.heartbeat, t.election)
	ctx, cancel := context.WithTimeout(ctx, 2*t.heartbeat)
	defer cancel()
	for ctx.Err() == nil && n.raft.State() != raft.Leader && n.raft.LastContact().Equal(heard) {
		wait.Until(ctx, nil, time.Now().Add(t.lease/20))
	}
}

func (n *Node) setTimeouts(heartbeat, election time.Duration) {
	cfg := n.raft.ReloadableConfig()
	cfg.HeartbeatTimeout, cfg.ElectionTimeout = heartbeat, election
	if err := n.raft.ReloadConfig(cfg); err != nil {
		n.logger.Warn("cannot change Raft timeouts", "error", err)
	}
}
