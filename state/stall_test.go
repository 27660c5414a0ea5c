package state_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/stateview"
)

// stallLog runs a gang of three on one node.
type stallLog struct {
	*log
	t *testing.T
}

func newStallLog(t *testing.T, step *weirv1.Step, stall time.Duration) stallLog {
	l := stallLog{newLog(), t}
	step.StallMs = uint64(stall.Milliseconds())
	l.mustApply(t, gpuNode("n1", 3))
	l.mustApply(t, submit("A", step))
	l.place(t)
	return l
}

func (l stallLog) step() *weirv1.Step { return l.run(l.t, "A").Steps[0] }

// report applies the status of a running rank, as a leader does.
func (l stallLog) report(rank int, idle *weirv1.Idle) {
	entry := taskStatus(l.step().Tasks[rank].Id, running, nil, nil)
	entry.GetTaskStatus().Idle = idle
	if !l.Observed(entry.GetTaskStatus()) {
		l.mustApply(l.t, entry)
	}
}

// request returns the open request, or nil.
func (l stallLog) request() *weirv1.StackRequest {
	if requests := stateview.StackRequests(l.Machine, "n1", l.now); len(requests) > 0 && requests[0].Number != 0 {
		return requests[0]
	}
	return nil
}

// stall makes all ranks idle, and responds to the request with their stacks.
func (l stallLog) stall(stacks ...*weirv1.RankStack) {
	for rank := range stacks {
		l.report(rank, new(weirv1.Idle))
	}
	number := l.request().GetNumber()
	for rank, stack := range stacks {
		l.report(rank, &weirv1.Idle{Request: number, Stacks: []*weirv1.RankStack{{
			Rank: uint32(rank), Frames: stack.Frames, Stopped: stack.Stopped, InCollective: stack.InCollective, State: stack.State,
		}}})
	}
}

var (
	inBarrier = &weirv1.RankStack{Frames: "barrier", InCollective: true}
	inRead    = &weirv1.RankStack{Frames: "read"}
)

func TestStallNamesTheRankThatDiffers(t *testing.T) {
	for want, stacks := range map[string][]*weirv1.RankStack{
		"rank 1 on n1 differs from the others and is in read; ranks 0, 2 are in barrier": {inBarrier, inRead, inBarrier},
		"ranks 0, 1 differ from the others and are in read; rank 2 on n1 is in barrier":  {inRead, inRead, inBarrier},
		"rank 2 on n1 is stopped in read; ranks 0, 1 are in read":                        {inRead, inRead, {Frames: "read", Stopped: true}},
		"ranks 0, 1, 2 are in barrier":                                                   {inBarrier, inBarrier, inBarrier},
		"rank 0 on n1 is in read; rank 1 on n1 is without a Python stack (cp, sleeping)": {inRead, {State: "cp, sleeping"}},
	} {
		l := newStallLog(t, gangStep(uint32(len(stacks)), 1), 0)
		l.stall(stacks...)
		want = "stalled: no metric, log line or checkpoint for 10m; " + want + "; to restart a stalled command, set 'stall'"
		if got := l.step().Notes; !slices.Equal(got, []string{want}) || len(stateview.Desired(l.Machine)) != len(stacks) || l.request() != nil {
			t.Errorf("notes = %q with %d desired tasks, want %q and no restart", got, len(stateview.Desired(l.Machine)), want)
		}
		l.report(0, new(weirv1.Idle)) // as after a change of leader
		l.report(0, nil)
		l.report(1, nil)
		if got := l.step().Notes[1:]; !slices.Equal(got, []string{"is active again"}) {
			t.Errorf("later notes = %q", got)
		}
	}
}

func TestStallNeedsAllRanks(t *testing.T) {
	l := newStallLog(t, gangStep(3, 1), time.Minute)
	l.report(0, new(weirv1.Idle))
	l.report(1, new(weirv1.Idle))
	if l.request() != nil {
		t.Fatal("stacks are requested while a rank is still starting")
	}
	l.report(2, new(weirv1.Idle))
	first := l.request().GetNumber()
	l.report(0, &weirv1.Idle{Request: first})
	l.report(1, &weirv1.Idle{Request: first})
	l.report(2, nil)
	if first == 0 || l.request() != nil {
		t.Fatalf("activity did not withdraw request %d", first)
	}
	l.report(2, new(weirv1.Idle))
	l.report(0, &weirv1.Idle{Request: first})
	l.report(2, &weirv1.Idle{Request: l.request().GetNumber()})
	if notes := l.step().Notes; len(notes) > 0 {
		t.Fatalf("responses to an earlier request counted: %q", notes)
	}
	l.mustApply(t, taskStatus("A/gang/1/command/0/1", ended, nil, nil))
	if got := l.request().GetDelayMs(); got != 60_000 {
		t.Errorf("after the exit of a rank, the others get %d ms, want a minute", got)
	}
}

func TestStalledCommandRestartsWithinItsBudget(t *testing.T) {
	single := commandStep("gang")
	for size, step := range map[int]*weirv1.Step{1: single, 3: gangStep(3, 1)} {
		step.MaxRestarts = 2
		l := newStallLog(t, step, time.Minute)
		for round := 1; round <= 3; round++ {
			if ids := desiredIDs(l.log); len(ids) != size || ids[0] != fmt.Sprint("A/gang/1/command/0/", round) {
				t.Fatalf("round %d has the tasks %v", round, ids)
			}
			l.stall(slices.Repeat([]*weirv1.RankStack{inRead}, size)...)
			l.now = l.now.Add(time.Hour)
			l.place(t)
			wantIDs(t, desiredIDs(l.log)) // The old processes have not exited yet.
			for _, task := range l.step().Tasks {
				l.mustApply(t, taskStatus(task.Id, ended, &weirv1.Exit{Signal: "SIGKILL"}, nil))
			}
			l.place(t)
		}
		if run := l.run(t, "A"); run.State != weirv1.RunState_RUN_STATE_FAILED || !strings.Contains(run.Failure.Message, "stalled: no metric") {
			t.Errorf("after three stalls of %d processes, the run is %v: %v", size, run.State, run.Failure)
		}
	}
}
