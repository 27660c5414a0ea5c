package coordinator

import (
	"context"
	"time"

	"github.com/weir-ml/weir/coordinator/internal/adoption"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/identity"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
)

// clusterID returns the ID that the blob store must carry, or "" while the state has none. The ID never changes, so it is
// cached, which keeps calls to the store independent of the state's lock.
func (c *Coordinator) clusterID() string {
	if id := c.cachedClusterID.Load(); id != nil {
		return *id
	}
	var id string
	c.store.View(func(m *state.Machine) { id = adoption.ClusterID(m) })
	if id != "" {
		c.cachedClusterID.Store(&id)
	}
	return id
}

// adoptStore implements identity.Owner.Adopt. Only the leader marks a store, because a follower that replays its log
// passes through states that refer to nothing in the store. A follower may use an unmarked store, since the leader may
// not have marked it yet. The follower writes nothing there but the probe of 'weir doctor'. A former leader keeps
// a leader's expectations, so that the leadership is not passed back to it.
func (c *Coordinator) adoptStore(ctx context.Context, store blob.Store) (objection string, err error) {
	isLeader := c.inTerm.Load()
	expect := adoption.ExpectArchive
	if c.hasLed.Load() {
		expect = adoption.Expect
	}
	var contents adoption.Contents
	c.store.View(func(m *state.Machine) { contents = expect(m) })
	missing, err := contents.FirstMissing(ctx, store)
	switch {
	case err != nil:
		return "", err
	case missing != "":
		return "it lacks " + missing, nil
	case isLeader:
		return "", identity.Mark(ctx, store, c.clusterID())
	}
	return "", nil
}

// announceClusterID waits until a new cluster has an ID and has marked its store, and then makes agents reconnect to
// receive the ID.
func (c *Coordinator) announceClusterID(ctx context.Context, l *leaderState) {
	for ctx.Err() == nil {
		var isMarked bool
		changed := c.store.Watch(fsm.TopicAll, func(m *state.Machine) { isMarked = adoption.HasUsedStore(m) })
		if isMarked {
			l.ReconnectStreams()
			return
		}
		wait.Until(ctx, changed, time.Time{})
	}
}

// announcedClusterID returns the ID that agents must find in their stores. It is empty until the cluster has first written
// to its store, so that the agents of a new cluster do not look for the marker too early.
func (c *Coordinator) announcedClusterID() (id string) {
	c.store.View(func(m *state.Machine) {
		if c.guardedBlobs != nil && adoption.HasUsedStore(m) {
			id = adoption.ClusterID(m)
		}
	})
	return id
}
