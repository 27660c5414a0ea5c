package state_test

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/training"
	"google.golang.org/protobuf/proto"
)

// replicatedJob starts a training job with replicated partitions on numNodes nodes.
func replicatedJob(t testing.TB, numNodes int, step *weirv1.Step) *log {
	t.Helper()
	l := newLog()
	l.copies = true
	for i := range numNodes {
		l.mustApply(t, nodeJoined(fmt.Sprint("n", i)))
	}
	l.mustApply(t, submit("A", step))
	l.start(t)
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Checkpoint{Checkpoint: &weirv1.Checkpoint{Training: "A/train", Lineage: 1, Version: 50, Manifest: "m"}}})
	return l
}

func (l *log) assignment(t testing.TB) *training.Gang {
	t.Helper()
	return training.GangOf(l.run(t, "A").Steps[0].Assignment)
}

func copyReport(g *training.Gang, p int, task, lost string) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_Copy{Copy: &weirv1.CopyReport{
		Training: g.Training, Lineage: g.Lineage, Partition: uint32(p), Fence: g.Copies[p].Fence, TaskId: task, Lost: lost,
	}}}
}

// joinCopies reports every joining copy as caught up, and returns how many there were.
func (l *log) joinCopies(t testing.TB) (joined int) {
	t.Helper()
	for {
		g := l.assignment(t)
		p := slices.IndexFunc(g.Partitions, func(c training.Copies) bool { return c.Joining != "" })
		if p < 0 {
			return joined
		}
		l.mustApply(t, copyReport(g, p, g.Partitions[p].Joining, ""))
		joined++
	}
}

// wantReplicated checks that each partition has the given number of copies, that none is joining, and that the job has
// not rolled back.
func (l *log) wantReplicated(t testing.TB, copies int) *training.Gang {
	t.Helper()
	g := l.assignment(t)
	for p, c := range g.Partitions {
		if len(c.Listed) != copies || c.Joining != "" {
			t.Fatalf("partition %d has %v and %q joining, want %d copies", p, c.Listed, c.Joining, copies)
		}
	}
	if g.Lineage != 1 {
		t.Fatalf("lineage %d: the job rolled back to a checkpoint", g.Lineage)
	}
	return g
}

func kill(id string) *weirv1.Entry {
	return taskStatus(id, weirv1.TaskState_TASK_STATE_LOST, &weirv1.Exit{Signal: "SIGKILL"}, nil)
}

func TestLostServerFailsOverWithoutRollback(t *testing.T) {
	l := replicatedJob(t, 2, trainStep(5))
	first := l.wantReplicated(t, 2)
	lost, remaining := first.Servers[0].TaskId, first.Servers[1].TaskId
	l.mustApply(t, kill(lost))
	now := l.assignment(t)
	for p, c := range now.Partitions {
		if !slices.Equal(c.Listed, []string{remaining}) || c.Joining != "" || now.Lineage != 1 {
			t.Fatalf("right after the loss, partition %d has %+v in lineage %d", p, c, now.Lineage)
		}
		if c.Fence != training.FenceOf(now.Fence) {
			t.Errorf("partition %d changed its copies but has the old fence %v", p, c.Fence)
		}
	}
	wantIDs(t, l.start(t), strings.TrimSuffix(lost, "1")+"2")
	for p, c := range l.assignment(t).Partitions {
		if !slices.Equal(c.Listed, []string{remaining}) || c.Joining == "" {
			t.Fatalf("partition %d has %+v after the replacement joined", p, c)
		}
	}
	if joined := l.joinCopies(t); joined != 6 {
		t.Errorf("%d copies joined, of 6", joined)
	}
	l.wantReplicated(t, 2)
	if step := l.run(t, "A").Steps[0]; step.Restarts != 0 {
		t.Errorf("a harmless loss counted as %d restarts", step.Restarts)
	}
	events := 0
	for _, event := range l.run(t, "A").Events {
		if event.Kind == weirv1.EventKind_EVENT_KIND_ASSIGNED {
			events++
		}
	}
	if events != 2 {
		t.Errorf("got %d assignment events, want the initial one and one for the replacement", events)
	}
}

func TestLosingLastCopyRestoresCheckpoint(t *testing.T) {
	l := replicatedJob(t, 1, trainStep(5))
	first := l.wantReplicated(t, 1)
	l.mustApply(t, kill(first.Servers[0].TaskId))
	now := l.assignment(t)
	if now.Lineage != 2 || now.Restore.GetVersion() != 50 || len(now.Servers) != 1 {
		t.Fatalf("want the remaining server to restore all partitions immediately, got %v", now.Assignment)
	}
	l.start(t)
	l.joinCopies(t)
	now = l.assignment(t)
	if len(now.Servers[0].Indices) != 3 || len(now.Servers[1].Indices) != 3 || now.Lineage != 2 {
		t.Errorf("want the replacement to take its share without a rollback, got %v", now.Assignment)
	}
}

func TestRestoreWaitsForEnoughServerMemory(t *testing.T) {
	l := replicatedJob(t, 1, trainStep(5))
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Checkpoint{Checkpoint: &weirv1.Checkpoint{
		Training: "A/train", Lineage: 1, Version: 60, Manifest: "large", RawBytes: 1 << 28, // a server's entire memory
	}}})
	l.mustApply(t, kill(l.assignment(t).Servers[0].TaskId))
	if now := l.assignment(t); now.Lineage != 1 {
		t.Fatalf("one server restored all partitions: %v", now.Assignment)
	}
	l.start(t)
	if now := l.assignment(t); now.Lineage != 2 || len(now.Servers) != 2 || now.Restore.GetVersion() != 60 {
		t.Errorf("after the replacement joined: %v", now.Assignment)
	}
}

func TestReplicasOfLostWorkerAreReassigned(t *testing.T) {
	step := trainStep(5)
	step.Groups[0].Count = 4
	l := replicatedJob(t, 2, step)
	before := l.assignment(t)
	l.mustApply(t, kill(before.Workers[1].TaskId))
	now := l.assignment(t)
	assigned := 0
	for _, w := range now.Workers {
		assigned += len(w.Indices)
		i := slices.IndexFunc(before.Workers, func(m *weirv1.Member) bool { return m.TaskId == w.TaskId })
		for _, r := range before.Workers[i].Indices {
			if !slices.Contains(w.Indices, r) {
				t.Errorf("surviving worker %s lost replica %d", w.TaskId, r)
			}
		}
	}
	if len(now.Workers) != 3 || assigned != 4 || !reflect.DeepEqual(now.Partitions, before.Partitions) {
		t.Fatalf("after the loss of a worker: %v", now.Assignment)
	}
	l.start(t)
	now = l.assignment(t)
	for i, w := range now.Workers {
		if !slices.Equal(w.Indices, before.Workers[i].Indices) {
			t.Errorf("after the replacement joined, worker %d has %v, want %v", i, w.Indices, before.Workers[i].Indices)
		}
	}
	if !reflect.DeepEqual(now.Partitions, before.Partitions) {
		t.Error("a joining worker changed the fences of partitions")
	}
}

func TestScalingReplicatedServersNeedsNoRollback(t *testing.T) {
	l := replicatedJob(t, 3, trainStep(5))
	for _, servers := range []uint32{4, 1, 3} {
		l.mustApply(t, scale("A", 0, servers))
		l.start(t)
		before := l.assignment(t)
		for i := range before.Servers {
			if _, err := stateview.TaskOf(l.Machine, before.Servers[i].TaskId); err != nil && len(before.Servers[i].Indices) > 0 {
				t.Fatalf("%d servers: %s still has partitions but is not desired: %v", servers, before.Servers[i].TaskId, err)
			}
		}
		l.joinCopies(t)
		g := l.wantReplicated(t, min(int(servers), 2))
		if len(g.Servers) != int(servers) {
			t.Errorf("%d servers have partitions, want %d", len(g.Servers), servers)
		}
		live := 0
		for _, spec := range stateview.Desired(l.Machine) {
			if spec.Role == weirv1.Role_ROLE_PS {
				live++
			}
		}
		if live != int(servers) {
			t.Errorf("%d servers are desired, want %d", live, servers)
		}
		for _, task := range l.run(t, "A").Steps[0].Tasks {
			if _, err := stateview.TaskOf(l.Machine, task.Id); err != nil && task.State == weirv1.TaskState_TASK_STATE_RUNNING {
				l.mustApply(t, taskStatus(task.Id, weirv1.TaskState_TASK_STATE_ENDED, nil, nil))
			}
		}
	}
}

func TestDrainedNodeKeepsPartitionsUntilHandover(t *testing.T) {
	l := replicatedJob(t, 2, trainStep(5))
	before := l.wantReplicated(t, 2)
	l.mustApply(t, nodeJoined("n2"))
	node := l.run(t, "A").Steps[0].Tasks[0].Node
	l.mustApply(t, drainEntry(node, time.Time{}))
	var onNode []string
	for _, spec := range stateview.Desired(l.Machine) {
		if spec.Node == node {
			onNode = append(onNode, spec.TaskId)
		}
	}
	l.move(t)
	for _, id := range onNode {
		if _, err := stateview.TaskOf(l.Machine, id); err != nil {
			t.Fatalf("%s was stopped before its replacement joined: %v", id, err)
		}
	}
	if now := l.assignment(t); now.Fence.Index != before.Fence.Index {
		t.Errorf("placing replacements changed the assignment: %v", now.Assignment)
	}
	for _, spec := range stateview.Desired(l.Machine) {
		if task, err := stateview.TaskOf(l.Machine, spec.TaskId); err == nil && task.Assignment == nil {
			l.mustApply(t, taskJoined(spec.TaskId, "host:"+spec.TaskId))
		}
	}
	l.joinCopies(t)
	l.wantReplicated(t, 2)
	for _, spec := range stateview.Desired(l.Machine) {
		if spec.Node == node {
			t.Errorf("%s is still desired on the drained node", spec.TaskId)
		}
	}
	for _, id := range onNode {
		l.mustApply(t, taskStatus(id, weirv1.TaskState_TASK_STATE_ENDED, nil, nil))
	}
	step := l.run(t, "A").Steps[0]
	if len(step.Tasks) != 4 || step.Restarts != 0 {
		t.Errorf("%d processes are listed, %d restarts", len(step.Tasks), step.Restarts)
	}
}

// move places replacements for the processes on drained nodes.
func (l *log) move(t testing.TB) {
	t.Helper()
	l.replace(t, "/")
}

func TestCopyReportRequiresCurrentFence(t *testing.T) {
	l := replicatedJob(t, 2, trainStep(5))
	g := l.assignment(t)
	primary, backup := g.Partitions[0].Listed[0], g.Partitions[0].Listed[1]
	old := copyReport(g, 0, backup, "it is too slow")
	old.GetCopy().Fence = &weirv1.Fence{Incarnation: 1, Index: 1}
	for name, report := range map[string]*weirv1.Entry{
		"an old fence": old, "joined, and was listed": copyReport(g, 0, backup, ""),
		"another task": copyReport(g, 0, "A/train/1/ps/9/1", "gone"),
	} {
		if result := l.apply(report); !errors.Is(result.Err, rules.ErrStale) || !proto.Equal(l.assignment(t).Assignment, g.Assignment) {
			t.Errorf("%s: %v", name, result.Err)
		}
	}
	l.mustApply(t, copyReport(g, 0, backup, "it is too slow"))
	now := l.assignment(t).Partitions
	if c := now[0]; !slices.Equal(c.Listed, []string{primary}) || c.Joining != backup {
		t.Errorf("want the dropped copy to rejoin, got %+v", c)
	}
	if !reflect.DeepEqual(now[1:], g.Partitions[1:]) {
		t.Errorf("other partitions changed: %+v", now[1:])
	}
	// A server that is out of memory gets no new copy.
	g = l.assignment(t)
	full := copyReport(g, 0, backup, "its memory is needed")
	full.GetCopy().Full = true
	l.mustApply(t, full)
	if c := l.assignment(t).Partitions[0]; c.Joining != "" {
		t.Errorf("a server that is out of memory got another copy: %+v", c)
	}
}

func TestOnlyCurrentPrimaryFailsJobPermanently(t *testing.T) {
	failPermanently := func(l *log, p int, task string, fence *weirv1.Fence) *weirv1.Run {
		failure := &weirv1.TaskFailure{Message: "a gradient is not finite", Permanent: true, Partition: new(uint32(p)), Fence: fence}
		l.mustApply(t, deliveryEntry(&weirv1.TaskDelivery{TaskId: task, Delivery: &weirv1.TaskDelivery_Failure{Failure: failure}}))
		l.mustApply(t, taskStatus(task, weirv1.TaskState_TASK_STATE_ENDED, &weirv1.Exit{Code: 1}, nil))
		return l.run(t, "A")
	}
	l := replicatedJob(t, 2, trainStep(5))
	c := l.assignment(t).Copies[0]
	if run := failPermanently(l, 0, l.assignment(t).Partitions[0].Listed[1], c.Fence); run.State != weirv1.RunState_RUN_STATE_RUNNING {
		t.Errorf("a backup failed the job: %v", run.Failure)
	}
	l = replicatedJob(t, 2, trainStep(5))
	if run := failPermanently(l, 0, l.assignment(t).Partitions[0].Listed[0], &weirv1.Fence{Incarnation: 1, Index: 1}); run.State != weirv1.RunState_RUN_STATE_RUNNING {
		t.Errorf("a server with a stale fence failed the job: %v", run.Failure)
	}
	l = replicatedJob(t, 2, trainStep(5))
	if run := failPermanently(l, 0, l.assignment(t).Partitions[0].Listed[0], c.Fence); run.State != weirv1.RunState_RUN_STATE_FAILED {
		t.Errorf("after a permanent failure of the primary, the run is %v", run.State)
	}
}

func TestJobWithOldProcessIsNotReplicated(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n0"))
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", trainStep(5)))
	l.place(t)
	for i, spec := range stateview.Desired(l.Machine) {
		l.copies = i > 0
		l.mustApply(t, taskJoined(spec.TaskId, "host:"+spec.TaskId))
	}
	if g := l.assignment(t); g.Replicated || len(g.Servers) != 2 {
		t.Fatalf("job with a process of an earlier release: %v", g.Assignment)
	}
	// All replacements support replication, and a lost server forces a rollback anyway.
	l.mustApply(t, kill(stateview.Desired(l.Machine)[0].TaskId))
	l.start(t)
	if g := l.assignment(t); g.Lineage == 1 && g.Replicated {
		t.Errorf("replication started without a new lineage: %v", g.Assignment)
	}
}

func TestReplicationFactor(t *testing.T) {
	for _, c := range []struct{ nodes, copies, want int }{{1, 0, 1}, {2, 0, 2}, {2, 1, 1}, {1, 2, 2}} {
		step := trainStep(5)
		if c.copies > 0 {
			step.Config = fmt.Sprintf(`{"replicas": 4, "partitions": 6, "copies": %d}`, c.copies)
		}
		replicatedJob(t, c.nodes, step).wantReplicated(t, c.want)
	}
}

// A node failure counts as one loss, however many of the job's processes ran on the node.
func TestLossOfANodeCountsOnce(t *testing.T) {
	step := trainStep(1)
	step.Groups[1].Count = 4
	l := replicatedJob(t, 1, step)
	l.now = l.now.Add(time.Hour)
	for _, id := range []string{"A/train/1/ps/0/1", "A/train/1/ps/1/1", "A/train/1/ps/2/1", "A/train/1/worker/0/1", "A/train/1/worker/1/1"} {
		l.now = l.now.Add(-time.Second) // simultaneously
		l.mustApply(t, kill(id))
	}
	if s := l.run(t, "A").Steps[0]; s.State != weirv1.StepState_STEP_STATE_RUNNING || s.Attempt != 1 {
		t.Errorf("after the loss of a node, attempt %d is %v", s.Attempt, s.State)
	}
}

// With only two servers, a lost copy rejoins in the same entry. The primary needs a new fence, or it would keep waiting
// for the lost copy.
func TestRejoiningCopyGetsNewFence(t *testing.T) {
	l := replicatedJob(t, 2, trainStep(5))
	g := l.wantReplicated(t, 2)
	follower := g.Partitions[0].Listed[1]
	l.mustApply(t, copyReport(g, 0, follower, "its stream broke"))
	first := l.assignment(t)
	if first.Partitions[0].Joining != follower {
		t.Fatalf("%s did not rejoin: %+v", follower, first.Partitions[0])
	}
	l.mustApply(t, copyReport(first, 0, follower, "its stream broke again"))
	if rejoined := l.assignment(t).Partitions[0]; rejoined.Joining != follower || rejoined.Fence == first.Partitions[0].Fence {
		t.Errorf("after the second loss the copies are %+v, and were %+v", rejoined, first.Partitions[0])
	}
}

// The job progresses without the crashing process, so its restart limit is never reached.
func TestCrashLoopingSlotBacksOff(t *testing.T) {
	l := replicatedJob(t, 2, trainStep(5))
	var backoffs []time.Duration
	for i := range 5 {
		entry := kill(fmt.Sprintf("A/train/1/ps/1/%d", i+1))
		entry.Reached = []*weirv1.Reached{{Training: "A/train", Version: uint64(100 * (i + 1))}}
		l.mustApply(t, entry)
		gangs, nextCheck := l.Waiting(l.now)
		rest := nextCheck.Sub(l.now)
		if len(gangs) == 0 {
			backoffs = append(backoffs, rest)
			l.now = nextCheck
		}
		l.start(t)
	}
	if want := []time.Duration{time.Second, 2 * time.Second, 4 * time.Second}; !slices.Equal(backoffs, want) {
		t.Errorf("backoffs %v, want %v", backoffs, want)
	}
	if step := l.run(t, "A").Steps[0]; step.Attempt != 1 || len(l.assignment(t).Servers) != 2 {
		t.Errorf("attempt %d has the assignment %v", step.Attempt, step.Assignment)
	}
}

// A primary reports a lost copy only once, and then waits for the entry.
func TestLostCopyIsRecordedWithoutWorkers(t *testing.T) {
	l := replicatedJob(t, 2, trainStep(5))
	for _, worker := range l.assignment(t).Workers {
		l.mustApply(t, kill(worker.TaskId))
	}
	g := l.wantReplicated(t, 2)
	l.mustApply(t, copyReport(g, 0, g.Partitions[0].Listed[1], "its stream broke"))
	if now := l.assignment(t).Partitions[0]; len(now.Listed) != 1 || now.Fence == g.Partitions[0].Fence {
		t.Errorf("the copies are %+v, and were %+v", now, g.Partitions[0])
	}
	for len(l.start(t)) > 0 {
	}
	l.joinCopies(t)
	l.wantReplicated(t, 2)
}

func TestJoiningCopyIsPromotedBeforeRollback(t *testing.T) {
	l := replicatedJob(t, 2, trainStep(5))
	l.mustApply(t, kill(l.assignment(t).Servers[0].TaskId))
	l.start(t)
	before := l.assignment(t)
	joining := before.Partitions[0].Joining
	l.mustApply(t, kill(before.Partitions[0].Primary()))
	g := l.assignment(t)
	if c := g.Partitions[0]; g.Lineage != 1 || c.Primary() != joining || c.Inherited != before.Partitions[0].Fence {
		t.Fatalf("lineage %d with %+v, after %+v", g.Lineage, c, before.Partitions[0])
	}
	l.mustApply(t, copyReport(g, 0, joining, "it was promoted without the newest version"))
	g = l.assignment(t)
	if g.Lineage != 2 || g.Restore.GetVersion() != 50 || g.Copies[0].Inherited != nil {
		t.Errorf("after its report: %v", g.Assignment)
	}
}

// Failing an attempt rolls back to a checkpoint. While other processes do a slot's work, that happens only after many
// losses without progress.
func TestHarmlessLossesHaveHigherLimit(t *testing.T) {
	for name, c := range map[string]struct {
		slot             string
		losses, progress uint64
		joins, ends      bool
	}{
		"servers at rising versions":   {slot: "ps/1", losses: 12, progress: 10, joins: true},
		"workers within one long step": {slot: "worker/1", losses: 9, joins: true},
		"replacements that never join": {slot: "ps/1", losses: 9},
		"no progress at all":           {slot: "ps/1", losses: 10, joins: true, ends: true},
	} {
		t.Run(name, func(t *testing.T) {
			l := replicatedJob(t, 2, trainStep(2))
			for i := range c.losses {
				id := fmt.Sprintf("A/train/1/%s/%d", c.slot, i+1)
				l.now = l.now.Add(2 * time.Minute)
				if c.joins {
					l.start(t)
					l.joinCopies(t)
				} else if i > 0 {
					l.mustApply(t, placements(&weirv1.Placement{TaskId: id, Node: "n0"}))
					l.mustApply(t, taskStatus(id, weirv1.TaskState_TASK_STATE_RUNNING, nil, nil))
				}
				l.lose(t, id, 100+c.progress*i, 500, &weirv1.Exit{Signal: "SIGKILL"})
			}
			if step := l.run(t, "A").Steps[0]; (step.State != weirv1.StepState_STEP_STATE_RUNNING) != c.ends {
				t.Errorf("attempt %d is %v: %s", step.Attempt, step.State, step.Reason)
			}
		})
	}
}

// The loss of a worker causes no rollback, so any higher version is progress, however uncertain the leader is about the
// newest one.
func TestSoleWorkerLossesWithProgressKeepAttempt(t *testing.T) {
	for progress, continued := range map[uint64]bool{1: true, 0: false} {
		step := trainStep(5)
		groups := step.Groups
		groups[slices.IndexFunc(groups, func(g *weirv1.TaskGroup) bool { return g.Role == weirv1.Role_ROLE_WORKER })].Count = 1
		l := replicatedJob(t, 2, step)
		for i := range uint64(3) {
			l.start(t)
			step = l.lose(t, fmt.Sprintf("A/train/1/worker/0/%d", i+1), 100+progress*i, 500, &weirv1.Exit{Signal: "SIGKILL"})
		}
		if (step.State == weirv1.StepState_STEP_STATE_RUNNING) != continued {
			t.Errorf("with %d versions between the losses, attempt %d is %v", progress, step.Attempt, step.State)
		}
	}
}

func TestBackoffDoesNotDelayOtherSlots(t *testing.T) {
	for _, next := range []string{"worker/1/1", "ps/0/1"} {
		l := replicatedJob(t, 2, trainStep(5))
		for i := range uint64(4) { // The first process is long-lived.
			if i == 0 {
				l.now = l.now.Add(time.Minute)
			}
			l.start(t)
			l.lose(t, fmt.Sprintf("A/train/1/worker/0/%d", i+1), 100*(i+1), 0, &weirv1.Exit{Signal: "SIGKILL"})
		}
		if gangs, _ := l.Waiting(l.now); len(gangs) > 0 {
			t.Fatalf("%v have no backoff after three short-lived processes", gangs)
		}
		l.mustApply(t, kill("A/train/1/"+next))
		if gangs, nextCheck := l.Waiting(l.now); len(gangs) == 0 {
			t.Errorf("the replacement of %s waits for %v", next, nextCheck.Sub(l.now))
		}
	}
}

func TestAssignmentOfTaskNamesNodes(t *testing.T) {
	l := replicatedJob(t, 2, trainStep(5))
	task, err := stateview.TaskOf(l.Machine, "A/train/1/worker/0/1")
	if err != nil {
		t.Fatal(err)
	}
	members := slices.Concat(task.Assignment.Workers, task.Assignment.Servers)
	for _, placed := range l.run(t, "A").Steps[0].Tasks {
		if !slices.ContainsFunc(members, func(m *weirv1.Member) bool { return m.TaskId == placed.Id && m.Node == placed.Node }) {
			t.Errorf("%s runs on %s, but the members are %v", placed.Id, placed.Node, members)
		}
	}
}
