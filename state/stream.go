package state

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/outbox"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow/notify"
	"github.com/weir-ml/weir/workflow/wording"
)

// The rules of this file are in dataloader/stream/DESIGN.md.

// appendSegments extends the stream of a training job (SG1). An append that was prepared for a different state of the
// stream is ignored. Its sender receives the append that won in its next order.
func (c change) appendSegments(change *weirv1.StreamAppend) error {
	o, err := c.FindTask(change.GetTaskId())
	if err != nil {
		return err
	}
	if o.Step == nil || !o.IsCurrent() {
		return fmt.Errorf("%w: task %s is no longer needed", rules.ErrStale, change.TaskId)
	}
	if o.Step.Stream.GetCount() != change.After || (o.Step.Stream.GetEnded() && len(change.Segments) > 0) {
		return nil
	}
	return c.update(o.Run, func() error {
		if o.Step.Stream == nil {
			o.Step.Stream = new(weirv1.Stream)
		}
		s := o.Step.Stream
		if change.Archive != "" {
			s.Archive, s.Segments = change.Archive, nil
		}
		s.Ended = s.Ended || change.End
		s.WindowRecords = change.WindowRecords
		s.WindowSteps = change.WindowSteps
		for _, segment := range change.Segments {
			s.Count++
			segment.Number, segment.AddedAt = s.Count, c.timestamp()
			s.Segments = append(s.Segments, segment)
			s.Records = s.Records + segment.Records
			s.BadRecords = s.BadRecords + segment.BadRecords
			if segment.Warning != "" && c.Has(rules.StreamAccounts) {
				s.Warnings++
				c.emitStep(o.Run, o.Step, c.phrase(wording.SegmentWarning, o.Step.Name, segment.Warning))
			}
			if segment.Problem != "" {
				s.Broken++
				c.emitStep(o.Run, o.Step, c.phrase(wording.SegmentBroken, o.Step.Name, s.Count, segment.Problem))
			}
		}
		return nil
	})
}

// endStream requests the end of a stream. The training job confirms it with its last append.
func (c change) endStream(end *weirv1.StreamEnd) error {
	run, step, err := c.FindTraining(end.GetRunId() + "/" + end.GetStep())
	if err != nil {
		return err
	}
	if step.Stream == nil {
		return fmt.Errorf("%w: step %s has no stream", rules.ErrInvalid, step.Name)
	}
	return c.update(run, func() error {
		step.Stream.Ending = true
		return nil
	})
}

// rewindStream removes segments from the stream of a retried step, and discards the checkpoints that depend on them
// (SG6).
func (c change) rewindStream(run *weirv1.Run, retry *weirv1.RunRetry) {
	step, rewind := proc.FindStep(run, retry.Step), retry.Rewind
	if rewind == nil || step.GetStream() == nil || !c.Has(rules.Streams) {
		return
	}
	s, trainingID := step.Stream, run.Id+"/"+step.Name
	s.Removed = slices.Compact(slices.Sorted(slices.Values(slices.Concat(s.Removed, rewind.Segments))))
	s.CleanLineage = step.Assignment.GetLineage()
	forgetLosses(s, rewind.Version)
	c.state.Checkpoints = slices.DeleteFunc(c.state.Checkpoints, func(c *weirv1.Checkpoint) bool {
		return c.Training == trainingID && c.Version > rewind.Version
	})
	step.Checkpoint, step.Furthest = nil, 0
	if kept := rules.CloneMatching(c.state.Checkpoints, func(c *weirv1.Checkpoint) bool { return c.Training == trainingID }); len(kept) > 0 {
		step.Checkpoint = kept[len(kept)-1]
	}
	c.emit(run, &weirv1.Event{
		Kind: weirv1.EventKind_EVENT_KIND_STEP, Step: step.Name,
		Message: c.phrase(wording.StreamRewound, step.Name, step.Checkpoint.GetVersion(), rewind.Segments),
	})
}

// recoverStream adopts the newest checkpoint of a stream that a restore has found, together with the segments that it was
// trained on (SG11). The source cannot supply them again: its files may be gone, or arrive in another order. A checkpoint
// that lists no segments is ignored.
func (c change) recoverStream(step *weirv1.Step, trainingID string, r *weirv1.Recovery) {
	var newest *weirv1.Checkpoint
	for _, found := range r.Checkpoints {
		isUsable := found.Training == trainingID && r.Streams[found.Manifest] != nil && step.Stream != nil && found.Lineage >= step.Stream.CleanLineage
		if isUsable && cmp.Or(cmp.Compare(found.Lineage, newest.GetLineage()), cmp.Compare(found.Version, newest.GetVersion())) > 0 {
			newest = found
		}
	}
	if newest == nil {
		return
	}
	listed := r.Streams[newest.Manifest]
	wasRewound := !slices.Equal(listed.Removed, step.Stream.Removed)
	if !wasRewound && newest.Version <= step.Checkpoint.GetVersion() {
		return
	}
	if wasRewound || listed.Count >= step.Stream.Count {
		listed.Ending = listed.Ending || step.Stream.Ending
		step.Stream = listed
	}
	if wasRewound {
		c.state.Checkpoints = slices.DeleteFunc(c.state.Checkpoints, func(known *weirv1.Checkpoint) bool { return known.Training == trainingID })
	}
	c.adoptCheckpoint(step, newest)
}

// The losses of a stream's segments are committed with the first checkpoint that has them. A loss spike is therefore
// known before any deployment can load a checkpoint that depends on it (SG10).

const (
	// A segment's loss is compared with the losses of at least minBaseline and at most maxBaseline preceding segments.
	minBaseline, maxBaseline = 5, 20
	// A spike exceeds the median by spikeDeviations median absolute deviations, which are about six standard deviations,
	// and by the fraction spikeRatio.
	spikeDeviations, spikeRatio = 9, 0.2
	// maxSpikes limits Stream.spikes.
	maxSpikes = 100
)

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// isSpike reports whether a loss is far above the preceding losses, and returns their median. The loss of a comparatively
// small segment is noisier, so it must be higher to count as a spike.
func isSpike(loss *weirv1.SegmentLoss, predecessors []*weirv1.SegmentLoss) (usual float64, ok bool) {
	if len(predecessors) < minBaseline {
		return 0, false
	}
	values := make([]float64, len(predecessors))
	steps := make([]float64, len(predecessors))
	for i, p := range predecessors {
		values[i], steps[i] = p.Loss, float64(p.Steps)
	}
	usual = median(values)
	for i := range values {
		values[i] = math.Abs(values[i] - usual)
	}
	noise := math.Sqrt(max(median(steps)/float64(max(loss.Steps, 1)), 1))
	return usual, loss.Loss-usual > noise*max(spikeDeviations*median(values), spikeRatio*math.Abs(usual))
}

// recordLosses adds the losses that accompany a checkpoint to the step's stream. In a series of consecutive spikes, only
// the first causes a notification.
func (c change) recordLosses(run *weirv1.Run, step *weirv1.Step, report *weirv1.SegmentLosses) {
	s := step.Stream
	if s == nil || report == nil || !c.Has(rules.StreamAccounts) {
		return
	}
	s.ScoredVersion = max(s.ScoredVersion, report.ScoredVersion)
	for _, loss := range report.Losses {
		previous := rules.Last(s.Losses)
		if loss.FirstSegment <= previous.GetLastSegment() {
			continue
		}
		usual, ok := isSpike(loss, s.Losses)
		s.Losses = rules.KeepLast(append(s.Losses, loss), maxBaseline)
		if !ok {
			continue
		}
		continues := len(s.Spikes) > 0 && rules.Last(s.Spikes).LastSegment == previous.LastSegment
		s.Spikes = append(s.Spikes, &weirv1.SegmentLoss{
			FirstSegment: loss.FirstSegment, LastSegment: loss.LastSegment, Version: loss.Version, Loss: loss.Loss, Usual: usual,
		})
		if len(s.Spikes) > maxSpikes { // Dropping an old spike must not release a deployment that it holds back.
			s.Spikes[1].Version, s.Spikes = s.Spikes[0].Version, s.Spikes[1:]
		}
		text := c.phrase(wording.SegmentLoss, loss.FirstSegment, fmt.Sprintf("%.3g", loss.Loss), fmt.Sprintf("%.3g", usual))
		c.emitStep(run, step, c.phrase(wording.LossSpike, step.Name)+text)
		if !continues {
			cause := fmt.Sprintf("%s; if its data is wrong, run 'weir run retry %d --without %d'", c.plain(text), run.Number, loss.FirstSegment)
			n := outbox.RunNotification(run, notify.LossSpike, "has a loss spike in step "+step.Name, cause)
			n.Step = step.Name
			c.editOutboxes().Enqueue(c.RootRun(run).GetNotify(), n)
		}
	}
}

// forgetLosses removes the losses that a stream will measure again after it has returned to a version.
func forgetLosses(s *weirv1.Stream, version uint64) {
	isLater := func(loss *weirv1.SegmentLoss) bool { return loss.Version >= version }
	s.Losses, s.Spikes, s.ScoredVersion = slices.DeleteFunc(s.Losses, isLater), slices.DeleteFunc(s.Spikes, isLater), min(s.ScoredVersion, version)
}
