package shard

import "fmt"

// Cut is like Range for a model-parallel job: it returns the shard and the range of partition p, such that no partition
// spans two shards. ends has the end of each shard's parameters, and the last is the length of the vector. Each shard
// gets at least one partition, and otherwise a share proportional to its size. partitions must be at least len(ends).
func Cut(ends []int, partitions, p int) (shard, first, end int) {
	total := ends[len(ends)-1]
	numPreceding, start := 0, 0 // partitions and parameters of the preceding shards
	for i, end := range ends {
		next := partitions
		if i < len(ends)-1 {
			due := (partitions*end + total/2) / max(total, 1)
			next = max(numPreceding+1, min(due, partitions-(len(ends)-1-i)))
		}
		if p < next {
			first, last := Range(end-start, next-numPreceding, p-numPreceding)
			return i, start + first, start + last
		}
		numPreceding, start = next, end
	}
	panic(fmt.Sprintf("shard: invalid partition %d of %d", p, partitions))
}
