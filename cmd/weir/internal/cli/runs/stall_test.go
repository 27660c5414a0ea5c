package runs

import (
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/explain"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func stalledRun(since time.Time) *weirv1.Run {
	return &weirv1.Run{State: weirv1.RunState_RUN_STATE_RUNNING, Steps: []*weirv1.Step{
		{Name: "other", State: weirv1.StepState_STEP_STATE_RUNNING},
		{
			Name: "train", State: weirv1.StepState_STEP_STATE_RUNNING, StartedAt: timestamppb.New(since.Add(-time.Minute)),
			TrainingStall: &weirv1.TrainingStall{Since: timestamppb.New(since), Reason: "waiting for ps 0"},
		},
	}}
}

func TestStallComesFirst(t *testing.T) {
	since := time.Unix(1000, 0)
	run, now := stalledRun(since), since.Add(42*time.Second)
	reports := []*weirv1.Progress{{Step: "train", Version: 50, TotalVersions: 100, ExamplesPerSecond: 777}}
	const want = "train has been stalled for 42 s: waiting for ps 0"
	for _, lines := range [][]string{DescribeRun(run, reports, now), drawRun(run, reports, make(meters), 100, now)} {
		if text := strings.Join(lines, "\n"); lines[1] != "  ! "+want || strings.Contains(text, "ETA") || strings.Contains(text, "777") {
			t.Errorf("got\n%s", text)
		}
	}
	e := explain.Explain(explain.Facts{Run: run, Progress: reports, Now: now}) // for the console
	if h := e.Headway[1]; e.Sentence != want || h.Speed != 0 || h.SecondsLeft != 0 {
		t.Errorf("got %v", e)
	}
}

func TestWatchRepeatsStallAtGrowingIntervals(t *testing.T) {
	var out strings.Builder
	w, since := eventWatcher{out: &out, timeLayout: "-"}, time.Unix(1000, 0)
	run := stalledRun(since)
	for second := 3; second < 55; second++ {
		w.explainAll(run, "", since.Add(time.Duration(second)*time.Second))
	}
	run.Steps[1].TrainingStall = nil
	w.explainAll(run, "", since.Add(time.Minute))
	want := ""
	for _, seconds := range []string{"3", "13", "26", "52"} {
		want += "-  train      stalled for " + seconds + " s: waiting for ps 0\n"
	}
	want += "-  train      no longer stalled\n"
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", &out, want)
	}
}
