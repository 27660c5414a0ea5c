package topology

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// HP2
func TestSeparateLeavesRoomForTheHandover(t *testing.T) {
	for grows, wantServerBytes := range map[bool]uint64{true: 1800, false: 100} {
		group := func(role weirv1.Role) *weirv1.TaskGroup {
			return &weirv1.TaskGroup{Role: role, Count: 2, MemoryGrows: grows, Resources: &weirv1.Resources{CpuMillis: 500, MemoryBytes: 100}}
		}
		workers, servers := group(weirv1.Role_ROLE_WORKER), group(weirv1.Role_ROLE_PS)
		step := &weirv1.Step{Groups: []*weirv1.TaskGroup{workers, servers}}
		Host(step)
		if grows {
			workers.Resources.MemoryBytes = 2000
		}
		task := &weirv1.Task{State: weirv1.TaskState_TASK_STATE_RUNNING, Resources: workers.Resources, Hosting: step.Hosting}
		step.Tasks = append(step.Tasks, task)
		hostedBytes := task.Resources.MemoryBytes
		Separate(step)
		if servers.Resources.MemoryBytes != wantServerBytes || workers.Resources.MemoryBytes != 100 {
			t.Errorf("with growth %v, the groups are %v", grows, step.Groups)
		}
		if task.Resources.CpuMillis != 500 || task.Resources.MemoryBytes != hostedBytes {
			t.Errorf("with growth %v, the hosting worker keeps %v", grows, task.Resources)
		}
	}
}
