package state

import (
	"errors"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/loggedrun"
	"github.com/weir-ml/weir/state/rules"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// loggedRun applies entries for a run that an external program logs.
type loggedRun struct {
	t *testing.T
	m *Machine
}

func newLoggedRun(t *testing.T) *loggedRun {
	l := &loggedRun{t, New()}
	run := &weirv1.Run{Id: "R", Workflow: "fraud", State: weirv1.RunState_RUN_STATE_RUNNING, Logged: &weirv1.Logged{Alone: true}}
	if err := l.apply(&weirv1.Entry{Command: &weirv1.Entry_Submit{Submit: run}}); err != nil {
		t.Fatal(err)
	}
	return l
}

func (l *loggedRun) apply(entry *weirv1.Entry) error {
	entry.Format, entry.Time = Format, timestamppb.New(time.Unix(int64(l.m.Index()), 0))
	return l.m.Apply(l.m.Index()+1, entry).Err
}

func (l *loggedRun) log(log *weirv1.RunLog) error {
	log.RunId = "R"
	return l.apply(&weirv1.Entry{Command: &weirv1.Entry_LogRun{LogRun: log}})
}

func (l *loggedRun) run() *weirv1.Run {
	l.t.Helper()
	run, err := l.m.FindRun("R")
	if err != nil {
		l.t.Fatal(err)
	}
	return run
}

func TestLoggedRunStateIsSetByItsProgram(t *testing.T) {
	l := newLoggedRun(t)
	if err := l.apply(&weirv1.Entry{Command: &weirv1.Entry_Tick{Tick: "R"}}); err != nil {
		t.Fatal(err)
	}
	if run := l.run(); run.State != weirv1.RunState_RUN_STATE_RUNNING || run.EndedAt != nil {
		t.Fatalf("a run without steps is %v", run.State)
	}
	for _, state := range []weirv1.RunState{weirv1.RunState_RUN_STATE_SUCCEEDED, weirv1.RunState_RUN_STATE_RUNNING, weirv1.RunState_RUN_STATE_FAILED} {
		if err := l.log(&weirv1.RunLog{State: state}); err != nil {
			t.Fatal(err)
		}
		if run := l.run(); run.State != state || (run.EndedAt == nil) != (state == weirv1.RunState_RUN_STATE_RUNNING) {
			t.Errorf("logged the state %v, got %v with end time %v", state, run.State, run.EndedAt)
		}
	}
	if err := l.apply(&weirv1.Entry{Command: &weirv1.Entry_Retry{Retry: &weirv1.RunRetry{RunId: "R"}}}); !errors.Is(err, rules.ErrInvalid) {
		t.Errorf("retrying an externally logged run: got %v, want ErrInvalid", err)
	}
}

func TestLoggedParametersAreImmutable(t *testing.T) {
	l := newLoggedRun(t)
	if err := l.log(&weirv1.RunLog{Settings: map[string]string{"rate": "0.1"}, Tags: map[string]string{"a": ""}}); err != nil {
		t.Fatal(err)
	}
	refused := &weirv1.RunLog{Settings: map[string]string{"depth": "3", "rate": "0.2"}, Name: new("other")}
	if err := l.log(refused); !errors.Is(err, rules.ErrInvalid) {
		t.Fatalf("changing a parameter: got %v, want ErrInvalid", err)
	}
	run := l.run()
	if _, ok := run.Inputs["depth"]; ok || run.Inputs["rate"] != "0.1" || run.Logged.Name != "" {
		t.Errorf("a rejected update was partly applied: %v", run)
	}
	if _, ok := run.Tags["a"]; !ok {
		t.Error("a tag with an empty value was dropped")
	}
	long := make([]byte, loggedrun.MaxText+1)
	for _, log := range []*weirv1.RunLog{
		{Settings: map[string]string{"": "1"}}, {Tags: map[string]string{"a": string(long)}}, {Note: new("\xff")}, {Tags: map[string]string{"a": "\xff"}},
	} {
		if err := l.log(log); !errors.Is(err, rules.ErrInvalid) {
			t.Errorf("%.50v: got %v, want ErrInvalid", log, err)
		}
	}
}

func TestDeletedRunCanBeRestored(t *testing.T) {
	l := newLoggedRun(t)
	for _, deleted := range []bool{true, true, false} {
		if err := l.log(&weirv1.RunLog{Deleted: &deleted}); err != nil {
			t.Fatal(err)
		}
		if at := l.run().Logged.DeletedAt; (at != nil) != deleted {
			t.Errorf("deleted is %v, but DeletedAt is %v", deleted, at)
		}
	}
}

// A killed program reports nothing, so the leader fails its run after a timeout. The run resumes if the program logs
// again.
func TestLostLoggedRunResumes(t *testing.T) {
	l := newLoggedRun(t)
	if err := l.log(&weirv1.RunLog{State: weirv1.RunState_RUN_STATE_FAILED, Lost: true}); err != nil {
		t.Fatal(err)
	}
	if run := l.run(); !run.Logged.Lost || run.Failure == nil || run.EndedAt == nil {
		t.Errorf("after the program was lost: %v", run)
	}
	if err := l.log(&weirv1.RunLog{State: weirv1.RunState_RUN_STATE_RUNNING}); err != nil {
		t.Fatal(err)
	}
	if run := l.run(); run.Logged.Lost || run.Failure != nil || run.EndedAt != nil {
		t.Errorf("after the program returned: %v", run)
	}
}

// A coordinator of an earlier release could not apply the entry.
func TestLoggedRunsNeedTheirFormat(t *testing.T) {
	m := New()
	run := &weirv1.Run{Id: "R", State: weirv1.RunState_RUN_STATE_RUNNING, Logged: &weirv1.Logged{Alone: true}}
	if err := m.Apply(1, &weirv1.Entry{Format: 2, Command: &weirv1.Entry_Submit{Submit: run}}).Err; !errors.Is(err, rules.ErrInvalid) {
		t.Errorf("%v", err)
	}
}
