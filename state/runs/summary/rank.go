package summary

import (
	"cmp"
	"math"
	"slices"
	"strconv"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func isFinite(x float64) bool { return !math.IsNaN(x) && !math.IsInf(x, 0) }

// Rank returns the indexes of the runs with a finite value of a metric, best first, or nil if its direction is unknown.
func Rank(m *weirv1.ComparedMetric) []uint32 {
	if m.GetDirectionUnknown() {
		return nil
	}
	var order []uint32
	for i, x := range m.GetValues() {
		if isFinite(x) {
			order = append(order, uint32(i))
		}
	}
	slices.SortStableFunc(order, func(a, b uint32) int {
		if m.LowerIsBetter {
			a, b = b, a
		}
		return cmp.Compare(m.Values[b], m.Values[a])
	})
	return order
}

// rankMetric ranks the runs by a metric and returns their order. It also records the direction and the best runs in m.
// If tiers is not nil, a run in a higher tier comes before all runs in lower ones.
func rankMetric(m *weirv1.ComparedMetric, d Direction, tiers []int) []uint32 {
	m.LowerIsBetter = d == Lowest
	m.DirectionUnknown = d == Unknown
	m.Best = nil
	if tiers == nil {
		tiers = make([]int, len(m.Values))
	}
	order := Rank(m)
	slices.SortStableFunc(order, func(a, b uint32) int { return cmp.Compare(tiers[b], tiers[a]) })
	isWorse := func(i uint32) bool { return m.Values[i] != m.Values[order[0]] || tiers[i] != tiers[order[0]] }
	if n := slices.IndexFunc(order, isWorse); n > 0 {
		m.Best = slices.Clone(order[:n])
	}
	return order
}

// criterion is the rule by which sweeps choose among the compared runs.
type criterion struct {
	metric    string
	direction Direction
	// tiers has the round of successive halving that each run reached, or -1 if the run did not succeed.
	tiers []int
}

// sweepCriterion returns the criterion of the sweeps that started the runs. It returns the zero value unless all runs
// come from sweeps with the same criterion. If only the sweep has the metric, as with the outputs of a workflow in
// another file, sweepCriterion adds the metric to the summaries.
func sweepCriterion(runs []*weirv1.RunSummary, parents []*weirv1.Run) criterion {
	type trial struct {
		sweep *weirv1.Children
		child *weirv1.Child
	}
	trials := make(map[string]trial)
	for _, parent := range parents {
		for _, step := range parent.GetSteps() {
			for _, child := range step.GetChildren().GetList() {
				trials[child.GetRunId()] = trial{step.Children, child}
			}
		}
	}
	first := trials[runs[0].GetId()].sweep
	if first.GetBest() == "" || slices.ContainsFunc(runs, func(run *weirv1.RunSummary) bool {
		sweep := trials[run.GetId()].sweep
		return sweep.GetBest() != first.Best || sweep.GetScore() != first.Score
	}) {
		return criterion{}
	}
	c := criterion{direction: Direction(first.Best), tiers: make([]int, len(runs))}
	scores := make(map[*weirv1.RunSummary]float64)
	for i, run := range runs {
		child := trials[run.Id].child
		c.tiers[i] = int(child.Round)
		if child.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
			c.tiers[i] = -1
		}
		if score, err := strconv.ParseFloat(child.Outputs[first.Score], 64); err == nil {
			scores[run] = score
			if name, ok := Find(run.Metrics, first.Score); ok && run.Metrics[name] == score {
				c.metric = cmp.Or(c.metric, name)
			}
		}
	}
	c.metric = cmp.Or(c.metric, first.Score)
	for run, score := range scores {
		run.Metrics[c.metric] = score
	}
	return c
}
