package warmstart

import (
	"context"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/job/embedtable"
	"github.com/weir-ml/weir/model/sparse"
)

// Rows streams the rows that a partition of a table inherits. width is the dimension of a row plus its optimizer state,
// which is zero unless inherited. The result is nil if the table inherits nothing.
func (s *Start) Rows(ctx context.Context, table, partition, partitions, width int) reader.Pieces {
	in, exists := embedtable.Inherit(s.target, table, s.model, s.edition)
	if !exists {
		return nil
	}
	dimension, oldDimension := s.target.Tables()[table].Dimension, s.model.Tables()[in.Source].Dimension
	convert := func(values, old []float32) {
		s.mapping.Row(values[:dimension], old[:oldDimension])
		if s.keepsState && in.KeepsState {
			s.copyRowState(values[dimension:], old[oldDimension:], dimension, oldDimension)
		}
	}
	return s.inherit(s.baseRows(ctx, in.Source, partition, partitions), in, partition, partitions, width, convert)
}

// Waiting is like Rows for the keys that the base model counted but had not yet admitted to the table.
func (s *Start) Waiting(ctx context.Context, table, partition, partitions int) reader.Pieces {
	in, exists := embedtable.Inherit(s.target, table, s.model, s.edition)
	index := len(s.model.Tables()) + in.Source // See shard.State.Tables.
	if !exists || !s.chained || s.manifest == nil || len(s.manifest.Parts[0].Tables) <= index {
		return nil
	}
	return s.inherit(s.baseRows(ctx, index, partition, partitions), in, partition, partitions, 0, func(_, _ []float32) {})
}

// Checkpoint returns the key of the manifest that the rows come from, or "".
func (s *Start) Checkpoint() string {
	if s.manifest == nil {
		return ""
	}
	return s.manifest.Key()
}

// NumRows returns the most rows, and keys awaiting admission, that a table inherits in all partitions. isExact is false if
// the table drops the keys of some categories.
func (s *Start) NumRows(table int) (rows, waiting uint64, isExact bool) {
	in, exists := embedtable.Inherit(s.target, table, s.model, s.edition)
	switch {
	case !exists:
		return 0, 0, true
	case s.manifest != nil:
		rows = s.manifest.NumRows(in.Source)
		if s.chained {
			waiting = s.manifest.NumRows(len(s.model.Tables()) + in.Source)
		}
	case s.rowFiles != nil:
		rows = uint64(s.rowFiles[in.Source].Rows())
	default:
		keys, _ := s.rows[in.Source].All()
		rows = uint64(len(keys))
	}
	return rows, waiting, in.KeepsAll()
}

// inherit returns those rows of source that belong to the partition and that the table keeps. convert fills a row of the
// given width from an old one. A piece keeps its chunk only if it is inherited unchanged.
func (s *Start) inherit(
	source reader.Pieces, in embedtable.Inheritance, partition, partitions, width int, convert func(values, old []float32),
) reader.Pieces {
	return func(yield func(reader.Piece, error) bool) {
		next := sparse.Rows{Width: width}
		for old, err := range source {
			if err != nil {
				yield(reader.Piece{}, fmt.Errorf("from: %w", err))
				return
			}
			next.Keys, next.Counts, next.Used = next.Keys[:0], next.Counts[:0], next.Used[:0]
			next.Values = sparse.Resize(next.Values, len(old.Keys)*width)
			clear(next.Values) // Optimizer state that is not inherited is zero.
			next.Values = next.Values[:0]
			for i, key := range old.Keys {
				count, keeps := in.Row(old.Counts[i])
				if !keeps || sparse.Partition(key, partitions) != partition {
					continue
				}
				lastUsed := uint64(0)
				if s.chained {
					lastUsed = old.Used[i]
				}
				next.Keys = append(next.Keys, key)
				next.Counts = append(next.Counts, count)
				next.Used = append(next.Used, lastUsed)
				next.Values = next.Values[:len(next.Keys)*width]
				convert(next.Row(len(next.Keys)-1), old.Row(i))
			}
			piece := reader.Piece{Rows: &next}
			if next.Equal(old.Rows) {
				piece.Chunk = old.Chunk
			}
			if !yield(piece, nil) {
				return
			}
		}
	}
}

// copyRowState copies a row's optimizer state, which has either one value per element and slot, or values shared by the
// whole row.
func (s *Start) copyRowState(dst, src []float32, dimension, oldDimension int) {
	if len(src)%oldDimension != 0 || len(dst)%dimension != 0 {
		copy(dst, src)
		return
	}
	for slot := range min(len(src)/oldDimension, len(dst)/dimension) {
		s.mapping.Row(dst[slot*dimension:(slot+1)*dimension], src[slot*oldDimension:(slot+1)*oldDimension])
	}
}

// baseRows streams the rows of those base model partitions whose key ranges overlap the given new partition.
func (s *Start) baseRows(ctx context.Context, table, partition, partitions int) reader.Pieces {
	return func(yield func(reader.Piece, error) bool) {
		if s.manifest == nil {
			s.exportedRows(ctx, table, partition, partitions)(yield)
			return
		}
		parts := len(s.manifest.Parts)
		for i := partition * parts / partitions; i < parts && i*partitions < (partition+1)*parts; i++ {
			for piece, err := range reader.PiecesOf(ctx, s.store, s.manifest, table, i) {
				if !yield(piece, err) {
					return
				}
			}
		}
	}
}

// exportedRows is like baseRows for exported files. The files have no counts, owners or ages, so each row is treated as
// having been seen once, just now.
func (s *Start) exportedRows(ctx context.Context, table, partition, partitions int) reader.Pieces {
	return func(yield func(reader.Piece, error) bool) {
		emit := func(keys []uint64, values []float32) bool {
			counts := slices.Repeat([]uint64{1}, len(keys))
			used := slices.Repeat([]uint64{s.History.Steps}, len(keys))
			rows := &sparse.Rows{Keys: keys, Counts: counts, Used: used, Width: s.model.Tables()[table].Dimension, Values: values}
			return yield(reader.Piece{Rows: rows}, nil)
		}
		if s.rowFiles == nil {
			emit(s.rows[table].All())
			return
		}
		for rows, err := range reader.StreamRowFiles(ctx, s.store, s.exportDir, s.rowFiles[table], partition, partitions) {
			if err != nil {
				yield(reader.Piece{}, err)
				return
			}
			if !emit(rows.Keys, rows.Values) {
				return
			}
		}
	}
}
