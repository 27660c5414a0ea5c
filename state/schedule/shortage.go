package schedule

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// explain describes why a gang does not fit on the nodes of its class, and which work holds the missing resources. It
// returns "" if the gang fits.
func (f *cluster) explain(s *shape, nodes []int32, gang *Gang, viewer string) string {
	for _, where := range gang.roleSelectors() {
		if len(f.matching(nodes, where)) == 0 {
			role := *gang
			role.Where = slices.Concat(gang.Where, where)
			return f.explainNoNode(&role)
		}
	}
	if len(nodes) == 0 {
		return f.explainNoNode(gang)
	}
	bindings, placed := f.fit(s, nodes, f.freeOn, preference{})
	if bindings != nil {
		return ""
	}
	// Place the processes that do fit, so that the message shows what is left for the next one.
	tasks, before := largestFirst(gang.Tasks), *gang
	before.Tasks = tasks[:placed]
	bindings, _ = f.fit(newShape(&before, nil), nodes, f.freeOn, preference{})
	taken := needsOf(bindings)
	nodes = f.matching(nodes, tasks[placed].Where)
	reason := f.shortage(nodes, func(n int32) Resources { return f.free[n].Minus(taken[n]) }, tasks[placed].Resources, gang, viewer)
	if len(tasks) > 1 {
		reason = fmt.Sprintf("%d of %d tasks fit; the next %s", placed, len(tasks), reason)
	}
	return reason
}

// matching returns the nodes that satisfy a selector.
func (f *cluster) matching(nodes []int32, where []*weirv1.Where) []int32 {
	if len(where) == 0 {
		return nodes
	}
	return slices.DeleteFunc(slices.Clone(nodes), func(n int32) bool { return !Matches(f.nodes[n].Record, where) })
}

func (f *cluster) explainNoNode(gang *Gang) string {
	where := withoutImplicit(gang.Where)
	anyMeets := func(where []*weirv1.Where) bool {
		return slices.ContainsFunc(f.nodes, func(n Node) bool { return n.accepts(gang) && Matches(n.Record, where) })
	}
	closed := slices.IndexFunc(f.nodes, func(n Node) bool {
		return refusesSteps(n.Record) && label(n.Record, labelOnly) != onlyServing && Matches(n.Record, where)
	})
	switch {
	case len(f.nodes) == 0:
		return "no node is connected, or all are drained"
	case !slices.ContainsFunc(f.nodes, func(n Node) bool { return n.Edition.Has(gang.Edition) }):
		return fmt.Sprintf("no connected node supports edition %d; upgrade the agents", gang.Edition)
	case closed >= 0 && !anyMeets(gang.Where):
		return fmt.Sprintf("node %s runs no user code, because it cannot isolate teams; %s", f.nodes[closed].Name, DecisionAdvice(f.nodes[closed].Name))
	case !slices.ContainsFunc(f.nodes, func(n Node) bool { return n.accepts(gang) }):
		return "every connected node is reserved for serving (label only=serving)"
	case anyMeets(where) && slices.Contains(gang.Where, RunsImages) && !anyMeets(append(slices.Clip(where), RunsImages)):
		return NoImageNode
	case len(where) > 0:
		return "no connected node has the labels " + DescribeWhere(where) + "; 'weir node ls' shows the labels of each node"
	}
	return "no connected node supports numerics class " + gang.Numerics
}

// shortage describes the resource that one process lacks.
func (f *cluster) shortage(nodes []int32, avail func(int32) Resources, need Resources, gang *Gang, viewer string) string {
	for kind, count := range need.Devices() {
		bestNode := slices.MaxFunc(nodes, func(a, b int32) int {
			return cmp.Or(cmp.Compare(avail(a).DevicesOf(kind), avail(b).DevicesOf(kind)),
				cmp.Compare(f.nodes[a].Capacity.DevicesOf(kind), f.nodes[b].Capacity.DevicesOf(kind)))
		})
		available := avail(bestNode).DevicesOf(kind)
		if available >= count {
			continue
		}
		free := fmt.Sprintf("node %s has %d free", f.nodes[bestNode].Name, max(available, 0))
		if f.nodes[bestNode].Capacity.DevicesOf(kind) <= 0 {
			free = "no node has one"
		}
		format := func(n int64) string { return FormatDevices(kind, n) }
		holders := f.describeAllocs(nodes, viewer, func(r Resources) int64 { return r.DevicesOf(kind) }, format)
		return fmt.Sprintf("needs %s, but %s%s", format(count), free, holders)
	}
	var largest Resources // the most that one process could get
	for _, n := range nodes {
		remaining := avail(n)
		if machine := f.nodes[n].Record.GetLargest(); machine != nil {
			remaining = remaining.atMost(FromProto(machine))
		}
		largest.CPUMillis = max(largest.CPUMillis, remaining.CPUMillis)
		largest.MemoryBytes = max(largest.MemoryBytes, remaining.MemoryBytes)
	}
	cpuOf := func(r Resources) int64 { return r.CPUMillis }
	switch {
	case need.MemoryBytes > largest.MemoryBytes:
		return fmt.Sprintf("needs %s of memory, but no eligible node has more than %s free", formatBytes(need.MemoryBytes), formatBytes(largest.MemoryBytes)) +
			f.describeAllocs(nodes, viewer, func(r Resources) int64 { return r.MemoryBytes }, formatBytes)
	case need.CPUMillis > largest.CPUMillis:
		return fmt.Sprintf("needs %s, but no eligible node has more than %s free", formatCPU(need.CPUMillis), formatCPU(largest.CPUMillis)) +
			f.describeAllocs(nodes, viewer, cpuOf, formatCPU)
	case gang.WholeNodes:
		return "needs an exclusive node, with no tasks of other runs" + f.describeAllocs(nodes, viewer, cpuOf, formatCPU)
	case gang.PerNode > 0:
		return fmt.Sprintf("needs %s on a node that has fewer than %d of these tasks", need, gang.PerNode)
	}
	return fmt.Sprintf("needs %s on one node", need)
}

const (
	// maxNamedAllocs limits the allocations that a reason names. It names none if there are more than maxNamingNodes
	// eligible nodes, because on a large cluster no single allocation is the cause.
	maxNamedAllocs, maxNamingNodes = 3, 100

	// OthersWork replaces the name of work that belongs to another team.
	OthersWork = "another team's work"
)

// nameFor returns the name of owner's work as team may see it.
func nameFor(team, name, owner string) string {
	if owner != team && owner != "" && team != Wildcard {
		return OthersWork
	}
	return name
}

// describeAllocs returns a suffix for a reason that lists the largest users of a scarce resource, as team may see
// them.
func (f *cluster) describeAllocs(nodes []int32, team string, scarce func(Resources) int64, format func(int64) string) string {
	if len(nodes) > maxNamingNodes {
		return ""
	}
	held := make(map[string]int64)
	for _, n := range nodes {
		for _, t := range f.allocsByNode[n] {
			if amount := scarce(t.resources); amount > 0 {
				held[nameFor(team, t.Name, t.Team)] += amount
			}
		}
	}
	if len(held) == 0 {
		return ""
	}
	names := slices.SortedFunc(maps.Keys(held), func(a, b string) int { return cmp.Or(cmp.Compare(held[b], held[a]), cmp.Compare(a, b)) })
	var parts []string
	for _, name := range names[:min(len(names), maxNamedAllocs)] {
		parts = append(parts, fmt.Sprintf("%s by %s", format(held[name]), name))
	}
	if omitted := len(names) - len(parts); omitted > 0 {
		var rest int64
		for _, name := range names[len(parts):] {
			rest += held[name]
		}
		parts = append(parts, fmt.Sprintf("%s by %d more", format(rest), omitted))
	}
	return " (in use: " + strings.Join(parts, ", ") + ")"
}
