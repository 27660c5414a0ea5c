package sim

import (
	"slices"

	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
)

// part is one partition's share of a stored checkpoint.
type part struct {
	state shard.State
	rows  []sparse.Rows
}

// checkpoint is a committed checkpoint.
type checkpoint struct {
	version uint64
	parts   map[int]*part
}

// writeCheckpoint stores a frozen version piece by piece while training continues.
func (s *simServer) writeCheckpoint(p int, f *server.Frozen) {
	if f == nil {
		return
	}
	written := &part{state: f.State}
	written.state.Marks = slices.Clone(f.State.Marks)
	slots, lineage := f.Slots(), s.gang.GetLineage()
	size := s.partitions[p].State().Len()
	slot, table, from := 0, 0, 0
	var next func()
	next = func() {
		if s.partitions[p] == nil || s.partitions[p].Frozen() != f {
			return // The snapshot was released.
		}
		switch {
		case slot < slots:
			values := make([]float32, size)
			if !f.Read(values, slot, 0) {
				return
			}
			written.state.Slots = append(written.state.Slots, values)
			slot++
		case table < f.NumTables():
			var rows sparse.Rows
			after, err := f.Rows(&rows, table, from, 1<<20)
			if err != nil {
				return
			}
			written.rows = append(written.rows, sparse.Rows{
				Width: rows.Width, Keys: slices.Clone(rows.Keys), Counts: slices.Clone(rows.Counts),
				Used: slices.Clone(rows.Used), Values: slices.Clone(rows.Values),
			})
			from = after
			if from == 0 {
				table++
			}
		default:
			f.Thaw()
			s.written[copyKey{"", p, lineage}] = max(s.written[copyKey{"", p, lineage}], f.Version)
			s.reach(partWritten, s.process)
			s.do(func() { s.control.deliver(func() { s.control.partDone(lineage, f.Version, p, written) }) })
			return
		}
		s.doAfter(s.delay(), next)
	}
	s.doAfter(s.writeTime(), next)
}

// partDone handles the report of a written part, and commits the checkpoint after the last one.
func (c *control) partDone(lineage uint32, version uint64, p int, written *part) {
	if lineage != c.lineage || version <= c.committed {
		return
	}
	c.checkPart(version, p, written)
	key := [2]uint64{uint64(lineage), version}
	if c.parts[key] == nil {
		c.parts[key] = make(map[int]*part)
	}
	c.parts[key][p] = written
	if len(c.parts[key]) < c.model.partitions {
		return
	}
	// The check excludes async jobs. In those jobs replica 0, which requests the checkpoints, may finish before the other
	// replicas start.
	intervals := uint64(3 + c.injected)
	if c.directSteps > 0 { // These take no round trip, so more of them pass during a write.
		intervals++
	}
	if gap := version - c.committed; gap > c.checkpointEvery*intervals && c.model.staleness < c.steps {
		c.violate("there was no checkpoint for %d versions before %d, with %d faults", gap, version, c.injected)
	}
	c.saved[version] = &checkpoint{version: version, parts: c.parts[key]}
	if !c.commit(version) {
		return
	}
	c.committed = version
	for _, p := range c.tasks {
		p.doAfter(c.delay(), func() {
			if w := c.workers[p.id]; w != nil {
				w.committed = max(w.committed, version)
				w.reportYielded()
			}
			srv := c.servers[p.id]
			if srv == nil {
				return
			}
			for _, part := range srv.partitions {
				if part != nil && srv.gang.GetLineage() == lineage {
					part.Committed(version)
				}
			}
		})
	}
}

// restore loads the partitions that are listed on this server, from the lineage's checkpoint or the initial model.
func (s *simServer) restore(g *training.Gang) map[int]*shard.Partition {
	restored := make(map[int]*shard.Partition)
	for p := range g.Partitions {
		if !slices.Contains(g.Partitions[p].Listed, s.id) {
			continue
		}
		cfg := s.config(p).Shard
		state := shard.Initial(cfg, slices.Clone(s.model.initial[cfg.First:cfg.End]))
		var rows []sparse.Rows
		if version := g.GetRestore().GetVersion(); version > 0 {
			saved := s.control.saved[version].parts[p]
			state = saved.state
			state.Slots = nil
			rows = saved.rows
			for _, slot := range saved.state.Slots {
				state.Slots = append(state.Slots, slices.Clone(slot))
			}
			state.Tables = append(make([]sparse.Rows, len(cfg.Tables)), saved.state.Tables...)
			state.Marks = slices.Clone(state.Marks)
		}
		partition, err := shard.New(cfg, state)
		for i := range rows {
			if err == nil {
				err = partition.Restore(0, &rows[i])
			}
		}
		if err != nil {
			s.violate("%s cannot restore partition %d: %v", s.id, p, err)
			return restored
		}
		restored[p] = partition
	}
	return restored
}
