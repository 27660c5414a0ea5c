package shard

import "fmt"

// Reducer replaces the mean gradient and the optimizer of the dense values (GB2). Contributions then carry integers
// instead of a gradient, and the reducer sets dst, the partition's next values, from the integers of a complete step.
// The result must not depend on how the replicas are grouped into contributions. It may modify the integers.
type Reducer func(dst []float32, integers [][]int64) error

// Merger merges the integers of several contributions into the integers of one equivalent contribution, and appends them
// to dst.
type Merger func(dst []int64, integers [][]int64) ([]int64, error)

// Combine computes u.Gradient with the Reducer, for the update that Reduce has just returned. An error wraps
// ErrMismatch, because the workers disagree about what the step computes.
func (p *Partition) Combine(u *Update) error {
	u.Gradient = p.Buffer()
	p.sum = u.Gradient
	return p.asMismatch(p.cfg.Reducer(u.Gradient, p.integersOf(p.contributions)))
}

// mergeIntegers returns the integers of a single contribution that is equivalent to parts.
func (p *Partition) mergeIntegers(parts []Contribution) ([]int64, error) {
	sum, err := p.cfg.Merger(p.IntegerBuffer()[:0], p.integersOf(parts))
	return sum, p.asMismatch(err)
}

func (p *Partition) integersOf(contributions []Contribution) [][]int64 {
	p.integers = p.integers[:0]
	for i := range contributions {
		p.integers = append(p.integers, contributions[i].Integers)
	}
	return p.integers
}

func (p *Partition) asMismatch(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("training step %d, partition %d: %w: %w", p.current.Version+1, p.cfg.Partition, ErrMismatch, err)
}

// assign sets next to the result of the Reducer.
func (u *Update) assign(next []float32) {
	copy(next, u.Gradient)
	if u.OnBlock != nil {
		u.OnBlock(0, u.Gradient)
	}
}

// IntegerBuffer returns a buffer for Contribution.Integers, of any length. Pass it back through Add or Drop.
func (p *Partition) IntegerBuffer() (b []int64) {
	if n := len(p.freeIntegers); n > 0 {
		b = p.freeIntegers[n-1]
		p.freeIntegers = p.freeIntegers[:n-1]
	}
	return b
}
