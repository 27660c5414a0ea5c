package agent

import (
	"runtime"
	"strconv"

	"github.com/weir-ml/weir/agent/internal/taskspec"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// idleMillis returns a task's share of the CPUs that no task has reserved.
func (a *Agent) idleMillis(spec *weirv1.TaskSpec) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	var running []*weirv1.TaskSpec
	for _, t := range a.tasks {
		if !t.ended {
			running = append(running, t.spec)
		}
	}
	return shareOfIdle(spec, running, int(a.cfg.Resources.GetCpuMillis()))
}

// shareOfIdle divides the unreserved part of a node's CPUs among the tasks that may use it. Workers and servers wait for
// each other, so each role divides all of it. running includes spec.
func shareOfIdle(spec *weirv1.TaskSpec, running []*weirv1.TaskSpec, capacityMillis int) int {
	idle, sharers := capacityMillis, 0
	for _, other := range running {
		idle -= int(other.GetResources().GetCpuMillis())
		if other.GetCpuGrows() && other.GetRole() == spec.GetRole() {
			sharers++
		}
	}
	return max(idle, 0) / max(sharers, 1)
}

// threadVariables returns the variables that limit the threads of one of Weir's processes.
func (r *runner) threadVariables(spec *weirv1.TaskSpec) []string {
	reserved := int(taskspec.CPUShare(spec))
	if reserved == 0 {
		return nil
	}
	millis := reserved
	if spec.GetCpuGrows() && r.idleShare != nil && !r.cfg.HasCPUQuota {
		millis += r.idleShare(spec)
	}
	cores := min(max((millis+500)/1000, 1), runtime.NumCPU())
	// Use at least two threads, so that network I/O proceeds during computation.
	threads := min(max((reserved+999)/1000, cores, 2), runtime.NumCPU())
	if spec.GetHosting() != nil {
		threads = max(threads, cores+1) // The threads that compute hardly ever sleep.
	}
	return []string{"GOMAXPROCS=" + strconv.Itoa(threads), "WEIR_CORES=" + strconv.Itoa(cores)}
}
