package state_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/protobuf/types/known/timestamppb"
)

const (
	running = weirv1.TaskState_TASK_STATE_RUNNING
	ended   = weirv1.TaskState_TASK_STATE_ENDED
	lost    = weirv1.TaskState_TASK_STATE_LOST
)

// gangStep returns a command gang with the given number of processes and of GPUs per process.
func gangStep(processes, gpus uint32) *weirv1.Step {
	step := commandStep("gang")
	step.Gang, step.MaxRestarts = new(weirv1.CommandGang), 3
	step.Groups[0].Count, step.Groups[0].Resources.Gpus = processes, gpus
	return step
}

func gpuNode(name string, gpus uint32) *weirv1.Entry {
	entry := nodeJoined(name)
	entry.GetNodeJoined().Capacity.Gpus = gpus
	return entry
}

func desiredIDs(l *log) (ids []string) {
	for _, spec := range stateview.Desired(l.Machine) {
		ids = append(ids, spec.TaskId)
	}
	slices.Sort(ids)
	return ids
}

func TestCommandGangIsPlacedTogether(t *testing.T) {
	l := newLog()
	l.mustApply(t, gpuNode("n1", 2))
	l.mustApply(t, submit("A", gangStep(3, 1)))
	l.place(t)
	wantIDs(t, desiredIDs(l))
	l.mustApply(t, gpuNode("n2", 1))
	one := &weirv1.Placement{TaskId: "A/gang/1/command/0/1", Node: "n1"}
	if err := l.apply(placements(one)).Err; err == nil {
		t.Error("a partial gang was placed")
	}
	l.place(t)
	wantIDs(t, desiredIDs(l), "A/gang/1/command/0/1", "A/gang/1/command/1/1", "A/gang/1/command/2/1")
	for rank, want := range []string{"0 of 3, 0 of 2 on node 0 of 2", "1 of 3, 1 of 2 on node 0 of 2", "2 of 3, 0 of 1 on node 1 of 2"} {
		task, err := stateview.TaskOf(l.Machine, fmt.Sprintf("A/gang/1/command/%d/1", rank))
		if err != nil {
			t.Fatal(err)
		}
		g := task.Spec.Gang
		if got := fmt.Sprintf("%d of %d, %d of %d on node %d of %d", g.Rank, g.Size, g.LocalRank, g.LocalSize, g.NodeRank, g.Nodes); got != want {
			t.Errorf("process %d has position %s, want %s", rank, got, want)
		}
	}
}

func TestCommandGangRestartsTogether(t *testing.T) {
	const first, second = "A/gang/1/command/0/", "A/gang/1/command/1/"
	l := newLog()
	l.mustApply(t, gpuNode("n1", 2))
	l.mustApply(t, submit("A", gangStep(2, 1)))
	l.place(t)
	l.mustApply(t, savedStatus(first+"1", running, nil, 1))
	l.mustApply(t, taskStatus(second+"1", running, nil, nil))
	l.mustApply(t, taskStatus(second+"1", lost, &weirv1.Exit{Signal: "SIGKILL"}, nil))
	wantIDs(t, desiredIDs(l))
	l.now = l.now.Add(time.Hour)
	l.place(t)
	wantIDs(t, desiredIDs(l)) // The first process is still saving its work.
	l.mustApply(t, savedStatus(first+"1", ended, nil, 2))
	l.place(t)
	wantIDs(t, desiredIDs(l), first+"2", second+"2")
	l.mustApply(t, savedStatus(first+"2", running, nil, 3))
	for _, id := range []string{first + "2", second + "2"} {
		task, err := stateview.TaskOf(l.Machine, id)
		if err != nil {
			t.Fatal(err)
		}
		if got := savedVersions(task.Spec.Saved); !slices.Equal(got, []uint64{2}) { // Version 3 was saved after the round started.
			t.Errorf("%s resumes from %v, want [2]", id, got)
		}
	}
	l.mustApply(t, taskStatus(first+"2", ended, nil, map[string]string{"loss": "0.5"}))
	if step := l.run(t, "A").Steps[0]; step.State != weirv1.StepState_STEP_STATE_RUNNING {
		t.Fatalf("the step is %v while a process runs", step.State)
	}
	l.mustApply(t, taskStatus(second+"2", ended, nil, map[string]string{"loss": "7"}))
	if run := l.run(t, "A"); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || run.Steps[0].Outputs["loss"] != "0.5" {
		t.Errorf("the run is %v with %v", run.State, run.Steps[0].Outputs)
	}
}

func TestCommandGangLeavesDisconnectedNode(t *testing.T) {
	l := newLog()
	l.mustApply(t, gpuNode("n1", 1))
	l.mustApply(t, gpuNode("n2", 1))
	l.mustApply(t, submit("A", gangStep(2, 1)))
	l.place(t)
	for _, id := range desiredIDs(l) {
		l.mustApply(t, taskStatus(id, running, nil, nil))
	}
	l.mustApply(t, nodeLost("n2"))
	lost, nextCheck := l.Stranded(l.now)
	if len(lost) != 0 || nextCheck.IsZero() {
		t.Fatalf("right after the disconnect, %v are stranded and the recheck is at %v", lost, nextCheck)
	}
	l.now = nextCheck
	lost, _ = l.Stranded(l.now)
	if len(lost) != 1 {
		t.Fatalf("%d processes are stranded, want 1", len(lost))
	}
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_TaskStatus{TaskStatus: lost[0]}})
	wantIDs(t, desiredIDs(l))
	l.mustApply(t, taskStatus("A/gang/1/command/0/1", ended, nil, nil))
	l.mustApply(t, gpuNode("n3", 1))
	l.place(t)
	if now := desiredIDs(l); len(now) != 2 || !strings.HasSuffix(now[0], "/2") {
		t.Errorf("after another node joined, the desired tasks are %v", now)
	}
}

func TestStepsRespectNodeSelectors(t *testing.T) {
	l := newLog()
	labeled := nodeJoined("n1")
	labeled.GetNodeJoined().Labels = map[string]string{"gpu": "a100", "zone": "a"}
	l.mustApply(t, labeled)
	step := commandStep("x")
	step.Where = []*weirv1.Where{{Label: "gpu", Values: []string{"h100", "h200"}}, {Label: "zone", Values: []string{"b"}, Not: true}}
	l.mustApply(t, submit("A", step))
	l.place(t)
	wantIDs(t, desiredIDs(l))
	placement := placements(&weirv1.Placement{TaskId: "A/x/1/command/0/1", Node: "n1"})
	if err := l.apply(placement).Err; err == nil {
		t.Error("a placement on a node without the required labels was accepted")
	}
	l.mustApply(t, nodeChanged(&weirv1.NodeChange{Node: "n1", Labels: map[string]string{"gpu": "h100"}}))
	l.mustApply(t, labeled) // The agent reconnects with its original labels.
	l.place(t)
	wantIDs(t, desiredIDs(l), "A/x/1/command/0/1")
	l.mustApply(t, nodeChanged(&weirv1.NodeChange{Node: "n1", Labels: map[string]string{"gpu": "", "rack": "7"}}))
	if labels := schedule.Labels(l.Nodes()[0]); !maps.Equal(labels, map[string]string{"name": "n1", "zone": "a", "rack": "7"}) {
		t.Errorf("node labels: %v", labels)
	}
}

// Under random node and process failures, no GPU is allocated twice, and all runs succeed once the failures stop.
func TestNoDeviceIsAllocatedTwice(t *testing.T) {
	const nodes, gpus = 3, 4
	for seed := range uint64(30) {
		random := rand.New(rand.NewPCG(seed, 7))
		l := newLog()
		check := func(what any) {
			t.Helper()
			for _, node := range l.Nodes() {
				if node.Used.Gpus > node.Capacity.Gpus {
					t.Fatalf("seed %d: %s has %d GPUs, but %d are allocated, after %v", seed, node.Name, node.Capacity.Gpus, node.Used.Gpus, what)
				}
			}
		}
		apply := func(entry *weirv1.Entry) {
			_ = l.apply(entry) // Stale entries are rejected.
			check(entry)
		}
		for i := range nodes {
			apply(gpuNode(fmt.Sprint("n", i), gpus))
		}
		runs := 0
		step := func(faultFree bool) {
			l.now = l.now.Add(time.Duration(random.IntN(60)) * time.Second)
			for _, run := range stateview.Runs(l.Machine, 100) { // Agents stop undesired tasks, some with a delay.
				for _, task := range run.Steps[0].Tasks {
					if _, err := stateview.TaskOf(l.Machine, task.Id); err != nil && task.State == running && (faultFree || random.IntN(3) == 0) {
						apply(taskStatus(task.Id, ended, nil, nil))
					}
				}
			}
			gone, _ := l.Stranded(l.now)
			for _, status := range gone {
				apply(&weirv1.Entry{Command: &weirv1.Entry_TaskStatus{TaskStatus: status}})
			}
			gangs, _ := l.Waiting(l.now)
			evacuations, _ := l.Evacuations(l.now, func(string) bool { return random.IntN(2) == 0 })
			if plan := schedule.PlaceOnFree(l.SchedulableNodes(), append(evacuations, gangs...)); len(plan.Placements) > 0 {
				apply(placements(plan.Placements...))
			}
			for _, id := range desiredIDs(l) {
				switch roll := random.IntN(20); {
				case roll < 1 && !faultFree:
					apply(taskStatus(id, lost, &weirv1.Exit{Signal: "SIGKILL"}, nil))
				case roll < 10:
					apply(taskStatus(id, running, nil, nil))
				case roll < 14 || faultFree:
					apply(taskStatus(id, ended, nil, nil))
				}
			}
		}
		for range 150 {
			name := fmt.Sprint("n", random.IntN(nodes))
			switch roll := random.IntN(20); {
			case roll < 4 && runs < 12:
				runs++
				work := gangStep(1+random.Uint32N(5), 1+random.Uint32N(2))
				if random.IntN(2) == 0 { // a single process
					work.Gang, work.Groups[0].Count = nil, 1
				}
				work.MaxRestarts = 1000
				apply(submit(fmt.Sprint("R", runs), work))
			case roll < 6:
				apply(nodeLost(name))
			case roll < 8:
				apply(gpuNode(name, gpus))
			case roll < 9:
				apply(nodeChanged(&weirv1.NodeChange{Node: name, Drained: true, Until: timestamppb.New(l.now)}))
			case roll < 10:
				apply(nodeChanged(&weirv1.NodeChange{Node: name}))
			}
			step(false)
		}
		for i := range nodes {
			apply(gpuNode(fmt.Sprint("n", i), gpus))
			apply(nodeChanged(&weirv1.NodeChange{Node: fmt.Sprint("n", i)}))
		}
		for range 100 {
			step(true)
		}
		for _, run := range stateview.Runs(l.Machine, 100) {
			if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
				t.Errorf("seed %d: run %s is %v: %v", seed, run.Id, run.State, run.Steps)
			}
		}
	}
}

func TestRoundAfterARestoreHasNewTaskIDs(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", gangStep(2, 0)))
	l.place(t)
	before := desiredIDs(l)
	l.mustApply(t, recovery(&weirv1.Recovery{Coordinator: member("c1", "host", true)}))
	l.mustApply(t, nodeJoined("n1"))
	if got := desiredIDs(l); !slices.Equal(got, before) {
		t.Fatalf("the processes %v do not continue: %v", before, got)
	}
	for _, id := range before {
		l.mustApply(t, taskStatus(id, lost, &weirv1.Exit{WithNode: true}, nil))
	}
	l.now = l.now.Add(time.Minute)
	l.place(t)
	if !slices.Equal(desiredIDs(l), []string{"A/gang/1/command/0/102", "A/gang/1/command/1/102"}) {
		t.Errorf("the next round has the processes %v", desiredIDs(l))
	}
}
