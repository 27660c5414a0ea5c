// Package jobgen generates training jobs that combine features, and checks Weir's guarantees on them.
//
// Generate returns the jobs of a seed, which together contain every pair of the options in options.go. Cluster.Check runs
// one of them in several ways that must all give the same result.
package jobgen

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
)

var seedFlag = flag.Uint64("job-seed", 0, "seed of the generated jobs; the default is 1, or a fresh one in the soak")

// Seed returns the seed that a test must use, and logs it.
func Seed(t *testing.T) uint64 {
	seed := *seedFlag
	if seed == 0 {
		seed = soak.Size(1, 2+rand.Uint64N(1e6))
	}
	t.Logf("to repeat these jobs, pass -job-seed %d", seed)
	return seed
}

const (
	// A job has at most maxOptions. With more, a few dominant ones, such as stop_after, would be in nearly all jobs.
	minOptions, maxOptions = 6, 20
	// One in fatalEvery jobs is repeated with a gradient that ends it.
	fatalEvery = 12
)

type pair [2]option

func pairOf(a, b option) pair { return pair{min(a, b), max(a, b)} }

// Generate returns a covering array for a kind of model: each pair of options is in an accepted job, unless 'weir validate'
// refuses the job with just that pair, or the two assign one path. It is a function of its arguments.
func Generate(kind Kind, seed uint64) (accepted, refused []*Job) {
	return generate(kind, seed, math.MaxInt)
}

// generate is Generate, but stops at a number of accepted jobs.
func generate(kind Kind, seed uint64, limit int) (accepted, refused []*Job) {
	g := generator{options: slices.Concat(options, kind.own), covered: make(map[pair]bool), random: randomFor(seed, kind.Name)}
	accept := func(job *Job) {
		job.Name = fmt.Sprintf("%s-%d", kind.Name, len(accepted)+1)
		accepted = append(accepted, job)
	}
	for _, p := range g.shuffledPairs() {
		job := &Job{kind: kind, seed: g.random.Uint64(), options: p[:]}
		switch {
		case len(accepted) >= limit:
			return accepted[:limit], refused
		case g.covered[p], job.isContradictory():
			continue
		case job.Validate() != nil:
			refused = append(refused, job)
			continue
		}
		job = g.extend(job)
		accept(job)
		if fatal := job.with(fatalOverflow); g.random.IntN(fatalEvery) == 0 && fatal.isValid() {
			accept(fatal)
		}
	}
	return accepted, refused
}

// Sample returns the first accepted jobs of each kind, for the seed from Seed. It fails if a kind has none.
func Sample(t *testing.T, perKind int, kinds ...Kind) (jobs []*Job) {
	t.Helper()
	seed := Seed(t)
	for _, kind := range kinds {
		accepted, _ := generate(kind, seed, perKind)
		if len(accepted) == 0 {
			t.Fatalf("seed %d yields no job of the kind %v", seed, kind)
		}
		jobs = append(jobs, accepted...)
	}
	return jobs
}

// generator builds a covering array greedily.
type generator struct {
	options []option
	covered map[pair]bool
	random  *rand.Rand
}

func (g *generator) shuffledPairs() (pairs []pair) {
	for i, a := range g.options {
		for _, b := range g.options[:i] {
			pairs = append(pairs, pairOf(a, b))
		}
	}
	g.random.Shuffle(len(pairs), func(i, j int) { pairs[i], pairs[j] = pairs[j], pairs[i] })
	return pairs
}

// extend adds options that form new pairs and keep a job valid, and marks its pairs as covered.
func (g *generator) extend(job *Job) *Job {
	size := minOptions + g.random.IntN(maxOptions-minOptions+1)
	for _, i := range g.random.Perm(len(g.options)) {
		candidate := g.options[i]
		formsNewPair := slices.ContainsFunc(job.options, func(o option) bool { return !g.covered[pairOf(o, candidate)] })
		if len(job.options) == size || slices.Contains(job.options, candidate) || !formsNewPair {
			continue
		}
		if extended := job.with(candidate); extended.isValid() {
			job = extended
		}
	}
	for i, a := range job.options {
		for _, b := range job.options[:i] {
			g.covered[pairOf(a, b)] = true
		}
	}
	return job
}
