package format

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm"
	"github.com/weir-ml/weir/state/schedule"
)

// node wraps a node record with the values that sinfo and scontrol derive from it.
type node struct {
	*weirv1.Node
	labels map[string]string
}

// nodesOf wraps records and sorts them by name.
func nodesOf(records []*weirv1.Node) []node {
	nodes := make([]node, len(records))
	for i, record := range records {
		nodes[i] = node{record, schedule.Labels(record)}
	}
	slices.SortFunc(nodes, func(a, b node) int { return slurm.CompareHosts(a.GetName(), b.GetName()) })
	return nodes
}

func (n node) cpus() int64 { return int64(n.GetCapacity().GetCpuMillis() / 1000) }

// usedCPUs returns the allocated CPUs, rounded up.
func (n node) usedCPUs() int64 { return min(int64(n.GetUsed().GetCpuMillis()+999)/1000, n.cpus()) }

func (n node) megabytes() int64 { return int64(n.GetCapacity().GetMemoryBytes() >> 20) }

func (n node) usedMegabytes() int64 {
	return min(int64(n.GetUsed().GetMemoryBytes()>>20), n.megabytes())
}

func (n node) isBusy() bool { return n.GetTasks() > 0 }

// isDrained includes quarantined nodes, because Slurm's health checks also drain a node.
func (n node) isDrained() bool { return n.GetDrainedAt() != nil || n.GetQuarantined() }

// inService reports whether the node accepts new jobs.
func (n node) inService() bool { return n.GetConnected() && !n.isDrained() }

// baseState returns the state without the DRAIN and NOT_RESPONDING flags.
func (n node) baseState() string {
	switch {
	case !n.isBusy() && !n.GetConnected():
		return "down"
	case !n.isBusy():
		return "idle"
	case n.usedCPUs() < n.cpus():
		return "mixed"
	}
	return "allocated"
}

// nodeStates lists the long and short state names in sort order.
var nodeStates = [][2]string{{"idle", "idle"}, {"allocated", "alloc"}, {"mixed", "mix"}, {"drained", "drain"}, {"draining", "drng"}, {"down", "down"}}

// state returns the long or short state, with "*" if the node is not responding.
func (n node) state(short bool) cell {
	name := n.baseState()
	if n.isDrained() && n.isBusy() {
		name = "draining"
	} else if n.isDrained() {
		name = "drained"
	}
	rank := slices.IndexFunc(nodeStates, func(state [2]string) bool { return state[0] == name })
	name = nodeStates[rank][boolToInt(short)]
	if !n.GetConnected() {
		name, rank = name+"*", rank+len(nodeStates)
	}
	return cell{text: name, rank: int64(rank)}
}

func (n node) flags() []string {
	flags := []string{}
	if n.isDrained() {
		flags = append(flags, "DRAIN")
	}
	if !n.GetConnected() {
		flags = append(flags, "NOT_RESPONDING")
	}
	return flags
}

// completeState returns the state with its flags, such as MIXED+DRAIN.
func (n node) completeState() string {
	return strings.Join(append([]string{strings.ToUpper(n.baseState())}, n.flags()...), "+")
}

// reason returns why the node is out of service, since when, and who set that. The results are zero for a node in
// service.
func (n node) reason() (reason string, since time.Time, user string) {
	switch {
	case n.GetQuarantined() && n.GetDrainedAt() == nil:
		return n.GetFault().GetReason(), timeOf(n.GetFault().GetSince()), "weir"
	case n.isDrained():
		return cmp.Or(n.GetDrainReason(), "Drained"), timeOf(n.GetDrainedAt()), cmp.Or(n.GetDrainedBy(), "weir")
	case !n.GetConnected() && n.GetStopped():
		return "Agent stopped", timeOf(n.GetAwaySince()), "weir"
	case !n.GetConnected():
		return "Not responding", timeOf(n.GetAwaySince()), "weir"
	}
	return "", time.Time{}, ""
}

// partitions returns the node's partitions, the default one first.
func (n node) partitions() []string {
	return slices.Compact([]string{slurm.DefaultPartition, cmp.Or(n.labels[slurm.PartitionLabel], slurm.DefaultPartition)})
}

// partitionsOf returns the default partition, then the others by name.
func partitionsOf(nodes []node) []string {
	names := map[string]bool{}
	for _, n := range nodes {
		for _, name := range n.partitions()[1:] {
			names[name] = true
		}
	}
	return append([]string{slurm.DefaultPartition}, slices.Sorted(maps.Keys(names))...)
}

// features formats the node's labels in the syntax of --constraint.
func (n node) features() string {
	var list []string
	for name, value := range n.labels {
		if feature, ok := strings.CutPrefix(name, "feature."); ok {
			list = append(list, feature)
		} else if name == "gpu" {
			list = append(list, value)
		} else if name != "name" && name != slurm.PartitionLabel {
			list = append(list, name+"="+value)
		}
	}
	slices.Sort(list)
	return strings.Join(slices.Compact(list), ",")
}

// gres formats the device counts in resources, one for each device kind that the node has, as in "gpu:h100:2,fpga:0".
func (n node) gres(resources *weirv1.Resources) string {
	var list []string
	counts := schedule.FromProto(resources)
	for kind := range schedule.FromProto(n.GetCapacity()).Devices() {
		name := kind
		if model := n.labels[kind]; model != "" {
			name += ":" + model
		}
		list = append(list, fmt.Sprint(name, ":", counts.DevicesOf(kind)))
	}
	return strings.Join(list, ",")
}
