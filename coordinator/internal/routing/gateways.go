package routing

import (
	"github.com/weir-ml/weir/internal/health"
	"github.com/weir-ml/weir/state"
)

// Gateways returns the health of the connected nodes' gateways. A gateway counts as available if its agent has not
// reported to this leader yet. The caller must not be inside a view of the state.
func (s *Manager) Gateways() (gateways health.Gateways) {
	missing, outdated := s.gateways.Missing(), s.gateways.Outdated()
	s.term.View(func(m *state.Machine) {
		gateways.AreNeeded = len(m.VisibleDeployments()) > 0
		for node, address := range m.Gateways() {
			gateway := health.Gateway{Node: node, Address: address, IsOutdated: outdated[node]}
			if missing[node] {
				gateways.Missing = append(gateways.Missing, gateway)
			} else {
				gateways.Available = append(gateways.Available, gateway)
			}
		}
	})
	return gateways
}
