package kernel

// Pairs is a batch of records for a factorization machine. Each row of Table has a weight and then Factors values. Each
// record has the same number of Indices of such rows, and Factors values in Sums.
type Pairs struct {
	Table, Sums []float32
	Indices     []uint32
	Factors     int
}

// check panics unless p describes the given number of records, and returns the number of indices that each has.
func (p Pairs) check(records int) (categories int) {
	categories = len(p.Indices) / max(records, 1)
	checkLengths("Pairs", len(p.Indices), records*categories)
	checkLengths("Pairs", len(p.Sums), records*p.Factors)
	checkIndexed(Rows{p.Table, 1 + p.Factors}, p.Indices, 1+p.Factors)
	return categories
}

func (p Pairs) row(table []float32, index uint32) []float32 {
	return table[int(index)*(1+p.Factors):][:1+p.Factors]
}

// AddTo adds the weights and the products of the factors of each record to its logit, and sets Sums to Σ v.
//
//	Σ w + Σ_{i<j} v_i·v_j = Σ w + (|Σ v|² - Σ |v|²)/2      (Rendle 2010, Lemma 3.1)
func (p Pairs) AddTo(logits []float32) {
	categories := p.check(len(logits))
	if len(logits) > 0 {
		addPairs(p, logits, categories)
	}
}

// AddGradient is the backward pass of [Pairs.AddTo]. It adds to grad, which has the layout of Table, in record order.
func (p Pairs) AddGradient(grad, delta []float32) {
	checkLengths("AddGradient", len(grad), len(p.Table))
	categories := p.check(len(delta))
	if len(delta) > 0 {
		addPairGradient(p, grad, delta, categories)
	}
}

func addPairsPortable(p Pairs, logits []float32, categories int) {
	clear(p.Sums)
	for r, weights := range logits {
		sum, squares := p.Sums[r*p.Factors:][:p.Factors], float32(0)
		for _, index := range p.Indices[r*categories:][:categories] {
			row := p.row(p.Table, index)
			weights += row[0]
			squares += dot(row[1:], row[1:])
			add(sum, row[1:])
		}
		logits[r] = weights + float32((dot(sum, sum)-squares)/2)
	}
}

func addPairGradientPortable(p Pairs, grad, delta []float32, categories int) {
	for r, g := range delta {
		sum := p.Sums[r*p.Factors:][:p.Factors]
		for _, index := range p.Indices[r*categories:][:categories] {
			row := p.row(grad, index)
			row[0] += g
			axpy(g, sum, row[1:])
			axpy(-g, p.row(p.Table, index)[1:], row[1:])
		}
	}
}
