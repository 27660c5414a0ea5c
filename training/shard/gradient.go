package shard

import (
	"errors"
	"fmt"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model/sparse"
)

// Names holds the keys that a request reads from a table, and caches where the partition found their rows. A later push
// for the same rows then needs neither the keys nor another lookup; see [RowGradients.Take].
type Names struct {
	// Keys are distinct and ascending. Use Reset to replace them.
	Keys []uint64
	// OnlyStored makes a key without a row read as zeros, as in an exported model, instead of as its initial values.
	OnlyStored bool
	ids        []rowID // one per key after a read; 0 if the row did not exist
}

// Reset replaces the keys and invalidates the cached locations, reusing their memory.
func (n *Names) Reset(keys []uint64) {
	n.Keys = keys
	n.ids = n.ids[:0]
}

// RowGradients holds a contribution's sparse gradient for one table. It omits rows that no record references.
type RowGradients struct {
	// Keys are distinct and ascending.
	Keys []uint64
	// Counts has the number of references to each key, and its owner; see sparse.StepCount.
	Counts []uint32
	// Values has one gradient for each key; see Table.GradientDimension.
	Values []float32

	ids        []rowID   // cached row IDs, if known; 0 if the row may have to be created
	sides      []side    // source of each row after a merge
	ownBuffer  []float32 // own buffer, set aside while Values is borrowed
	borrowed   bool
	isResident bool // It is the result of SumResident, and has only Values.
}

// Lend sets Values to memory that the caller owns; see Contribution.Borrowed.
func (g *RowGradients) Lend(values []float32) {
	g.ownBuffer = g.Values
	g.Values = values
	g.borrowed = true
}

// copyBorrowed replaces borrowed values with a private copy.
func (g *RowGradients) copyBorrowed() {
	if g.borrowed {
		g.ownBuffer = append(g.ownBuffer[:0], g.Values...)
		g.releaseBorrowed()
	}
}

// releaseBorrowed drops the reference to borrowed values.
func (g *RowGradients) releaseBorrowed() {
	if g.borrowed {
		g.Values = g.ownBuffer
		g.ownBuffer = nil
		g.borrowed = false
	}
}

// Resize sets the number of rows without initializing them. It allocates only to grow the capacity.
func (g *RowGradients) Resize(rows, dimension int) {
	g.Keys = sparse.Resize(g.Keys, rows)
	g.Counts = sparse.Resize(g.Counts, rows)
	g.Values = sparse.Resize(g.Values, rows*dimension)
	g.ids = g.ids[:0]
}

// Take sizes g for the rows in n and copies their keys and cached locations. The caller fills in Counts and Values. If
// n has not been read, the rows are looked up by key.
func (g *RowGradients) Take(n *Names, dimension int) {
	g.Resize(len(n.Keys), dimension)
	copy(g.Keys, n.Keys)
	g.ids = append(g.ids, n.ids...)
}

// side records which of two contributions contain a row.
type side uint8

const (
	inLeft side = 1 + iota
	inRight
	inBoth
)

// Merge sets g to left + right. A row that only one of them has is copied, because adding 0 would turn -0 into +0 (S2).
// g must not share memory with either.
func (g *RowGradients) Merge(left, right *RowGradients, dimension int) {
	g.Resize(len(left.Keys)+len(right.Keys), dimension)
	g.mergeKeys(left, right)
	g.Values = g.Values[:len(g.Keys)*dimension]
	if dimension == 1 {
		g.addValues(left.Values, right.Values)
	} else if dimension > 1 {
		g.addRows(left.Values, right.Values, dimension)
	}
}

// mergeKeys merges the sorted keys of two contributions. The loop is branchless, because the side of the next key is
// unpredictable and a branch misprediction costs more than a short row.
func (g *RowGradients) mergeKeys(left, right *RowGradients) {
	g.sides = sparse.Resize(g.sides, len(g.Keys))
	known := len(left.ids) == len(left.Keys) && len(right.ids) == len(right.Keys)
	if known {
		g.ids = sparse.Resize(g.ids, len(g.Keys))
	}
	i, j, n := 0, 0, 0
	for i < len(left.Keys) && j < len(right.Keys) {
		a, b := left.Keys[i], right.Keys[j]
		takeLeft, takeRight := uint32(0), uint32(0)
		if a <= b {
			takeLeft = 1
		}
		if b <= a {
			takeRight = 1
		}
		g.Keys[n] = min(a, b)
		g.Counts[n] = sparse.AddStepCounts(left.Counts[i]&-takeLeft, right.Counts[j]&-takeRight)
		g.sides[n] = side(takeLeft + 2*takeRight)
		if known {
			g.ids[n] = left.ids[i]&-rowID(takeLeft) | right.ids[j]&-rowID(takeRight)
		}
		i, j, n = i+int(takeLeft), j+int(takeRight), n+1
	}
	n += g.copyRest(n, left, i, inLeft)
	n += g.copyRest(n, right, j, inRight)
	g.Keys = g.Keys[:n]
	g.Counts = g.Counts[:n]
	g.sides = g.sides[:n]
	if known {
		g.ids = g.ids[:n]
	}
}

// copyRest copies source.Keys[from:] to g.Keys[to:], and returns the number of keys copied.
func (g *RowGradients) copyRest(to int, source *RowGradients, from int, s side) int {
	if len(g.ids) > 0 {
		copy(g.ids[to:], source.ids[from:])
	}
	copy(g.Counts[to:], source.Counts[from:])
	n := copy(g.Keys[to:], source.Keys[from:])
	for i := range n {
		g.sides[to+i] = s
	}
	return n
}

// addValues adds rows of dimension 1, also without branches.
func (g *RowGradients) addValues(left, right []float32) {
	i, j, n := 0, 0, 0
	for i < len(left) && j < len(right) {
		l, r, s := left[i], right[j], g.sides[n]
		g.Values[n] = [...]float32{inLeft: l, inRight: r, inBoth: l + r}[s&inBoth]
		i, j, n = i+int(s&inLeft), j+int(s>>1), n+1
	}
	n += copy(g.Values[n:], left[i:])
	copy(g.Values[n:], right[j:])
}

func (g *RowGradients) addRows(left, right []float32, dimension int) {
	for n, s := range g.sides {
		sum := g.Values[n*dimension : (n+1)*dimension]
		if s == inRight {
			copy(sum, right)
			right = right[dimension:]
			continue
		}
		copy(sum, left)
		left = left[dimension:]
		if s == inBoth {
			kernel.Add(sum, right[:dimension])
			right = right[dimension:]
		}
	}
}

// check validates the gradients for a table in partition p.
func (g *RowGradients) check(dimension, p, partitions int) error {
	n := len(g.Keys)
	if len(g.Counts) != n || len(g.Values) != n*dimension {
		return fmt.Errorf("inconsistent sparse gradient: %d keys, %d counts and %d values of dimension %d", n, len(g.Counts), len(g.Values), dimension)
	}
	if n == 0 {
		return nil
	}
	for i, key := range g.Keys[1:] {
		if key <= g.Keys[i] {
			return errors.New("invalid sparse gradient: the keys are not ascending")
		}
	}
	for _, key := range []uint64{g.Keys[0], g.Keys[n-1]} {
		if owner := sparse.Partition(key, partitions); owner != p {
			return fmt.Errorf("key %016x belongs to partition %d, not to partition %d", key, owner, p)
		}
	}
	return nil
}
