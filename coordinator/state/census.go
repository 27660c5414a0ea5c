package state

import weirv1 "github.com/weir-ml/weir/api/weir/v1"

// Census holds counts of a cluster's runs, steps and nodes.
type Census struct {
	// Runs and Steps count the unfinished runs and their steps by state.
	Runs  map[weirv1.RunState]int
	Steps map[weirv1.StepState]int
	// Connected and Lost count nodes.
	Connected, Lost int
	// Unhealthy lists the connected nodes with a fault. Only Name, Fault and Quarantined are set.
	Unhealthy []*weirv1.Node
}

// Census returns the counts for the current state.
func (m *Machine) Census() Census {
	census := Census{Runs: make(map[weirv1.RunState]int), Steps: make(map[weirv1.StepState]int)}
	for _, o := range m.currentIndex().unfinished {
		if !o.visibleTo(m) {
			continue
		}
		census.Runs[o.run.State]++
		for _, step := range o.run.Steps {
			census.Steps[step.State]++
		}
	}
	isQuarantined := m.quarantineChecker()
	for _, node := range m.state.Nodes {
		if node.Connected && node.Fault != nil { // Faults are immutable, so they can be shared.
			census.Unhealthy = append(census.Unhealthy, &weirv1.Node{Name: node.Name, Fault: node.Fault, Quarantined: isQuarantined(node)})
		}
		if node.Connected {
			census.Connected++
		} else {
			census.Lost++
		}
	}
	return census
}
