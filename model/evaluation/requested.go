package evaluation

import (
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/internal/text/formula"
)

// Sample is the value of a metric for one record or group. The metric is the weighted mean of its samples.
type Sample struct {
	// Index is the index of the record, or of the first record of the group.
	Index         int
	Value, Weight float64
}

// Score returns a metric, or an error that explains why it is undefined for these records.
func (r *Records) Score(m Metric) (float64, error) {
	samples, err := r.Samples(m)
	var result mean
	for _, s := range samples {
		result.add(s.Value, s.Weight)
	}
	return result.value(), err
}

// Samples returns the samples of a metric by ascending Index. There is at least one, unless it returns an error.
func (r *Records) Samples(m Metric) (samples []Sample, err error) {
	if m.Kind == NormalizedEntropy {
		samples, err = r.entropySamples()
	} else {
		samples, err = r.groupSamples(m)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", m, err)
	}
	return samples, nil
}

// ErrDegenerateLabels is wrapped by the errors of a metric that applies to the model, but not to these particular labels.
var ErrDegenerateLabels = errors.New("the metric is undefined")

// entropySamples divides the log loss by the entropy of the labels (He et al. 2014), so 1 is as good as a constant.
func (r *Records) entropySamples() ([]Sample, error) {
	if r.Task != Binary && r.Task != Multiclass {
		return nil, fmt.Errorf("a %s model predicts no probabilities; remove the metric", r.Task)
	}
	tallies, total, entropy := r.tallies(), 0.0, 0.0
	for _, t := range tallies {
		total += t.actual
	}
	for _, t := range tallies {
		if share := ratio(t.actual, total); share > 0 && share < 1 {
			entropy -= float64(share * formula.Log(share))
		}
	}
	if entropy == 0 {
		return nil, fmt.Errorf("%w, because all records have the same class", ErrDegenerateLabels)
	}
	samples := make([]Sample, len(r.list))
	for i, record := range r.list {
		samples[i] = Sample{record.Index, record.logLoss() / entropy, record.Weight}
	}
	return samples, nil
}

// candidate is a record of a group.
type candidate struct{ score, gain, weight float64 }

// groupSamples omits the groups that cannot be ranked: groups with one record or no relevant record, and for group_auc
// groups with equal labels. A group counts with the mean weight of its records, and for group_auc with their total weight.
func (r *Records) groupSamples(m Metric) (samples []Sample, err error) {
	switch {
	case r.Task == Multiclass:
		return nil, errors.New("records can be ranked only by two classes or a number; for graded labels, set 'predict: number' in the split step")
	case !r.HasGroups:
		return nil, errors.New("the records have no groups to rank; set 'group' in the split step, such as 'group: user'")
	case m.UsesRanks() && slices.ContainsFunc(r.list, func(a Record) bool { return a.Target < -gainTolerance }):
		return nil, errors.New("a label is negative, but gains must be at least 0; shift the labels in a transform step")
	}
	order := r.rankedByGroup()
	var group []candidate
	var ranks []Rank
	for start := 0; start < len(order); {
		s := Sample{Index: r.list[order[start]].Index}
		group = group[:0]
		for key := r.list[order[start]].Group; start < len(order) && r.list[order[start]].Group == key; start++ {
			record := r.list[order[start]]
			group = append(group, candidate{r.scores[order[start]], record.Target + float64(record.Label), record.Weight})
			s.Index, s.Weight = min(s.Index, record.Index), s.Weight+record.Weight
		}
		defined := false
		if m.Kind == GroupAUC {
			s.Value, defined = concordance(group)
		} else {
			ranks = appendRanks(ranks[:0], group)
			if len(ranks) > 0 && len(group) > 1 {
				s.Value = m.Of(ranks)
				s.Weight = s.Weight / float64(len(group))
				defined = true
			}
		}
		if defined {
			samples = append(samples, s)
		}
	}
	if len(samples) == 0 {
		return nil, fmt.Errorf("%w, because no group has both several records and a relevant one to rank above the others", ErrDegenerateLabels)
	}
	slices.SortFunc(samples, func(a, b Sample) int { return a.Index - b.Index })
	return samples, nil
}

// gainTolerance is the largest gain that counts as 0. Numeric labels are stored normalized, so a 0 comes back with a
// rounding error.
const gainTolerance = 1e-4

// tieLength returns the number of leading candidates that have the same score.
func tieLength(group []candidate) int {
	n := 1
	for n < len(group) && group[n].score == group[0].score {
		n++
	}
	return n
}

// appendRanks appends the ranks of the relevant candidates of a group, which is sorted by descending score.
func appendRanks(dst []Rank, group []candidate) []Rank {
	for above, tied := 0, 0; above < len(group); above += tied {
		tied = tieLength(group[above:])
		for _, c := range group[above : above+tied] {
			if c.gain > gainTolerance {
				dst = append(dst, Rank{c.gain, above, tied})
			}
		}
	}
	return dst
}

// concordance returns the fraction of the pairs with different gains that are ordered correctly, with ties counting
// half. For two gains that is the AUC. The group is sorted by descending score.
func concordance(group []candidate) (fraction float64, defined bool) {
	gains := make([]float64, len(group))
	for i, c := range group {
		gains[i] = -c.gain
	}
	slices.Sort(gains)
	gains = slices.Compact(gains)
	seen := make([]float64, len(gains)+1) // a Fenwick tree of the weight so far, by descending gain
	// pairs returns the weight of the pairs between a tie and the candidates so far that have a higher gain.
	pairs := func(tie []candidate) (total float64) {
		for _, c := range tie {
			for i, _ := slices.BinarySearch(gains, -c.gain); i > 0; i &= i - 1 {
				total += float64(c.weight * seen[i])
			}
		}
		return total
	}
	correct := 0.0
	for rest := group; len(rest) > 0; {
		tie := rest[:tieLength(rest)]
		before := pairs(tie)
		for _, c := range tie {
			level, _ := slices.BinarySearch(gains, -c.gain)
			for i := level + 1; i < len(seen); i += i & -i {
				seen[i] += c.weight
			}
		}
		correct, rest = correct+(before+pairs(tie))/2, rest[len(tie):]
	}
	return ratio(correct, pairs(group)), len(gains) > 1
}
