package evaluation

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/text/formula"
)

// The kinds of a Metric.
const (
	NormalizedEntropy = "normalized_entropy"
	GroupAUC          = "group_auc"
	NDCG              = "ndcg"
	Recall            = "recall"
	MRR               = "mrr"
)

// maxCutoff limits Metric.Cutoff.
const maxCutoff = 100_000

// Metric is a metric that an evaluation computes on request.
type Metric struct {
	Kind string
	// Cutoff is the number of top-ranked candidates that count, as in ndcg@10. 0 means all.
	Cutoff int
}

// ParseMetric parses a name such as ndcg@10.
func ParseMetric(name string) (Metric, error) {
	kind, cutoff, hasCutoff := strings.Cut(name, "@")
	switch {
	case !hasCutoff && (kind == NormalizedEntropy || kind == GroupAUC || kind == MRR):
		return Metric{Kind: kind}, nil
	case kind != NDCG && kind != Recall && kind != MRR:
		return Metric{}, fmt.Errorf("unknown metric %q (available: normalized_entropy, group_auc, ndcg@K, recall@K, mrr, mrr@K)", name)
	}
	k, err := strconv.Atoi(cutoff)
	if err != nil || k < 1 || k > maxCutoff || strconv.Itoa(k) != cutoff {
		return Metric{}, fmt.Errorf("metric %q needs a cutoff from 1 to %d, as in %s@10", name, maxCutoff, kind)
	}
	return Metric{Kind: kind, Cutoff: k}, nil
}

// ParseMetrics parses a list of names.
func ParseMetrics(names []string) ([]Metric, error) {
	metrics := make([]Metric, len(names))
	for i, name := range names {
		var err error
		if metrics[i], err = ParseMetric(name); err != nil {
			return nil, err
		}
	}
	return metrics, nil
}

// String returns the name that ParseMetric accepts.
func (m Metric) String() string {
	if m.Cutoff == 0 {
		return m.Kind
	}
	return fmt.Sprintf("%s@%d", m.Kind, m.Cutoff)
}

// UsesRanks reports whether Of computes the metric.
func (m Metric) UsesRanks() bool { return m.Kind == NDCG || m.Kind == Recall || m.Kind == MRR }

// Rank is the position of a relevant candidate among all candidates of its group. The other candidates need no Rank, so
// a caller can rank a whole catalog by counting instead of sorting.
type Rank struct {
	// Gain is the relevance, which is greater than 0. It is 1 unless labels are graded.
	Gain float64
	// Above is the number of candidates with a higher score. Tied is the number with the same score, including this one.
	// It is 0 for a relevant item that is not among the candidates, which counts as never retrieved.
	Above, Tied int
}

// Of returns ndcg, recall or mrr for one group, given all of its relevant candidates. The slice must not be empty, and is
// reordered. Ties count as the mean over all their orders (McSherry & Najork 2008), so a constant score earns exactly what
// a random order does.
func (m Metric) Of(relevant []Rank) float64 {
	cutoff := cmp.Or(m.Cutoff, math.MaxInt)
	slices.SortFunc(relevant, func(a, b Rank) int { return cmp.Or(a.Above-b.Above, a.Tied-b.Tied, cmp.Compare(a.Gain, b.Gain)) })
	total := 0.0
	for start, end := 0, 0; start < len(relevant); start = end {
		tie, gain := relevant[start], 0.0
		for ; end < len(relevant) && relevant[end].Above == tie.Above && relevant[end].Tied == tie.Tied; end++ {
			gain += relevant[end].Gain
		}
		counted := min(tie.Tied, cutoff-tie.Above) // positions of the tie within the cutoff
		switch {
		case counted <= 0:
		case m.Kind == MRR:
			return reciprocalRank(tie, end-start, counted)
		case m.Kind == Recall:
			total += float64(end-start) * float64(counted) / float64(tie.Tied)
		default:
			for position := range counted {
				total += float64(gain / float64(tie.Tied) * discount(tie.Above+position))
			}
		}
	}
	if m.Kind != NDCG {
		return total / float64(len(relevant))
	}
	slices.SortFunc(relevant, func(a, b Rank) int { return cmp.Compare(b.Gain, a.Gain) })
	ideal := 0.0
	for position, r := range relevant[:min(len(relevant), cutoff)] {
		ideal += float64(r.Gain * discount(position))
	}
	return total / ideal
}

// discount returns the weight of a 0-based position in the discounted cumulative gain.
func discount(position int) float64 { return math.Ln2 / formula.Log(float64(position+2)) }

// reciprocalRank returns the expected reciprocal rank of the first of several relevant candidates in a tie, of which only
// the leading positions count.
func reciprocalRank(tie Rank, relevant, positions int) (expected float64) {
	missed := 1.0 // the probability that no earlier position is relevant
	for i := range min(positions, tie.Tied-relevant+1) {
		hit := float64(relevant) / float64(tie.Tied-i)
		expected += missed * hit / float64(tie.Above+i+1)
		missed *= 1 - hit
	}
	return expected
}
