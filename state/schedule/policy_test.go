package schedule_test

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/schedule"
)

// A backfilled run yields to the gang that it overtook. For all other gangs, it is an ordinary run of its priority.
func TestEqualPriorityNeverPreempts(t *testing.T) {
	for priority, preempts := range map[string]bool{"normal": false, "high": true} {
		out := runCommands(t, "nodes a=4", "submit command red/ann 1x2", "pass", "submit large red/ann 1x4", "pass",
			"submit filler red/ann 1x2 training", "pass", "end large", "submit later red/bob 1x2 "+priority, "pass")
		if !strings.Contains(out, "filler starts on a, backfilled") || strings.Contains(out, "filler is preempted") != preempts {
			t.Errorf("priority %s: want preemption %v:\n%s", priority, preempts, out)
		}
	}
}

// A GPU quota does not protect CPU-only work, so only its team determines whether it is preempted.
func TestQuotaIsReclaimedOnlyFromOtherTeams(t *testing.T) {
	for team, want := range map[string]int{"red": 0, "blue": 1} {
		cpu, gpu := schedule.Resources{CPUMillis: 4000}, schedule.FromProto(&weirv1.Resources{CpuMillis: 4000, Gpus: 1})
		queue := schedule.New()
		queue.SetNodes([]schedule.Node{{Name: "a", Capacity: gpu}})
		queue.Configure(&weirv1.QueueSettings{Teams: map[string]*weirv1.Allowance{"red": {Quota: &weirv1.Amount{Gpus: new(uint64(1))}}}})
		queue.Put("running", nil, []schedule.Allocation{{
			Key: "running", Team: team, Preemptibility: schedule.UntilPreempted, Started: startTime, Saved: startTime, Held: []schedule.NodeUsage{{Node: "a", Resources: cpu}},
		}})
		queue.Put("waiting", []schedule.Gang{{Key: "waiting", Team: "red", Since: startTime, Tasks: []schedule.Task{{Role: weirv1.Role_ROLE_WORKER, Resources: gpu}}}}, nil)
		if plan := queue.Pass(startTime, schedule.Full); len(plan.Preemptions) != want {
			t.Errorf("running work of team %s: %d preemptions, want %d", team, len(plan.Preemptions), want)
		}
	}
}

func TestLowerOfTwoHighestPrioritiesApplies(t *testing.T) {
	const low, high = weirv1.Priority_PRIORITY_LOW, weirv1.Priority_PRIORITY_HIGH
	for _, c := range []struct{ team, user weirv1.Priority }{{low, high}, {high, low}} {
		settings := &weirv1.QueueSettings{
			Teams: map[string]*weirv1.Allowance{"red": {HighestPriority: c.team}}, People: map[string]*weirv1.Allowance{"ann": {HighestPriority: c.user}},
		}
		if got := schedule.EffectivePriority(settings, "red", "ann", high); got != low {
			t.Errorf("team %v, user %v: got %v", c.team, c.user, got)
		}
	}
}

func TestNamedLimitInheritsUnsetFields(t *testing.T) {
	defaults := &weirv1.Amount{CpuMillis: new(uint64(1)), MemoryBytes: new(uint64(2)), Gpus: new(uint64(3)), Steps: new(uint64(4))}
	all := map[string]*weirv1.Allowance{schedule.Wildcard: {Limit: defaults}, "ann": {Limit: &weirv1.Amount{Steps: new(uint64(9))}}}
	if got := schedule.AllowanceOf(all, "ann").Limit; got.GetCpuMillis() != 1 || got.GetMemoryBytes() != 2 || got.GetGpus() != 3 || got.GetSteps() != 9 {
		t.Errorf("limit %v", got)
	}
}

func TestUsersShareATeamByWeight(t *testing.T) {
	commands := []string{"nodes a=8", `settings people {key: "bob" value {weight: 3}}`}
	for _, n := range "12345678" {
		commands = append(commands, "submit ann-"+string(n)+" red/ann 1x1", "submit bob-"+string(n)+" red/bob 1x1")
	}
	out := runCommands(t, append(commands, "pass")...)
	started := 0
	for line := range strings.Lines(out) {
		if strings.HasPrefix(line, "\tbob") && strings.Contains(line, " starts ") {
			started++
		}
	}
	if started != 6 {
		t.Errorf("with three times the weight bob gets %d of 8 CPUs:\n%s", started, out)
	}
}
