package state

import (
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/rules"
	"google.golang.org/protobuf/proto"
)

// Coordinators returns the members of the control plane, sorted by id. It is empty until the first leader has recorded
// them.
func (m *Machine) Coordinators() []*weirv1.Coordinator {
	return rules.CloneMatching(m.state.Coordinators, func(*weirv1.Coordinator) bool { return true })
}

// Coordinator returns the member with this id, or nil.
func (m *Machine) Coordinator(id string) *weirv1.Coordinator {
	if i, found := access.FindCoordinator(m.state.Coordinators, id); found {
		return proto.CloneOf(m.state.Coordinators[i])
	}
	return nil
}

// putCoordinators atomically adds or updates members.
func (c change) putCoordinators(members []*weirv1.Coordinator) error {
	for _, member := range members {
		if member.GetId() == "" || member.Address == "" || member.RaftAddress == "" {
			return fmt.Errorf("%w: coordinator %q needs an id and two addresses", rules.ErrInvalid, member.GetId())
		}
	}
	for _, member := range members {
		member.Leader, member.Silent = false, false // Only the leader knows these; they are not replicated.
		i, found := access.FindCoordinator(c.state.Coordinators, member.Id)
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
	i, found := access.FindCoordinator(c.state.Coordinators, id)
	if !found {
		return fmt.Errorf("%w: coordinator %q", rules.ErrNotFound, id)
	}
	otherVoter := func(m *weirv1.Coordinator) bool { return m.Voter && m.Id != id }
	if !slices.ContainsFunc(c.state.Coordinators, otherVoter) {
		return fmt.Errorf("%w: coordinator %s is the last one and cannot be removed", rules.ErrInvalid, id)
	}
	c.state.Coordinators = slices.Delete(c.state.Coordinators, i, i+1)
	c.editAccess().RemoveMember(access.RoleCoordinator, id)
	return nil
}

// FoundedFormat returns the newest format of the release that founded the cluster, or 0 if that was before format 6.
func (m *Machine) FoundedFormat() uint32 { return m.state.FoundedFormat }

// FoundedWith reports whether the cluster was founded by a release that has the rule. Use it to choose a default that
// is strict in new clusters and keeps the old behavior in upgraded ones. It is true from the first entry on, before the
// rule is in force, so a state transition must check Has too.
func (m *Machine) FoundedWith(rule rules.Rule) bool { return m.state.FoundedFormat >= uint32(rule) }

// recordFounding stores the founded format. The founding entry needs no rule, because older releases never set the field.
// An older coordinator that applied that entry has dropped the field, so each entry that raises the format (it lists no
// coordinators) repeats the leader's value.
func (c change) recordFounding(entry *weirv1.Coordinators) {
	raisesFormat := len(entry.GetCoordinators()) == 0 && c.Has(rules.Founding)
	if entry.GetFoundedFormat() == 0 && !raisesFormat {
		return
	}
	c.state.FoundedFormat = entry.GetFoundedFormat()
	c.restrictNewCluster()
}

// setCoordinators records coordinators, and the settings with which a cluster is founded. The settings need no rule,
// because earlier releases never set them.
func (c change) setCoordinators(founding *weirv1.Coordinators) error {
	c.recordFounding(founding)
	if founding.GetTlsOnly() {
		c.editAccess().RequireTLS()
	}
	return c.putCoordinators(founding.GetCoordinators())
}
