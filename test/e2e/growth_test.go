package e2e

import (
	"slices"
	"testing"
)

// maxItemGrowth is the limit of growthPerRound for anything that is counted. It is halfway between no leak and a leak
// of one item per round.
const maxItemGrowth = 0.5

// growthPerRound estimates how fast a quantity grows from one sample per round, of which it needs at least three.
//
// It compares the minimum of the last third with that of the first. Work in progress and delayed cleanups only ever add to
// a sample, so they rarely affect a minimum, whereas a leak raises every later sample.
func growthPerRound(samples []int) float64 {
	third := len(samples) / 3
	distance := len(samples) - third
	return float64(slices.Min(samples[distance:])-slices.Min(samples[:third])) / float64(distance)
}

func TestGrowthSeparatesLeaksFromNoise(t *testing.T) {
	for _, c := range []struct {
		name    string
		samples []int
	}{
		{"constant", []int{9, 9, 9, 9, 9, 9, 9, 9, 9}},
		{"early spikes", []int{50, 30, 9, 9, 9, 9, 9, 9, 9}},
		{"late spikes", []int{9, 9, 9, 9, 9, 40, 9, 30, 50}},
		{"periodic cleanup", []int{9, 14, 19, 9, 14, 19, 9, 14, 19}},
		{"connection opened once", []int{9, 9, 9, 9, 11, 11, 11, 11, 11}},
	} {
		if growth := growthPerRound(c.samples); growth > maxItemGrowth {
			t.Errorf("%s: growth = %.2f, want at most %v", c.name, growth, maxItemGrowth)
		}
		for round := range c.samples {
			c.samples[round] += round
		}
		if growth := growthPerRound(c.samples); growth <= maxItemGrowth {
			t.Errorf("%s, with a leak of one item per round: growth = %.2f, want more than %v", c.name, growth, maxItemGrowth)
		}
	}
}
