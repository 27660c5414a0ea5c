package serve

import (
	"time"

	"github.com/weir-ml/weir/serve/tracing"
)

// phases returns the spans of a job that was queued and finished at the given times. They are derived from its timings
// afterward, so the batcher needs no knowledge of tracing. If the job failed, its last phase has failed.
func (j *job) phases(queuedAt, finishedAt time.Time, err error) []tracing.Phase {
	t := &j.times
	phases := []tracing.Phase{{Name: "queue", Start: queuedAt, End: finishedAt}}
	if !t.startedAt.Equal(t.arrivedAt) || t.decodeTime > 0 || !t.modelStart.IsZero() {
		phases[0].End = t.startedAt
		phases = append(phases, tracing.Phase{Name: "decode", Start: t.startedAt, End: t.startedAt.Add(t.decodeTime)})
	}
	if !t.modelStart.IsZero() {
		phases = append(phases, tracing.Phase{Name: "model", Start: t.modelStart, End: t.modelEnd, BatchSize: t.batchSize})
	}
	if !t.encodeStart.IsZero() {
		phases = append(phases, tracing.Phase{Name: "encode", Start: t.encodeStart, End: t.encodeStart.Add(t.encodeTime)})
	}
	phases[len(phases)-1].Failed = err != nil
	return phases
}
