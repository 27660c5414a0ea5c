package tpe

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/kernel/random"
)

var number = Dimension{Round: func(x float64) float64 { return x }}

const choices = 3

// randomTrials returns weighted points that have a number and a choice.
func randomTrials(seed uint64) (points []Point, weights []float64) {
	r := rand.New(rand.NewPCG(seed, 0))
	for range seed % 6 {
		points, weights = append(points, Point{r.Float64(), float64(r.IntN(choices))}), append(weights, 3*r.Float64())
	}
	return points, weights
}

func fit(points []Point, weights []float64) *mixture {
	return newMixture([]Dimension{number, {Choices: choices}}, points, weights, 60)
}

// If each cell is drawn as often as its integral predicts, the density is also normalized.
func TestSamplesFollowTheDensity(t *testing.T) {
	const draws, bins, steps = 10_000, 5, 40
	for seed := range uint64(6) {
		m, s := fit(randomTrials(seed)), &source{key: random.Key{Seed: seed}}
		var counts [bins][choices]float64
		for range draws {
			p := m.sample(s)
			counts[int(p[0]*bins)][int(p[1])]++
		}
		total := 0.0
		for bin := range bins {
			for choice, got := range counts[bin] {
				mass := 0.0
				for step := range steps {
					x := (float64(bin*steps+step) + 0.5) / (bins * steps)
					mass += math.Exp(m.logDensity(Point{x, float64(choice)})) / (bins * steps)
				}
				if want := mass * draws; math.Abs(got-want) > 5*math.Sqrt(want) { // five standard deviations
					t.Errorf("seed %d: bin %d of choice %d has %v samples, want %.0f", seed, bin, choice, got, want)
				}
				total += mass
			}
		}
		if math.Abs(total-1) > 1e-3 { // the error of the midpoint rule
			t.Errorf("seed %d: the density integrates to %v", seed, total)
		}
	}
}

func TestDensityHasNoPreferredDirection(t *testing.T) {
	mirror := func(p Point) Point { return Point{1 - p[0], p[1]} }
	for seed := range uint64(12) {
		points, weights := randomTrials(seed)
		var mirrored []Point
		for _, p := range points {
			mirrored = append(mirrored, mirror(p))
		}
		for _, p := range points {
			if a, b := fit(points, weights).logDensity(p), fit(mirrored, weights).logDensity(mirror(p)); math.Abs(a-b) > 1e-5 { // float32 sums
				t.Errorf("seed %d: the log density at %v is %v, and %v in the mirror image", seed, p, a, b)
			}
		}
	}
}

// twoOptima returns 20 ranked trials. The good ones are at 0.1 and 0.9, and the first is the best.
func twoOptima() []Point { return append([]Point{{0.1}, {0.9}}, slices.Repeat([]Point{{0.5}}, 18)...) }

func TestBestTrialAttractsMostCandidates(t *testing.T) {
	const seeds = 200
	near := 0
	for seed := range uint64(seeds) {
		for _, p := range Candidates([]Dimension{number}, twoOptima(), nil, random.Key{Seed: seed}) {
			if p[0] < 0.5 {
				near++
			}
		}
	}
	// The kernels have the weights 4/9, 2/9 and 3/9, and 3/4, 1/4 and 1/2 of their mass below 0.5.
	if share := float64(near) / (seeds * numCandidates); math.Abs(share-5.0/9) > 0.03 {
		t.Errorf("%.3f of the candidates are on the side of the best trial, want 5/9", share)
	}
}

func TestRunningTrialsAreAvoided(t *testing.T) {
	for seed := range uint64(20) {
		for _, running := range twoOptima()[:2] {
			first := Candidates([]Dimension{number}, twoOptima(), slices.Repeat([]Point{running}, 8), random.Key{Seed: seed})[0]
			if math.Abs(first[0]-running[0]) < 0.4 {
				t.Errorf("seed %d: proposed %v while trials run at %v", seed, first, running)
			}
		}
	}
}
