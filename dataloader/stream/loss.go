package stream

import (
	"math"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

const (
	// LossMetric is the name of the segments' losses in the metric series.
	LossMetric = "segment_loss"
	// lossSteps is the maximum number of training steps over which a segment's loss is averaged. In later steps, the
	// model has already adapted to the segment.
	lossSteps = 8
)

// LossSteps returns the training steps [first, end) whose mean loss is the loss of segment i (SG10). These are the first
// steps of the segment's first whole window, or else of the window in which the segment begins. clean is a version that
// does not depend on the segment. ok is false if the segment contributes no records.
func (l *Log) LossSteps(i int) (clean, first, end uint64, ok bool) {
	records, steps := l.State.GetWindowRecords(), l.State.GetWindowSteps()
	if l.ends[i] == l.start(i) || records == 0 {
		return 0, 0, 0, false
	}
	clean = l.start(i) / records * steps
	first = (l.start(i) + records - 1) / records * steps
	end = l.ends[i] / records * steps
	if first >= end {
		first, end = clean, clean+steps
	}
	perStep := records / steps
	if l.State.Ended {
		end = min(end, (l.Records()+perStep-1)/perStep)
	}
	return clean, first, min(end, first+lossSteps), true
}

// Meter computes the losses of segments from the losses of training steps. The zero value has observed no steps.
type Meter struct {
	recent [lossSteps]stepLoss // by training step, modulo the length
	// next is the index of the first segment that has not been measured, and version is the last observed version.
	next    int
	version uint64
}

type stepLoss struct {
	version uint64
	records int
	sum     float64
}

// Observe adds the training step that produced version, and returns the segment loss that this step completes, if any. A
// segment gets no loss if this process has missed its steps. scored is a version that depends only on segments that have
// already been measured or skipped.
func (m *Meter) Observe(l *Log, version uint64, records int, sum float64) (loss *weirv1.SegmentLoss, scored uint64) {
	if version <= m.version { // The job has rolled back.
		*m = Meter{}
	}
	m.version, m.recent[version%lossSteps] = version, stepLoss{version, records, sum}
	for ; m.next < len(l.Segments); m.next++ {
		clean, first, end, ok := l.LossSteps(m.next)
		switch {
		case !ok || end < version:
		case end > version:
			return loss, min(clean, version)
		case loss != nil:
			loss.LastSegment = uint64(m.next + 1)
		default:
			if mean := m.mean(first, end); !math.IsNaN(mean) && !math.IsInf(mean, 0) {
				loss = &weirv1.SegmentLoss{
					FirstSegment: uint64(m.next + 1), LastSegment: uint64(m.next + 1), Version: clean, Loss: mean, Steps: uint32(end - first),
				}
			}
		}
	}
	return loss, version
}

// mean returns the mean loss of the observed steps among [first, end), or NaN.
func (m *Meter) mean(first, end uint64) float64 {
	var sum, records float64
	for version := first + 1; version <= end; version++ {
		if step := m.recent[version%lossSteps]; step.version == version {
			sum, records = sum+step.sum, records+float64(step.records)
		}
	}
	return float64(float32(sum / records))
}
