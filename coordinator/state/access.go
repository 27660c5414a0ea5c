package state

import weirv1 "github.com/weir-ml/weir/api/weir/v1"

// executeAccess applies the entries that change access control. known is false for all other entries.
func (c change) executeAccess(entry *weirv1.Entry) (known bool, err error) {
	switch command := entry.GetCommand().(type) {
	case *weirv1.Entry_AddJoinToken:
		return true, c.addJoinToken(command.AddJoinToken)
	case *weirv1.Entry_MachineJoined:
		return true, c.joinMachine(command.MachineJoined.GetMachine())
	case *weirv1.Entry_ChangeAccess:
		return true, c.changeAccess(command.ChangeAccess)
	}
	return false, nil
}

// Access returns the access control state. The caller must not modify it.
func (m *Machine) Access() *weirv1.Access { return m.state.Access }

// access returns the access control state for modification, and sets Changes.Access for the current entry.
func (c change) access() *weirv1.Access {
	c.lookup.access = true
	if c.state.Access == nil {
		c.state.Access = new(weirv1.Access)
	}
	return c.state.Access
}
