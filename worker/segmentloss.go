package worker

import (
	"slices"
	"sync"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader/stream"
	"github.com/weir-ml/weir/paramserver"
)

// maxUncommittedLosses bounds the report of a checkpoint. The oldest losses are dropped.
const maxUncommittedLosses = 10_000

// segmentLosses holds the losses of segments until a checkpoint has committed them (SG10). Every worker keeps them,
// because any may report the next checkpoint.
type segmentLosses struct {
	meter stream.Meter // used only by the training loop

	mu     sync.Mutex // guards the fields below
	losses []*weirv1.SegmentLoss
	scored uint64
}

// observeLoss records the loss of the training step that produced a version.
func (j *streamJob) observeLoss(version uint64, summary paramserver.Summary) error {
	l := &j.feed.losses
	loss, scored := l.meter.Observe(&j.feed.log, version, summary.Records, summary.Loss)
	l.mu.Lock()
	l.scored = scored
	if loss != nil && (len(l.losses) == 0 || l.losses[len(l.losses)-1].LastSegment < loss.FirstSegment) {
		l.losses = append(l.losses[max(len(l.losses)+1-maxUncommittedLosses, 0):], loss)
	}
	l.mu.Unlock()
	if loss == nil || !j.isLead {
		return nil
	}
	return j.series.addScores(&j.objective, j.client, version, map[string]float64{stream.LossMetric: shortestFloat(float32(loss.Loss))})
}

// reportLosses returns the losses that accompany the checkpoint of a version, or nil if the job has no stream.
func (t *trainer) reportLosses(version uint64) *weirv1.SegmentLosses {
	if t.feed == nil {
		return nil
	}
	l, committed := &t.feed.losses, t.orders.latestStream().GetLosses()
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(committed); n > 0 {
		l.losses = slices.DeleteFunc(l.losses, func(loss *weirv1.SegmentLoss) bool { return loss.LastSegment <= committed[n-1].LastSegment })
	}
	if l.scored == 0 { // This worker has joined a paused job, and cannot measure any earlier segment.
		return &weirv1.SegmentLosses{ScoredVersion: version}
	}
	return &weirv1.SegmentLosses{Losses: slices.Clone(l.losses), ScoredVersion: min(l.scored, version)}
}
