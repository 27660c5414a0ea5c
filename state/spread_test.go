package state_test

import (
	"fmt"
	"maps"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/stateview"
)

// crowdedJob starts a training job with all its servers on n0.
func crowdedJob(t *testing.T, servers uint32, copies int) *log {
	t.Helper()
	step := trainStep(5)
	if copies > 0 {
		step.Config = edit.First(step.Config, "{", fmt.Sprintf(`{"copies": %d, `, copies))
	}
	for _, group := range step.Groups {
		if group.Role == weirv1.Role_ROLE_PS {
			group.Count = servers
		}
	}
	return replicatedJob(t, 1, step)
}

// spread moves servers until none is crowded, and returns the number of servers on each node.
func (l *log) spread(t *testing.T) map[string]int {
	t.Helper()
	for moves := 0; ; moves++ {
		before := l.assignment(t).Servers
		successors := l.replace(t)
		if len(successors) == 0 {
			break
		} else if moves == 10 {
			t.Fatalf("servers keep moving: %v", successors)
		}
		for _, id := range successors {
			l.mustApply(t, taskJoined(id, "host:"+id))
		}
		l.joinCopies(t)
		for _, server := range before {
			if _, err := stateview.TaskOf(l.Machine, server.TaskId); err != nil {
				l.mustApply(t, taskStatus(server.TaskId, weirv1.TaskState_TASK_STATE_ENDED, nil, nil))
			}
		}
	}
	onNode := map[string]int{}
	for _, task := range l.run(t, "A").Steps[0].Tasks {
		if task.Role == weirv1.Role_ROLE_PS {
			onNode[task.Node]++
		}
	}
	return onNode
}

func TestCrowdedServersSpread(t *testing.T) {
	for name, c := range map[string]struct {
		servers       uint32
		copies, nodes int
		want          map[string]int
	}{
		"two of two copies":           {2, 2, 2, map[string]int{"n0": 1, "n1": 1}},
		"a second copy by default":    {2, 0, 2, map[string]int{"n0": 1, "n1": 1}},
		"half of them move":           {4, 2, 2, map[string]int{"n0": 2, "n1": 2}},
		"three copies on three nodes": {3, 3, 3, map[string]int{"n0": 1, "n1": 1, "n2": 1}},
		"three copies on two nodes":   {3, 3, 2, map[string]int{"n0": 1, "n1": 2}},
		"one copy gains nothing":      {2, 1, 2, map[string]int{"n0": 2}},
	} {
		t.Run(name, func(t *testing.T) {
			l := crowdedJob(t, c.servers, c.copies)
			for n := 1; n < c.nodes; n++ {
				l.mustApply(t, nodeJoined(fmt.Sprint("n", n)))
			}
			l.now = l.now.Add(time.Minute)
			if got := l.spread(t); !maps.Equal(got, c.want) {
				t.Errorf("servers by node: %v, want %v", got, c.want)
			}
			if c.copies == 0 {
				c.copies = 2
			}
			l.wantReplicated(t, c.copies)
		})
	}
}

func TestServersSpreadOnlyToIdleSettledNodes(t *testing.T) {
	l := crowdedJob(t, 2, 2)
	l.mustApply(t, nodeJoined("n1"))
	gangs, nextCheck := l.Evacuations(l.now, func(string) bool { return true })
	if len(gangs) > 0 || nextCheck.IsZero() {
		t.Fatalf("%v move to a node that has just joined; recheck at %v", gangs, nextCheck)
	}
	l.now = nextCheck
	if gangs, _ = l.Evacuations(l.now, func(string) bool { return true }); len(gangs) != 1 || gangs[0].Kind != schedule.Spare {
		t.Fatalf("gangs %v, want a spare one", gangs)
	}
	if result := l.apply(placements(&weirv1.Placement{TaskId: gangs[0].Tasks[0].TaskID, Node: "n0"})); result.Err == nil {
		t.Error("a server moves to the node that it is on")
	}
	l.mustApply(t, drainEntry("n1", time.Time{}))
	if moved := l.replace(t); len(moved) > 0 {
		t.Errorf("%v move to a drained node", moved)
	}
}
