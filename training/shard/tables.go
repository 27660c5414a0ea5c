package shard

import (
	"fmt"

	"github.com/weir-ml/weir/model/sparse"
)

// ReadRows writes rows of a table at a published version to dst, Dimension values per key, and caches their locations
// in names. The error is ErrNotYet, ErrGone or ErrDisk.
func (p *Partition) ReadRows(version uint64, table int, names *Names, dst []float32) error {
	p.writeBack()
	switch {
	case version == p.current.Version:
		return p.tables[table].read(dst, names)
	case version > p.current.Version:
		return ErrNotYet
	case p.previous != nil && version == p.previous.Version:
		return p.tables[table].readPrevious(dst, names)
	}
	return ErrGone
}

// Digests returns the digest of every table at the latest version. Its cost is proportional to the number of rows
// changed since the last call.
func (p *Partition) Digests() []sparse.Digest {
	p.writeBack()
	digests := make([]sparse.Digest, len(p.tables))
	for i, table := range p.tables {
		digests[i] = table.currentDigest()
	}
	return digests
}

// TableSizes returns the size of this partition's share of every table.
func (p *Partition) TableSizes() []TableSize {
	p.writeBack()
	sizes := make([]TableSize, len(p.tables))
	for i, table := range p.tables {
		sizes[i] = table.size()
	}
	return sizes
}

// setTables creates the tables and restores their rows.
func (p *Partition) setTables(states []sparse.Rows) error {
	for _, table := range p.cfg.Tables {
		r, err := newRows(table, p.cfg.Partitions, len(p.cfg.Tables))
		if err != nil {
			return fmt.Errorf("partition %d: %w", p.cfg.Partition, err)
		}
		p.tables = append(p.tables, r)
		if table.Spec.AdmitAfter > 1 {
			p.admitting = append(p.admitting, r)
		}
	}
	for _, table := range p.tables {
		table.all = p.tables
	}
	if want := len(p.tables) + len(p.admitting); len(states) != want {
		return fmt.Errorf("partition %d: the restored state has %d embedding tables, but the training settings require %d", p.cfg.Partition, len(states), want)
	}
	for i := range states {
		if err := p.Restore(i, &states[i]); err != nil {
			return err
		}
	}
	return nil
}

// Restore adds saved rows before the first update, for states that are too large to pass to New at once. table is an
// index as in State.Tables. The rows of a table get consecutive IDs from 1.
func (p *Partition) Restore(table int, rows *sparse.Rows) error {
	tables, waiting := p.tables, table >= len(p.tables)
	if waiting {
		tables, table = p.admitting, table-len(p.tables)
	}
	if err := tables[table].restore(rows, waiting); err != nil {
		return fmt.Errorf("partition %d: %w", p.cfg.Partition, err)
	}
	return nil
}

// Pin adds the initial rows of a table, after Restore and before the first update. They have no optimizer state, need no
// admission and never expire (S13). A key that already has a row keeps its values. The error may be ErrFull.
func (p *Partition) Pin(table int, rows *sparse.Rows) error {
	if err := p.tables[table].pin(rows); err != nil {
		return fmt.Errorf("partition %d: %w", p.cfg.Partition, err)
	}
	return nil
}

// Close closes the tables' files. The partition cannot be updated afterward.
func (p *Partition) Close() {
	for _, table := range p.tables {
		if table.records.disk != nil {
			table.records.disk.close()
		}
	}
}

// applyTables applies an update to all tables.
func (p *Partition) applyTables(version, updates uint64, gradients []RowGradients, scale float32) error {
	for i, table := range p.tables {
		if err := table.apply(version, updates, &gradients[i], scale); err != nil {
			return fmt.Errorf("partition %d: %w", p.cfg.Partition, err)
		}
	}
	return nil
}

func (p *Partition) expireRows(version uint64) {
	for _, table := range p.tables {
		table.expire(version)
	}
}

// TableBuffer returns a buffer for row gradients. Pass it back through Add or RecycleTables.
func (p *Partition) TableBuffer() []RowGradients {
	if len(p.tables) == 0 {
		return nil
	}
	if n := len(p.freeTables); n > 0 {
		b := p.freeTables[n-1]
		p.freeTables = p.freeTables[:n-1]
		return b
	}
	return make([]RowGradients, len(p.tables))
}

// RecycleTables returns an unused buffer to the pool.
func (p *Partition) RecycleTables(buffer []RowGradients) {
	for i := range buffer {
		buffer[i].releaseBorrowed()
	}
	if buffer != nil {
		p.freeTables = append(p.freeTables, buffer)
	}
}

// copyBorrowed copies the borrowed memory of a contribution that must outlive the call.
func (p *Partition) copyBorrowed(c *Contribution) {
	if c.Borrowed && c.Release == nil {
		c.Gradient = append(p.Buffer()[:0], c.Gradient...)
		c.Borrowed = false
	}
	for i := range c.Tables {
		c.Tables[i].copyBorrowed()
	}
}

// Drop releases all memory of a contribution.
func (p *Partition) Drop(c *Contribution) {
	if c.isDirect {
		return
	}
	if p.cfg.Reducer != nil {
		p.freeIntegers = append(p.freeIntegers, c.Integers)
	} else if !c.Borrowed {
		p.Recycle(c.Gradient)
	} else if c.Release != nil {
		c.Release()
	}
	p.RecycleTables(c.Tables)
}

func (p *Partition) checkTables(gradients []RowGradients) error {
	if len(gradients) != len(p.tables) {
		return fmt.Errorf("received gradients for %d tables, but the model has %d", len(gradients), len(p.tables))
	}
	for i, table := range p.tables {
		if err := gradients[i].check(table.GradientDimension(), p.cfg.Partition, p.cfg.Partitions); err != nil {
			return fmt.Errorf("table %s: %w", table.Name, err)
		}
	}
	return nil
}

// merge returns the sums of two contributions' row gradients, in a buffer that is recycled when the step ends.
func (p *Partition) merge(left, right []RowGradients) []RowGradients {
	if len(p.tables) == 0 {
		return nil
	}
	sums := p.TableBuffer()
	p.merged = append(p.merged, sums)
	for i, table := range p.tables {
		sums[i].Merge(&left[i], &right[i], table.GradientDimension())
	}
	return sums
}
