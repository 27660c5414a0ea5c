package shard

// alignment is the number of float32 values in a cache line. Partitions that are long enough start at multiples of it,
// so that no cache line or SIMD vector is split between two servers.
const alignment = 16

// Range returns the part [first, end) of the flat vector that belongs to partition p. The parts are contiguous and
// ordered, and their sizes differ by about one cache line at most. Some are empty if there are fewer parameters than
// partitions.
func Range(numParameters, partitions, p int) (first, end int) {
	lines := numParameters / alignment
	if lines < partitions {
		return numParameters * p / partitions, numParameters * (p + 1) / partitions
	}
	first = lines * p / partitions * alignment
	end = lines * (p + 1) / partitions * alignment
	if p == partitions-1 {
		end = numParameters
	}
	return first, end
}

// AveragesIn returns how many of the values [first, end) are running averages, in a vector that ends with numAverages of them.
func AveragesIn(first, end, length, numAverages int) int {
	return max(end-max(first, length-numAverages), 0)
}
