package boost

// RecordWidth is the number of float32 values in a record. All are finite.
//
//	index  split                                    leaf value    losses
//	0      1                                        2             3
//	1      priority; 0 if it cannot be split
//	2      feature
//	3, 4   value of the left and right child        value         training and validation loss, or -1
//	5, 6   Hessian of the left and right child
//	7-22   the bins that go left, 16 bits in each
//	23     gain
//
// The first value is never 0, which distinguishes a record from a row that was not written.
const RecordWidth = 24

const (
	splitRecord = iota + 1
	valueRecord
	lossRecord
)

const (
	// splitsPerStep is the maximum number of leaves of a tree that one step splits.
	splitsPerStep = 4
	// minPriorityShare defers a split that is far worse than the best split of its step, because the children of the best
	// split may offer better ones.
	minPriorityShare = 0.3
	// slotsPerTree is the number of leaves of a tree whose histograms one step sends.
	slotsPerTree = 2 * splitsPerStep
)

// CandidatesLen returns the length of one partition's result of Search. classes is 0 for a numeric label.
func CandidatesLen(classes int) int { return (1 + slotsPerTree*outputs(classes)) * RecordWidth }

// binSet is a set of bins.
type binSet [4]uint64

func (s *binSet) add(bin uint8)      { s[bin>>6] |= 1 << (bin & 63) }
func (s *binSet) has(bin uint8) bool { return s[bin>>6]>>(bin&63)&1 != 0 }

// split is the best way to split a leaf.
type split struct {
	priority, gain float32 // The priority is the gain after randomization.
	feature        int
	values, covers [2]float32
	left           binSet
}

func (s *split) encode(record []float32) {
	record[0], record[1], record[2] = splitRecord, s.priority, float32(s.feature)
	record[23] = s.gain
	copy(record[3:], s.values[:])
	copy(record[5:], s.covers[:])
	for i := range 16 {
		record[7+i] = float32(uint16(s.left[i/4] >> (i % 4 * 16)))
	}
}

func decodeSplit(record []float32) split {
	s := split{priority: record[1], gain: record[23], feature: int(record[2]), values: [2]float32(record[3:]), covers: [2]float32(record[5:])}
	for i := range 16 {
		s.left[i/4] |= uint64(uint16(record[7+i])) << (i % 4 * 16)
	}
	return s
}
