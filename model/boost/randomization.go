package boost

// randomization makes the choice of splits less greedy. In a small table the best split often wins by chance, and wins
// again in every round; varied trees average that error out, as in Geurts et al. 2006. It fades as the table grows.
type randomization struct {
	thresholds int     // the expected number of thresholds of a number that a leaf tries
	jitter     float64 // the largest share by which the priority of a split is below its gain
}

func newRandomization(rows int) randomization {
	return randomization{thresholds: 16 + rows/1000, jitter: 0.9 * min(1, 10_000/float64(rows))}
}

// discount returns the factor from a gain to a priority, given a random number.
func (r randomization) discount(draw uint64) float64 {
	return 1 - float64(r.jitter*(float64(draw>>40)/(1<<24)))
}

// thin merges random runs of entries in place, which removes the thresholds within them. A merged run takes the bin of
// its last entry.
func (r randomization) thin(entries []entry, random stream) []entry {
	if len(entries) <= max(r.thresholds, 0) {
		return entries
	}
	share, n := uint64(r.thresholds)<<32/uint64(len(entries)), 0
	var run sums
	for i, e := range entries {
		run = run.plus(e.sums)
		if random.picks(i, share) || i == len(entries)-1 {
			entries[n] = entry{run, e.bin}
			n, run = n+1, sums{}
		}
	}
	return entries[:n]
}
