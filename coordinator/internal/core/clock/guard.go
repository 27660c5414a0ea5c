package clock

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-ml/weir/coordinator/internal/core/alarm"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
)

const (
	// readInterval is how often an idle leader looks for a jump.
	readInterval = time.Second
	// compareInterval is the time between comparisons of a clock that does not jump.
	compareInterval = 10 * time.Second
)

// errRejected wraps an error of Raft, so that clients retry at the next leader.
var errRejected = fmt.Errorf("the other coordinators do not confirm this clock: %w", raft.ErrLeadershipTransferInProgress)

// Config has the settings of a Guard.
type Config struct {
	// ID is the id of this coordinator.
	ID string
	// Retention is how long the cluster keeps data that has no other use.
	Retention time.Duration
	Logger    *slog.Logger
}

// Guard checks the leader's clock during one term. It is safe for concurrent use.
type Guard struct {
	cfg    Config
	term   context.Context // A comparison serves all callers, so it must not end with the caller that starts it.
	clock  *Clock
	node   *consensus.Node
	store  *fsm.Store
	blobs  blob.Store
	alarms *alarm.Set
	jumped chan struct{} // signals keepHistory

	compareMu wait.Mutex // held during a comparison and the transfer that follows it; guards poller
	poller    poller

	mu       sync.Mutex // guards the fields below
	accepted *reading   // nil until a comparison has accepted the clock, and after one has rejected it
	peers    comparison
	history  *history // nil until it is loaded
}

// NewGuard returns the guard for a term that ends with ctx. The caller must call Close after that.
func NewGuard(ctx context.Context, cfg Config, clock *Clock, node *consensus.Node, store *fsm.Store, blobs blob.Store, alarms *alarm.Set) *Guard {
	g := &Guard{
		cfg: cfg, term: ctx, clock: clock, node: node, store: store, blobs: blobs, alarms: alarms,
		jumped: make(chan struct{}, 1), compareMu: make(wait.Mutex, 1), poller: poller{self: cfg.ID, clock: clock, node: node},
	}
	if blobs == nil { // in some tests
		g.history = new(history)
	}
	return g
}

// Close releases the connections to the other coordinators.
func (g *Guard) Close() {
	unlock, _ := g.compareMu.Lock(context.Background()) // It fails only if its context ends.
	defer unlock()
	g.poller.close()
}

// Now returns the wall time. At the start of the term and after a jump, it first waits for a comparison with the other
// coordinators. If it returns an error, the caller must discard what it has derived from the clock.
func (g *Guard) Now(ctx context.Context) (time.Time, error) {
	if now, ok := g.tryNow(); ok {
		return now, nil
	}
	before := g.clock.read()
	unlock, err := g.compareMu.Lock(ctx)
	if err != nil {
		return time.Time{}, err
	}
	defer unlock()
	if _, ok := g.tryNow(); !ok {
		g.compare(comparison.isDecided)
	}
	now, ok := g.tryNow()
	if !ok || g.clock.read().hasJumpedSince(before) {
		return time.Time{}, errRejected
	}
	return now, nil
}

func (g *Guard) tryNow() (now time.Time, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.readAccepted()
}

// readAccepted reads the clock and adds the reading to the history, unless the clock needs a comparison. The caller holds mu.
func (g *Guard) readAccepted() (now time.Time, ok bool) {
	r := g.clock.read()
	if g.accepted == nil || r.hasJumpedSince(*g.accepted) {
		return time.Time{}, false
	}
	if g.history != nil {
		g.history.observe(r.wall, g.cfg.Retention)
	}
	return r.wall, true
}

// compare polls the other voters until isEnough holds, and then accepts the clock or transfers leadership. The caller holds
// compareMu.
func (g *Guard) compare(isEnough func(comparison) bool) {
	if g.term.Err() != nil {
		return
	}
	r := g.clock.read()
	peers := g.poller.poll(g.term, g.store.Coordinators(), isEnough)
	if g.term.Err() != nil || g.clock.read().hasJumpedSince(r) {
		return // The offsets are incomplete, or relative to different clocks.
	}
	jump := r.drift - time.Duration(g.clock.lastDrift.Swap(int64(r.drift)))
	if successors := peers.successors(jump); len(successors) > 0 {
		g.setResult(nil, peers)
		g.handOver(successors)
		return
	}
	g.setResult(&r, peers)
	if jump.Abs() >= jumpThreshold {
		g.cfg.Logger.Info("the clock has jumped, or the machine has slept", "by", jump.Round(time.Second))
		g.store.NoteClockJump()
		wait.Notify(g.jumped)
	}
}

func (g *Guard) setResult(accepted *reading, peers comparison) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.accepted, g.peers = accepted, peers
}

// handOver transfers leadership, and waits for the term to end. After a failure, the wait delays the next attempt.
func (g *Guard) handOver(successors []string) {
	g.cfg.Logger.Error("the other coordinators do not confirm this machine's clock; transferring leadership", "remedy", remedy)
	if err := g.node.HandOver(g.term, successors); err != nil && g.term.Err() == nil {
		g.cfg.Logger.Warn("leadership transfer failed", "error", err)
	}
	wait.Sleep(g.term, consensus.RPCTimeout)
}

// Run compares the clocks, stores their history and maintains the alarms until ctx is canceled.
func (g *Guard) Run(ctx context.Context) {
	wait.All(ctx, g.watchOwnClock, g.watchPeers, g.keepHistory)
}

func (g *Guard) watchOwnClock(ctx context.Context) {
	for ctx.Err() == nil {
		_, _ = g.Now(ctx) // Now itself acts on a clock that it rejects.
		g.publishAlarms()
		wait.Sleep(ctx, readInterval)
	}
}

// watchPeers finds clocks that drift apart slowly, and the wrong clocks of followers.
func (g *Guard) watchPeers(ctx context.Context) {
	for pause := readInterval; wait.Sleep(ctx, pause); pause = compareInterval {
		unlock, err := g.compareMu.Lock(ctx)
		if err != nil {
			return
		}
		g.compare(func(comparison) bool { return false })
		unlock()
	}
}

func (g *Guard) publishAlarms() {
	g.mu.Lock()
	alarms := g.peers.alarms(g.cfg.ID)
	warning := ""
	if g.history != nil {
		warning = g.history.warning()
	}
	g.mu.Unlock()
	if warning != "" {
		alarms = append(alarms, alarm.Alarm{Text: warning, IsWarning: true})
	}
	g.alarms.Replace(alarm.Clock, alarms...)
}
