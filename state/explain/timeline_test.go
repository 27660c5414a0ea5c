package explain_test

import (
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/explain/timeline"
	"google.golang.org/protobuf/types/known/timestamppb"
)

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func at(second int) *timestamppb.Timestamp {
	return timestamppb.New(noon.Add(time.Duration(second) * time.Second))
}

func newEvent(second int, step, message string) *weirv1.Event {
	event := &weirv1.Event{Time: at(second), Step: step, Kind: weirv1.EventKind_EVENT_KIND_STEP, Message: step + " " + message}
	if step == "" {
		event.Kind, event.Message = weirv1.EventKind_EVENT_KIND_RUN, "run "+message
	}
	return event
}

// formatSpans formats a step's spans, as in "waited 0-1, worked 1-5 failed".
func formatSpans(step *weirv1.StepTimes) string {
	var parts []string
	second := func(t *timestamppb.Timestamp) string {
		if t == nil {
			return ""
		}
		return strings.TrimSuffix(t.AsTime().Sub(noon).String(), "s")
	}
	for _, s := range step.Spans {
		parts = append(parts, strings.TrimSpace(s.What+" "+second(s.Begin)+"-"+second(s.End)+" "+s.Result))
	}
	return strings.Join(parts, ", ")
}

func TestAttemptsAndPauses(t *testing.T) {
	run := &weirv1.Run{
		State: weirv1.RunState_RUN_STATE_SUCCEEDED, EndedAt: at(1050),
		Steps: []*weirv1.Step{{Name: "train"}, {Name: "load"}, {Name: "never"}},
		Events: []*weirv1.Event{
			newEvent(0, "", "is running"), newEvent(0, "load", "is queued"), newEvent(1, "load", "is running"), newEvent(5, "load", "succeeded"),
			newEvent(5, "train", "is queued"), newEvent(7, "train", "is running"),
			{Time: at(8), Step: "train", Kind: weirv1.EventKind_EVENT_KIND_CHECKPOINT, Version: 50},
			newEvent(17, "train", "is queued: try 1 of 2 failed: no"), newEvent(18, "train", "is running"), newEvent(30, "train", "failed: no"),
			newEvent(30, "", "failed: step train: no"),
			newEvent(1030, "", "is running"), newEvent(1030, "train", "is queued"), newEvent(1030, "train", "is running"), newEvent(1050, "train", "succeeded"),
			newEvent(1050, "", "succeeded"),
		},
	}
	times := timeline.Of(run, noon.Add(time.Hour))
	if len(times.Steps) != 2 || times.Steps[0].Step != "load" {
		t.Fatalf("steps are %v", times.Steps)
	}
	if got, want := formatSpans(times.Steps[1]), "waited 5-7, worked 7-17 failed, waited 17-18, worked 18-30 failed, waited 17m10-17m10, worked 17m10-17m30 succeeded"; got != want {
		t.Errorf("train %s, want %s", got, want)
	}
	if train := times.Steps[1]; train.Spans[3].Attempt != 2 || train.Spans[5].Attempt != 3 || len(train.Marks) != 1 {
		t.Errorf("train is %v", train)
	}
	if len(times.Rests) != 1 || times.Rests[0].End.AsTime().Sub(times.Rests[0].Begin.AsTime()) != 1000*time.Second {
		t.Errorf("rests are %v", times.Rests)
	}
	if want := "50 s in total, of which train took 42 s; 22 s in failed attempts; 4 s waiting"; times.Summary != want {
		t.Errorf("summary is %q, want %q", times.Summary, want)
	}
}

func TestActiveRun(t *testing.T) {
	run := &weirv1.Run{
		State: weirv1.RunState_RUN_STATE_RUNNING, Steps: []*weirv1.Step{{Name: "train"}},
		Events: []*weirv1.Event{newEvent(0, "", "is running"), newEvent(0, "train", "is queued")},
	}
	times := timeline.Of(run, noon.Add(time.Minute))
	if got := formatSpans(times.Steps[0]); got != "waited 0-" || times.End.AsTime() != noon.Add(time.Minute) || times.Summary != "1 min of waiting so far" {
		t.Errorf("%s until %v: %s", got, times.End.AsTime(), times.Summary)
	}
}

// A long training job has more events than a run keeps.
func TestTruncatedEventsFallBackToStep(t *testing.T) {
	run := &weirv1.Run{
		State: weirv1.RunState_RUN_STATE_FAILED, EndedAt: at(900),
		Steps: []*weirv1.Step{{
			Name: "train", Attempt: 2, QueuedAt: at(1), StartedAt: at(3), EndedAt: at(900), State: weirv1.StepState_STEP_STATE_FAILED, Reason: "no",
		}},
		Events: []*weirv1.Event{newEvent(900, "train", "failed: no"), newEvent(900, "", "failed")},
	}
	if got := formatSpans(timeline.Of(run, noon).Steps[0]); got != "waited 1-3, worked 3-15m0 failed" {
		t.Error(got)
	}
}
