package state_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

var (
	diskFull      = &weirv1.NodeFault{Probe: "disk", Reason: "the disk of /scratch is full"}
	noInterpreter = &weirv1.NodeFault{Probe: "interpreter", Reason: "python3 is missing", Partial: true}
	notFound      = &weirv1.Exit{Code: 127, Message: "pyhton: not found", Permanent: true, Rejected: true}
)

func healthReport(node string, fault *weirv1.NodeFault) *weirv1.Entry {
	return nodeChanged(&weirv1.NodeChange{Node: node, Health: &weirv1.NodeHealth{Fault: fault}})
}

func notStarted(id string, exit *weirv1.Exit) *weirv1.Entry {
	entry := taskStatus(id, weirv1.TaskState_TASK_STATE_LOST, proto.CloneOf(exit), nil)
	entry.GetTaskStatus().Pid = 0
	return entry
}

// leaderLog is a log that is scheduled through a Feed, as on a leader.
type leaderLog struct {
	*log
	t     *testing.T
	feed  state.Feed
	queue *schedule.Queue
}

func newLeaderLog(t *testing.T, nodes ...string) *leaderLog {
	l := &leaderLog{log: newLog(), t: t, queue: schedule.New()}
	for _, name := range nodes {
		l.commit(nodeJoined(name))
	}
	return l
}

func (l *leaderLog) commit(entry *weirv1.Entry) {
	l.t.Helper()
	l.mustApply(l.t, entry)
	l.feed.Note(l.Changes())
}

// pass runs a scheduling pass and commits its plan. It returns the placements, and the reason of the first waiting
// gang.
func (l *leaderLog) pass() (placed []*weirv1.Placement, reason string) {
	l.t.Helper()
	now := l.now.Add(time.Second)
	update := l.feed.Read(l.Machine, now, func(string) bool { return false })
	update.Apply(l.queue)
	if update.NewNodes {
		l.queue.SetNodes(update.Nodes)
	}
	plan := l.queue.Pass(now, schedule.Full)
	if len(plan.Waiting) > 0 {
		reason = plan.Reason(&plan.Waiting[0])
	}
	if len(plan.Placements) > 0 {
		l.commit(placements(plan.Placements...))
	}
	return plan.Placements, reason
}

// rejectAll fails the start of the first task of every plan until the run finishes. It returns the nodes that were
// tried, in order.
func (l *leaderLog) rejectAll(exit *weirv1.Exit) (nodes []string) {
	l.t.Helper()
	for !workflow.RunEnded(l.run(l.t, "r").State) {
		placed, reason := l.pass()
		if len(placed) == 0 || len(nodes) > 200 {
			l.t.Fatalf("the run does not end after %v; it waits because %q", nodes, reason)
		}
		nodes = append(nodes, placed[0].Node)
		l.commit(notStarted(placed[0].TaskId, exit))
	}
	return nodes
}

func TestNodeFaultCostsNothingAndQuarantineEndsWithRepair(t *testing.T) {
	for name, step := range map[string]*weirv1.Step{"command": commandStep("a"), "gang": gangStep(2, 0), "worker": exportStep(), "training": trainStep(0)} {
		t.Run(name, func(t *testing.T) {
			step.MaxRestarts, step.MaxAttempts = 0, 1
			l := newLeaderLog(t, "n1")
			l.commit(submit("r", step))
			placed, _ := l.pass()
			l.commit(healthReport("n1", diskFull))
			for _, p := range placed {
				l.commit(notStarted(p.TaskId, &weirv1.Exit{Code: 127, Message: diskFull.Reason, NodeFault: true}))
			}
			if again, reason := l.pass(); len(again) > 0 || reason != "node n1 is quarantined: the disk of /scratch is full" {
				t.Fatalf("during the quarantine: placed %v, reason %q", again, reason)
			}
			l.commit(healthReport("n1", nil))
			again, _ := l.pass()
			if got := l.run(t, "r").Steps[0]; len(again) != len(placed) || got.Attempt != 1 || got.Restarts != 0 {
				t.Fatalf("after the repair: placed %v, step %v", again, got)
			}
		})
	}
}

func TestRejectedTaskTriesEachNodeOnceThenFails(t *testing.T) {
	for _, test := range []struct{ nodes, attempts int }{{1, 1}, {3, 3}, {50, 8}} {
		for _, step := range []*weirv1.Step{commandStep("a"), gangStep(2, 0), trainStep(3)} {
			l := newLeaderLog(t)
			for i := range test.nodes {
				l.commit(nodeJoined(fmt.Sprint("n", i)))
			}
			l.commit(submit("r", step))
			tried := l.rejectAll(notFound)
			slices.Sort(tried)
			if len(tried) != test.attempts || len(slices.Compact(tried)) != test.attempts {
				t.Errorf("%s on %d nodes was tried on %v, want %d different ones", step.Name, test.nodes, tried, test.attempts)
			}
			message := l.run(t, "r").Failure.GetMessage()
			if !strings.Contains(message, notFound.Message) || strings.Contains(message, "could not start it either") != (test.nodes > 1) {
				t.Errorf("%s on %d nodes failed with %q", step.Name, test.nodes, message)
			}
			if len(l.SchedulableNodes()) != test.nodes {
				t.Errorf("rejections took nodes out of service: %d of %d are left", len(l.SchedulableNodes()), test.nodes)
			}
		}
	}
}

func TestRejectedTaskWaitsOnlyForNodesThatCanRunIt(t *testing.T) {
	// waiting returns a cluster in which n1 has rejected the task and n2 is busy.
	waiting := func(t *testing.T) *leaderLog {
		l := newLeaderLog(t, "n2")
		busy := commandStep("busy")
		busy.Groups[0].Resources.CpuMillis = 4000
		l.commit(submit("other", busy))
		l.pass()
		l.commit(taskStatus("other/busy/1/command/0/1", weirv1.TaskState_TASK_STATE_RUNNING, nil, nil))
		l.commit(nodeJoined("n1"))
		l.commit(submit("r", commandStep("a")))
		placed, _ := l.pass()
		l.commit(notStarted(placed[0].TaskId, notFound))
		if placed, reason := l.pass(); len(placed) > 0 || !strings.HasSuffix(reason, "; n1 could not start it: pyhton: not found") {
			t.Fatalf("placed %v, reason %q", placed, reason)
		}
		return l
	}
	for name, entry := range map[string]*weirv1.Entry{"lost": nodeLost("n2"), "drained": drainEntry("n2", time.Time{}), "quarantined": healthReport("n2", diskFull)} {
		t.Run("the other node is "+name, func(t *testing.T) {
			l := waiting(t)
			l.commit(entry)
			if tried := l.rejectAll(notFound); !slices.Equal(tried, []string{"n1"}) {
				t.Errorf("tried on %v", tried)
			}
		})
	}
	t.Run("the other node is too small", func(t *testing.T) {
		l := newLeaderLog(t, "n1")
		small := nodeJoined("n2")
		small.GetNodeJoined().Capacity.CpuMillis = 1
		l.commit(small)
		l.commit(submit("r", commandStep("a")))
		if tried := l.rejectAll(notFound); !slices.Equal(tried, []string{"n1", "n1"}) {
			t.Errorf("tried on %v", tried)
		}
	})
}

func TestTaskThatBreaksEveryNodeIsNotRequeuedForever(t *testing.T) {
	l := newLeaderLog(t, "n1")
	l.commit(submit("r", exportStep()))
	if tried := l.rejectAll(&weirv1.Exit{Code: 1, NodeFault: true}); len(tried) != 33 {
		t.Errorf("tried %d times", len(tried))
	}
}

func TestPartialFaultNeverQuarantinesTheLastNodes(t *testing.T) {
	l := newLeaderLog(t, "n1", "n2")
	want := func(quarantined ...string) {
		t.Helper()
		var got []string
		for _, node := range l.Nodes() {
			if node.Quarantined {
				got = append(got, node.Name)
			}
		}
		if !slices.Equal(got, quarantined) {
			t.Fatalf("quarantined: %v, want %v", got, quarantined)
		}
	}
	l.commit(healthReport("n1", noInterpreter))
	want("n1")
	l.commit(healthReport("n2", noInterpreter))
	want()
	l.commit(submit("r", commandStep("a")))
	placed, _ := l.pass()
	if task, err := stateview.TaskOf(l.Machine, placed[0].TaskId); err != nil || task.Spec.RequiresHealthyNode {
		t.Fatalf("a degraded node must run the task: %v, %v", task.Spec, err)
	}
	l.commit(healthReport("n2", diskFull))
	want("n2")
}

func TestHealthReportKeepsADrainAndStalePlansAreRefused(t *testing.T) {
	l := newLeaderLog(t, "n1", "n2")
	l.commit(drainEntry("n2", time.Time{}))
	l.commit(healthReport("n2", nil))
	l.commit(healthReport("n1", diskFull))
	if nodes := l.SchedulableNodes(); len(nodes) != 0 {
		t.Fatalf("nodes in service: %v", nodes)
	}
	l.commit(submit("r", commandStep("a")))
	if l.apply(placements(&weirv1.Placement{TaskId: "r/a/1/command/0/1", Node: "n1"})).Err == nil {
		t.Error("a task was placed on a quarantined node")
	}
}

func TestFormat5CountsRejections(t *testing.T) {
	l := newLeaderLog(t)
	l.format = 5
	l.commit(nodeJoined("n1"))
	l.commit(nodeJoined("n2"))
	l.commit(submit("r", commandStep("a")))
	if tried := l.rejectAll(notFound); len(tried) != 1 {
		t.Errorf("tried on %v", tried)
	}
}

func TestServingProcessIsRequeuedWithoutFailingItsDeployment(t *testing.T) {
	l := newLeaderLog(t, "n1", "n2", "n3", "n4", "n5", "n6")
	l.commit(submit("r", exportStep(), deployStep()))
	placed, _ := l.pass()
	l.commit(outputs(placed[0].TaskId, map[string]string{"model": `{"name": "m", "prefix": "models/m/r", "digest": "d"}`}))
	l.commit(&weirv1.Entry{Command: &weirv1.Entry_PoolSize{PoolSize: &weirv1.PoolSize{Pool: "shared", Processes: 1}}})
	tried := make(map[string]bool)
	for range 5 { // more than maxDeployLosses
		placed, reason := l.pass()
		placed = slices.DeleteFunc(placed, func(p *weirv1.Placement) bool { return strings.HasPrefix(p.TaskId, "pool/") })
		if len(placed) != 1 || tried[placed[0].Node] {
			t.Fatalf("after %v: placed %v, reason %q\n%v", tried, placed, reason, l.run(t, "r").Events)
		}
		tried[placed[0].Node] = true
		l.commit(notStarted(placed[0].TaskId, notFound))
	}
	if run := l.run(t, "r"); workflow.RunEnded(run.State) {
		t.Error(run.Failure)
	}
}
