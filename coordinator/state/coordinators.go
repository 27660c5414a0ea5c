package state

import (
	"cmp"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"google.golang.org/protobuf/proto"
)

// Coordinators returns the members of the control plane, sorted by id. It is empty until the first leader has recorded
// them.
func (m *Machine) Coordinators() []*weirv1.Coordinator {
	return cloneMatching(m.state.Coordinators, func(*weirv1.Coordinator) bool { return true })
}

// Coordinator returns the member with this id, or nil.
func (m *Machine) Coordinator(id string) *weirv1.Coordinator {
	if i, found := findCoordinator(m.state.Coordinators, id); found {
		return proto.CloneOf(m.state.Coordinators[i])
	}
	return nil
}

func findCoordinator(list []*weirv1.Coordinator, id string) (int, bool) {
	return slices.BinarySearchFunc(list, id, func(c *weirv1.Coordinator, id string) int { return cmp.Compare(c.Id, id) })
}

// putCoordinators atomically adds or updates members.
func (c change) putCoordinators(members []*weirv1.Coordinator) error {
	for _, member := range members {
		if member.GetId() == "" || member.Address == "" || member.RaftAddress == "" {
			return fmt.Errorf("%w: coordinator %q needs an id and two addresses", ErrInvalid, member.GetId())
		}
	}
	for _, member := range members {
		member.Leader, member.Silent = false, false // Only the leader knows these; they are not replicated.
		i, found := findCoordinator(c.state.Coordinators, member.Id)
		if found {
			c.state.Coordinators[i] = member
		} else {
			c.state.Coordinators = slices.Insert(c.state.Coordinators, i, member)
		}
	}
	return nil
}

// removeCoordinator removes a member, unless no other voter would remain.
func (c change) removeCoordinator(id string) error {
	i, found := findCoordinator(c.state.Coordinators, id)
	if !found {
		return fmt.Errorf("%w: coordinator %q", ErrNotFound, id)
	}
	otherVoter := func(m *weirv1.Coordinator) bool { return m.Voter && m.Id != id }
	if !slices.ContainsFunc(c.state.Coordinators, otherVoter) {
		return fmt.Errorf("%w: coordinator %s is the last one and cannot be removed", ErrInvalid, id)
	}
	c.state.Coordinators = slices.Delete(c.state.Coordinators, i, i+1)
	c.removeMember(RoleCoordinator, id)
	return nil
}
