package schedule

import (
	"slices"
	"sort"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// An elastic command competes for its minimum like any other gang. Beyond that, it gets only what the whole queue has
// left over, at the end of a pass (PR9).

// growDelay is how long capacity must stay free before a command restarts to take it.
const growDelay = 30 * time.Second

// resizeCommands gives the capacity that is left to elastic commands, unless the pass ended early.
func (p *pass) resizeCommands() {
	if p.stopped {
		return
	}
	for _, e := range p.elastic {
		p.enlarge(e)
	}
	for _, e := range p.growing {
		p.considerGrowth(e)
	}
}

// hold charges capacity beyond a command's minimum for the rest of the pass.
func (p *pass) hold(e *entry, bindings []binding) {
	p.charge(e, Ordinary, e.needs)
	p.occupy(&Allocation{Key: e.Key, Name: e.Name, Team: e.Team, Started: p.now}, bindings, unlimitedBorrow)
}

// enlarge adds optional tasks to a gang that has started in this pass, as many as capacity and limits allow.
func (p *pass) enlarge(e *entry) {
	extra := func(n int) (*entry, []binding) {
		gang := *e.Gang
		gang.Kind, gang.Tasks = Spare, e.Optional[:n]
		more := &entry{Gang: &gang, member: e.member, queue: e.queue, shape: newShape(&gang, e.shape.class), needs: amountOf(gang.Needs())}
		more.shape.refusedFrom = -1
		if p.checkLimits(more, more.needs).cause != 0 {
			return more, nil
		}
		return more, p.findFree(more, unlimitedBorrow)
	}
	n := sort.Search(len(e.Optional), func(i int) bool {
		_, bindings := extra(i + 1)
		return bindings == nil
	})
	if n == 0 {
		return
	}
	more, bindings := extra(n)
	p.hold(more, bindings)
	tasks := more.Tasks
	for _, b := range bindings {
		for _, task := range tasks[:b.count] {
			p.plan.Placements = append(p.plan.Placements, &weirv1.Placement{TaskId: task.TaskID, Node: p.nodes[b.node].Name})
		}
		tasks = tasks[b.count:]
	}
	p.groupRanks(e)
}

// groupRanks renumbers the placements of an enlarged gang so that the ranks on each node are consecutive, as frameworks
// assume, and moves them to the end of the plan together with the gang.
func (p *pass) groupRanks(e *entry) {
	tasks := slices.Concat(e.Tasks, e.Optional)
	isMember := make(map[string]bool, len(tasks))
	for _, task := range tasks {
		isMember[task.TaskID] = true
	}
	var own []*weirv1.Placement
	firstOnNode := make(map[string]int)
	p.plan.Placements = slices.DeleteFunc(p.plan.Placements, func(placement *weirv1.Placement) bool {
		if !isMember[placement.TaskId] {
			return false
		}
		if _, known := firstOnNode[placement.Node]; !known {
			firstOnNode[placement.Node] = len(own)
		}
		own = append(own, placement)
		return true
	})
	slices.SortStableFunc(own, func(a, b *weirv1.Placement) int { return firstOnNode[a.Node] - firstOnNode[b.Node] })
	for i, placement := range own {
		placement.TaskId = tasks[i].TaskID
	}
	p.plan.Placements = append(p.plan.Placements, own...)
	p.plan.Started = append(slices.DeleteFunc(p.plan.Started, func(g *Gang) bool { return g == e.Gang }), e.Gang)
}

// considerGrowth handles the gang with which a running command requests one more process. Once that gang has fit for
// growDelay, the command restarts at its next checkpoint. The command does not restart while other work waits for its
// nodes, because that work could take them during the restart.
func (p *pass) considerGrowth(e *entry) {
	al := p.running[e.Work()]
	isReserved := func(n int32) bool { return n >= 0 && p.reservations != nil && p.reservations[n] != nil }
	var bindings []binding
	if al != nil && e.shape.class.head == nil && !slices.ContainsFunc(al.nodes, isReserved) && p.checkLimits(e, e.needs).cause == 0 {
		bindings = p.findFree(e, unlimitedBorrow)
	}
	if bindings == nil {
		e.fitsSince = time.Time{}
		return
	}
	if e.fitsSince.IsZero() {
		e.fitsSince = p.now
	}
	p.hold(e, bindings) // Other commands must not count on the same capacity.
	if e.Saved.Sub(e.fitsSince) >= growDelay {
		p.preempt(al, e, WhyGrows)
	}
}
