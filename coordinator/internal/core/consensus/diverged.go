package consensus

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"
)

// divergedKey is the stable store key of DivergedAt, so that a restart does not let a diverged coordinator serve.
var divergedKey = []byte("WeirDivergedAt")

// errDiverged keeps a diverged node from writing the log archive, and from sending snapshots.
var errDiverged = errors.New("the state of this coordinator differs from that of the majority")

// DivergedAt returns the index at which this node's state differed from the majority's, or 0. Such a node still votes and
// replicates, because the quorum may depend on it, but it must not serve (K11).
func (n *Node) DivergedAt() uint64 { return n.divergedAt.Load() }

// SetDivergedAt changes DivergedAt. After an error, the change lasts only until a restart.
func (n *Node) SetDivergedAt(index uint64) error {
	n.divergedAt.Store(index)
	return n.disk.StableStore.SetUint64(divergedKey, index)
}

func (s *Storage) divergedAt() uint64 {
	index, _ := s.Stable.GetUint64(divergedKey) // A missing key is an error too.
	return index
}

// InstallSnapshot implements raft.Transport. The log of a diverged leader is sound, but its snapshot would give a lagging
// follower the wrong state, and with it the majority.
func (t guardedTransport) InstallSnapshot(
	id raft.ServerID, target raft.ServerAddress, request *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse, data io.Reader,
) error {
	if t.node.DivergedAt() != 0 {
		return errDiverged
	}
	return t.serialTransport.InstallSnapshot(id, target, request, response, data)
}
