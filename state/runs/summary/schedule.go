package summary

import (
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/runnames"
)

// addSchedule adds the fields shown in the list of a schedule's intervals, so that listing them needs no archived
// records.
func addSchedule(s *weirv1.RunSummary, run *weirv1.Run) {
	if run.GetSchedule() == "" {
		return
	}
	s.Schedule, s.LogicalTime = run.Schedule, run.LogicalTime
	if s.LogicalTime == nil { // An earlier release started the run.
		s.LogicalTime = &weirv1.LogicalTime{Time: run.FiredAt.AsTime().Format(time.RFC3339)}
	}
	// Only a run for a scheduled time can be outdated. A run for an event refers to the versions at the moment of the
	// event.
	if t := s.LogicalTime; t.Time == t.IntervalEnd && t.IntervalStart != t.IntervalEnd {
		for _, use := range run.Names {
			if use.Kind == access.KindData && runnames.IsMoving(use) {
				s.Datasets = append(s.Datasets, &weirv1.NameUse{Kind: use.Kind, Name: use.Name, Version: use.Version, Written: use.Written})
			}
		}
	}
	for _, step := range run.Steps {
		s.StepNames = append(s.StepNames, step.Name)
		s.StepStates = append(s.StepStates, step.State)
	}
}
