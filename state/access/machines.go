package access

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Machine roles, as they appear in certificates.
const (
	RoleNode        = "node"
	RoleCoordinator = "coordinator"
)

// FindCoordinator searches a list that is sorted by id, like slices.BinarySearch.
func FindCoordinator(list []*weirv1.Coordinator, id string) (int, bool) {
	return slices.BinarySearchFunc(list, id, func(c *weirv1.Coordinator, id string) int { return cmp.Compare(c.Id, id) })
}

// JoinToken returns the join token with the given id, or nil if it does not exist or has expired.
func (dir Directory) JoinToken(id string, now time.Time) *weirv1.JoinToken {
	for _, token := range dir.state.GetAccess().GetJoinTokens() {
		if token.Id == id && now.Before(token.GetExpiresAt().AsTime()) {
			return proto.CloneOf(token)
		}
	}
	return nil
}

// JoinTokens returns the tokens with which a machine can still join, without their hashes, the newest first. With a user, it
// returns only those that the user has created.
func (dir Directory) JoinTokens(user string, now time.Time) (tokens []*weirv1.JoinToken) {
	for _, token := range slices.Backward(dir.state.GetAccess().GetJoinTokens()) {
		if now.Before(token.GetExpiresAt().AsTime()) && token.SpentBy == "" && (user == "" || token.CreatedBy == user) {
			listed := proto.CloneOf(token)
			listed.Hash = nil
			tokens = append(tokens, listed)
		}
	}
	return tokens
}

// Member returns a machine that joined with a token, or nil. A certificate is valid only if it has the member's key.
func (dir Directory) Member(role, name string) *weirv1.JoinedMachine {
	if i, found := findMember(dir.state.GetAccess().GetMembers(), role, name); found {
		return proto.CloneOf(dir.state.Access.Members[i])
	}
	return nil
}

// JoinedWith returns the last listed machine that joined with the given token, or nil.
func (dir Directory) JoinedWith(token string) *weirv1.JoinedMachine {
	for _, member := range slices.Backward(dir.state.GetAccess().GetMembers()) {
		if member.Token == token {
			return proto.CloneOf(member)
		}
	}
	return nil
}

func findMember(list []*weirv1.JoinedMachine, role, name string) (int, bool) {
	target := &weirv1.JoinedMachine{Role: role, Name: name}
	return slices.BinarySearchFunc(list, target, func(a, b *weirv1.JoinedMachine) int {
		return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Name, b.Name))
	})
}

// AddJoinToken adds a join token and removes those that expired before purgeTime.
func (c Change) AddJoinToken(token *weirv1.JoinToken) error {
	if token.GetId() == "" || len(token.Hash) == 0 || (token.Role != RoleNode && token.Role != RoleCoordinator) {
		return fmt.Errorf("%w: a join token needs an id, a secret and the role 'node' or 'coordinator'", rules.ErrInvalid)
	}
	access := c.edit()
	cutoff := purgeTime(c, access.JoinTokens)
	access.JoinTokens = slices.DeleteFunc(access.JoinTokens, func(old *weirv1.JoinToken) bool {
		return old.Id == token.Id || !cutoff.Before(old.GetExpiresAt().AsTime())
	})
	token.CreatedAt = c.Timestamp()
	access.JoinTokens = append(access.JoinTokens, token)
	return nil
}

// JoinMachine admits a machine that presents a join token. It replaces any member with the same role and name.
func (c Change) JoinMachine(machine *weirv1.JoinedMachine) error {
	access := c.edit()
	i := slices.IndexFunc(access.JoinTokens, func(t *weirv1.JoinToken) bool {
		return t.Id == machine.GetToken() && t.Role == machine.GetRole() && c.Now.Before(t.GetExpiresAt().AsTime())
	})
	if i < 0 {
		return fmt.Errorf("%w: join token %s has expired; create a new one", rules.ErrStale, machine.GetToken())
	}
	token := access.JoinTokens[i]
	switch {
	case machine.Key == "":
		return fmt.Errorf("%w: a joining machine needs a key", rules.ErrInvalid)
	case token.SpentBy == machine.Key: // The machine is retrying after a lost response.
		return nil
	case token.SpentBy != "":
		return fmt.Errorf("%w: join token %s is single-use and was already used; create a new one", rules.ErrStale, token.Id)
	}
	if machine.Role == RoleCoordinator {
		machine.Name = c.nameCoordinator()
	}
	if machine.Name == "" {
		return fmt.Errorf("%w: a joining node needs a name", rules.ErrInvalid)
	}
	if token.Uses == 1 {
		token.SpentBy = machine.Key
	} else if token.Uses > 1 {
		token.Uses--
	}
	machine.JoinedAt = c.Timestamp()
	c.putMember(machine)
	return nil
}

// putMember adds a member, or replaces the one with the same role and name.
func (c Change) putMember(machine *weirv1.JoinedMachine) {
	access := c.edit()
	if i, found := findMember(access.Members, machine.Role, machine.Name); found {
		access.Members[i] = machine
	} else {
		access.Members = slices.Insert(access.Members, i, machine)
	}
}

// nameCoordinator returns a name that no coordinator has ever had. If a name were reused, its previous holder could
// return and be mistaken for the new coordinator.
func (c Change) nameCoordinator() string {
	access := c.edit()
	for {
		access.CoordinatorsNamed++
		name := fmt.Sprintf("c%d", access.CoordinatorsNamed)
		if _, taken := FindCoordinator(c.state.Coordinators, name); !taken {
			return name
		}
	}
}

// RemoveMember removes a member, which revokes its certificate, and reports whether it existed.
func (c Change) RemoveMember(role, name string) bool {
	if role == RoleNode {
		c.barFromRejoining(name)
	}
	i, found := findMember(c.state.GetAccess().GetMembers(), role, name)
	if found {
		c.state.Access.Members = slices.Delete(c.state.Access.Members, i, i+1)
	}
	return found
}

// A certificate is valid only while the state lists its node as a member, and a restore drops the nodes that joined after
// the restored state was saved. Dropped nodes can be distinguished from removed nodes because their certificates were
// issued in the lost period.

// rejoinPeriod is how long after a restore the nodes that it dropped can be readmitted. The limit keeps the list of
// removed nodes finite.
const rejoinPeriod = 30 * 24 * time.Hour

func (dir Directory) rejoinWindow(now time.Time) *weirv1.RejoinWindow {
	if w := dir.state.RejoinWindow; w != nil && now.Before(w.Until.AsTime().Add(rejoinPeriod)) {
		return w
	}
	return nil
}

// OpenRejoinWindow marks the period [since, now] as lost in a restore. If a window is still open, it extends that window.
func (c Change) OpenRejoinWindow(since *timestamppb.Timestamp) {
	if w := c.rejoinWindow(c.Now); w != nil {
		w.Until = c.Timestamp()
	} else if since != nil {
		c.state.RejoinWindow = &weirv1.RejoinWindow{Since: since, Until: c.Timestamp()}
	}
}

// MayRejoin reports whether a node that is not listed with its key is readmitted, given when its certificate was issued.
func (dir Directory) MayRejoin(name string, issuedAt, now time.Time) bool {
	w := dir.rejoinWindow(now)
	// Certificate times have a resolution of one second.
	if w == nil || issuedAt.Before(w.Since.AsTime().Truncate(time.Second)) || issuedAt.After(w.Until.AsTime()) {
		return false
	}
	if removed := w.Removed[name]; removed != nil && !issuedAt.After(removed.AsTime()) {
		return false
	}
	member := dir.Member(RoleNode, name)
	return member == nil || issuedAt.After(member.JoinedAt.AsTime()) // The machine that took the name last keeps it.
}

// RejoinNode readmits a node that a restore has dropped from the members. It is idempotent.
func (c Change) RejoinNode(node *weirv1.JoinedMachine) error {
	if node.GetRole() != RoleNode || node.Name == "" || node.Key == "" {
		return fmt.Errorf("%w: a node that rejoins needs a name and a key", rules.ErrInvalid)
	}
	if c.Member(RoleNode, node.Name).GetKey() == node.Key {
		return nil
	}
	if !c.MayRejoin(node.Name, node.JoinedAt.AsTime(), c.Now) {
		return fmt.Errorf("%w: node %s cannot rejoin, because it did not join between the restore point and the restore", rules.ErrStale, node.Name)
	}
	c.putMember(node)
	return nil
}

// barFromRejoining invalidates a node's existing certificates, even if it has not rejoined yet.
func (c Change) barFromRejoining(name string) {
	w := c.rejoinWindow(c.Now)
	if w == nil {
		return
	}
	if w.Removed == nil {
		w.Removed = make(map[string]*timestamppb.Timestamp)
	}
	if !c.Now.Before(w.Removed[name].AsTime()) {
		w.Removed[name] = c.Timestamp()
	}
}
