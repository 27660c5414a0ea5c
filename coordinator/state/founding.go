package state

import weirv1 "github.com/weir-ml/weir/api/weir/v1"

// formatOfFounding is the first format in which the state records which release founded the cluster.
const formatOfFounding Rule = 6

// FoundedFormat returns the newest format of the release that founded the cluster, or 0 if that was before format 6.
func (m *Machine) FoundedFormat() uint32 { return m.state.FoundedFormat }

// FoundedWith reports whether the cluster was founded by a release that has the rule. Use it to choose a default that
// is strict in new clusters and keeps the old behavior in upgraded ones. It is true from the first entry on, before the
// rule is in force, so a state transition must check Has too.
func (m *Machine) FoundedWith(rule Rule) bool { return m.state.FoundedFormat >= uint32(rule) }

// recordFounding stores the founded format. The founding entry needs no rule, because older releases never set the field.
// An older coordinator that applied that entry has dropped the field, so each entry that raises the format (it lists no
// coordinators) repeats the leader's value.
func (c change) recordFounding(entry *weirv1.Coordinators) {
	raisesFormat := len(entry.GetCoordinators()) == 0 && c.Has(formatOfFounding)
	if entry.GetFoundedFormat() == 0 && !raisesFormat {
		return
	}
	c.state.FoundedFormat = entry.GetFoundedFormat()
	c.restrictNewCluster()
}
