package batch

import (
	"cmp"
	"math/bits"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
	"github.com/weir-ml/weir/slurm"
)

const (
	mebibyte = 1 << 20
	// fallbackMemoryPerCPU applies if the job specifies no memory and no node is known.
	fallbackMemoryPerCPU = 1 << 30
	// minMemory is enough to start a shell and srun.
	minMemory = 64 * mebibyte
	// maxNodes is the maximum number of processes in a gang.
	maxNodes = 1 << 16
	// maxCPUs limits the CPUs per node, so that they fit in Resources.CpuMillis.
	maxCPUs = 1 << 20
)

// devices holds the devices that a job requests.
type devices struct {
	// The GPU counts, and a substring of the GPU model name.
	perNode, perTask, perJob uint32
	model                    string
	// others holds the other devices per node, by kind.
	others map[string]uint32
}

var deviceName = lazyregexp.New(`^[A-Za-z][A-Za-z0-9_.-]{0,62}$`)

// devicesOf parses --gres, --gpus and --gpus-per-task.
func devicesOf(spec *weirv1.JobSpec) (d devices, err error) {
	read := func(text string, allowBareModel bool) (count uint32) { // parses [MODEL:]COUNT or, if allowBareModel is set, also MODEL
		model, number, hasModel := strings.Cut(text, ":")
		if !hasModel {
			model, number = "", text
			if allowBareModel && (text == "" || text[0] > '9') {
				model, number = text, "1"
			}
		}
		count, ok := parseCount(number)
		if (!ok && number != "0") || (model != "" && !deviceName().MatchString("m"+model)) {
			err = reject(BadGres, "request devices in the form gpu:2, gpu:h100:2 or fpga:1")
		}
		d.model = cmp.Or(model, d.model)
		return count
	}
	if spec.GetGpus() != "" {
		d.perJob = read(spec.Gpus, false)
	}
	if spec.GetGpusPerTask() != "" {
		d.perTask = read(spec.GpusPerTask, false)
	}
	for item := range strings.SplitSeq(spec.GetGres(), ",") {
		kind, rest, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(item, "gres:"), "gres/"), ":")
		switch {
		case item == "" || strings.EqualFold(item, "none"):
		case kind == labelGPU:
			d.perNode = read(rest, true)
		case !deviceName().MatchString(kind) || strings.Contains(rest, ":") || (rest != "" && rest[0] > '9'):
			return d, reject(BadGres, "%.40q: a device type can be specified only for GPUs; request other devices as NAME:COUNT, such as fpga:1", item)
		default:
			if d.others == nil {
				d.others = make(map[string]uint32)
			}
			d.others[kind] = read(rest, true)
		}
	}
	return d, err
}

// Shape is a job's node count and the resources that it needs on each node.
type Shape struct {
	Nodes uint32
	Each  *weirv1.Resources
}

// Fit returns the shape of a job on the fewest nodes that can hold it. capacities describes the eligible nodes. If it
// is empty, the shape follows from the request alone.
func Fit(spec *weirv1.JobSpec, capacities []*weirv1.Resources) (Shape, error) {
	d, err := devicesOf(spec)
	if err != nil {
		return Shape{}, err
	}
	lo, hi, err := nodeRange(spec, d)
	if err != nil {
		return Shape{}, err
	}
	smallest := Shape{lo, perNodeResources(spec, d, lo, capacities)}
	if len(capacities) == 0 {
		return smallest, nil
	}
	for nodes := lo; nodes <= min(hi, uint32(len(capacities))); nodes++ {
		if perNode := perNodeResources(spec, d, nodes, capacities); countFitting(capacities, perNode) >= int(nodes) {
			return Shape{nodes, perNode}, nil
		}
	}
	nodes := max(lo, min(hi, uint32(len(capacities))))
	return Shape{}, fitError(Shape{nodes, perNodeResources(spec, d, nodes, capacities)}, capacities)
}

// nodeRange returns the minimum and maximum node count of a job.
func nodeRange(spec *weirv1.JobSpec, d devices) (lo, hi uint32, err error) {
	numRequired := uint32(len(spec.GetRequiredNodes()))
	lo = cmp.Or(spec.GetNodes(), numRequired)
	switch {
	case numRequired > 0 && lo > numRequired:
		return 0, 0, reject(BadNodeCount, "--nodelist lists %d node(s), but the job requests %d; "+
			"list every node for the job, or select nodes by label with --constraint", numRequired, lo)
	case lo == 0 && spec.GetTasksPerNode() > 0:
		lo = ceilDiv(max(spec.GetTasks(), 1), spec.TasksPerNode)
	case lo == 0:
		return 1, min(max(cmp.Or(spec.GetTasks(), d.perJob), 1), maxNodes), nil
	case spec.GetTasksPerNode() > 0 && ceilDiv(spec.GetTasks(), lo) > spec.TasksPerNode:
		return 0, 0, reject(NotAvailable, "%d tasks do not fit on %d nodes with %d tasks per node", spec.Tasks, lo, spec.TasksPerNode)
	}
	if lo > maxNodes {
		return 0, 0, reject(BadNodeCount, "a job can have at most %d nodes", maxNodes)
	}
	return lo, lo, nil
}

// ceilDiv returns total/parts, rounded up.
func ceilDiv(total, parts uint32) uint32 {
	return uint32((uint64(total) + uint64(parts) - 1) / uint64(parts))
}

// saturatingMul returns a*b, capped at limit.
func saturatingMul(a, b, limit uint64) uint64 {
	if high, low := bits.Mul64(a, b); high == 0 {
		return min(low, limit)
	}
	return limit
}

// Tasks returns the number of tasks that a job has on the given number of nodes.
func Tasks(spec *weirv1.JobSpec, nodes uint32) uint32 {
	d, _ := devicesOf(spec) // Fit has validated the spec.
	switch {
	case spec.GetTasks() > 0:
		return max(spec.Tasks, nodes)
	case spec.GetTasksPerNode() == 0 && d.perJob > 0 && d.perTask > 0:
		return max(d.perJob/d.perTask, nodes)
	}
	return uint32(saturatingMul(uint64(nodes), uint64(max(spec.GetTasksPerNode(), 1)), 1<<31))
}

// perNodeResources returns the resources that a job needs per node if it runs on the given number of nodes.
func perNodeResources(spec *weirv1.JobSpec, d devices, nodes uint32, capacities []*weirv1.Resources) *weirv1.Resources {
	tasks := uint64(ceilDiv(Tasks(spec, nodes), nodes))
	gpus := max(uint64(d.perNode), saturatingMul(tasks, uint64(d.perTask), maxCount), uint64(ceilDiv(d.perJob, nodes)))
	if spec.GetOvercommit() {
		tasks = 1
	}
	forTasks := saturatingMul(tasks, uint64(max(spec.GetCpusPerTask(), 1)), maxCPUs)
	cpus := max(forTasks, saturatingMul(gpus, uint64(spec.GetCpusPerGpu()), maxCPUs), min(uint64(spec.GetMinCpus()), maxCPUs))
	perNode := &weirv1.Resources{CpuMillis: uint32(cpus * 1000), Gpus: uint32(gpus), Devices: d.others}
	perNode.MemoryBytes = cmp.Or(min(spec.GetMemoryPerNode(), maxMemory),
		saturatingMul(cpus, spec.GetMemoryPerCpu(), maxMemory), saturatingMul(gpus, spec.GetMemoryPerGpu(), maxMemory))
	if perNode.MemoryBytes == 0 {
		perNode.MemoryBytes = defaultMemory(perNode, spec.GetAllMemory() || spec.GetExclusive(), capacities)
	}
	perNode.MemoryBytes = max(perNode.MemoryBytes, minMemory)
	return perNode
}

// defaultMemory returns a share of a node's memory in proportion to the job's CPUs, or the whole memory if the argument
// all is true. It uses the minimum over the suitable nodes, so that the job fits on each of them.
func defaultMemory(perNode *weirv1.Resources, all bool, capacities []*weirv1.Resources) (bytes uint64) {
	for _, capacity := range capacities {
		if !fits(capacity, perNode) {
			continue
		}
		nodeBytes := capacity.GetMemoryBytes()
		if !all {
			nodeBytes = uint64(float64(nodeBytes) * float64(perNode.CpuMillis) / float64(capacity.CpuMillis))
		}
		bytes = min(cmp.Or(bytes, nodeBytes), nodeBytes)
	}
	return cmp.Or(bytes/mebibyte*mebibyte, uint64(perNode.CpuMillis/1000)*fallbackMemoryPerCPU)
}

func fits(capacity, perNode *weirv1.Resources) bool {
	for kind, n := range perNode.Devices {
		if capacity.GetDevices()[kind] < n {
			return false
		}
	}
	return capacity.GetCpuMillis() >= perNode.CpuMillis && capacity.GetMemoryBytes() >= perNode.MemoryBytes && capacity.GetGpus() >= perNode.Gpus
}

func countFitting(capacities []*weirv1.Resources, perNode *weirv1.Resources) (n int) {
	for _, capacity := range capacities {
		if fits(capacity, perNode) {
			n++
		}
	}
	return n
}

// fitError returns a rejection that names the resource that the nodes lack.
func fitError(shape Shape, capacities []*weirv1.Resources) error {
	maxOf := func(get func(*weirv1.Resources) uint64) uint64 {
		return get(slices.MaxFunc(capacities, func(a, b *weirv1.Resources) int { return cmp.Compare(get(a), get(b)) }))
	}
	perNode := shape.Each
	if cpus := maxOf(func(r *weirv1.Resources) uint64 { return uint64(r.GetCpuMillis()) }); uint64(perNode.CpuMillis) > cpus {
		return reject(NotAvailable, "CPU count per node can not be satisfied\nthe job needs %d CPUs on a node, and the largest has %g",
			perNode.CpuMillis/1000, float64(cpus)/1000)
	}
	if gpus := maxOf(func(r *weirv1.Resources) uint64 { return uint64(r.GetGpus()) }); uint64(perNode.Gpus) > gpus {
		return reject(NotAvailable, "the job needs %d GPUs per node, but no node has more than %d", perNode.Gpus, gpus)
	}
	for _, kind := range sortedKeys(perNode.Devices) {
		if n := maxOf(func(r *weirv1.Resources) uint64 { return uint64(r.GetDevices()[kind]) }); uint64(perNode.Devices[kind]) > n {
			return reject(BadGres, "the job needs %d %s device(s) per node, but no node has more than %d", perNode.Devices[kind], kind, n)
		}
	}
	if memory := maxOf((*weirv1.Resources).GetMemoryBytes); perNode.MemoryBytes > memory {
		return reject(NotAvailable, "Memory specification can not be satisfied\nthe job needs %s on a node, and the largest has %s",
			slurm.FormatSize(perNode.MemoryBytes), slurm.FormatSize(memory))
	}
	return reject(NotAvailable, "the job needs %d nodes with %d CPUs and %s each, but the cluster has only %d such node(s)",
		shape.Nodes, perNode.CpuMillis/1000, slurm.FormatSize(perNode.MemoryBytes), countFitting(capacities, perNode))
}

// Layout distributes a job's tasks over its nodes. allocated holds the resources on each node. A node with one task
// fewer than the first keeps that task's CPUs allocated but unused.
func Layout(spec *weirv1.JobSpec, nodes []string, allocated []*weirv1.Resources) *weirv1.JobLayout {
	layout := &weirv1.JobLayout{Nodes: nodes}
	count := uint32(len(nodes))
	tasks, perTask := Tasks(spec, count), max(spec.GetCpusPerTask(), 1)
	for i := range count {
		nodeTasks := tasks / count
		cpus := max(allocated[i].GetCpuMillis()/1000, 1)
		if i < tasks%count {
			nodeTasks++
		}
		if !spec.GetExclusive() && cpus == ceilDiv(tasks, count)*perTask {
			cpus = nodeTasks * perTask
		}
		layout.Tasks = append(layout.Tasks, nodeTasks)
		layout.Cpus = append(layout.Cpus, cpus)
		if i == 0 || allocated[i].GetGpus() < layout.GpusPerNode {
			layout.GpusPerNode = allocated[i].GetGpus()
		}
	}
	return layout
}
