package sim

import (
	"encoding/binary"
	"slices"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/training/worker"
)

// keysOf returns the keys in partition p that the training step at version needs.
func (c *client) keysOf(version uint64, p int) (keys []uint64) {
	replicas := c.extraReplicas
	if replicas == nil {
		replicas = worker.Replicas(c.gang, c.id)
	}
	for _, r := range replicas {
		for _, key := range c.reference.at(version).leaves[r].keys {
			if c.model.owner(key) == p {
				keys = append(keys, key)
			}
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// fillRows sets dst to the row gradients for partition p.
func (c *contribution) fillRows(m *model, p int, dst []shard.RowGradients, borrowed bool) {
	if m.keys == nil {
		return
	}
	n := 0
	first := -1
	for i, key := range c.keys {
		if m.owner(key) == p {
			if first < 0 {
				first = i * m.dimension
			}
			n++
		}
	}
	rows := &dst[0]
	rows.Resize(n, m.dimension)
	if borrowed && n > 0 {
		rows.Lend(c.rowValues[first : first+n*m.dimension])
	}
	n = 0
	for i, key := range c.keys {
		if m.owner(key) == p {
			rows.Keys[n] = key
			rows.Counts[n] = c.counts[i]
			copy(rows.Values[n*m.dimension:], c.rowValues[i*m.dimension:(i+1)*m.dimension])
			n++
		}
	}
}

// decodeRowSums decodes the payload of training.FrameRowSums.
func decodeRowSums(m *model, b []byte, dst []shard.RowGradients) {
	n := int(binary.LittleEndian.Uint64(b))
	dst[0].Resize(n, m.dimension)
	b = b[8:]
	b = b[copy(wire.Bytes(dst[0].Keys), b):]
	b = b[copy(wire.Bytes(dst[0].Counts), b):]
	copy(wire.Bytes(dst[0].Values), b)
}
