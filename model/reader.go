package model

import "sort"

// Reader fills dst from offset first of a flat vector. It stands for a vector that may not fit in memory.
type Reader func(dst []float32, first int) error

// ReaderOf returns a Reader for a vector in memory.
func ReaderOf(vector []float32) Reader {
	return func(dst []float32, first int) error {
		copy(dst, vector[first:first+len(dst)])
		return nil
	}
}

// Scan passes the values [first, end) to visit, in consecutive blocks that visit may overwrite.
func (read Reader) Scan(first, end int, visit func(block []float32, first int) error) error {
	buffer := make([]float32, min(end-first, digestBlock))
	for ; first < end; first += len(buffer) {
		block := buffer[:min(len(buffer), end-first)]
		if err := read(block, first); err != nil {
			return err
		}
		if err := visit(block, first); err != nil {
			return err
		}
	}
	return nil
}

// ColumnShards returns the number of shards that divide the columns of a tensor. Nothing else affects the order of the
// sharded vector: a pipeline only cuts the unsharded one.
func (p Parallel) ColumnShards() int {
	if p.Active() && p.Split == SplitLayers {
		return p.Shards
	}
	return 1
}

// keepsOrder reports whether the sharded vector is known to equal the unsharded one.
func (d *Division) keepsOrder() bool { return len(d.shards) == 1 || d.unsharded.isProgram() }

// Sharded turns a Reader of the unsharded vector into one of the sharded vector.
func (d *Division) Sharded(unsharded Reader) Reader {
	if d.keepsOrder() {
		return unsharded
	}
	return func(dst []float32, first int) (err error) {
		d.forEachRun(first, first+len(dst), func(index, whole, n int) {
			if err == nil {
				err = unsharded(dst[index-first:][:n], whole)
			}
		})
		return err
	}
}

// Unsharded is the inverse of Sharded.
func (d *Division) Unsharded(sharded Reader) Reader {
	if d.keepsOrder() {
		return sharded
	}
	return d.unsharded.readRuns(func(dst []float32, tensor, row, column int) (int, error) {
		s := 0
		for column >= d.columns[s][tensor].end {
			s++
		}
		own := d.columns[s][tensor]
		if own.width() < d.unsharded.tensors[tensor].columns() {
			dst = dst[:min(len(dst), own.end-column)]
		}
		start := d.offsets[s] + d.shards[s].tensors[tensor].Offset
		return len(dst), sharded(dst, start+row*own.width()+column-own.first)
	})
}

// readRuns returns a Reader of the model's tensors. readRun gets a range of one tensor, with the position of its first
// value. It must fill a prefix of that range, and return the length of the prefix.
func (m *Model) readRuns(readRun func(dst []float32, tensor, row, column int) (int, error)) Reader {
	return func(dst []float32, first int) error {
		for len(dst) > 0 {
			i := sort.Search(len(m.tensors), func(i int) bool { return m.tensors[i].Offset+m.tensors[i].Size > first })
			t := &m.tensors[i]
			at := first - t.Offset
			n, err := readRun(dst[:min(len(dst), t.Size-at)], i, at/t.columns(), at%t.columns())
			if err != nil {
				return err
			}
			dst, first = dst[n:], first+n
		}
		return nil
	}
}
