package state_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
)

// start places and joins all waiting processes that fit, and returns their ids.
func (l *log) start(t testing.TB) []string {
	t.Helper()
	before := stateview.Desired(l.Machine)
	l.place(t)
	var ids []string
	for _, spec := range stateview.Desired(l.Machine) {
		known := func(other *weirv1.TaskSpec) bool { return other.TaskId == spec.TaskId }
		if !slices.ContainsFunc(before, known) {
			l.mustApply(t, taskJoined(spec.TaskId, "host:"+spec.TaskId))
			ids = append(ids, spec.TaskId)
		}
	}
	return ids
}

func wantIDs(t *testing.T, got []string, want ...string) {
	t.Helper()
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Fatalf("got tasks %v, want %v", got, want)
	}
}

func TestLostServerRollsBackUnreplicatedJob(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", trainStep(5)))
	wantIDs(t, l.start(t), "A/train/1/ps/0/1", "A/train/1/ps/1/1", "A/train/1/worker/0/1", "A/train/1/worker/1/1")
	first := l.run(t, "A").Steps[0].Assignment
	if first.GetFence().GetIndex() != l.index || first.Lineage != 1 || first.Restore != nil {
		t.Fatalf("first assignment: %v", first)
	}
	if got := first.Servers[1].Indices; !slices.Equal(got, []uint32{3, 4, 5}) {
		t.Errorf("server 1 has partitions %v", got)
	}

	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Checkpoint{Checkpoint: &weirv1.Checkpoint{Training: "A/train", Lineage: 1, Version: 50, Manifest: "m"}}})
	l.mustApply(t, taskStatus("A/train/1/worker/0/1", weirv1.TaskState_TASK_STATE_LOST, &weirv1.Exit{Signal: "SIGKILL"}, nil))
	wantIDs(t, l.start(t), "A/train/1/worker/0/2")
	second := l.run(t, "A").Steps[0].Assignment
	if second.Lineage != 1 || second.Fence.Index <= first.Fence.Index || second.Restore != nil {
		t.Fatalf("a lost worker changes the fence and nothing else, got %v", second)
	}

	l.mustApply(t, taskStatus("A/train/1/ps/1/1", weirv1.TaskState_TASK_STATE_LOST, &weirv1.Exit{Signal: "SIGKILL"}, nil))
	if stateview.CheckpointSettled(l.Machine, "A/train", 1, 60) {
		t.Error("lineage 1 was abandoned before lineage 2 started")
	}
	wantIDs(t, l.start(t), "A/train/1/ps/1/2")
	third := l.run(t, "A").Steps[0].Assignment
	if third.Lineage != 2 || third.Restore.GetVersion() != 50 {
		t.Fatalf("after the loss of a server: %v", third)
	}
	if !stateview.CheckpointSettled(l.Machine, "A/train", 1, 60) || stateview.CheckpointSettled(l.Machine, "A/train", 2, 60) {
		t.Error("reports of lineage 1 still count, or those of lineage 2 do not")
	}

	// The outputs of a replaced task are rejected.
	if result := l.apply(outputs("A/train/1/worker/0/1", map[string]string{"x": "1"})); !errors.Is(result.Err, rules.ErrStale) {
		t.Errorf("outputs of a replaced worker: %v", result.Err)
	}
	l.mustApply(t, outputs("A/train/1/worker/0/2", map[string]string{"x": "1"}))
	if run := l.run(t, "A"); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || len(stateview.Desired(l.Machine)) != 0 {
		t.Errorf("run is %v, %d tasks are still desired", run.State, len(stateview.Desired(l.Machine)))
	}
}

func TestFailureNamesTheProcess(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", trainStep(0)))
	l.start(t)
	failure := &weirv1.TaskDelivery_Failure{Failure: &weirv1.TaskFailure{Message: "digits.csv:17: NaN", Permanent: true}}
	l.mustApply(t, deliveryEntry(&weirv1.TaskDelivery{TaskId: "A/train/1/worker/1/1", Delivery: failure}))
	l.mustApply(t, taskStatus("A/train/1/worker/1/1", weirv1.TaskState_TASK_STATE_LOST, &weirv1.Exit{Code: 1}, nil))
	run := l.run(t, "A")
	got := run.Failure
	if run.State != weirv1.RunState_RUN_STATE_FAILED || got.GetTask().GetNode() != "n1" || got.Attempt != 1 ||
		got.Message != "worker 1 on n1 exited with code 1: digits.csv:17: NaN" {
		t.Errorf("run is %v: %v", run.State, got)
	}
}

func TestNextAttemptWaitsForProcessesToExit(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", trainStep(0)))
	l.start(t)
	l.mustApply(t, taskStatus("A/train/1/worker/1/1", weirv1.TaskState_TASK_STATE_LOST, &weirv1.Exit{Code: 1}, nil))
	if step := l.run(t, "A").Steps[0]; step.Attempt != 2 || step.State != weirv1.StepState_STEP_STATE_QUEUED {
		t.Fatalf("step is %v in attempt %d", step.State, step.Attempt)
	}
	l.now = l.now.Add(time.Hour)
	wantIDs(t, l.start(t))
	for _, id := range []string{"A/train/1/worker/0/1", "A/train/1/ps/0/1", "A/train/1/ps/1/1"} {
		l.mustApply(t, taskStatus(id, weirv1.TaskState_TASK_STATE_ENDED, nil, nil))
	}
	wantIDs(t, l.start(t), "A/train/2/ps/0/1", "A/train/2/ps/1/1", "A/train/2/worker/0/1", "A/train/2/worker/1/1")
}

func TestRequestsAreIdempotent(t *testing.T) {
	l := newLog()
	first, second := submit("A", commandStep("x")), submit("B", commandStep("x"))
	first.RequestId, second.RequestId = "r", "r"
	l.mustApply(t, first)
	if result := l.apply(second); result.RunID != "A" || result.Err != nil || len(stateview.Runs(l.Machine, 10)) != 1 {
		t.Errorf("got run %s, %v, %d runs", result.RunID, result.Err, len(stateview.Runs(l.Machine, 10)))
	}
}

// export advances a run to its deploy step, and returns the ids of the replicas that it starts.
func (l *log) export(t testing.TB, runID string) []string {
	t.Helper()
	l.mustApply(t, submit(runID, exportStep(), deployStep()))
	l.start(t)
	l.mustApply(t, outputs(runID+"/export/1/worker/0/1", map[string]string{"model": `{"name": "m", "prefix": "models/m/` + runID + `", "digest": "d"}`}))
	l.mustApply(t, taskStatus(runID+"/export/1/worker/0/1", weirv1.TaskState_TASK_STATE_ENDED, nil, nil))
	return l.start(t)
}

func TestDeploymentOutlivesItsRunAndTakesNewVersions(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	replica := "deployment/d/1/serve/0/1"
	wantIDs(t, l.export(t, "A"), replica)
	l.mustApply(t, servingEntry(replica, 1, ""))
	run := l.run(t, "A")
	if got := run.Steps[1].Outputs; run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || got["version"] != "1" || got["endpoint"] != `"http://host:`+replica+`"` {
		t.Fatalf("run is %v, outputs %v", run.State, got)
	}
	if specs := stateview.Desired(l.Machine); len(specs) != 1 || specs[0].TaskId != replica {
		t.Fatalf("desired after the run: %v", specs)
	}

	wantIDs(t, l.export(t, "B"))
	if version := l.desiredVersion(replica); version != 2 {
		t.Fatalf("the replica must load version %d, want 2", version)
	}
	l.mustApply(t, servingEntry(replica, 2, ""))
	if run := l.run(t, "B"); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		t.Fatalf("run is %v", run.State)
	}

	// A version that fails to load fails its run, and the current version stays.
	l.export(t, "C")
	l.mustApply(t, servingEntry(replica, 2, "weights are damaged"))
	run = l.run(t, "C")
	if run.State != weirv1.RunState_RUN_STATE_FAILED || !strings.Contains(run.Failure.Message, "weights are damaged") {
		t.Fatalf("run is %v: %v", run.State, run.Failure)
	}
	if d := stateview.Deployments(l.Machine, "d")[0]; d.Version != 2 || d.RunId != "B" || d.ReadyVersions[0] != 2 {
		t.Fatalf("after the failure: %v", d)
	}

	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_DeleteDeployment{DeleteDeployment: "d"}})
	if len(stateview.Desired(l.Machine)) != 0 || len(l.Models("m")) != 3 {
		t.Errorf("after deletion, desired tasks %v, models %v", stateview.Desired(l.Machine), l.Models("m"))
	}
}

func TestReplicaIsReadyOnlyWithDesiredDigest(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.export(t, "A")
	replica := "deployment/d/1/serve/0/1"
	l.mustApply(t, servingEntry(replica, 1, ""))

	// Version 1 of another model takes over.
	l.mustApply(t, submit("B", exportStep(), deployStep()))
	l.start(t)
	l.mustApply(t, outputs("B/export/1/worker/0/1", map[string]string{"model": `{"name": "other", "prefix": "models/other/B", "digest": "e"}`}))
	status := func(digest string) *weirv1.Entry {
		return deliveryEntry(&weirv1.TaskDelivery{TaskId: replica, Delivery: &weirv1.TaskDelivery_Serving{Serving: &weirv1.ServingStatus{Version: 1, Digest: digest}}})
	}
	l.mustApply(t, status("d"))
	if run := l.run(t, "B"); run.State != weirv1.RunState_RUN_STATE_RUNNING {
		t.Fatalf("the replica serves the previous model, but the run is %v", run.State)
	}
	l.mustApply(t, status("e"))
	if run := l.run(t, "B"); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		t.Errorf("the replica serves the desired model, but the run is %v", run.State)
	}
}

func TestReplicaBackoffResetsAfterServing(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.export(t, "A")
	replica := func(incarnation int) string { return fmt.Sprintf("deployment/d/1/serve/0/%d", incarnation) }
	l.mustApply(t, servingEntry(replica(1), 1, ""))
	tests := []struct {
		served  bool
		backoff time.Duration
	}{
		{true, 0}, {false, time.Second}, {false, 2 * time.Second}, {false, 4 * time.Second}, {true, 0}, {true, 0}, {false, time.Second},
	}
	for i, test := range tests {
		if test.served {
			l.mustApply(t, servingEntry(replica(i+1), 1, ""))
		}
		l.mustApply(t, taskStatus(replica(i+1), weirv1.TaskState_TASK_STATE_LOST, &weirv1.Exit{Signal: "SIGKILL"}, nil))
		gangs, nextCheck := l.Waiting(l.now)
		if now := len(gangs) == 1; now != (test.backoff == 0) || (!now && !nextCheck.Equal(l.now.Add(test.backoff))) {
			t.Errorf("loss %d (had served: %v): the replacement waits until %v, want a backoff of %v from %v", i+1, test.served, nextCheck, test.backoff, l.now)
		}
		l.now = l.now.Add(test.backoff)
		wantIDs(t, l.start(t), replica(i+2))
	}
}

// Replicas run on different nodes, so that one survives a node failure. Each keeps a session, so that a hang is
// detected.
func TestReplicasAreSpreadAndMonitored(t *testing.T) {
	l := newLog()
	for _, name := range []string{"n1", "n2", "n3"} {
		l.mustApply(t, nodeJoined(name))
	}
	deploy := deployStep()
	deploy.Config = edit.First(deploy.Config, "{", `{"replicas": 2, `)
	l.mustApply(t, submit("A", exportStep(), deploy))
	l.start(t)
	l.mustApply(t, outputs("A/export/1/worker/0/1", map[string]string{"model": `{"name": "m", "prefix": "models/m/A", "digest": "d"}`}))
	l.mustApply(t, taskStatus("A/export/1/worker/0/1", weirv1.TaskState_TASK_STATE_ENDED, nil, nil))
	l.start(t)
	checkSpread := func(phase string) {
		t.Helper()
		tasks := stateview.Deployments(l.Machine, "d")[0].Tasks
		if len(tasks) != 2 || tasks[0].Node == tasks[1].Node {
			t.Fatalf("%s: %v", phase, tasks)
		}
		for _, task := range tasks {
			if session, ok := stateview.SessionTasks(l.Machine)[task.Id]; !ok || session.Node != task.Node {
				t.Errorf("%s: %s is not a session task on its node", phase, task.Id)
			}
		}
	}
	checkSpread("at first")
	l.mustApply(t, nodeLost(stateview.Deployments(l.Machine, "d")[0].Tasks[1].Node))
	l.replace(t)
	for _, task := range stateview.Deployments(l.Machine, "d")[0].Tasks {
		l.mustApply(t, taskStatus(task.Id, weirv1.TaskState_TASK_STATE_RUNNING, nil, nil))
	}
	checkSpread("after the loss of a node")
}

func TestFailedFirstDeploymentLeavesNothing(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.export(t, "A")
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Cancel{Cancel: "A"}})
	if len(stateview.Deployments(l.Machine, "")) != 0 || len(stateview.Desired(l.Machine)) != 0 {
		t.Errorf("left over: %v", stateview.Deployments(l.Machine, ""))
	}
}

func TestFindRunByIDPrefixOrNumber(t *testing.T) {
	l := newLog()
	for _, id := range []string{"01AB", "01AC", "02"} {
		l.mustApply(t, submit(id, commandStep("x")))
	}
	for name, want := range map[string]string{"last": "02", "1": "01AB", "01AC": "01AC", "01ac": "01AC", "02": "02", "01A": "", "9": "", "": ""} {
		run, err := l.FindRun(name)
		if run.GetId() != want || (err == nil) != (want != "") {
			t.Errorf("%q finds %q, %v; want %q", name, run.GetId(), err, want)
		}
	}
}
