package search

import (
	"cmp"
	"fmt"
	"math/bits"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Pruning is asynchronous successive halving (Li et al. 2020, "A System for Massively Parallel Hyperparameter Tuning") in
// the variant that stops a trial instead of pausing it, since an arbitrary program cannot be resumed. Rung k is at
// min_steps × reduction_factor^k. A trial passes a rung if its value is among the best 1/reduction_factor of the values
// recorded at that rung so far. While the rung has only a few values, the trial must have the best one.

// maxRungs bounds the events of one trial.
const maxRungs = 20

// rungsOf returns the events at the rungs that each trial of a loop has reached.
func rungsOf(loop *weirv1.Children) [][]*weirv1.SearchEvent {
	rungs := make([][]*weirv1.SearchEvent, len(loop.List))
	for _, event := range loop.GetSearch().GetHistory() {
		if event.Kind == promoted || event.Kind == pruned {
			rungs[event.Trial] = append(rungs[event.Trial], event)
		}
	}
	return rungs
}

// nextRung returns the decision at the next rung of a trial, or nil if its curve has not reached one.
func (s Study) nextRung(index int, curve Curve) *weirv1.SearchEvent {
	p, history := s.Loop.Search.Pruning, s.Loop.Search.History
	if p == nil || len(curve.Steps) == 0 || s.Loop.List[index].Pruned || len(history) >= maxHistory {
		return nil
	}
	rungs := rungsOf(s.Loop)
	rung := len(rungs[index])
	step, ok := rungStep(p, rungs[index])
	at, _ := slices.BinarySearch(curve.Steps, step)
	if !ok || at == len(curve.Steps) {
		return nil
	}
	event := &weirv1.SearchEvent{Kind: promoted, Trial: uint32(index), Step: curve.Steps[at], Value: finite(curve.Values[at])}
	if original := s.original(index); original != nil {
		if original.Pruned && rung+1 == len(rungsOf(s.Original)[index]) {
			event.Kind, event.Reason = pruned, original.Reason
		}
		return event
	}
	if event.Value == nil {
		event.Kind = pruned
		event.Reason = fmt.Sprintf("at step %d, %s is not finite", event.Step, p.Metric)
		return event
	}
	rank, count := 1, 1
	for _, others := range rungs {
		if rung < len(others) && others[rung].Value != nil {
			count++
			if loss(*others[rung].Value, p.Best) < loss(*event.Value, p.Best) {
				rank++
			}
		}
	}
	if rank > max(count/int(p.ReductionFactor), 1) {
		event.Kind = pruned
		event.Reason = fmt.Sprintf("at step %d, %s %.5g ranks %d of %d", event.Step, p.Metric, *event.Value, rank, count)
	}
	return event
}

// rungStep returns the training step of the rung after those that a trial has passed, or false if there is none. One
// value counts for one rung only. Otherwise a trial that logs rarely would face several cuts on the same evidence.
func rungStep(p *weirv1.Pruning, passed []*weirv1.SearchEvent) (uint64, bool) {
	if len(passed) == 0 {
		return max(p.MinSteps, 1), true // A value at step 0 precedes any training.
	}
	step := cmp.Or(p.MinSteps, passed[0].Step)
	for range passed {
		var overflow uint64
		if overflow, step = bits.Mul64(step, uint64(p.ReductionFactor)); overflow > 0 {
			return 0, false
		}
	}
	return max(step, passed[len(passed)-1].Step+1), len(passed) < maxRungs
}

// pruningWarning explains why a trial succeeded without reaching a rung, which usually is a mistake in the settings.
func (s Study) pruningWarning(index int, curve Curve) string {
	p := s.Loop.Search.Pruning
	switch {
	case p == nil || len(rungsOf(s.Loop)[index]) > 0:
		return ""
	case len(curve.Steps) > 0:
		return fmt.Sprintf("cannot prune: %s ends at step %d, before the first rung; lower min_steps", p.Metric, curve.Steps[len(curve.Steps)-1])
	case len(curve.Logged) > 0:
		const maxNames = 12
		names := strings.Join(curve.Logged[:min(len(curve.Logged), maxNames)], ", ")
		return fmt.Sprintf("cannot prune: step %s logged no %s; its metrics include %.200s", p.Step, p.Metric, names)
	}
	return fmt.Sprintf("cannot prune: step %s logged no metrics; log %s with weir.report or to $WEIR_METRICS", p.Step, p.Metric)
}
