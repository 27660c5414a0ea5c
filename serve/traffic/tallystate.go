package traffic

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// State returns a snapshot of the tally for Restore.
func (t *Tally) State() *weirv1.TrialSums {
	s := &weirv1.TrialSums{
		Purpose: t.Fingerprint(), Control: sideToProto(t.sums.Control), Treatment: sideToProto(t.sums.Treatment),
		Random: t.sums.Random, Late: t.sums.Late, Every: t.sampleEvery, Damaged: t.sums.Damaged, Nodes: make(map[string]uint64), Named: t.metricNames,
	}
	s.Keys = slices.Sorted(maps.Keys(t.keys))
	for _, key := range s.Keys {
		s.Marks = append(s.Marks, uint64(t.keys[key]))
	}
	for key, all := range t.feedback {
		for _, r := range all {
			s.Feedback = append(s.Feedback, &weirv1.KeyFeedback{
				Key: key, Predicted: uint64(r.predictedAt), Time: uint64(r.at), Values: map[string]float64{t.test.Metric: r.value},
			})
		}
	}
	slices.SortFunc(s.Feedback, func(a, b *weirv1.KeyFeedback) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Predicted, b.Predicted))
	})
	for node, at := range t.nodes {
		s.Nodes[node] = uint64(at)
	}
	return s
}

// ErrFingerprint is returned by Restore for a snapshot with different test settings.
var ErrFingerprint = errors.New("the saved statistics belong to a different test")

// Restore loads a snapshot into an empty tally.
func (t *Tally) Restore(s *weirv1.TrialSums) error {
	if s.Purpose != t.Fingerprint() {
		return ErrFingerprint
	}
	if len(s.Keys) != len(s.Marks) {
		return errors.New("the saved test statistics are damaged")
	}
	t.sampleEvery, t.metricNames = s.Every, slices.Clone(s.Named)
	t.sums = Sums{Control: sideFromProto(s.Control), Treatment: sideFromProto(s.Treatment), Random: s.Random, Late: s.Late, Damaged: s.Damaged}
	for i, key := range s.Keys {
		t.keys[key] = keyState(s.Marks[i])
	}
	for _, f := range s.Feedback {
		t.feedback[f.Key] = append(t.feedback[f.Key], feedbackValue{int64(f.Predicted), int64(f.Time), f.Values[t.test.Metric]})
	}
	for node, at := range s.Nodes {
		t.nodes[node] = int64(at)
	}
	return nil
}

func sideToProto(s Side) *weirv1.TrialSide {
	side := &weirv1.TrialSide{Seen: s.Seen, Keys: s.Keys, Replied: s.Replied, Mean: s.Mean, Spread: s.Spread, Least: s.Least, Greatest: s.Greatest}
	for _, b := range s.Histogram {
		side.Buckets = append(side.Buckets, &weirv1.TrialBucket{Keys: b.Keys, Mean: b.Mean, Spread: b.Spread, Least: b.Least, Greatest: b.Greatest})
	}
	return side
}

func sideFromProto(s *weirv1.TrialSide) Side {
	side := Side{
		Seen: s.GetSeen(), Keys: s.GetKeys(), Replied: s.GetReplied(), Mean: s.GetMean(), Spread: s.GetSpread(),
		Least: s.GetLeast(), Greatest: s.GetGreatest(),
	}
	for _, b := range s.GetBuckets() {
		if b.GetKeys() > 0 {
			side.Histogram.add(Moments{b.Keys, b.Mean, b.Spread, b.Least, b.Greatest})
		}
	}
	return side
}
