package state

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// A certificate is valid only while the state lists its node as a member, and a restore forgets the nodes that joined
// after the restored state. They differ from removed nodes in that their certificates were issued in the lost period.

// rejoinPeriod is how long after a restore such nodes are readmitted. The limit keeps the list of removed nodes finite.
const rejoinPeriod = 30 * 24 * time.Hour

func (m *Machine) rejoinWindow(now time.Time) *weirv1.RejoinWindow {
	if w := m.state.RejoinWindow; w != nil && now.Before(w.Until.AsTime().Add(rejoinPeriod)) {
		return w
	}
	return nil
}

// openRejoinWindow marks the time from since until now as lost. It extends a window that is still open.
func (c change) openRejoinWindow(since *timestamppb.Timestamp) {
	if w := c.rejoinWindow(c.now); w != nil {
		w.Until = c.timestamp()
	} else if since != nil {
		c.state.RejoinWindow = &weirv1.RejoinWindow{Since: since, Until: c.timestamp()}
	}
}

// MayRejoin reports whether a node that is not listed with its key is readmitted, given when its certificate was issued.
func (m *Machine) MayRejoin(name string, issuedAt, now time.Time) bool {
	w := m.rejoinWindow(now)
	// Certificate times have a resolution of one second.
	if w == nil || issuedAt.Before(w.Since.AsTime().Truncate(time.Second)) || issuedAt.After(w.Until.AsTime()) {
		return false
	}
	if removed := w.Removed[name]; removed != nil && !issuedAt.After(removed.AsTime()) {
		return false
	}
	member := m.Member(RoleNode, name)
	return member == nil || issuedAt.After(member.JoinedAt.AsTime()) // The machine that took the name last keeps it.
}

// rejoinNode readmits a node that a restore has dropped from the members. It is idempotent.
func (c change) rejoinNode(node *weirv1.JoinedMachine) error {
	if node.GetRole() != RoleNode || node.Name == "" || node.Key == "" {
		return fmt.Errorf("%w: a node that rejoins needs a name and a key", ErrInvalid)
	}
	if c.Member(RoleNode, node.Name).GetKey() == node.Key {
		return nil
	}
	if !c.MayRejoin(node.Name, node.JoinedAt.AsTime(), c.now) {
		return fmt.Errorf("%w: node %s cannot rejoin, because it did not join between the restore point and the restore", ErrStale, node.Name)
	}
	access := c.access()
	if i, found := findMember(access.Members, RoleNode, node.Name); found {
		access.Members[i] = node
	} else {
		access.Members = slices.Insert(access.Members, i, node)
	}
	return nil
}

// barFromRejoining invalidates a node's existing certificates, even if it has not rejoined yet.
func (c change) barFromRejoining(name string) {
	w := c.rejoinWindow(c.now)
	if w == nil {
		return
	}
	if w.Removed == nil {
		w.Removed = make(map[string]*timestamppb.Timestamp)
	}
	if !c.now.Before(w.Removed[name].AsTime()) {
		w.Removed[name] = c.timestamp()
	}
}
