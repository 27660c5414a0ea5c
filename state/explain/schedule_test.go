package explain

import (
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestAdviceRepairsTheScheduleAndTheInterval(t *testing.T) {
	const start, end, later = "2026-03-01T00:00:00Z", "2026-03-02T00:00:00Z", "2026-03-02T09:00:00Z"
	const succeeded = weirv1.StepState_STEP_STATE_SUCCEEDED
	for at, again := range map[string]string{
		end:   "weir schedule backfill nightly --from " + end + " --to " + end,
		later: "weir schedule trigger nightly --time " + later,
	} {
		run := &weirv1.Run{
			Number: 7, Schedule: "nightly", LogicalTime: &weirv1.LogicalTime{Time: at, IntervalStart: start, IntervalEnd: end},
			Steps: []*weirv1.Step{
				{Name: "ingest", Operator: "command", State: succeeded},
				{Name: "clean", Operator: "transform", State: succeeded, Reuse: true, Needs: []string{"ingest"}},
				{Name: "valid", Operator: "check", Needs: []string{"clean", "ingest"}},
			},
		}
		var got []string
		for _, advice := range (Facts{Run: run, Failed: run}).adviseFailed(&weirv1.Cause{Kind: kindData, Step: "valid"}) {
			got = append(got, advice.Command)
		}
		if want := []string{"weir schedule add FILE", again, "weir run retry 7 --step ingest"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
