package consensus

import (
	"context"
	"crypto/tls"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
)

// A restored cluster has the certificates and member ids of its original. Join requests and Raft connections therefore
// carry the timeline, and are refused if it differs (LA10). An empty timeline, as from a new member, matches any.

const (
	// timelineProtocol starts a pseudo-protocol in ALPN by which a dialer announces its timeline.
	timelineProtocol = "weir-timeline="
	// ownLeaderTimeout is how long a starting member looks for its own leader after it has met a later timeline. It is
	// shorter than the default election timeout, so that replaced members exit before they elect each other.
	ownLeaderTimeout = 500 * time.Millisecond
)

// timelineKey is the stable store key of the timeline. Without a snapshot, a restarted member has no state until it has a leader.
var timelineKey = []byte("WeirTimeline")

// Timeline returns the timeline of this member, or "" if it is not known yet.
func (n *Node) Timeline() (timeline string) {
	n.store.View(func(m *state.Machine) { timeline = m.LogArchive().GetTimeline() })
	if timeline == "" {
		return n.savedTimeline
	}
	return timeline
}

func loadTimeline(stable raft.StableStore) string {
	value, _ := stable.Get(timelineKey) // A missing key is an error too.
	return string(value)
}

// saveTimeline waits until the state has a timeline, and stores it for the next start.
func (n *Node) saveTimeline(ctx context.Context) {
	for ctx.Err() == nil {
		var timeline string
		changed := n.store.Watch(fsm.TopicAll, func(m *state.Machine) { timeline = m.LogArchive().GetTimeline() })
		if timeline == "" {
			wait.Until(ctx, changed, time.Time{})
			continue
		}
		if timeline == n.savedTimeline {
			return
		}
		if err := n.stable.Set(timelineKey, []byte(timeline)); err != nil {
			n.logger.Warn("cannot record the timeline; trying again after the next start", "error", err)
		}
		return
	}
}

// IsOtherTimeline reports whether a caller's timeline is known to differ from this member's.
func (n *Node) IsOtherTimeline(timeline string) bool {
	own := n.Timeline()
	return timeline != "" && own != "" && timeline != own
}

// raftProtocols returns the ALPN protocols of an outgoing Raft connection.
func (n *Node) raftProtocols() []string {
	return []string{raftProtocol, timelineProtocol + n.Timeline()}
}

// raftCertificate returns the certificate for an incoming Raft connection, and fails the handshake of another timeline.
func (n *Node) raftCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	for _, protocol := range hello.SupportedProtos {
		if timeline, ok := strings.CutPrefix(protocol, timelineProtocol); ok && n.IsOtherTimeline(timeline) {
			err := fmt.Errorf("the peer belongs to timeline %q", timeline)
			n.logger.Debug("connection to the Raft port rejected", "from", hello.Conn.RemoteAddr().String(), "error", err)
			return nil, err
		}
	}
	return n.certs.GetCertificate(hello)
}

// CheckJoinTimeline returns an error if a join request to this leader comes from another timeline. Only a member of an
// earlier timeline is rejected for good. Any other must keep looking for its own leader.
func (n *Node) CheckJoinTimeline(request *weirv1.JoinClusterRequest) error {
	own := n.Timeline()
	isOther := n.IsOtherTimeline(request.Timeline)
	// A member that has not learned its timeline sends none, but a restore has raised its indexes.
	isAhead := request.Timeline == "" && request.AppliedIndex > n.raft.LastIndex()
	switch {
	case isOther && control.Incarnation(request.Timeline) < control.Incarnation(own):
		return control.OtherTimelineError(codes.FailedPrecondition, own)
	case isOther || isAhead:
		return control.OtherTimelineError(codes.Unavailable, own)
	}
	return nil
}

// joinOwnTimeline sends a join request. A rejection by a later timeline is final only for a member that has found no sign of
// its own timeline since it started. Such a member was started with its directory from before a restore.
func (n *Node) joinOwnTimeline(ctx context.Context, client *control.Client, request *weirv1.JoinClusterRequest) (*weirv1.JoinClusterResponse, error) {
	request.Timeline = n.Timeline()
	if n.hasSeenLeader() {
		client.Follow(request.Timeline)
	}
	response, err := client.Control().JoinCluster(ctx, request)
	later, isOther := control.OtherTimeline(err)
	if !isOther {
		return response, err
	}
	ctx, cancel := context.WithTimeout(ctx, ownLeaderTimeout)
	defer cancel()
	client.Follow(request.Timeline)
	response, err = client.Control().JoinCluster(ctx, request)
	switch {
	case err == nil:
		return response, nil
	case n.hasSeenLeader():
		return nil, control.OtherTimelineError(codes.Unavailable, later)
	}
	return nil, status.Errorf(codes.FailedPrecondition,
		"a restore has replaced timeline %s with %s; join the restored cluster with an empty data directory", request.Timeline, later)
}

// hasSeenLeader reports whether this member has followed, elected or been a leader since it started.
func (n *Node) hasSeenLeader() bool {
	return n.opened.Load() && (n.Leader() != "" || !n.raft.LastContact().IsZero())
}

// isSoleMember reports whether Raft's configuration has only this member, as after a restore. Such a member elects itself.
// It must send no join request, because the addresses that it knows may be those of its running original.
func (n *Node) isSoleMember() bool {
	return len(n.servers()) == 1 && n.HasServer(n.cfg.Self.ID)
}
