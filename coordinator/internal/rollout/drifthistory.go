package rollout

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model/drift"
)

// UsedSince returns the sorted names of the deployments that have completed an interval with requests since a time.
func (ctl *Controller) UsedSince(since, now time.Time) (names []string) {
	h := &ctl.history
	h.mu.Lock()
	defer h.mu.Unlock()
	for key, s := range h.series {
		s.advanceTo(intervalOf(now))
		if len(s.points) > 0 && s.points[len(s.points)-1].Interval >= intervalOf(since) {
			names = append(names, key.deployment)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// RecordDrift adds the result of a check for drift to the latest point in the load history of a version.
func (ctl *Controller) RecordDrift(deployment string, figures *weirv1.RecordFigures, now time.Time) {
	if figures.DriftRecords < drift.MinRecords || (figures.MeasuredInputs == 0 && !figures.MeasuredOutputs) {
		return
	}
	check := &weirv1.DriftCheck{Time: uint64(now.Unix()), Predictions: figures.PredictionDrift}
	for _, d := range figures.Drifted {
		check.Inputs = max(check.Inputs, d.Psi)
	}
	h := &ctl.history
	h.mu.Lock()
	defer h.mu.Unlock()
	for key, s := range h.series {
		if last := len(s.points) - 1; key.deployment == deployment && key.version == figures.Version && last >= 0 && s.points[last].Drift == nil {
			s.points[last] = proto.CloneOf(s.points[last]) // A block that is being written shares the point.
			s.points[last].Drift = check
		}
	}
}
