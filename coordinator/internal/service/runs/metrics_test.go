package runs

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/series"
)

// lossSeries returns the series of a step that reports a loss every second from 0:00:01 and rolls back once.
func lossSeries(t *testing.T) *series.Series {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []series.Chunk{{Lineage: 1}, {Lineage: 2, After: 60}} {
		for step := c.After + 1; step <= 100; step++ {
			c.Points = append(c.Points, series.Point{Step: step, Time: time.Unix(int64(step), 0), Values: map[string]float64{"loss": 1}})
		}
		if err := series.Write(t.Context(), store, "R", "train", c); err != nil {
			t.Fatal(err)
		}
	}
	series, err := series.Read(t.Context(), store, "R", "train")
	if err != nil {
		t.Fatal(err)
	}
	return series
}

func TestCurveMarks(t *testing.T) {
	event := func(kind weirv1.EventKind, step string, seconds int64, version uint64) *weirv1.Event {
		return &weirv1.Event{Kind: kind, Step: step, Time: timestamppb.New(time.Unix(seconds, 0)), Version: version, Message: fmt.Sprintf("at %d", seconds)}
	}
	run := &weirv1.Run{Steps: []*weirv1.Step{{Name: "train", Operator: "train", Config: `{"mode":"local","average_every":5}`}}, Events: []*weirv1.Event{
		event(weirv1.EventKind_EVENT_KIND_CHECKPOINT, "train", 51, 10),
		event(weirv1.EventKind_EVENT_KIND_TASK_LOST, "train", 70, 0),
		event(weirv1.EventKind_EVENT_KIND_TASK_LOST, "evaluate", 71, 0),
		event(weirv1.EventKind_EVENT_KIND_TASK_LOST, "train", 99, 0),
	}}
	var got []string
	for _, mark := range marksOf(lookup.MetricSource{Run: run, Step: "train"}, lossSeries(t), 1, 90) {
		got = append(got, fmt.Sprintf("%d %s", mark.Step, mark.Kind))
	}
	if want := "50 checkpoint, 60 back, 70 lost"; strings.Join(got, ", ") != want {
		t.Errorf("%s, want %s", strings.Join(got, ", "), want)
	}
}

func TestLostTaskMarksSurviveThinning(t *testing.T) {
	run := &weirv1.Run{Events: []*weirv1.Event{{Kind: weirv1.EventKind_EVENT_KIND_TASK_LOST, Step: "train", Time: timestamppb.New(time.Unix(100, 0))}}}
	for i := range 999 {
		run.Events = append(run.Events, &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_CHECKPOINT, Step: "train", Version: uint64(i/10 + 1)})
	}
	marks := marksOf(lookup.MetricSource{Run: run, Step: "train"}, lossSeries(t), 1, 100)
	isLost := func(m *weirv1.CurveMark) bool { return m.Kind == "lost" }
	if n := len(marks); n > maxCurveMarks || n < maxCurveMarks/4 || !slices.ContainsFunc(marks, isLost) {
		t.Errorf("%d marks, lost task included: %v", n, slices.ContainsFunc(marks, isLost))
	}
}
