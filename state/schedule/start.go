package schedule

import (
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// checkBindings returns the amount that a gang holds with these bindings, and whether its limits and quota allow that.
// Exclusive nodes may be larger than the ones that were checked before. A violation is recorded in w.
func (p *pass) checkBindings(e *entry, w *Waiting, bindings []binding) (needs amount, allowed bool) {
	if !e.WholeNodes {
		return e.needs, true
	}
	needs = totalOf(bindings)
	needs[steps] = e.needs[steps]
	w.violation = p.checkLimits(e, needs)
	return needs, w.violation.cause == 0
}

func totalOf(bindings []binding) (sum amount) {
	for _, b := range bindings {
		sum.add(amountOf(b.total), 1)
	}
	return sum
}

// start adds the gang's placements to the plan. It returns false if they would violate a limit or quota.
func (p *pass) start(e *entry, w *Waiting, bindings []binding, backfilled bool) bool {
	needs, allowed := p.checkBindings(e, w, bindings)
	if !allowed {
		return false
	}
	p.charge(e, w.Tier, needs)
	p.addStarted(e, bindings)
	tasks := largestFirst(e.Tasks)
	for _, b := range bindings {
		rest := b.total.plusTimes(tasks[0].Resources, -b.count)
		for i, task := range tasks[:b.count] {
			placement := &weirv1.Placement{TaskId: task.TaskID, Node: p.nodes[b.node].Name, Overdue: w.Tier == Overdue, Guaranteed: w.Tier == Guaranteed}
			if backfilled && e.Kind == Start && p.reservations[b.node] != nil {
				placement.BackfilledFor = []string{p.reservations[b.node].For.Mark()}
			}
			if i == 0 && rest != (Resources{}) {
				placement.Rest = rest.Proto()
			}
			p.plan.Placements = append(p.plan.Placements, placement)
			if p.hasPeers(e) && (isSpreadRole(task.Role) || e.Share > 0) { // More gangs of its spread group may follow.
				p.peersOf(e)[Location{task.Role, placement.Node}]++
			}
		}
		tasks = tasks[b.count:]
	}
	p.plan.Started = append(p.plan.Started, e.Gang)
	if len(e.Optional) > 0 {
		p.elastic = append(p.elastic, e)
	}
	return true
}

// addStarted records a started gang as an allocation for the rest of the pass, so that reservations account for its
// end.
func (p *pass) addStarted(e *entry, bindings []binding) {
	al := &Allocation{Key: e.Key, Name: e.Name, Team: e.Team, Started: p.now}
	if e.TimeLimit > 0 {
		al.Ends = p.now.Add(e.TimeLimit)
	}
	if e.isServing() {
		al.Preemptibility = Permanent
	}
	p.occupy(al, bindings, borrowTime(e))
}

// blockUnresponsive assigns the free resources of unresponsive nodes to a placeholder allocation without a time limit.
func (p *pass) blockUnresponsive() {
	var bindings []binding
	for _, name := range p.unresponsive {
		if n, known := p.index[name]; known {
			bindings = append(bindings, binding{node: n, total: p.free[n].atMost(p.free[n])})
		}
	}
	if len(bindings) > 0 {
		p.occupy(&Allocation{Name: "an unresponsive node", Started: p.now}, bindings, unlimitedBorrow)
	}
}

// occupy adds an allocation to the pass's snapshot of the cluster.
func (p *pass) occupy(spec *Allocation, bindings []binding, borrowFor time.Duration) {
	p.serial++
	al := &alloc{Allocation: spec, serial: p.serial}
	for _, b := range bindings {
		p.allocate(b, borrowFor)
		al.nodes, al.Held = append(al.nodes, b.node), append(al.Held, NodeUsage{p.nodes[b.node].Name, b.total})
		p.allocsByNode[b.node] = append(slices.Clip(p.allocsByNode[b.node]), nodeAlloc{al, b.total})
	}
	if al.Preemptibility != Permanent {
		p.added = append(p.added, sortKeyOf(al))
	}
}

// peersOf returns the process counts of a gang's spread group. Changes to the map last for the rest of the pass.
func (p *pass) peersOf(e *entry) map[Location]int {
	peers := p.peers[e.spreadGroup()]
	if peers == nil {
		peers = make(map[Location]int)
		for _, node := range e.Homes {
			peers[Location{weirv1.Role_ROLE_WORKER, node}] = 0
		}
		for _, b := range e.Peers {
			peers[b]++
		}
		p.peers[e.spreadGroup()] = peers
	}
	return peers
}

// hasPeers reports whether a gang adds to a deployment or a running step.
func (p *pass) hasPeers(e *entry) bool { return e.queue == &p.urgent || e.Share > 0 }

func (p *pass) preferenceOf(e *entry) preference {
	if !p.hasPeers(e) {
		return preference{near: e.Near, avoid: e.Avoid}
	}
	return preference{near: e.Near, avoid: e.Avoid, peers: p.peersOf(e), share: int64(e.Share)}
}
