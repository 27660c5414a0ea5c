package state_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/stateview"
)

func nodeStopped(name string) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_NodeLost{NodeLost: &weirv1.NodeLost{Name: name, Stopped: true}}}
}

// replace places replacements for the processes that Evacuations returns, and returns their ids. A task has a session
// if its id contains one of hasSession.
func (l *log) replace(t testing.TB, hasSession ...string) (ids []string) {
	t.Helper()
	gangs, _ := l.Evacuations(l.now, func(id string) bool {
		for _, part := range hasSession {
			if strings.Contains(id, part) {
				return true
			}
		}
		return false
	})
	plan := schedule.PlaceOnFree(l.SchedulableNodes(), gangs)
	if len(plan.Placements) > 0 {
		l.mustApply(t, placements(plan.Placements...))
	}
	for _, p := range plan.Placements {
		ids = append(ids, p.TaskId)
	}
	return ids
}

func TestTasksOnDisconnectedNodeKeepSlotsUntilReplaced(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", trainStep(0)))
	all := l.start(t)
	l.mustApply(t, nodeLost("n1"))
	wantIDs(t, l.replace(t)) // there is no other node
	if desired := stateview.Desired(l.Machine); len(desired) != len(all) || len(l.SchedulableNodes()) != 0 {
		t.Fatalf("%d of %d processes are still desired, %d nodes are schedulable", len(desired), len(all), len(l.SchedulableNodes()))
	}
	l.mustApply(t, nodeJoined("n1"))
	if step := l.run(t, "A").Steps[0]; step.Restarts != 0 || step.Assignment.Lineage != 1 {
		t.Errorf("after the node reconnected: %v", step)
	}

	l.mustApply(t, nodeLost("n1"))
	l.mustApply(t, nodeJoined("n2"))
	wantIDs(t, l.replace(t, "/")) // all tasks have sessions
	wantIDs(t, l.replace(t, "/ps/0/", "/worker/"), "A/train/1/ps/1/2")
	l.mustApply(t, taskJoined("A/train/1/ps/1/2", "host:new"))
	step := l.run(t, "A").Steps[0]
	if step.Restarts != 0 || step.Assignment.Lineage != 2 || step.Assignment.Servers[1].Address != "host:new" {
		t.Errorf("after the loss of a server with its node: %v", step)
	}
	// The step needs all of its processes, so they move together.
	small := nodeJoined("n2")
	small.GetNodeJoined().Capacity.CpuMillis = 1500
	l.mustApply(t, small)
	wantIDs(t, l.replace(t))
	l.mustApply(t, nodeJoined("n2"))
	wantIDs(t, l.replace(t), "A/train/1/ps/0/2", "A/train/1/worker/0/2", "A/train/1/worker/1/2")
	// The replaced processes are not desired when their node reconnects.
	l.mustApply(t, nodeJoined("n1"))
	for _, spec := range stateview.Desired(l.Machine) {
		if spec.Node != "n2" {
			t.Errorf("%s is desired on %s", spec.TaskId, spec.Node)
		}
	}
}

func TestCommandOnDisconnectedNodeHasGracePeriod(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	repeatable := commandStep("x")
	repeatable.MaxRestarts = 1
	l.mustApply(t, submit("A", repeatable))
	l.mustApply(t, submit("B", commandStep("pay")))
	l.place(t)
	id := stateview.Desired(l.Machine)[0].TaskId
	for _, spec := range stateview.Desired(l.Machine) {
		l.mustApply(t, taskStatus(spec.TaskId, weirv1.TaskState_TASK_STATE_RUNNING, nil, nil))
	}
	l.mustApply(t, nodeJoined("n2"))
	l.mustApply(t, nodeLost("n1"))
	wantIDs(t, l.replace(t))
	_, nextCheck := l.Evacuations(l.now, func(string) bool { return false })
	if wait := nextCheck.Sub(l.now); wait != 2*time.Minute {
		t.Errorf("the grace period is %v, want 2m", wait)
	}
	l.now = nextCheck
	l.replace(t)
	if specs := stateview.Desired(l.Machine); len(specs) != 1 || specs[0].TaskId != strings.TrimSuffix(id, "1")+"2" {
		t.Errorf("after the grace period: %v", specs)
	}
	if run := l.run(t, "A"); run.Steps[0].Attempt != 1 || run.State != weirv1.RunState_RUN_STATE_RUNNING {
		t.Errorf("the node loss counted as a failure of the command: %v", run)
	}
	if run := l.run(t, "B"); run.State != weirv1.RunState_RUN_STATE_FAILED || !strings.Contains(run.Failure.GetMessage(), "restarts") {
		t.Errorf("a non-repeatable command must fail with a hint about restarts: %v", run)
	}
}

func TestTasksOfStoppedNodeAreReplaced(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", trainStep(0)))
	all := l.start(t)
	l.mustApply(t, nodeJoined("n2"))
	l.mustApply(t, nodeStopped("n1"))
	if moved := l.replace(t, "/"); len(moved) != len(all) {
		t.Errorf("%d of %d processes moved: %v", len(moved), len(all), moved)
	}
	ended := taskStatus(all[0], weirv1.TaskState_TASK_STATE_LOST, &weirv1.Exit{Signal: "SIGTERM", WithNode: true}, nil)
	if l.apply(ended).Err == nil || l.run(t, "A").Steps[0].Restarts != 0 {
		t.Error("the exit of a replaced process was counted")
	}
}

// A new attempt waits for the processes of the previous one to exit, except those on disconnected nodes.
func TestNextAttemptDoesNotWaitForDisconnectedNode(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	step := trainStep(0)
	step.MaxAttempts = 2
	l.mustApply(t, submit("A", step))
	all := l.start(t)
	l.mustApply(t, nodeJoined("n2"))
	l.mustApply(t, taskStatus(all[0], weirv1.TaskState_TASK_STATE_LOST, &weirv1.Exit{Code: 1}, nil))
	l.mustApply(t, nodeLost("n1"))
	l.now = l.now.Add(time.Minute)
	if next := l.start(t); len(next) != len(all) || !strings.HasPrefix(next[0], "A/train/2/") {
		t.Errorf("the second attempt has tasks %v", next)
	}
}

func TestReplacementsRequireNodeWithTheirEdition(t *testing.T) {
	l := newLog()
	newer, older := nodeJoined("n1"), nodeJoined("n2")
	newer.GetNodeJoined().Edition, older.GetNodeJoined().Edition = 2, 1
	l.mustApply(t, newer)
	run := submit("A", exportStep(), deployStep(), trainStep(0))
	run.GetSubmit().Edition = 2
	l.mustApply(t, run)
	l.start(t)
	l.mustApply(t, outputs("A/export/1/worker/0/1", map[string]string{"model": `{"name": "m", "prefix": "models/m/A", "digest": "d"}`}))
	l.mustApply(t, taskStatus("A/export/1/worker/0/1", weirv1.TaskState_TASK_STATE_ENDED, nil, nil))
	l.start(t)
	all := stateview.Desired(l.Machine) // a training job and a replica
	l.mustApply(t, older)
	l.mustApply(t, nodeLost("n1"))
	wantIDs(t, l.replace(t)) // An agent of an older edition would train differently.
	older.GetNodeJoined().Edition = 2
	l.mustApply(t, older)
	if moved := l.replace(t); len(moved) != len(all) {
		t.Errorf("%d of %d processes moved to a node that supports edition 2", len(moved), len(all))
	}
}

// A plan applies cleanly even if its first eviction removes the deployment that its other placements belong to.
func TestDeployFailsAfterRepeatedNodeLosses(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n0"))
	deploy := deployStep()
	deploy.Config = edit.First(deploy.Config, "{", `{"replicas": 3, `)
	l.mustApply(t, submit("A", exportStep(), deploy))
	l.start(t)
	l.mustApply(t, outputs("A/export/1/worker/0/1", map[string]string{"model": `{"name": "m", "prefix": "models/m/A", "digest": "d"}`}))
	l.mustApply(t, taskStatus("A/export/1/worker/0/1", weirv1.TaskState_TASK_STATE_ENDED, nil, nil))
	l.start(t)
	for i := 1; len(stateview.Deployments(l.Machine, "d")) > 0; i++ {
		if i > 100 {
			t.Fatal("the deployment survives unlimited node losses")
		}
		l.mustApply(t, nodeJoined(fmt.Sprint("n", i)))
		l.mustApply(t, nodeLost(fmt.Sprint("n", i-1)))
		for _, id := range l.replace(t) {
			if len(stateview.Deployments(l.Machine, "d")) > 0 {
				l.mustApply(t, taskJoined(id, "host:"+id))
			}
		}
	}
	if run := l.run(t, "A"); run.State != weirv1.RunState_RUN_STATE_FAILED {
		t.Errorf("the run is %v", run)
	}
}

func TestDisconnectedNodesExpire(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", trainStep(0)))
	l.start(t)
	l.mustApply(t, nodeJoined("n2"))
	l.mustApply(t, nodeLost("n1"))
	l.mustApply(t, nodeLost("n2"))
	l.now = l.now.Add(25 * time.Hour)
	l.mustApply(t, nodeLost("n1"))
	if nodes := l.Nodes(); len(nodes) != 1 || nodes[0].Name != "n1" { // it has tasks
		t.Errorf("after a day: %v", nodes)
	}
}

func TestEngineTasksHaveGracePeriod(t *testing.T) {
	l := newLog()
	engine := nodeJoined("slurm")
	engine.GetNodeJoined().Engine = "slurm"
	l.mustApply(t, engine)
	l.mustApply(t, submit("A", trainStep(0)))
	l.place(t) // Its processes wait in the engine's queue.
	l.mustApply(t, nodeJoined("n2"))
	l.mustApply(t, nodeLost("slurm"))
	wantIDs(t, l.replace(t))
	_, nextCheck := l.Evacuations(l.now, func(string) bool { return false })
	if wait := nextCheck.Sub(l.now); wait != 10*time.Minute {
		t.Errorf("the grace period is %v, want 10m", wait)
	}
	l.now = nextCheck
	if replaced := l.replace(t); len(replaced) != 4 {
		t.Errorf("after the grace period, replaced %v, want 4 tasks", replaced)
	}
}

func TestOnlyOwnProcessesLeaveANodeWithoutTheStore(t *testing.T) {
	probeFails := func(node, probe string) *weirv1.Entry {
		health := &weirv1.NodeHealth{Fault: &weirv1.NodeFault{Probe: probe, Reason: "it hangs"}}
		return &weirv1.Entry{Command: &weirv1.Entry_ChangeNode{ChangeNode: &weirv1.NodeChange{Node: node, Health: health}}}
	}
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", trainStep(0)))
	training := l.start(t)
	l.mustApply(t, submit("B", commandStep("script")))
	l.start(t)
	l.mustApply(t, nodeJoined("n2"))
	l.mustApply(t, probeFails("n1", "disk"))
	wantIDs(t, l.replace(t, "/"))

	l.mustApply(t, probeFails("n1", "store"))
	l.mustApply(t, probeFails("n2", "store"))
	wantIDs(t, l.replace(t, "/")) // It hangs for all.

	l.mustApply(t, nodeJoined("n2"))
	moved := l.replace(t, "/")
	if len(moved) != len(training) || strings.Contains(fmt.Sprint(moved), "B/") {
		t.Errorf("%v have moved, want the successors of %v", moved, training)
	}
	if step := l.run(t, "A").Steps[0]; step.Restarts != 0 || step.Attempt != 1 {
		t.Errorf("the move has cost a restart or an attempt: %v", step)
	}
}
