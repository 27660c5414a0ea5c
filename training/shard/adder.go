package shard

import (
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/optim"
)

// Adder sums the gradients of contributions block by block along the fixed tree (C2). The zero value is ready for use.
type Adder struct {
	// Format rounds the operands of every addition (C11).
	Format codec.Format

	contributions []Contribution // not yet added
	offset        int            // offset of the current block
	blocks        [][]float32    // scratch for the sums of subtrees, by depth
}

// Scan is what a push must know about the dense gradient of one partition. An Adder finds it while the values are in the CPU
// cache, which saves the sender and the server a pass over them.
type Scan struct {
	// Fingerprint is the first part of the contribution's digest.
	Fingerprint kernel.Fingerprint
	// IsFinite means that the partition would accept these values. If it is false, Fingerprint is undefined.
	IsFinite bool
}

// SumAndScan sets sum to the total gradient of contributions, which must be in ascending order and cover a subtree. sum
// may be the gradient of the first one. It ends with numAverages running averages.
func (a *Adder) SumAndScan(contributions []Contribution, sum []float32, numAverages int) Scan {
	scan := Scan{IsFinite: true}
	for first := 0; first < len(sum); first += blockValues {
		block := sum[first:min(first+blockValues, len(sum))]
		a.add(contributions, block, first)
		averages := AveragesIn(first, first+len(block), len(sum), numAverages)
		scan.IsFinite = scan.IsFinite && isFinite(squaredNorm(0, block, averages, nil))
		scan.Fingerprint.Add(raw.Words(raw.Bytes(block)))
	}
	return scan
}

// Sum sets gradient to the total gradient of a subtree, and returns a Contribution with the totals of the other fields.
// The contributions must cover the subtree. They may be nested and in any order, and must have no rows. The Scan treats
// running averages as gradients, so it may reject more than the partition does.
func (a *Adder) Sum(node Subtree, contributions []Contribution, gradient []float32) (Contribution, Scan) {
	var parts []Contribution
	sum := totalOf(node, contributions, func(c Contribution) { parts = append(parts, c) })
	sum.Subtree = node
	sum.Gradient = gradient
	return sum, a.SumAndScan(parts, gradient, 0)
}

// totalOf adds up the contributions that cover a subtree, except for their gradients. If visit is not nil, it is called
// for each contribution that is used.
func totalOf(node Subtree, contributions []Contribution, visit func(Contribution)) Contribution {
	return Fold(node, func(s Subtree) (Contribution, bool) {
		i := slices.IndexFunc(contributions, func(c Contribution) bool { return c.Subtree == s })
		if i < 0 {
			return Contribution{}, false
		}
		if visit != nil {
			visit(contributions[i])
		}
		return contributions[i], true
	}, addTotals)
}

// addTotals adds everything but the gradients of two sibling subtrees.
func addTotals(left, right Contribution) Contribution {
	left.Control = optim.Merge(left.Control, right.Control)
	left.Records += right.Records
	left.Loss += right.Loss
	return left
}

// total returns up to blockValues values of the rounded sum over all replicas, valid until the next call.
func (a *Adder) total(contributions []Contribution, first, end int) []float32 {
	sum := a.block(0, end-first)
	a.add(contributions, sum, first)
	a.Format.Round(sum, first)
	return sum
}

// addAll is add for whole gradients.
func (a *Adder) addAll(contributions []Contribution, sum []float32) {
	for first := 0; first < len(sum); first += blockValues {
		a.add(contributions, sum[first:min(first+blockValues, len(sum))], first)
	}
}

// add sets sum to the total of the contributions from offset first. They must be in ascending order and cover a
// subtree. sum may be that block of the first one.
func (a *Adder) add(contributions []Contribution, sum []float32, first int) {
	last := &contributions[len(contributions)-1]
	a.contributions = contributions
	a.offset = first
	if total := a.subtree(Subtree{contributions[0].Lo, last.Hi}, sum, 1); &total[0] != &sum[0] {
		kernel.Copy(sum, total)
	}
}

// subtree returns the total of s. That is sum, unless a single contribution covers s.
func (a *Adder) subtree(s Subtree, sum []float32, depth int) []float32 {
	size := len(sum)
	if a.contributions[0].Subtree == s {
		return a.take(size)
	}
	left, right := s.Split()
	if c := a.contributions; len(c) >= 4 && c[1].Hi == left.Hi && c[3].Hi == right.Hi && !a.Format.Rounds() {
		kernel.AddFour(sum, a.take(size), a.take(size), a.take(size), a.take(size))
		return sum
	}
	leftTotal := a.subtree(left, sum, depth)
	rightTotal := a.subtree(right, a.block(depth, size), depth+1)
	if a.Format.Rounds() {
		copy(sum, leftTotal)
		a.Format.Add(sum, rightTotal, a.offset)
	} else {
		kernel.AddTwo(sum, leftTotal, rightTotal)
	}
	return sum
}

// take consumes the next contribution, and returns its current block.
func (a *Adder) take(size int) []float32 {
	gradient := a.contributions[0].Gradient[a.offset : a.offset+size]
	a.contributions = a.contributions[1:]
	return gradient
}

func (a *Adder) block(depth, size int) []float32 {
	for len(a.blocks) <= depth {
		a.blocks = append(a.blocks, nil)
	}
	a.blocks[depth] = sparse.Resize(a.blocks[depth], size)
	return a.blocks[depth]
}
