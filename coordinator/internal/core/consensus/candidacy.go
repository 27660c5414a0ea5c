package consensus

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-ml/weir/internal/wait/timescale"
)

// A full disk still stores terms and votes, because they overwrite allocated space. Its coordinator could therefore win
// every election, fail its first append, and step down. So a coordinator that cannot append requests no votes, but still
// grants them (K9).
//
// This costs no availability, even if it has the longest log and denies every vote. A commit needs a majority that can
// append, and such a majority elects one of its own members. A single coordinator sends no requests, so it keeps trying.

// abstainedTimeouts is the number of heartbeat timeouts for which a node requests no votes after a failed append, even if
// the disk has space: the append may have failed for another reason. Followers start an election within three timeouts.
const abstainedTimeouts = 5

// checkCandidacy returns an error if the node must not become the leader. It may write to the disk.
func (n *Node) checkCandidacy() error {
	failedAt, err := n.disk.appendFailure()
	if err == nil {
		return nil
	}
	timeout := timescale.Of(profiles[n.cfg.Profile].heartbeat) + n.Slack()
	if time.Since(failedAt) >= abstainedTimeouts*timeout && n.disk.checkSpace() == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrLogNotWritten, err)
}

// guardedTransport withholds the requests that its node must not make. Raft counts an error as the denial of a vote.
type guardedTransport struct {
	*serialTransport
	node *Node
}

// RequestPreVote implements raft.WithPreVote.
func (t guardedTransport) RequestPreVote(
	id raft.ServerID, target raft.ServerAddress, request *raft.RequestPreVoteRequest, response *raft.RequestPreVoteResponse,
) error {
	if err := t.node.checkCandidacy(); err != nil {
		return err
	}
	return t.serialTransport.RequestPreVote(id, target, request, response)
}

// RequestVote implements raft.Transport. It needs its own check, because a leadership transfer skips the pre-vote.
func (t guardedTransport) RequestVote(
	id raft.ServerID, target raft.ServerAddress, request *raft.RequestVoteRequest, response *raft.RequestVoteResponse,
) error {
	if err := t.node.checkCandidacy(); err != nil {
		return err
	}
	return t.serialTransport.RequestVote(id, target, request, response)
}
