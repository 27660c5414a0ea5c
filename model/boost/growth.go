package boost

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
)

// node is a node of a tree. Children are appended in pairs, so the order of the nodes is the order of the splits.
type node struct {
	parent, left int // left is 0 for a leaf; the right child follows the left one
	depth        int
	value, cover float32
	bounds       bounds
	split        split // a leaf's best split, if the search has run
}

type tree []node

func (t tree) leaves() int { return (len(t) + 1) / 2 }

// slot names a leaf of one of the current round's trees.
type slot struct{ output, node int }

// phase is the kind of a step.
type phase int

const (
	starting  phase = iota // reports the losses of the finished rounds, and searches the roots
	splitting              // searches the children of the previous step's splits
	refitting              // replaces the values of leaves by quantiles of their residuals
	done
)

// Losses holds the mean losses after a round: the log loss, the squared error, half the Poisson or Tweedie
// deviance, or the pinball loss.
type Losses struct {
	// Training is measured on a fixed sample of a large training set.
	Training float64
	// Validation is NaN if there are no validation rows.
	Validation float64
}

// growth is the state of a job that all replicas share. It is a function of the records, and reads no rows.
type growth struct {
	problem *Problem
	rounds  [][]tree // the finished rounds
	current []tree   // one per output
	phase   phase
	slots   []slot   // the leaves that the next step examines
	history []Losses // by number of finished rounds
	best    int      // the number of rounds to keep
	records int
}

func newGrowth(p *Problem) *growth {
	g := &growth{problem: p}
	g.startRound()
	return g
}

func (g *growth) startRound() {
	g.phase, g.slots, g.current = starting, nil, nil
	if len(g.rounds) == g.problem.config.Rounds {
		return
	}
	for output := range g.problem.objective.outputs {
		g.current = append(g.current, tree{{cover: 1, bounds: unbounded}})
		g.slots = append(g.slots, slot{output, 0})
	}
}

// stepRecords returns the number of records of the next step.
func (g *growth) stepRecords() int { return len(g.slots) + one(g.phase == starting) }

var errRecords = errors.New("trees: the stored trees do not match the data and settings of this job")

// replay applies the records of any number of whole steps.
func (g *growth) replay(records []float32) error {
	if !kernel.Finite(records) {
		return errRecords
	}
	for len(records) > 0 {
		n := g.stepRecords() * RecordWidth
		if n == 0 || n > len(records) {
			return fmt.Errorf("%w: record %d does not begin a whole step", errRecords, g.records)
		}
		if err := g.step(records[:n]); err != nil {
			return fmt.Errorf("%w: the step at record %d is invalid", err, g.records)
		}
		records, g.records = records[n:], g.records+n/RecordWidth
	}
	return nil
}

func (g *growth) step(records []float32) error {
	if g.phase == starting {
		if records[0] != lossRecord {
			return errRecords
		}
		if g.recordLosses(records[3], records[4]) {
			g.phase, g.slots, g.current = done, nil, nil
			return nil
		}
		g.phase, records = splitting, records[RecordWidth:]
	}
	for i, s := range g.slots {
		record, n := records[i*RecordWidth:], &g.current[s.output][s.node]
		switch {
		case g.phase == refitting && record[0] == valueRecord:
			n.value = record[3]
		case g.phase == splitting && record[0] == splitRecord && record[2] >= 0 && record[2] < float32(g.problem.config.features()):
			n.split = decodeSplit(record)
		default:
			return errRecords
		}
	}
	refitted := -1
	if g.phase == refitting {
		refitted = g.slots[len(g.slots)-1].node
	}
	g.slots = g.slots[:0]
	if g.phase == splitting {
		for output := range g.current {
			g.grow(output)
		}
	}
	if len(g.slots) == 0 && g.problem.config.Loss == Quantile {
		g.phase = refitting
		for i := refitted + 1; i < len(g.current[0]) && len(g.slots) < slotsPerTree; i++ {
			if g.current[0][i].left == 0 {
				g.slots = append(g.slots, slot{0, i})
			}
		}
	}
	if len(g.slots) == 0 {
		g.rounds = append(g.rounds, g.current)
		g.startRound()
	}
	return nil
}

// recordLosses adds the losses of the finished rounds to the history, and reports whether training ends.
func (g *growth) recordLosses(training, validation float32) (stop bool) {
	inUnits := func(mean float32) float64 {
		if mean < 0 {
			return math.NaN()
		}
		return float64(mean) * g.problem.objective.lossUnit
	}
	losses := Losses{inUnits(training), inUnits(validation)}
	rounds := len(g.rounds)
	c := g.problem.config
	g.history = append(g.history, losses)
	if validation < 0 || losses.Validation < g.history[g.best].Validation {
		g.best = rounds
	}
	return rounds == c.Rounds || (c.Patience > 0 && rounds-g.best >= c.Patience)
}

// grow splits leaves of a tree until there are children to search, which it adds to the slots, or the tree is finished.
func (g *growth) grow(output int) {
	c := &g.problem.config
	for slots := len(g.slots); len(g.slots) == slots; {
		first := len(g.current[output])
		g.splitBest(output)
		t := g.current[output]
		if len(t) == first || t.leaves() == c.Leaves {
			return
		}
		for i := first; i < len(t); i++ {
			if t[i].depth != c.MaxDepth {
				g.slots = append(g.slots, slot{output, i})
			}
		}
	}
}

// splitBest splits the leaves of a tree that have the highest priorities. Among equal priorities, the older leaf wins.
func (g *growth) splitBest(output int) {
	t, limit := g.current[output], g.problem.config.Leaves
	var open []int
	for i := range t {
		if t[i].left == 0 && t[i].split.priority > 0 {
			open = append(open, i)
		}
	}
	slices.SortStableFunc(open, func(a, b int) int { return cmp.Compare(t[b].split.priority, t[a].split.priority) })
	for _, i := range open[:min(len(open), splitsPerStep, limit-t.leaves())] {
		if t[i].split.priority < minPriorityShare*t[open[0]].split.priority {
			break
		}
		t[i].left = len(t)
		s := t[i].split
		for side, b := range t[i].bounds.divide(&s, g.problem.config.direction(s.feature)) {
			t = append(t, node{parent: i, depth: t[i].depth + 1, value: b.clamp(s.values[side]), cover: s.covers[side], bounds: b})
		}
	}
	g.current[output] = t
}

// winners returns the records of the next step: for each slot, the best candidate of any partition. Among equal
// priorities the first partition wins, which has the lowest features.
func (g *growth) winners(candidates []float32) ([]float32, error) {
	size := CandidatesLen(g.problem.config.Classes)
	if len(candidates) == 0 || len(candidates)%size != 0 {
		return nil, fmt.Errorf("trees: got %d candidate values, want a multiple of %d", len(candidates), size)
	}
	start := RecordWidth * one(g.phase != starting)
	end := RecordWidth * (1 + len(g.slots))
	records := slices.Clone(candidates[start:end])
	for partition := range slices.Chunk(candidates[size:], size) {
		for i := RecordWidth; i < end; i += RecordWidth {
			if best := records[i-start:][:RecordWidth]; partition[i+1] > best[1] {
				copy(best, partition[i:])
			}
		}
	}
	return records, nil
}
