package runs

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
)

func TestWatcherPrintsWaitReasons(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		lines := eventWatcher{out: &out}
		step := &weirv1.Step{Name: "train", State: weirv1.StepState_STEP_STATE_QUEUED, Reason: "no node is connected"}
		run := &weirv1.Run{Steps: []*weirv1.Step{step}, Events: []*weirv1.Event{{Index: 1, Step: "train", Message: "train is queued"}}}
		takeOutput := func() string { defer out.Reset(); return out.String() }
		lines.Show(run, nil, "")
		if got := takeOutput(); !strings.Contains(got, "is queued") || strings.Contains(got, "waiting") {
			t.Errorf("before reasonDelay: got %q, want no wait reason", got)
		}
		time.Sleep(reasonDelay)
		lines.Show(run, nil, "")
		if got := takeOutput(); !strings.Contains(got, "train      waiting: no node is connected") {
			t.Errorf("after a second: %q", got)
		}
		time.Sleep(time.Minute)
		lines.Show(run, nil, "")
		if got := takeOutput(); got != "" {
			t.Errorf("unchanged reason: got %q", got)
		}
		lines.Show(run, nil, "1 of 3 coordinators answer")
		if got := takeOutput(); !strings.Contains(got, "1 of 3 coordinators answer") {
			t.Errorf("without a leader: %q", got)
		}
		step.State, step.Reason = weirv1.StepState_STEP_STATE_SUCCEEDED, ""
		time.Sleep(time.Minute)
		lines.Show(run, nil, "")
		if got := takeOutput(); got != "" {
			t.Errorf("after success: got %q", got)
		}
	})
}

func TestWatcherThrottlesCheckpoints(t *testing.T) {
	var out strings.Builder
	lines := eventWatcher{out: &out}
	run := new(weirv1.Run)
	for i := range 100 { // ten a second
		run.Events = append(run.Events, &weirv1.Event{
			Index: uint64(i + 1), Version: uint64(i + 1), Step: "train", Kind: weirv1.EventKind_EVENT_KIND_CHECKPOINT, Message: "checkpoint",
			Time: timestamppb.New(time.Unix(100, int64(i)*1e8)),
		})
		lines.Show(run, nil, "")
	}
	if got := strings.Count(out.String(), "checkpoint"); got != 2 {
		t.Errorf("%d lines about the checkpoints of ten seconds, want 2", got)
	}
	corrupt := proto.CloneOf(run.Events[99])
	corrupt.Index, corrupt.Version, corrupt.Message = 101, 99, "version 100 is damaged"
	run.Events = append(run.Events, corrupt)
	lines.Show(run, nil, "")
	if !strings.Contains(out.String(), "damaged") {
		t.Error("the damaged checkpoint was not printed")
	}
}

// faultyRun returns a run whose training job lost a server a second after it started.
func faultyRun(start time.Time) *weirv1.Run {
	lostAt := timestamppb.New(start.Add(time.Second))
	return &weirv1.Run{
		Workflow: "digits", Number: 1, State: weirv1.RunState_RUN_STATE_RUNNING, StartedAt: timestamppb.New(start),
		Steps: []*weirv1.Step{{Name: "train", Operator: "train", State: weirv1.StepState_STEP_STATE_RUNNING, StartedAt: timestamppb.New(start)}},
		Events: []*weirv1.Event{
			{Index: 1, Time: timestamppb.New(start), Step: "train", Kind: weirv1.EventKind_EVENT_KIND_TASK_STARTED, Message: "routine"},
			{Index: 2, Time: lostAt, Step: "train", Kind: weirv1.EventKind_EVENT_KIND_TASK_LOST, Message: "ps 0 was killed"},
			{Index: 2, Time: lostAt, Step: "train", Kind: weirv1.EventKind_EVENT_KIND_ASSIGNED, Version: 50},
		},
	}
}

// The validation score is next to the loss, within the 80 columns of a plain terminal.
func TestProgressShowsTheScoreBesideTheLoss(t *testing.T) {
	now := time.Now()
	p := &weirv1.Progress{Step: "train", Version: 300, TotalVersions: 4400, Loss: 0.25, ScoreName: "log_loss", Score: 0.3, ExamplesPerSecond: 70_000}
	lines := drawRun(faultyRun(now.Add(-time.Minute)), []*weirv1.Progress{p}, make(meters), 80, now)
	if !strings.Contains(humanize.Truncate(lines[1], 80), "step 300/4400  loss 0.2500  val_log_loss 0.3000") {
		t.Errorf("%q", lines[1])
	}
	if want := []string{"      ! ps 0 was killed", "      ↻ recovered: resumed from the checkpoint at step 50"}; !slices.Equal(lines[2:], want) {
		t.Errorf("got %q, want %q", lines[2:], want)
	}
}

func TestProgressLinesPrintEachMilestoneOnce(t *testing.T) {
	var out strings.Builder
	view, start := newProgressWatcher(&out), time.Now().Add(-time.Minute)
	run := faultyRun(start)
	for range 2 {
		view.Show(run, []*weirv1.Progress{{Step: "train", Version: 72, TotalVersions: 144}}, "")
	}
	step := run.Steps[0]
	step.State, step.EndedAt, step.Outputs = weirv1.StepState_STEP_STATE_SUCCEEDED, timestamppb.New(start.Add(2*time.Second)), map[string]string{"versions": "144"}
	run.State, run.EndedAt = weirv1.RunState_RUN_STATE_SUCCEEDED, step.EndedAt
	view.Show(run, nil, "")
	want := []string{
		"train      started", "train      ps 0 was killed", "train      recovered", "train      step 72/144",
		"train      succeeded after 2.0s: 144 steps", "run succeeded after 2.0s",
	}
	if !slices.EqualFunc(slices.Collect(strings.Lines(out.String())), want, strings.Contains) {
		t.Errorf("got\n%swant %q", &out, want)
	}
}

func TestFitHeightKeepsRunningSteps(t *testing.T) {
	lines := []string{"head", "  ✓ a", "  ✓ b", "  ▶ c", "  · d"}
	if got, want := fitHeight(lines, 4), []string{"head", "  ▶ c", "  · d", "  … 2 more lines"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestWatcherPrintsEverySpikeOfAnEntryOnce(t *testing.T) {
	run := new(weirv1.Run)
	for _, version := range []uint64{10, 20, 30} {
		run.Events = append(run.Events, &weirv1.Event{Index: 1, Kind: weirv1.EventKind_EVENT_KIND_SPIKE, Version: version, Message: "spike"})
	}
	var out strings.Builder
	watcher := newProgressWatcher(&out)
	watcher.Show(run, nil, "")
	watcher.Show(run, nil, "")
	if strings.Count(out.String(), "spike") != 3 {
		t.Errorf("got %q, want 3 spikes", out.String())
	}
}
