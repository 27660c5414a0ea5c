package dataloader

import (
	"cmp"
	"slices"
)

// Skips is the data that a forked training job leaves out.
type Skips struct {
	// Steps are disjoint and ascending. The job continues with the records of the following steps, and becomes shorter.
	Steps []StepRange `json:"skip_steps,omitempty"`
	// Records are the skipped records. They leave gaps in their batches, so that all other records keep their places.
	Records []SkippedRecord `json:"skip_records,omitempty"`
	// Omitted are the ascending 0-based indexes of additional records that no step uses. A refit derives them from the
	// skips of the job that it repeats.
	Omitted []int `json:"-"`
}

// StepRange holds the training steps from First to Last. Steps are numbered from 1, as in a job that skips nothing.
type StepRange struct {
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`
}

// SkippedRecord is a training record that is left out of all steps after a given step. That step is numbered as in a
// StepRange, so that the record stays skipped if a later fork skips earlier steps.
type SkippedRecord struct {
	// Record counts from 1.
	Record int    `json:"record"`
	After  uint64 `json:"after"`
}

// Position returns the step at which a job without skips would use the records of training step t. Both steps count from
// 0. s may be nil.
func (s *Skips) Position(t uint64) uint64 {
	if s == nil {
		return t
	}
	for _, r := range s.Steps {
		if t+1 < r.First {
			break
		}
		t += r.Last - r.First + 1
	}
	return t
}

// HasStep reports whether a training step, counted from 1, is among Steps. s may be nil.
func (s *Skips) HasStep(step uint64) bool {
	return s != nil && slices.ContainsFunc(s.Steps, func(r StepRange) bool { return r.First <= step && step <= r.Last })
}

// AddSteps adds ranges to Steps, and merges those that overlap.
func (s *Skips) AddSteps(ranges ...StepRange) {
	all := slices.Concat(s.Steps, ranges)
	slices.SortFunc(all, func(a, b StepRange) int { return cmp.Compare(a.First, b.First) })
	s.Steps = nil
	for _, r := range all {
		if n := len(s.Steps); n > 0 && r.First <= s.Steps[n-1].Last+1 {
			s.Steps[n-1].Last = max(s.Steps[n-1].Last, r.Last)
		} else {
			s.Steps = append(s.Steps, r)
		}
	}
}

// AddRecord skips a record in the training steps after a given one, counted from 1.
func (s *Skips) AddRecord(record int, after uint64) {
	if after > 0 {
		after = s.Position(after-1) + 1
	}
	if i := slices.IndexFunc(s.Records, func(r SkippedRecord) bool { return r.Record == record }); i >= 0 {
		after = min(after, s.Records[i].After)
		s.Records = slices.Delete(slices.Clone(s.Records), i, i+1)
	}
	s.Records = append(s.Records, SkippedRecord{record, after})
}

// remaining returns how many of a job's steps are not skipped. s may be nil.
func (s *Skips) remaining(steps uint64) uint64 {
	if s == nil {
		return steps
	}
	left := steps
	for _, r := range s.Steps {
		if r.First <= steps {
			left -= min(r.Last, steps) - r.First + 1
		}
	}
	return left
}

func (s *Skips) hasRecords() bool { return s != nil && len(s.Records)+len(s.Omitted) > 0 }

// without removes the skipped records from the records of training step t. s may be nil.
func (s *Skips) without(records []int, t uint64) []int {
	if !s.hasRecords() {
		return records
	}
	t = s.Position(t)
	return slices.DeleteFunc(records, func(index int) bool {
		if _, isOmitted := slices.BinarySearch(s.Omitted, index); isOmitted {
			return true
		}
		return slices.ContainsFunc(s.Records, func(r SkippedRecord) bool { return r.Record == index+1 && t >= r.After })
	})
}
