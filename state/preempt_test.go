package state_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/stateview"
)

func preemption(preemptions ...*weirv1.Preemption) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_Preempt{Preempt: &weirv1.Preemptions{Preemptions: preemptions}}}
}

// preempt preempts a step of run A, or one of its tasks.
func preempt(step, task string) *weirv1.Entry {
	return preemption(&weirv1.Preemption{RunId: "A", Step: step, Attempt: 1, TaskId: task, Reason: step + " is preempted for a test"})
}

func yieldEntry(task string, version uint64) *weirv1.Entry {
	return deliveryEntry(&weirv1.TaskDelivery{TaskId: task, Delivery: &weirv1.TaskDelivery_Yielded{Yielded: version}})
}

func commitEntry(lineage uint32, version, rawBytes uint64) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_Checkpoint{Checkpoint: &weirv1.Checkpoint{
		Training: "A/train", Lineage: lineage, Version: version, Manifest: fmt.Sprint("m", version), RawBytes: rawBytes,
	}}}
}

func (l *log) step(t testing.TB) *weirv1.Step {
	t.Helper()
	return l.run(t, "A").Steps[0]
}

// endPreempted makes the preempted processes exit, as after SIGTERM.
func (l *log) endPreempted(t testing.TB) {
	t.Helper()
	for _, task := range l.step(t).Tasks {
		if task.Preempted && task.EndedAt == nil {
			l.mustApply(t, taskStatus(task.Id, weirv1.TaskState_TASK_STATE_LOST, &weirv1.Exit{Signal: "SIGTERM"}, nil))
		}
	}
}

// wantWaiting checks the waiting gangs, each written as its kind and slots: "Repair ps/1/2".
func (l *log) wantWaiting(t testing.TB, want ...string) {
	t.Helper()
	gangs, _ := l.Waiting(l.now.Add(time.Hour))
	var got []string
	for _, gang := range gangs {
		text := []string{"Start", "Repair", "Stalled", "Spare"}[gang.Kind]
		for _, slot := range gang.Tasks {
			text += " " + strings.SplitN(slot.TaskID, "/", 4)[3]
		}
		got = append(got, text)
	}
	if !slices.Equal(got, want) {
		t.Fatalf("waiting gangs %q, want %q", got, want)
	}
}

func (l *log) wantQueued(t testing.TB, preemptions uint32) {
	t.Helper()
	step := l.step(t)
	if step.State != weirv1.StepState_STEP_STATE_QUEUED || step.Attempt != 1 || step.Preemptions != preemptions || len(desiredIDs(l)) > 0 {
		t.Fatalf("step is %v in attempt %d after %d preemptions, with desired tasks %v; want it queued in attempt 1 after %d", step.State, step.Attempt, step.Preemptions, desiredIDs(l), preemptions)
	}
}

func TestPreemptedTrainingCommitsACheckpointFirst(t *testing.T) {
	l := replicatedJob(t, 2, trainStep(0))
	l.mustApply(t, preempt("train", ""))
	until := l.step(t).Yield.GetUntil().AsTime()
	l.mustApply(t, preempt("train", "")) // already yielding
	if task, err := stateview.TaskOf(l.Machine, "A/train/1/worker/0/1"); err != nil || !task.Yield.GetUntil().AsTime().Equal(until) || len(desiredIDs(l)) != 4 {
		t.Fatalf("the worker has yield %v, %v; desired tasks %v", task.Yield, err, desiredIDs(l))
	}
	l.mustApply(t, commitEntry(1, 60, 0)) // This checkpoint was already in flight.
	if err := l.apply(yieldEntry("A/train/1/worker/0/1", 61)).Err; !errors.Is(err, rules.ErrStale) {
		t.Fatalf("yield without its checkpoint: got %v, want ErrStale", err)
	}
	l.mustApply(t, commitEntry(1, 61, 0))
	l.mustApply(t, yieldEntry("A/train/1/worker/0/1", 61))
	l.wantQueued(t, 1)
	l.wantWaiting(t) // Its processes are still alive.
	l.endPreempted(t)
	l.wantWaiting(t, "Start worker/0/2 worker/1/2 ps/0/2 ps/1/2")
	l.start(t)
	step := l.step(t)
	if a := step.Assignment; step.State != weirv1.StepState_STEP_STATE_RUNNING || step.Restarts != 0 || a.Lineage != 2 || a.Restore.GetVersion() != 61 ||
		len(a.Copies) == 0 || a.Preemptions != 4 {
		t.Errorf("resumed step: %v", step)
	}
}

func TestYieldEndsWithoutACheckpoint(t *testing.T) {
	for name, event := range map[string]func(t *testing.T, l *log){
		"deadline passes": func(t *testing.T, l *log) {
			run, at := l.NextDeadline()
			if run != "A" || at.Sub(l.now) != 30*time.Second {
				t.Fatalf("the next deadline is for run %q in %v", run, at.Sub(l.now))
			}
			l.now = at.Add(-2 * time.Second)
			for range 2 {
				if l.step(t).Yield == nil {
					t.Fatal("the yield ended before its deadline")
				}
				l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Tick{Tick: "A"}})
			}
		},
		"all workers are lost": func(t *testing.T, l *log) {
			l.mustApply(t, kill("A/train/1/worker/0/1"))
			l.wantWaiting(t) // A yielding job needs no replacement.
			l.mustApply(t, kill("A/train/1/worker/1/1"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := replicatedJob(t, 2, trainStep(5))
			l.mustApply(t, preempt("train", ""))
			event(t, l)
			l.wantQueued(t, 1)
			if reason := l.step(t).Reason; !strings.Contains(reason, "goes back to version 50") {
				t.Error(reason)
			}
		})
	}
}

func TestWhichStepsArePreemptible(t *testing.T) {
	withPreemptible := func(step *weirv1.Step, preemptible bool) *weirv1.Step {
		step.Preemptible = &preemptible
		return step
	}
	for name, c := range map[string]struct {
		step        *weirv1.Step
		oldRelease  bool
		format      uint32
		preemptible bool
	}{
		"training":                       {step: trainStep(0), preemptible: true},
		"protected training":             {step: withPreemptible(trainStep(0), false)},
		"training of an earlier release": {step: trainStep(0), oldRelease: true},
		"training in format 4":           {step: trainStep(0), format: 4},
		"operator":                       {step: exportStep(), preemptible: true},
		"command":                        {step: commandStep("c")},
		"command that allows it":         {step: withPreemptible(commandStep("c"), true), preemptible: true},
	} {
		l := newLog()
		l.copies, l.format = !c.oldRelease, c.format
		l.mustApply(t, nodeJoined("n"))
		l.mustApply(t, submit("A", c.step))
		l.start(t)
		l.apply(preemption(&weirv1.Preemption{RunId: "gone"}, &weirv1.Preemption{RunId: "A", Step: c.step.Name, Attempt: 2}))
		if step := l.step(t); step.Yield != nil || step.Preemptions > 0 {
			t.Errorf("%s was preempted by an entry for another attempt", name)
		}
		l.apply(preempt(c.step.Name, ""))
		if step := l.step(t); (step.Yield != nil || step.Preemptions > 0) != c.preemptible {
			t.Errorf("%s: %v", name, step)
		}
	}
}

func TestPreemptedCommandsResumeFromCheckpoint(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n"))
	gang := gangStep(2, 0)
	gang.Preemptible, gang.MaxRestarts = new(true), 0
	l.mustApply(t, submit("A", gang))
	l.start(t)
	l.mustApply(t, preempt("gang", ""))
	l.wantQueued(t, 1)
	// One process saves within its grace period and exits with 0. That does not make the step succeed.
	end := taskStatus("A/gang/1/command/0/1", weirv1.TaskState_TASK_STATE_ENDED, nil, map[string]string{"x": "1"})
	end.GetTaskStatus().Saved = &weirv1.Checkpoint{Version: 1, File: "state"}
	l.mustApply(t, end)
	l.wantWaiting(t)
	l.endPreempted(t)
	l.wantWaiting(t, "Start command/0/2 command/1/2")
	l.start(t)
	if task, err := stateview.TaskOf(l.Machine, "A/gang/1/command/1/2"); err != nil || len(task.Spec.Saved) != 1 || task.Spec.Preemptions != 1 {
		t.Errorf("restarted task: %v, %v", task.Spec, err)
	}
}

// A step that resumes from a checkpoint gets the rest of its timeout. One that starts over gets all of it.
func TestTimeInTheQueueDoesNotCountTowardsTheTimeout(t *testing.T) {
	for _, saved := range []bool{true, false} {
		l := newLog()
		l.copies = true
		l.mustApply(t, nodeJoined("n"))
		training := trainStep(0)
		training.TimeoutMs = uint64(time.Hour.Milliseconds())
		l.mustApply(t, submit("A", training))
		l.start(t)
		startedAt, version := l.now, uint64(0)
		if saved {
			version = 7
			l.mustApply(t, commitEntry(1, version, 0))
		}
		l.now = l.now.Add(20 * time.Minute)
		l.mustApply(t, preempt("train", ""))
		l.mustApply(t, yieldEntry("A/train/1/worker/0/1", version))
		want := time.Hour
		if saved {
			want -= l.now.Sub(startedAt)
		}
		l.endPreempted(t)
		l.now = l.now.Add(5 * time.Hour)
		l.start(t)
		if _, at := l.NextDeadline(); at.Sub(l.now) != want {
			t.Errorf("with a checkpoint %v: %v are left, want %v", saved, at.Sub(l.now), want)
		}
	}
}

func TestStalledTrainingRestartsWithMinimalGang(t *testing.T) {
	for _, c := range []struct {
		rawBytes uint64
		start    string
		repairs  []string
	}{
		{1 << 20, "Start worker/0/2 ps/0/2", []string{"Repair worker/1/2", "Repair ps/1/2", "Repair ps/2/2"}},
		{200 << 20, "Start worker/0/2 ps/0/2 ps/1/2", []string{"Repair worker/1/2", "Repair ps/2/2"}}, // Each has 256 MiB.
		{1 << 30, "Start worker/0/2 ps/0/2 ps/1/2 ps/2/2", []string{"Repair worker/1/2"}},
	} {
		training := trainStep(5)
		training.Groups[1].Count = 3
		l := replicatedJob(t, 1, training)
		l.mustApply(t, commitEntry(1, 60, c.rawBytes))
		l.mustApply(t, kill("A/train/1/worker/0/1"))
		l.wantWaiting(t, "Repair worker/0/2")
		l.mustApply(t, kill("A/train/1/worker/1/1"))
		l.wantWaiting(t, "Stalled worker/0/2")
		l.mustApply(t, preempt("train", ""))
		l.wantQueued(t, 1) // immediately, because the job is stalled
		l.endPreempted(t)
		l.wantWaiting(t, c.start)
		l.start(t)
		if step := l.step(t); step.State != weirv1.StepState_STEP_STATE_RUNNING || len(step.Assignment.Workers) != 1 || step.Assignment.Restore.GetVersion() != 60 {
			t.Fatalf("resumed step: %v", step)
		}
		l.wantWaiting(t, c.repairs...)
		l.mustApply(t, placements(&weirv1.Placement{TaskId: "A/train/1/worker/1/2", Node: "n0"}))
		l.mustApply(t, taskJoined("A/train/1/worker/1/2", "host:1"))
		l.wantShares(t, 2, 2) // although servers may be missing
	}
}

func TestTrainingWithDisconnectedServersIsStalled(t *testing.T) {
	l := replicatedJob(t, 1, trainStep(5))
	l.mustApply(t, nodeLost("n0"))
	gangs, _ := l.Evacuations(l.now, func(string) bool { return false })
	if len(gangs) != 1 || gangs[0].Kind != schedule.Stalled || len(gangs[0].Tasks) != 2 {
		t.Fatalf("evacuation gangs: %v", gangs)
	}
	l.mustApply(t, preempt("train", ""))
	l.wantQueued(t, 1)
	l.wantWaiting(t, "Start worker/0/2 ps/0/2")
}
