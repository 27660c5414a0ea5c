package divergence

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/state"
)

const (
	// pollInterval is the time between requests for the peers' digests.
	pollInterval = 2 * time.Second
	// keptDigests is how many digests a replica offers to peers that lag.
	keptDigests = 4
)

// Replica is one coordinator's part of the comparison. It lives as long as the coordinator.
type Replica struct {
	self   consensus.Peer
	node   *consensus.Node
	store  *fsm.Store
	status func() *weirv1.MemberStatus
	logger *slog.Logger

	mu      sync.Mutex // guards digests
	digests []*weirv1.StateDigest
}

// NewReplica returns a replica. status returns what this coordinator reports to its peers, including Digests.
func NewReplica(self consensus.Peer, node *consensus.Node, store *fsm.Store, status func() *weirv1.MemberStatus, logger *slog.Logger) *Replica {
	return &Replica{self: self, node: node, store: store, status: status, logger: logger}
}

// Digests returns the latest digests, oldest first.
func (r *Replica) Digests() []*weirv1.StateDigest {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.digests)
}

// Run hashes and compares the state at each new HashState entry, until ctx ends.
func (r *Replica) Run(ctx context.Context) {
	client := r.newClient()
	defer client.Close()
	// A restart replays many old entries, whose digests no peer has any more.
	states := r.store.StatesToHash(r.node.Raft().LastIndex())
	var index uint64
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case frozen := <-states:
			index = frozen.Index
			r.hash(frozen)
		case <-retry:
		}
		retry = nil
		if !r.conclude(index, judge(index, r.poll(ctx, client))) {
			retry = time.After(pollInterval)
		}
	}
}

func (r *Replica) hash(frozen fsm.FrozenState) {
	hash := sha256.New()
	if _, err := frozen.WriteTo(hash); err != nil {
		r.logger.Warn("cannot hash the state", "index", frozen.Index, "error", err)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.digests = append(r.digests, &weirv1.StateDigest{Index: frozen.Index, Sha256: hash.Sum(nil)})
	r.digests = r.digests[max(len(r.digests)-keptDigests, 0):]
}

func (r *Replica) newClient() *control.Client {
	client, err := r.node.NewClient(r.self.Address)
	if err != nil {
		panic(fmt.Sprintf("coordinator: create client: %v", err)) // only without an address
	}
	return client
}

// poll returns the reports of all members, including this one.
func (r *Replica) poll(ctx context.Context, client *control.Client) []consensus.Report {
	reports := r.node.Poll(ctx, client)
	own := consensus.Report{Status: r.status()}
	r.store.View(func(m *state.Machine) { own.Member = m.Coordinator(r.self.ID) })
	return append(reports, own)
}

// conclude bars or readmits this coordinator. It returns false if more digests are needed for a decision.
func (r *Replica) conclude(index uint64, v verdict) (isFinal bool) {
	if len(v.majority) == 0 {
		return false
	}
	var err error
	switch isBarred := r.node.DivergedAt() != 0; {
	case !isBarred && slices.Contains(v.differing, r.self.ID):
		r.logger.Error("the state has diverged", "problem", Problem(r.self.ID, index))
		err = r.node.SetDivergedAt(index)
	case isBarred && slices.Contains(v.majority, r.self.ID):
		r.logger.Info("the state equals that of the majority again", "index", index)
		err = r.node.SetDivergedAt(0)
	}
	if err != nil {
		r.logger.Warn("cannot store the result of the comparison; it is repeated after a restart", "error", err)
	}
	return true
}
