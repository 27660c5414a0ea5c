package search

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"math"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/workflow/internal/sweep"
	"github.com/weir-ml/weir/workflow/internal/tpe"
)

// numStartup is the number of trials that must have ended, with or without a score, before the sampler is used. Until
// then, trials are drawn as in a random search.
const numStartup = 10

// suggest returns the values of a trial as JSON. It avoids values that an earlier trial had.
func (s Study) suggest(index int) (string, error) {
	if original := s.original(index); original != nil {
		return original.Each, nil
	}
	space, err := sweep.NewSpace(s.Each)
	if err != nil {
		return "", err
	}
	tried := make(map[string]bool)
	numEnded := 0
	for _, trial := range s.Loop.List {
		tried[trial.Each] = true
		if trial.Recorded {
			numEnded++
		}
	}
	if numEnded >= numStartup {
		ranked, avoided := s.observations(space)
		stream := fnv.New64a()
		fmt.Fprintf(stream, "%s/%d", s.Step, index)
		key := random.Key{Seed: s.Seed, Purpose: random.Search, Stream: stream.Sum64()}
		for _, point := range tpe.Candidates(space.Dimensions, ranked, avoided, key) {
			if value := space.Value(point); !tried[value] {
				return value, nil
			}
		}
	}
	// A finite grid is sampled without replacement, so one of these is new.
	samples, err := sweep.Values(s.Each, index+1, s.Seed, s.Step)
	if err != nil {
		return "", err
	}
	for _, value := range samples {
		if !tried[value] {
			return value, nil
		}
	}
	return samples[len(samples)-1], nil
}

// observations returns the trials that have a result, best first, and those that failed or have none yet. Trials that
// finished come first, by score. Pruned ones follow, by the number of rungs that they reached and their last value.
func (s Study) observations(space *sweep.Space) (ranked, avoided []tpe.Point) {
	type result struct {
		point tpe.Point
		rungs int
		loss  float64
	}
	last := make([]*weirv1.SearchEvent, len(s.Loop.List))
	for _, event := range s.Loop.Search.History {
		last[event.Trial] = event
	}
	var results []result
	rungs := rungsOf(s.Loop)
	for i, event := range last {
		if event == nil {
			continue
		}
		switch point := space.Point(s.Loop.List[i].Each); {
		case point == nil:
		case event.Kind == finished && event.Value != nil:
			results = append(results, result{point, math.MaxInt, loss(*event.Value, s.Loop.Best)})
		case event.Kind == pruned && event.Value != nil:
			results = append(results, result{point, len(rungs[i]), loss(*event.Value, s.Loop.Search.Pruning.GetBest())})
		default:
			avoided = append(avoided, point)
		}
	}
	slices.SortStableFunc(results, func(a, b result) int { return cmp.Or(cmp.Compare(b.rungs, a.rungs), cmp.Compare(a.loss, b.loss)) })
	for _, r := range results {
		ranked = append(ranked, r.point)
	}
	return ranked, avoided
}
