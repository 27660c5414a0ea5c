package shard

import (
	"fmt"
	"math"

	"github.com/weir-ml/weir/internal/kernel"
)

// Guard configures gradient clipping and the handling of non-finite gradients. Both depend on the global norm, so no
// partition updates its parameters before that is known (P4). The zero value needs no global norm: each partition
// checks its part of every contribution, and fails the job if it is not finite.
type Guard struct {
	// ClipNorm is the maximum Euclidean norm of the mean gradient; a larger gradient is scaled down to it. 0 means no
	// limit.
	ClipNorm float64
	// SkipNonFinite skips a training step whose gradient or loss is not finite, instead of failing the job.
	SkipNonFinite bool
	// Next is nil unless the job is a fork. In a fork, Next applies to the versions after Until.
	Next  *Guard
	Until uint64
}

// At returns the settings for the update that produces a version.
func (g Guard) At(version uint64) Guard {
	for g.Next != nil && version > g.Until {
		g = *g.Next
	}
	return Guard{ClipNorm: g.ClipNorm, SkipNonFinite: g.SkipNonFinite}
}

// Active reports whether some updates need the norm of the gradient over all partitions.
func (g Guard) Active() bool {
	return g.ClipNorm > 0 || g.SkipNonFinite || (g.Next != nil && g.Next.Active())
}

// normBlock is the number of squares that are summed in float32. Changing it changes the results.
const normBlock = 4096

// SquaredNorm returns the rounded term that NormTerm would have returned for the latest update, provided that the
// update had Measure set and was finite.
func (p *Partition) SquaredNorm() float64 { return p.squaredNorm }

// finite reports whether a contribution's gradient and loss are finite.
func (p *Partition) finite(c *Contribution) bool {
	if c.IsChecked {
		return isFinite(squaredNorm(c.Loss, nil, 0, c.Tables))
	}
	return isFinite(squaredNorm(c.Loss, c.Gradient, p.cfg.Averages, c.Tables))
}

// squaredNorm sums the squares of a gradient in fixed blocks: dense values first, then each table's rows in key order.
// The result is not finite if the gradient or the loss is not, or if a block's sum overflows float32. Such a gradient
// is just as harmful: adagrad and adam would store an infinite square and never move the parameter again.
func squaredNorm(loss float64, gradient []float32, numAverages int, tables []RowGradients) float64 {
	sum := loss * 0 // 0, or NaN if the loss is not finite
	numTrainable := len(gradient) - numAverages
	for first := 0; first < numTrainable; first += normBlock {
		sum += sumSquares(gradient[first:min(first+normBlock, numTrainable)])
	}
	if !kernel.Finite(gradient[numTrainable:]) {
		sum = math.NaN()
	}
	return addRowSquares(sum, tables)
}

func addRowSquares(sum float64, tables []RowGradients) float64 {
	for i := range tables {
		values := tables[i].Values
		for first := 0; first < len(values); first += normBlock {
			sum += sumSquares(values[first:min(first+normBlock, len(values))])
		}
	}
	return sum
}

func sumSquares(block []float32) float64 { return float64(kernel.Dot(block, block)) }

// TotalNorm adds the squared norms of all partitions along the same tree as the gradients of replicas.
func TotalNorm(parts []float64) float64 {
	return Fold(Subtree{0, len(parts)}, func(s Subtree) (float64, bool) {
		return parts[s.Lo], s.numLeaves() == 1
	}, func(left, right float64) float64 { return left + right })
}

// check returns ErrNotFinite if this squared norm must fail the job.
func (g Guard) check(step uint64, norm float64) error {
	if g.SkipNonFinite || !g.Active() || isFinite(norm) {
		return nil
	}
	return fmt.Errorf("all replicas, training step %d: norm of the summed gradient: %w; "+
		"the learning rate may be too high, or the data may contain extreme values",
		step, ErrNotFinite)
}

// scale returns the factor for an update's summed gradient, or reports that the update must be skipped.
func (g Guard) scale(u *Update) (scale float32, skip bool) {
	if u.Records == 0 {
		return 0, false
	}
	if !g.Active() {
		return 1 / float32(u.Records), false
	}
	length := math.Sqrt(u.Norm)
	switch {
	case !isFinite(length):
		return 0, true
	case g.ClipNorm > 0 && length > g.ClipNorm*float64(u.Records):
		return float32(g.ClipNorm / length), false
	}
	return 1 / float32(u.Records), false
}

func isFinite(x float64) bool { return !math.IsNaN(x) && !math.IsInf(x, 0) }
