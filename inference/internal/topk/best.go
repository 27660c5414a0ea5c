package topk

import (
	"cmp"
	"slices"
)

// Match is an item and its score.
type Match struct {
	Item  int32 // position among the items
	Score float32
}

// compare orders matches from best to worst. The order is total, so the best k do not depend on the order in which
// items are visited.
func compare(a, b Match) int {
	return cmp.Or(cmp.Compare(b.Score, a.Score), cmp.Compare(a.Item, b.Item))
}

// best keeps the k best matches in a binary heap whose root is the worst of them.
type best struct {
	k    int
	heap []Match
}

// admits reports whether a match with this score would be kept, if its item follows all that were added.
func (b *best) admits(score float32) bool {
	return len(b.heap) < b.k || (b.k > 0 && score > b.heap[0].Score)
}

// add adds a match that admits has accepted.
func (b *best) add(m Match) {
	if len(b.heap) < b.k {
		b.heap = append(b.heap, m)
		for i := len(b.heap) - 1; i > 0 && compare(b.heap[i], b.heap[(i-1)/2]) > 0; i = (i - 1) / 2 {
			b.heap[i], b.heap[(i-1)/2] = b.heap[(i-1)/2], b.heap[i]
		}
		return
	}
	i := 0
	for child := 1; child < b.k; child = 2*i + 1 {
		if child+1 < b.k && compare(b.heap[child+1], b.heap[child]) > 0 {
			child++
		}
		if compare(b.heap[child], m) <= 0 {
			break
		}
		b.heap[i], i = b.heap[child], child
	}
	b.heap[i] = m
}

// merge returns the k best of the matches, in order. It reorders its argument.
func merge(matches []Match, k int) []Match {
	slices.SortFunc(matches, compare)
	return matches[:min(k, len(matches))]
}
