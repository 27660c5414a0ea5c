package state_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func nodeChanged(change *weirv1.NodeChange) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_ChangeNode{ChangeNode: change}}
}

func drainEntry(name string, until time.Time) *weirv1.Entry {
	change := &weirv1.NodeChange{Node: name, Drained: true}
	if !until.IsZero() {
		change.Until = timestamppb.New(until)
	}
	return nodeChanged(change)
}

func TestTrainingLeavesADrainedNode(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", trainStep(0)))
	all := l.start(t)
	l.mustApply(t, drainEntry("n1", time.Time{}))
	if moved := l.replace(t, "/"); len(moved) != 0 || len(stateview.Desired(l.Machine)) != len(all) {
		t.Fatalf("without another node, %v moved and %d of %d are desired", moved, len(stateview.Desired(l.Machine)), len(all))
	}
	l.mustApply(t, nodeJoined("n1")) // Its agent restarts.
	l.mustApply(t, nodeJoined("n2"))
	if moved := l.replace(t, "/"); len(moved) != len(all) {
		t.Errorf("%d of %d processes moved, want all", len(moved), len(all))
	}
	for _, spec := range stateview.Desired(l.Machine) {
		if spec.Node != "n2" {
			t.Errorf("%s is desired on the drained node", spec.TaskId)
		}
	}
	if step := l.run(t, "A").Steps[0]; step.Restarts != 0 || step.State != weirv1.StepState_STEP_STATE_RUNNING {
		t.Errorf("the move counted against the job: %v", step)
	}
	l.mustApply(t, nodeChanged(&weirv1.NodeChange{Node: "n1"}))
	if nodes := l.SchedulableNodes(); len(nodes) != 2 {
		t.Errorf("%d nodes are schedulable after the undrain, want 2", len(nodes))
	}
}

func TestDrainWaitsForCommandsUntilDeadline(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	repeatable := commandStep("x")
	repeatable.MaxRestarts = 1
	l.mustApply(t, submit("A", repeatable))
	l.place(t)
	id := stateview.Desired(l.Machine)[0].TaskId
	l.mustApply(t, taskStatus(id, weirv1.TaskState_TASK_STATE_RUNNING, nil, nil))
	l.mustApply(t, nodeJoined("n2"))
	l.mustApply(t, drainEntry("n1", time.Time{}))
	if _, nextCheck := l.Evacuations(l.now, func(string) bool { return true }); !nextCheck.IsZero() {
		t.Errorf("got a recheck at %v for a drain without a deadline", nextCheck)
	}
	wantIDs(t, l.replace(t))
	until := l.now.Add(time.Hour)
	l.mustApply(t, drainEntry("n1", until))
	if _, nextCheck := l.Evacuations(l.now, func(string) bool { return true }); !nextCheck.Equal(until) {
		t.Errorf("the recheck is at %v, want the deadline %v", nextCheck, until)
	}
	l.now = until
	wantIDs(t, l.replace(t), strings.TrimSuffix(id, "1")+"2")
	if run := l.run(t, "A"); run.State != weirv1.RunState_RUN_STATE_RUNNING {
		t.Errorf("after the deadline the run is %v", run.State)
	}
}

func TestOnlyDisconnectedNodesCanBeRemoved(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	removal := &weirv1.NodeChange{Node: "n1", Removed: true}
	if err := l.apply(nodeChanged(removal)).Err; !errors.Is(err, rules.ErrInvalid) {
		t.Errorf("removing a connected node: got %v, want ErrInvalid", err)
	}
	l.mustApply(t, nodeStopped("n1"))
	l.mustApply(t, nodeChanged(removal))
	if err := l.apply(nodeChanged(removal)).Err; !errors.Is(err, rules.ErrNotFound) || len(l.Nodes()) != 0 {
		t.Errorf("removing a removed node: %v, %d nodes", err, len(l.Nodes()))
	}
}

func TestDrainReasonIsKeptUntilUndrain(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, nodeChanged(&weirv1.NodeChange{Node: "n1", Drained: true, Reason: "bad disk", User: "ann"}))
	l.mustApply(t, drainEntry("n1", l.now)) // a deadline, without a new reason
	l.mustApply(t, nodeJoined("n1"))
	if node := l.Nodes()[0]; node.GetDrainReason() != "bad disk" || node.GetDrainedBy() != "ann" {
		t.Errorf("the drained node is %v", node)
	}
	l.mustApply(t, nodeChanged(&weirv1.NodeChange{Node: "n1"}))
	if node := l.Nodes()[0]; node.GetDrainReason()+node.GetDrainedBy() != "" {
		t.Errorf("the node in service is %v", node)
	}
}
