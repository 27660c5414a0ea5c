package paramserver

import (
	"fmt"

	"github.com/weir-ml/weir/checkpoint"
	modelreader "github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/training/shard"
)

// readPartition returns the state of a partition in a checkpoint. If a fork or a retry has changed the number of shards,
// it collects the partition's values from the parts that hold them (G17).
func (s *host) readPartition(m *checkpoint.Manifest, cfg shard.Config) (checkpoint.State, error) {
	if !s.isResharded(m, cfg) {
		return m.ReadDense(s.ctx, s.cfg.Store, uint32(cfg.Partition))
	}
	if got, want := m.NumParameters(), s.spec.Model.NumParameters(); got != want {
		return checkpoint.State{}, fmt.Errorf("checkpoint %s has %d parameters, but the model has %d", m.Key(), got, want)
	}
	order, err := modelreader.OrderOf(m, s.spec.Model, s.spec.Config.Model, s.spec.Config.ModelParallel)
	if err != nil {
		return checkpoint.State{}, err
	}
	// All partitions have the same counters. The hash chain of verify_versions covers other values, so it starts again.
	part := &m.Parts[0]
	state := checkpoint.State{Version: m.Version, Records: part.Records, Loss: part.Loss, Skipped: part.Skipped, Missed: m.Missed()}
	for slot := range m.NumSlots() {
		read := s.spec.Division.Sharded(order.Unsharded(m.SlotReader(s.ctx, s.cfg.Store, slot)))
		values := make([]float32, cfg.End-cfg.First)
		if err := read(values, cfg.First); err != nil {
			return checkpoint.State{}, err
		}
		state.Slots = append(state.Slots, values)
	}
	return state, nil
}

// isResharded reports whether a partition had other parameters when a checkpoint was written.
func (s *host) isResharded(m *checkpoint.Manifest, cfg shard.Config) bool {
	if len(m.Parts) != cfg.Partitions || m.Parts[0].ColumnShards == 0 { // Without that field, the order of the values is unknown.
		return false
	}
	part := &m.Parts[cfg.Partition]
	hasMoved := part.First != cfg.First || part.Values != cfg.End-cfg.First
	return hasMoved || m.Parts[0].ColumnShards != s.spec.Config.ModelParallel.ColumnShards()
}
