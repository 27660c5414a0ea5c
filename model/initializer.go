package model

import (
	"cmp"
	"fmt"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
)

// Initializer is the distribution of an embedding's initial values. The zero value is uniform within ±0.05.
type Initializer struct {
	// Distribution is "uniform", for Mean ± Scale, or "normal", with the standard deviation Scale.
	Distribution string  `json:"distribution"`
	Mean         float32 `json:"mean,omitempty"`
	Scale        float32 `json:"scale,omitempty"`
}

const (
	uniformDistribution = "uniform"
	normalDistribution  = "normal"
)

// defaultInitializer gives small values, which let the linear weights of a factorization machine converge first. Zeros
// would get no gradient.
var defaultInitializer = Initializer{Distribution: uniformDistribution, Scale: 0.05}

func (in Initializer) validate() error {
	if in != (Initializer{}) && in.Distribution != uniformDistribution && in.Distribution != normalDistribution {
		return fmt.Errorf("unknown distribution %q of initial values; expected uniform or normal", in.Distribution)
	}
	return nil
}

// NarrowScale multiplies the random initial values of the rows that a warm start adds, so that they do not change the
// predictions (E12). It is not 0, because two such rows that are multiplied would never get a gradient.
const NarrowScale = 1e-5

// Narrowed returns the initializer with the same mean, and NarrowScale times the spread.
func (in Initializer) Narrowed() Initializer {
	in = cmp.Or(in, defaultInitializer)
	in.Scale *= NarrowScale
	return in
}

// fill writes the initial values of a key. Each variant reads its own range of the key's random sequence.
func (in Initializer) fill(dst []float32, key, seed uint64, variant int) {
	if in == (Initializer{}) {
		in = defaultInitializer
	}
	sequence, first := random.Key{Seed: seed, Purpose: random.Row, Stream: key}, uint64(variant)<<34
	switch {
	case in.Scale == 0:
		clear(dst)
	case in.Distribution == normalDistribution:
		random.Normal(dst, sequence, first)
	default:
		random.Uniform(dst, sequence, first)
	}
	kernel.Scale(in.Scale, dst)
	if in.Mean == 0 {
		return
	}
	for i := range dst {
		dst[i] += in.Mean
	}
}
