package dispatch

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/agent/engine"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
)

// stubEngine is an engine that only deletes the removed tasks from a set.
type stubEngine struct {
	engine.Engine
	tasks map[string]bool
}

func (stubEngine) Name() string { return "stub" }

func (e stubEngine) Remove(_ context.Context, taskIDs ...string) error {
	for _, id := range taskIDs {
		delete(e.tasks, id)
	}
	return nil
}

func newDispatcher(t *testing.T) (*Dispatcher, stubEngine) {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	e := stubEngine{tasks: make(map[string]bool)}
	return New(Config{
		Engine: e, Store: store, Logger: slog.New(slog.DiscardHandler), StatusRoot: StatusRoot("n1"), OnWait: func(string, string) {},
	}), e
}

func TestRejectedSubmissionsBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := newDispatcher(t)
		gang := []*task{{spec: &weirv1.TaskSpec{TaskId: "r/train/1/worker/0/1"}}}
		var delays []int
		for attempt := range 8 {
			if attempt == 2 {
				gang = append(gang, &task{spec: &weirv1.TaskSpec{TaskId: "r/train/1/worker/1/1"}})
			}
			d.finishSubmit(t.Context(), gang, errors.New("QOSMaxSubmitJobPerUserLimit"))
			if first, last := gang[0].submitAt, gang[len(gang)-1].submitAt; !first.Equal(last) {
				t.Fatalf("the tasks of one gang are due at %v and %v", first, last)
			}
			delays = append(delays, int(time.Until(gang[0].submitAt).Seconds()))
		}
		if want := []int{5, 10, 20, 40, 80, 120, 120, 120}; !slices.Equal(delays, want) {
			t.Errorf("got pauses of %v s, want %v", delays, want)
		}
	})
}

func TestUnknownTasksAreRemovedOnlyWithLeader(t *testing.T) {
	for _, hasLeader := range []bool{true, false} {
		const known, unknown = "r/known/1/command/0/1", "r/unknown/1/command/0/1"
		d, e := newDispatcher(t)
		d.cfg.HasLeader = func() bool { return hasLeader }
		d.Adopt(t.Context(), &weirv1.TaskSpec{TaskId: known})
		e.tasks[unknown] = true
		if err := d.cfg.Store.Put(t.Context(), StatusPrefix(d.cfg.StatusRoot, unknown)+"1", []byte("{}")); err != nil {
			t.Fatal(err)
		}
		now := time.Now()
		d.step(t.Context(), now)
		d.step(t.Context(), now.Add(time.Minute))
		d.calls.Wait()
		if _, exists := e.tasks[unknown]; exists == hasLeader {
			t.Errorf("has leader = %v, but unknown task still in the engine = %v", hasLeader, exists)
		}
	}
}

func TestEngineOutageLosesNoTask(t *testing.T) {
	submittedAt := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		listedAt time.Duration // time of the engine's last list, after the submission
		lost     bool
	}{{-time.Second, false}, {missingAfter, false}, {missingAfter + time.Second, true}} {
		lost := false
		d, _ := newDispatcher(t)
		d.cfg.OnStatus = func(status *weirv1.TaskStatus) { lost = status.GetState() == weirv1.TaskState_TASK_STATE_LOST }
		submittedTask := &task{spec: &weirv1.TaskSpec{TaskId: "r/work/1/command/0/1"}, ctx: t.Context(), submittedAt: submittedAt}
		for _, now := range []time.Time{submittedAt.Add(time.Hour), submittedAt.Add(2 * time.Hour)} {
			d.checkExit(submittedTask, engine.TaskInfo{}, false, submittedAt.Add(c.listedAt), now)
			d.polledAt = now.Add(time.Second) // the poll found no status
		}
		if lost != c.lost {
			t.Errorf("task missing from the list %v after submission: lost = %v", c.listedAt, lost)
		}
	}
}

func TestStoredStatusSpeaksOnlyForItsTask(t *testing.T) {
	const id = "r/work/1/command/0/1"
	for manifest, kept := range map[string]bool{
		"checkpoints/r/work/saved/1/manifest.json":        true,
		"checkpoints/other/work/saved/1/manifest.json":    false,
		"checkpoints/r/../other/work/saved/manifest.json": false,
	} {
		var got *weirv1.TaskStatus
		d, _ := newDispatcher(t)
		d.cfg.OnStatus = func(status *weirv1.TaskStatus) { got = status }
		d.Adopt(t.Context(), &weirv1.TaskSpec{TaskId: id})
		writer := NewStatusWriter(d.cfg.Store, d.cfg.StatusRoot, id, d.cfg.Logger)
		writer.SetCheckpoint(&weirv1.Checkpoint{Manifest: manifest})
		writer.SetStatus(&weirv1.TaskStatus{TaskId: "other/work/1/command/0/1", State: weirv1.TaskState_TASK_STATE_RUNNING})
		d.pollStatuses(t.Context())
		if got.GetTaskId() != id || (got.GetSaved() != nil) != kept {
			t.Errorf("%s: reported %v", manifest, got)
		}
	}
}

func TestSlotIsKeptWhileItsGangStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const crashed, slow = "r/train/1/command/1/1", "r/train/1/command/0/1"
		d, e := newDispatcher(t)
		stepAfter := func(delay time.Duration) {
			d.step(t.Context(), time.Now().Add(delay))
			d.calls.Wait()
		}
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		d.Adopt(canceled, &weirv1.TaskSpec{TaskId: slow})
		e.tasks[crashed] = true
		d.Forget(crashed)
		stepAfter(time.Minute)
		if !e.tasks[crashed] {
			t.Fatal("the slot was released before the gang could restart")
		}
		d.Forget(slow)
		stepAfter(2 * time.Minute)
		if e.tasks[crashed] {
			t.Error("the slot is kept although the gang has stopped")
		}
	})
}
