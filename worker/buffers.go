package worker

import (
	"slices"

	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/transport/shm"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/codec"
)

// allocate builds the replica set, with parameters, gradients and embedding rows in the memory that the client shares with
// local servers. For a user's program, which maps that memory, the input features are placed there too.
//
// A module that runs as another user can only read that memory. Its gradients and features are therefore in a second
// segment, and the worker adds the gradients into the first (W10).
func (t *trainer) allocate(client *paramserver.Client, assigned []uint32) *replicaSet {
	firstShard, lastShard := t.shards(assigned)
	first, _ := t.division.Range(firstShard)
	_, end := t.division.Range(lastShard)
	isIsolated := t.pool != nil && t.pool.config.IsIsolated()
	pushedLengths := t.replicaLengths(assigned)
	if isIsolated {
		pushedLengths = t.totalLengths(assigned)
	}

	// A shardProbe puts any shard into the parameters and the first gradient. Pages take no memory until they are used.
	vectors := client.Vectors(slices.Concat([]int{max(end-first, t.largestShard())}, pushedLengths, t.rowLengths(assigned))...)
	pushed, rows := vectors[1:][:len(pushedLengths)], vectors[1+len(pushedLengths):]
	t.parameters = vectors[0][:end-first]
	raw.Clear(t.parameters) // Shared pages count toward the memory of the first process that touches them.

	buffers := pushed
	var untrusted *shm.Memory
	if isIsolated {
		buffers, untrusted = client.UntrustedVectors(t.replicaLengths(assigned)...)
	}
	buffers[0] = buffers[0][:t.gradientLen(int(assigned[0]))]
	s := newReplicaSet(&t.objective, assigned, buffers[:len(assigned)]...)
	for i, features := range buffers[len(assigned):] {
		s.replicas[i].current.batch.Features = features[:0]
	}
	for _, r := range s.replicas {
		r.memory = client.SharedMemory()
	}
	if isIsolated {
		s.untrusted = untrusted
		for i, total := range pushed {
			s.find(s.cover[i].shard, s.cover[i].Lo).total = total
		}
	}
	s.useRowBuffers(rows)
	return s
}

// replicaLengths returns the capacity of each replica's gradient and then, for a user's program, of its features.
func (t *trainer) replicaLengths(assigned []uint32) []int {
	lengths := []int{t.largestShard()}
	for _, leaf := range assigned[1:] {
		lengths = append(lengths, t.gradientLen(int(leaf)))
	}
	if t.pool != nil {
		for range assigned {
			lengths = append(lengths, t.plan.Batch*t.model.NumFeatures())
		}
	}
	return lengths
}

// totalLengths returns the length of each contribution that servers read in place.
func (t *trainer) totalLengths(assigned []uint32) (lengths []int) {
	if t.codec != codec.None {
		return nil
	}
	for _, node := range t.cover(assigned) {
		first, end := t.division.Range(node.shard)
		lengths = append(lengths, end-first)
	}
	return lengths
}
