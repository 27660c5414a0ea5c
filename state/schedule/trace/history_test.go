package trace

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestStepsBecomeJobs(t *testing.T) {
	at := func(seconds int64) *timestamppb.Timestamp {
		return timestamppb.New(time.Unix(1_800_000_000+seconds, 0))
	}
	groups := func(role weirv1.Role) []*weirv1.TaskGroup {
		return []*weirv1.TaskGroup{{Role: role, Count: 2, Resources: &weirv1.Resources{CpuMillis: 500, MemoryBytes: 1 << 30}}}
	}
	workers, commands := groups(weirv1.Role_ROLE_WORKER), groups(weirv1.Role_ROLE_COMMAND)
	var h History
	for _, run := range []*weirv1.Run{
		{User: "nightly", Priority: weirv1.Priority_PRIORITY_LOW, Steps: []*weirv1.Step{
			{Groups: workers, QueuedAt: at(30), StartedAt: at(40), EndedAt: at(100), WorkedMs: 30_000, Tasks: []*weirv1.Task{{PlacedAt: at(1)}, {PlacedAt: at(38), EndedAt: at(101)}}},
			{Groups: workers, QueuedAt: at(100), StartedAt: at(100), EndedAt: at(100), ReusedFrom: "1/evaluate"},
			{Groups: groups(weirv1.Role_ROLE_SERVE), QueuedAt: at(100), StartedAt: at(100), EndedAt: at(102)},
			{Groups: workers, EndedAt: at(100)},
		}},
		{User: "sweeps", Team: "ads", TimeoutMs: 50_000, Steps: []*weirv1.Step{
			{Groups: commands, QueuedAt: at(5), StartedAt: at(6), EndedAt: at(9), PerNode: 1, TimeoutMs: 90_000, GraceMs: 2000, Tasks: []*weirv1.Task{{PlacedAt: at(6)}}},
			{Groups: commands, QueuedAt: at(5), EndedAt: at(9)},
		}},
	} {
		if err := h.Add(run); err != nil {
			t.Fatal(err)
		}
	}
	expectJobs(t, h.Trace(), []string{
		"default/nightly at 0s runs 1m33s of 0s waited 8s; 2 x 0.5 CPU and 1 GiB; PRIORITY_LOW; preemptible",
		"ads/sweeps at 5s runs 3s of 52s waited 1s; 2 x 0.5 CPU and 1 GiB; apart",
	}, map[Omission]int{NeverStarted: 1})
}
