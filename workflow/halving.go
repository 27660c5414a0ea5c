package workflow

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
)

// With halving the runs of a loop train in rounds: all do a ninth of their training, the best third of them goes on to a third, and the best
// third of those to the end. A run that goes on is tried again from its training on, which begins with its own checkpoint. How far a run
// trains is no setting of its training. So what reaches the end is what it would have been without rounds.
//
// A round is judged when all of its runs have ended, by their scores alone; of equal ones the first in the order of the loop is the better
// one. So it does not matter who was first, or what has died on the way.

// rounds says of each round how much its runs train: one part of so many, 0 for all.
var rounds = [...]struct {
	fraction uint32
	name     string
}{{9, "a ninth"}, {3, "a third"}, {0, "the end"}}

const (
	lastRound = uint32(len(rounds) - 1)
	// goOn is how many runs there are in a round for each that goes on.
	goOn = 3
)

// Round returns the newest round of the runs of a step, from 0.
func Round(children *weirv1.Children) uint32 {
	newest := uint32(0)
	for _, child := range children.GetList() {
		newest = max(newest, child.Round)
	}
	return min(newest, lastRound)
}

// Fraction returns how much a run of a step trains now, as Run.fraction has it.
func Fraction(children *weirv1.Children, child *weirv1.Child) uint32 {
	if !children.GetHalving() {
		return 0
	}
	return rounds[min(child.GetRound(), lastRound)].fraction
}

// TrainingOf returns the name of the step with which a run goes on in its next round.
func TrainingOf(steps []*weirv1.Step) string {
	if jobs := halvedJobs(steps); len(jobs) > 0 {
		return jobs[0].Name
	}
	return ""
}

// halvedJobs returns the training jobs among steps to which successive halving applies. A custom loop next to a built-in
// one is not among them: it trains in full, as it does in releases that cannot pause it.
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

// nextRound returns the rows of runs that have all ended as they are in the next round. It is nil if there is none.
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
		runs++ // Those that have failed are the poorest.
		if score, ok := childScore(children, child); ok {
			ranking = append(ranking, entry{i, score})
		}
	}
	if len(ranking) == 0 {
		return nil
	}
	slices.SortStableFunc(ranking, func(a, b entry) int { return cmp.Compare(b.score, a.score) })
	chosen, next := min((runs+goOn-1)/goOn, len(ranking)), round+1
	if chosen == 1 {
		next = lastRound // There is nothing left to compare.
	}
	list := slices.Clone(children.List)
	for rank, e := range ranking {
		row := proto.CloneOf(list[e.index])
		if rank < chosen {
			row.State, row.Round = weirv1.RunState_RUN_STATE_PENDING, next
		} else {
			row.Reason = fmt.Sprintf("ended after %s: rank %d of %d", rounds[round].name, rank+1, runs)
		}
		list[e.index] = row
	}
	return list
}

// EndedEarly returns how many runs of a step others have left behind.
func EndedEarly(children *weirv1.Children) (count int) {
	round := Round(children)
	for _, child := range children.GetList() {
		if child.Round < round && child.State == weirv1.RunState_RUN_STATE_SUCCEEDED {
			count++
		}
	}
	return count
}

// DescribeRound tells of the newest round, behind "the step lets".
func DescribeRound(children *weirv1.Children) string {
	round, runs := Round(children), 0
	for _, child := range children.GetList() {
		if child.Round == round {
			runs++
		}
	}
	return fmt.Sprintf("the best %d of %d runs go on to %s", runs, len(children.GetList()), rounds[round].name)
}

// halves reports whether a step ends the poorer ones of its runs early.
func halves(step any) bool {
	settings, _ := step.(map[string]any)
	search, _ := settings["search"].(map[string]any)
	return search["halving"] == true
}

// checkSearch reports what a search cannot do with the steps of a loop.
func (c *compiler) checkSearch(f field, children *weirv1.Children, draws int, steps []*weirv1.Step) {
	search := f.value.get("search")
	if search == nil {
		return
	}
	if !children.Halving {
		if draws == 0 {
			c.report(search.at, "'search' requires 'samples', 'halving: true', or both")
		}
		return
	}
	at := search.get("halving").at
	if f.value.get("best") == nil {
		c.report(at, "'halving' requires 'best', which specifies the metric for ranking the runs")
	}
	for _, step := range steps {
		switch traits := TraitsOf(step.Operator); {
		case traits.Trains:
			config, _ := decodedOrNil(step.Config).(map[string]any)
			if mode := config["mode"]; mode == ModeSSP || mode == ModeAsync {
				c.report(at, "'halving' requires deterministic training, but step %s uses mode '%s'; use 'sync' or 'local'", step.Name, mode)
			}
		case traits.SideEffects:
			c.report(at, "with 'halving', step %s would %s partially trained models; move the step after the loop and reference ${steps.%s.best…}", step.Name, step.Operator, f.name)
		}
	}
	if jobs := halvedJobs(steps); len(jobs) != 1 {
		c.report(at, "'halving' requires exactly one train step in the loop, or else one replicate step, got %d", len(jobs))
	} else if TraitsOf(jobs[0].Operator).CustomLoop {
		c.since = max(c.since, edition.PausedLoops)
	}
}
