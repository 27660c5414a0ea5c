package cli

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func TestWatchersHearWhyAStepWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		lines := eventLines{out: &out}
		step := &weirv1.Step{Name: "train", State: weirv1.StepState_STEP_STATE_QUEUED, Reason: "no node is connected"}
		run := &weirv1.Run{Steps: []*weirv1.Step{step}, Events: []*weirv1.Event{{Index: 1, Step: "train", Message: "train is queued"}}}
		told := func() string { defer out.Reset(); return out.String() }
		lines.show(run, nil, "")
		if got := told(); !strings.Contains(got, "is queued") || strings.Contains(got, "waiting") {
			t.Errorf("at first: %q; most reasons are gone in a moment", got)
		}
		time.Sleep(reasonStands)
		lines.show(run, nil, "")
		if got := told(); !strings.Contains(got, "train      waiting: no node is connected") {
			t.Errorf("after a second: %q", got)
		}
		time.Sleep(time.Minute)
		lines.show(run, nil, "")
		if got := told(); got != "" {
			t.Errorf("the same again: %q", got)
		}
		lines.show(run, nil, "1 of 3 coordinators answer")
		if got := told(); !strings.Contains(got, "1 of 3 coordinators answer") {
			t.Errorf("without a leader: %q", got)
		}
		step.State, step.Reason = weirv1.StepState_STEP_STATE_SUCCEEDED, ""
		time.Sleep(time.Minute)
		lines.show(run, nil, "")
		if got := told(); got != "" {
			t.Errorf("when all is well: %q", got)
		}
	})
}

func TestWatchersHearOfCheckpointsNowAndThen(t *testing.T) {
	var out strings.Builder
	lines := eventLines{out: &out}
	run := new(weirv1.Run)
	for i := range 100 { // ten a second
		run.Events = append(run.Events, &weirv1.Event{
			Index: uint64(i + 1), Version: uint64(i + 1), Step: "train", Kind: weirv1.EventKind_EVENT_KIND_CHECKPOINT, Message: "checkpoint",
			Time: timestamppb.New(time.Unix(100, int64(i)*1e8)),
		})
		lines.show(run, nil, "")
	}
	if got := strings.Count(out.String(), "checkpoint"); got != 2 {
		t.Errorf("%d lines about the checkpoints of ten seconds, want 2", got)
	}
	damaged := proto.CloneOf(run.Events[99])
	damaged.Index, damaged.Version, damaged.Message = 101, 99, "version 100 is damaged"
	run.Events = append(run.Events, damaged)
	lines.show(run, nil, "")
	if !strings.Contains(out.String(), "damaged") {
		t.Error("nothing was told of a damaged checkpoint")
	}
}
