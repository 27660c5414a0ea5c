package summary

import (
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// addSchedule adds what the list of a schedule's intervals shows, so that it needs no archived records.
func addSchedule(s *weirv1.RunSummary, run *weirv1.Run) {
	if run.GetSchedule() == "" {
		return
	}
	s.Schedule, s.LogicalTime = run.Schedule, run.LogicalTime
	if s.LogicalTime == nil { // An earlier release started the run.
		s.LogicalTime = &weirv1.LogicalTime{Time: run.FiredAt.AsTime().Format(time.RFC3339)}
	}
	for _, step := range run.Steps {
		s.StepNames, s.StepStates = append(s.StepNames, step.Name), append(s.StepStates, step.State)
	}
}
