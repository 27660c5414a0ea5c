package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"google.golang.org/protobuf/proto"
)

// Machine roles, as they appear in certificates.
const (
	RoleNode        = "node"
	RoleCoordinator = "coordinator"
)

// JoinToken returns the join token with the given id, or nil if it does not exist or has expired.
func (m *Machine) JoinToken(id string, now time.Time) *weirv1.JoinToken {
	for _, token := range m.state.GetAccess().GetJoinTokens() {
		if token.Id == id && now.Before(token.GetExpiresAt().AsTime()) {
			return proto.CloneOf(token)
		}
	}
	return nil
}

// Member returns a machine that joined with a token, or nil. A certificate is valid only if it has the member's key.
func (m *Machine) Member(role, name string) *weirv1.JoinedMachine {
	if i, found := findMember(m.state.GetAccess().GetMembers(), role, name); found {
		return proto.CloneOf(m.state.Access.Members[i])
	}
	return nil
}

// JoinedWith returns the last listed machine that joined with the given token, or nil.
func (m *Machine) JoinedWith(token string) *weirv1.JoinedMachine {
	for _, member := range slices.Backward(m.state.GetAccess().GetMembers()) {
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

// addJoinToken adds a join token and removes the expired ones.
func (c change) addJoinToken(token *weirv1.JoinToken) error {
	if token.GetId() == "" || len(token.Hash) == 0 || token.Role != RoleNode && token.Role != RoleCoordinator {
		return fmt.Errorf("%w: a join token needs an id, a secret and the role 'node' or 'coordinator'", ErrInvalid)
	}
	access := c.access()
	access.JoinTokens = slices.DeleteFunc(access.JoinTokens, func(old *weirv1.JoinToken) bool {
		return old.Id == token.Id || !c.now.Before(old.GetExpiresAt().AsTime())
	})
	token.CreatedAt = c.timestamp()
	access.JoinTokens = append(access.JoinTokens, token)
	return nil
}

// joinMachine admits a machine that presents a join token. It replaces any member with the same role and name.
func (c change) joinMachine(machine *weirv1.JoinedMachine) error {
	access := c.access()
	i := slices.IndexFunc(access.JoinTokens, func(t *weirv1.JoinToken) bool {
		return t.Id == machine.GetToken() && t.Role == machine.GetRole() && c.now.Before(t.GetExpiresAt().AsTime())
	})
	if i < 0 {
		return fmt.Errorf("%w: join token %s has expired; create a new one", ErrStale, machine.GetToken())
	}
	token := access.JoinTokens[i]
	switch {
	case machine.Key == "":
		return fmt.Errorf("%w: a joining machine needs a key", ErrInvalid)
	case token.SpentBy == machine.Key: // The machine is retrying after a lost response.
		return nil
	case token.SpentBy != "":
		return fmt.Errorf("%w: join token %s is single-use and was already used; create a new one", ErrStale, token.Id)
	}
	if machine.Role == RoleCoordinator {
		machine.Name = c.nameCoordinator()
	}
	if machine.Name == "" {
		return fmt.Errorf("%w: a joining node needs a name", ErrInvalid)
	}
	if token.Uses == 1 {
		token.SpentBy = machine.Key
	} else if token.Uses > 1 {
		token.Uses--
	}
	machine.JoinedAt = c.timestamp()
	slot, found := findMember(access.Members, machine.Role, machine.Name)
	if found {
		access.Members[slot] = machine
	} else {
		access.Members = slices.Insert(access.Members, slot, machine)
	}
	return nil
}

// nameCoordinator returns a name that no coordinator has ever had. If a name were reused, its previous holder could
// return and be mistaken for the new coordinator.
func (c change) nameCoordinator() string {
	access := c.access()
	for {
		access.CoordinatorsNamed++
		name := fmt.Sprintf("c%d", access.CoordinatorsNamed)
		if _, taken := findCoordinator(c.state.Coordinators, name); !taken {
			return name
		}
	}
}

// removeMember removes a member, which revokes its certificate, and reports whether it existed.
func (c change) removeMember(role, name string) bool {
	if role == RoleNode {
		c.barFromRejoining(name)
	}
	i, found := findMember(c.state.GetAccess().GetMembers(), role, name)
	if found {
		c.state.Access.Members = slices.Delete(c.state.Access.Members, i, i+1)
	}
	return found
}
