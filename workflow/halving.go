package workflow

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/training/settings"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// With successive halving, the runs of a loop train in rounds. All runs train for a ninth of their steps. The best third
// of the runs continue to a third of their steps, and the best third of those runs finish. A run continues by being
// retried from its training job, which resumes from its checkpoint. The fraction is not a training setting, so a run that
// finishes has the same result as without halving.
//
// A round is ranked only when all its runs have ended, by score and then by loop order. The outcome therefore depends
// neither on completion order nor on failures that were recovered from.

// rounds lists how far the runs train in each round: 1/fraction of their steps, or all of them if fraction is 0.
var rounds = [...]struct {
	fraction uint32
	name     string
}{{9, "a ninth"}, {3, "a third"}, {0, "the end"}}

const (
	lastRound = uint32(len(rounds) - 1)
	// One in every reductionFactor runs of a round continues to the next round.
	reductionFactor = 3
)

// Round returns the latest round that any child run has reached, counted from 0.
func Round(children *weirv1.Children) uint32 {
	latest := uint32(0)
	for _, child := range children.GetList() {
		latest = max(latest, child.Round)
	}
	return min(latest, lastRound)
}

// Fraction returns the value of Run.fraction for a child run in its current round.
func Fraction(children *weirv1.Children, child *weirv1.Child) uint32 {
	if !children.GetHalving() {
		return 0
	}
	return rounds[min(child.GetRound(), lastRound)].fraction
}

// TrainingOf returns the name of the step from which a child run is retried in its next round.
func TrainingOf(steps []*weirv1.Step) string {
	if jobs := halvedJobs(steps); len(jobs) > 0 {
		return jobs[0].Name
	}
	return ""
}

// halvedJobs returns the training jobs among steps to which successive halving applies. If steps also has a built-in
// training job, a custom loop is excluded: the loop trains in full, as it does in releases that cannot pause it.
func halvedJobs(steps []*weirv1.Step) []*weirv1.Step {
	var builtIn, custom []*weirv1.Step
	for _, step := range steps {
		if traits := TraitsOf(step.Operator); traits.CustomLoop {
			custom = append(custom, step)
		} else if traits.Trains {
			builtIn = append(builtIn, step)
		}
	}
	if len(builtIn) > 0 {
		return builtIn
	}
	return custom
}

// FractionOfStep returns the run's fraction as it applies to a step: 0 for a custom loop that is not halved.
func FractionOfStep(run *weirv1.Run, step *weirv1.Step) uint32 {
	if run.Fraction > 0 && TraitsOf(step.Operator).CustomLoop && TrainingOf(run.Steps) != step.Name {
		return 0
	}
	return run.Fraction
}

// nextRound returns the slots for the round after the one that has just ended, or nil if there is no further round.
func nextRound(children *weirv1.Children) []*weirv1.Child {
	round := Round(children)
	if !children.Halving || round == lastRound {
		return nil
	}
	type entry struct {
		index int
		score float64
	}
	var ranking []entry
	runs := 0
	for i, child := range children.List {
		if child.Round != round {
			continue
		}
		runs++ // Failed runs count, and rank last.
		if score, ok := childScore(children, child); ok {
			ranking = append(ranking, entry{i, score})
		}
	}
	if len(ranking) == 0 {
		return nil
	}
	slices.SortStableFunc(ranking, func(a, b entry) int { return cmp.Compare(b.score, a.score) })
	numPromoted := min((runs+reductionFactor-1)/reductionFactor, len(ranking))
	next := round + 1
	if numPromoted == 1 {
		next = lastRound // A single run needs no further ranking.
	}
	list := slices.Clone(children.List)
	for rank, e := range ranking {
		row := proto.CloneOf(list[e.index])
		if rank < numPromoted {
			row.State, row.Round = weirv1.RunState_RUN_STATE_PENDING, next
		} else {
			row.Reason = fmt.Sprintf("ended after %s: rank %d of %d", rounds[round].name, rank+1, runs)
		}
		list[e.index] = row
	}
	return list
}

// EndedEarly returns the number of child runs that halving has stopped.
func EndedEarly(children *weirv1.Children) (count int) {
	round := Round(children)
	for _, child := range children.GetList() {
		if child.Round < round && child.State == weirv1.RunState_RUN_STATE_SUCCEEDED {
			count++
		}
	}
	return count
}

// RoundSize returns the number of runs in the latest round, and how far they train, such as "a third".
func RoundSize(children *weirv1.Children) (runs int, extent string) {
	round := Round(children)
	for _, child := range children.GetList() {
		if child.Round == round {
			runs++
		}
	}
	return runs, rounds[round].name
}

// checkSearch validates the "search" of a loop against the steps of its body.
func (c *compiler) checkSearch(f syntax.Field, children *weirv1.Children, numSamples int, steps []*weirv1.Step) {
	search := f.Value.Get("search")
	if search == nil {
		return
	}
	if !children.Halving {
		if numSamples == 0 {
			c.Report(search.At, "'search' requires 'samples', 'prune' or 'halving: true'")
		}
		return
	}
	at := search.Get("halving").At
	if f.Value.Get("best") == nil {
		c.Report(at, "'halving' requires 'best', which specifies the metric for ranking the runs")
	}
	for _, step := range steps {
		switch traits := TraitsOf(step.Operator); {
		case traits.Trains:
			config, _ := syntax.DecodeOrNil(step.Config).(map[string]any)
			if err := settings.Of(settings.Job{Settings: config}).Allow(settings.Halving); err != nil {
				c.Report(at, "step %s: %v", step.Name, err)
			}
		case writesBucket(step):
			c.Report(at, "with 'halving', step %s would write the results of partially trained models to a bucket; move the step after the loop", step.Name)
		case traits.SideEffects:
			c.Report(at, "with 'halving', step %s would %s partially trained models; move the step after the loop and reference ${steps.%s.best…}",
				step.Name, step.Operator, f.Name)
		}
	}
	if jobs := halvedJobs(steps); len(jobs) != 1 {
		c.Report(at, "'halving' requires exactly one train step in the loop, or else one replicate step, got %d", len(jobs))
	}
}
