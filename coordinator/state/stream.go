package state

import (
	"cmp"
	"fmt"
	"math/bits"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/run/wording"
	"github.com/weir-ml/weir/model"
)

// The rules of this file are in internal/data/stream/DESIGN.md.

// appendSegments extends the stream of a training job (SG1). An append that was prepared for another state of the
// stream is ignored; its sender sees the winner in its next order.
func (c change) appendSegments(change *weirv1.StreamAppend) error {
	o, err := c.findTask(change.GetTaskId())
	if err != nil {
		return err
	}
	if o.step == nil || !o.isCurrent() {
		return fmt.Errorf("%w: task %s is no longer needed", ErrStale, change.TaskId)
	}
	if o.step.Stream.GetCount() != change.After || o.step.Stream.GetEnded() && len(change.Segments) > 0 {
		return nil
	}
	return c.update(o.run, func() error {
		if o.step.Stream == nil {
			o.step.Stream = new(weirv1.Stream)
		}
		s := o.step.Stream
		if change.Archive != "" {
			s.Archive, s.Segments = change.Archive, nil
		}
		s.Ended, s.WindowRecords, s.WindowSteps = s.Ended || change.End, change.WindowRecords, change.WindowSteps
		for _, segment := range change.Segments {
			s.Count++
			segment.Number, segment.AddedAt = s.Count, c.timestamp()
			s.Segments, s.Records, s.BadRecords = append(s.Segments, segment), s.Records+segment.Records, s.BadRecords+segment.BadRecords
			if segment.Warning != "" && c.Has(RuleStreamAccounts) {
				s.Warnings++
				c.emitStep(o.run, o.step, c.phrase(wording.SegmentWarning, o.step.Name, segment.Warning))
			}
			if segment.Problem != "" {
				s.Broken++
				c.emitStep(o.run, o.step, c.phrase(wording.SegmentBroken, o.step.Name, s.Count, segment.Problem))
			}
		}
		return nil
	})
}

// endStream requests the end of a stream. The training job confirms it with its last append.
func (c change) endStream(end *weirv1.StreamEnd) error {
	run, step, err := c.findTraining(end.GetRunId() + "/" + end.GetStep())
	if err != nil {
		return err
	}
	if step.Stream == nil {
		return fmt.Errorf("%w: step %s has no stream", ErrInvalid, step.Name)
	}
	return c.update(run, func() error {
		step.Stream.Ending = true
		return nil
	})
}

// rewindStream removes segments from the stream of a retried step, and discards the checkpoints that depend on them
// (SG6).
func (c change) rewindStream(run *weirv1.Run, retry *weirv1.RunRetry) {
	step, rewind := findStep(run, retry.Step), retry.Rewind
	if rewind == nil || step.GetStream() == nil || !c.Has(RuleStreams) {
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
	if kept := cloneMatching(c.state.Checkpoints, func(c *weirv1.Checkpoint) bool { return c.Training == trainingID }); len(kept) > 0 {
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

// mayHaveRemovedSegments reports whether a checkpoint of a step predates the last removal of a segment.
func mayHaveRemovedSegments(step *weirv1.Step, p model.Point) bool {
	return p.Lineage < step.Stream.GetCleanLineage()
}

// spacedVersions returns the versions of the older checkpoints that a stream retains: the oldest one for each power of
// two of the distance from the newest (SG7). checkpoints must be sorted by version and not empty.
func spacedVersions(checkpoints []*weirv1.Checkpoint) map[uint64]bool {
	kept, newest, last := make(map[uint64]bool), checkpoints[len(checkpoints)-1].Version, -1
	for _, c := range checkpoints {
		if class := bits.Len64(newest - c.Version); class != last {
			kept[c.Version], last = true, class
		}
	}
	return kept
}
