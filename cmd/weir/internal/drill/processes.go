package drill

import (
	"slices"

	"github.com/weir-ml/weir/internal/fault"
)

// NeedsProcesses reports whether the plan asks for a fault that a hosted job cannot have, because it is one process. Any other plan
// tests the job as it would run.
func (p *Plan) NeedsProcesses() bool {
	isListed := slices.ContainsFunc(p.Faults, func(f Fault) bool { return f.Kind.NeedsProcesses(f.Role, f.Index) })
	if isListed || p.Each.AffectsLinks() {
		return true
	}
	isServerPoint := func(point fault.Point) bool {
		info, _ := fault.Find(point)
		return info.HasRole(fault.Server) && !info.HasRole(fault.Worker)
	}
	r := p.Random
	return r.Faults > 0 &&
		(slices.Contains(r.Roles, fault.Server) || slices.ContainsFunc(r.Kinds, fault.Kind.AffectsLinks) || slices.ContainsFunc(r.Points, isServerPoint))
}

// taskRoles returns the roles of the job's processes.
func (s Shape) taskRoles() []fault.Role {
	if s.Servers == 0 {
		return []fault.Role{fault.Worker}
	}
	return []fault.Role{fault.Server, fault.Worker}
}
