package state_test

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestReplayCountsEachRepetitionOnce(t *testing.T) {
	l := replicatedJob(t, 1, trainStep(5))
	first, second := &weirv1.ReplayDifference{Step: 16, Message: "first"}, &weirv1.ReplayDifference{Step: 12, Message: "second"}
	for _, c := range []struct {
		name   string
		report *weirv1.ReplayReport
		want   uint64
	}{
		{"the first report", &weirv1.ReplayReport{Lineage: 2, FirstStep: 11, LastStep: 14, VerifiedSteps: 4}, 4},
		{"the same again", &weirv1.ReplayReport{Lineage: 2, FirstStep: 11, LastStep: 14, VerifiedSteps: 4}, 4},
		{"a replacement's overlaps", &weirv1.ReplayReport{Lineage: 2, FirstStep: 11, LastStep: 15, VerifiedSteps: 5, Difference: first}, 5},
		{"another rollback", &weirv1.ReplayReport{Lineage: 3, FirstStep: 11, LastStep: 11, VerifiedSteps: 1, Difference: second}, 6},
		{"a late report", &weirv1.ReplayReport{Lineage: 2, FirstStep: 16, LastStep: 17, VerifiedSteps: 2}, 6},
	} {
		c.report.TaskId = firstWorker
		l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Replay{Replay: c.report}})
		_, step, err := l.FindTraining("A/train")
		if err != nil {
			t.Fatal(err)
		}
		if got := step.Replay.GetVerifiedSteps(); got != c.want {
			t.Errorf("%s: got %d verified steps, want %d", c.name, got, c.want)
		}
		if c.want >= 5 && step.Replay.GetDifference().GetMessage() != "first" {
			t.Errorf("%s: got the difference %v, want the first", c.name, step.Replay.GetDifference())
		}
	}
}
