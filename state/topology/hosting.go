package topology

import (
	"encoding/json"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// The worker of a hosted job is also its only parameter server (HP1). Assignments list its task in both roles, so partitions
// are restored, moved and lost by the same rules as on any server.

// CanHost reports whether a training job with resolved settings can run as one process. That takes synchronous gradient
// descent on a built-in model, and none of the settings that are about a network.
func CanHost(step *weirv1.Step) bool {
	var c struct {
		Config
		Data        struct{ Stream any }
		Catalog     any
		Codec       string
		Precision   string  `json:"transfer_precision"`
		DoubleAfter float64 `json:"double_after"`
	}
	if json.Unmarshal([]byte(step.Config), &c) != nil || !DescendsBuiltIn(step) || c.Data.Stream != nil || c.Catalog != nil {
		return false
	}
	isExact := slices.Contains([]string{"", "none"}, c.Codec) && slices.Contains([]string{"", "fp32"}, c.Precision)
	isSync := slices.Contains([]string{"", workflow.ModeSync}, c.Mode)
	workers, servers := proc.GroupOf(step, weirv1.Role_ROLE_WORKER), proc.GroupOf(step, weirv1.Role_ROLE_PS)
	hasDevices := workers.GetResources().GetGpus() > 0 || len(workers.GetResources().GetDevices()) > 0
	return isExact && isSync && c.Copies <= 1 && c.Parallel.Shards <= 1 && c.DoubleAfter == 0 &&
		workers.GetResources() != nil && servers.GetResources() != nil && !hasDevices && !workflow.PlacesServers(step) &&
		workers.MemoryGrows == servers.MemoryGrows
}

// DescendsBuiltIn reports whether a step trains built-in layers or factors, rather than trees or a user's code.
func DescendsBuiltIn(step *weirv1.Step) bool {
	if _, runsCode := workflow.CodeOf(step); runsCode || !proc.IsTraining(step) {
		return false
	}
	var c struct{ Model struct{ Trees any } }
	return json.Unmarshal([]byte(step.Config), &c) == nil && c.Model.Trees == nil
}

// Host replaces the processes of a job by one worker, which reserves what all of them would have.
func Host(step *weirv1.Step) {
	workers, servers := proc.GroupOf(step, weirv1.Role_ROLE_WORKER), proc.GroupOf(step, weirv1.Role_ROLE_PS)
	h := &weirv1.Hosting{
		Workers: workers.Count, Servers: servers.Count, WorkerResources: workers.Resources,
		WorkerMemoryBytes: uint64(workers.Count) * workers.Resources.MemoryBytes, ServerMemoryBytes: uint64(servers.Count) * servers.Resources.MemoryBytes,
	}
	all := proto.CloneOf(workers.Resources)
	all.CpuMillis = workers.Count*workers.Resources.CpuMillis + servers.Count*servers.Resources.CpuMillis
	all.MemoryBytes = h.WorkerMemoryBytes + h.ServerMemoryBytes
	step.Hosting, workers.Count, workers.Resources, servers.Count = h, 1, all, 0
}

// Separate gives a hosted job the processes that Host has replaced. The hosting worker stays as a worker, and hands over its
// partitions once the servers have joined (HP2). It gives up their CPUs at once, but needs its memory until then.
func Separate(step *weirv1.Step) {
	h := step.Hosting
	if h == nil {
		return
	}
	workers, servers := proc.GroupOf(step, weirv1.Role_ROLE_WORKER), proc.GroupOf(step, weirv1.Role_ROLE_PS)
	if servers.MemoryGrows { // Any server may get all partitions, and would lose them if it had to restart with more memory.
		servers.Resources = proto.CloneOf(servers.Resources)
		servers.Resources.MemoryBytes = workers.Resources.MemoryBytes - h.WorkerMemoryBytes
	}
	for _, task := range step.Tasks {
		if task.Hosting != nil && proc.IsLive(task) {
			task.Resources = proto.CloneOf(task.Resources)
			task.Resources.CpuMillis = h.WorkerResources.CpuMillis
		}
	}
	step.Hosting, workers.Count, workers.Resources, servers.Count = nil, h.Workers, h.WorkerResources, h.Servers
}

// IsServer reports whether a task can hold partitions now.
func IsServer(step *weirv1.Step, task *weirv1.Task) bool {
	isTask := func(m *weirv1.Member) bool { return m.TaskId == task.Id }
	return task.Role == weirv1.Role_ROLE_PS || (task.Hosting != nil && (step.Hosting != nil || slices.ContainsFunc(step.Assignment.GetServers(), isTask)))
}
