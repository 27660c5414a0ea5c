package paramserver

import (
	"errors"
	"fmt"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/checkpoint/tablestore"
	modelreader "github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/job/modelspec"
	"github.com/weir-ml/weir/job/warmstart"
	"github.com/weir-ml/weir/paramserver/internal/rowplan"
	"github.com/weir-ml/weir/training/shard"
)

// loadRows fills the tables of a partition, and sets its layouts.
func (s *host) loadRows(g *gang, from stateSource, index uint32, loaded *loadedShard) (err error) {
	cfg := s.spec.Shard(g.Assignment, int(index))
	switch m := from.manifest; {
	case m != nil && len(cfg.Tables) > 0:
		var sources []modelreader.Pieces
		for table := range m.Parts[index].Tables {
			sources = append(sources, modelreader.PiecesOf(s.ctx, s.cfg.Store, m, table, int(index)))
		}
		isOwn := m.Training == g.GetTraining() // A fork shares nothing with its parent.
		err = loaded.restoreRows(sources, func(checkpoint.Chunk) bool { return isOwn })
	case from.start != nil:
		err = s.inheritTables(from.start, cfg, s.tableDir(g.GetTraining()), loaded)
	}
	if err == nil && from.manifest == nil {
		err = s.pinVectors(loaded.Partition, cfg)
	}
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	return nil
}

// restoreRows streams rows into the tables, so that no table is in memory twice. It adds the chunks that mayKeep accepts to the
// layouts.
func (l *loadedShard) restoreRows(sources []modelreader.Pieces, mayKeep func(checkpoint.Chunk) bool) error {
	l.layouts = make([]rowplan.Layout, len(sources))
	var ids []uint32
	for table, source := range sources {
		if source == nil {
			continue
		}
		var lastID uint32
		for piece, err := range source {
			if err == nil {
				err = l.Restore(table, piece.Rows)
			}
			if err != nil {
				return err
			}
			ids = ids[:0]
			for range piece.Keys {
				lastID++
				ids = append(ids, lastID)
			}
			if mayKeep(piece.Chunk) {
				l.layouts[table] = append(l.layouts[table], rowplan.NewStored(piece.Chunk, ids))
			}
		}
	}
	return nil
}

// inheritTables fills the tables of a warm start. The layouts get the chunks that it inherits unchanged, unless they belong to
// another team (TE4).
func (s *host) inheritTables(start *warmstart.Start, cfg shard.Config, dir tablestore.Dir, loaded *loadedShard) error {
	err := loaded.restoreRows(s.inheritRows(start, cfg), func(chunk checkpoint.Chunk) bool {
		return dir != "" && chunk.Dir != "" && tablestore.Dir(chunk.Dir).Team() == dir.Team()
	})
	return warmStartError(start.WithRemedy(err))
}

// shareInherited holds the chunks of the earlier model's manifest that the partitions may keep, or else clears their layouts.
// It does so for all partitions together, so that the number of requests does not grow with them.
func (s *host) shareInherited(manifest string, dir tablestore.Dir, shards []loadedShard) {
	var shared []string
	for _, loaded := range shards {
		for _, layout := range loaded.layouts {
			for _, chunk := range layout.Chunks() {
				shared = append(shared, chunk.Key(""))
			}
		}
	}
	if shared == nil {
		return
	}
	if isShared, err := dir.Share(s.ctx, s.cfg.Store, manifest, shared); !isShared {
		s.cfg.Logger.Warn("cannot share the earlier model's rows; the first checkpoint writes all of them", "err", err)
		for i := range shards {
			shards[i].layouts = nil
		}
	}
}

// inheritRows returns the sources with which a partition begins a warm start, in the order of shard.State.Tables.
func (s *host) inheritRows(start *warmstart.Start, cfg shard.Config) []modelreader.Pieces {
	var rows, waiting []modelreader.Pieces
	for i, table := range cfg.Tables {
		width := table.Dimension + table.Optimizer.Slots()*table.Optimizer.StateOf(table.Dimension)
		rows = append(rows, start.Rows(s.ctx, i, cfg.Partition, cfg.Partitions, width))
		if table.Spec.AdmitAfter > 1 {
			waiting = append(waiting, start.Waiting(s.ctx, i, cfg.Partition, cfg.Partitions))
		}
	}
	return append(rows, waiting...)
}

// pinVectors adds the rows that the embeddings start from to version 0 of a partition.
func (s *host) pinVectors(loaded *shard.Partition, cfg shard.Config) error {
	all, err := modelspec.ReadVectors(s.ctx, s.cfg.Store, s.spec.Config.Model.Program)
	if err != nil {
		return vectorsError(err)
	}
	for _, vectors := range all {
		for rows, err := range vectors.Rows(s.ctx, s.cfg.Store, cfg.Partition, cfg.Partitions) {
			if err == nil {
				err = loaded.Pin(vectors.Files.Index, rows)
			}
			if err != nil {
				return vectorsError(err)
			}
		}
	}
	return nil
}

// vectorsError makes an error permanent if the initial rows are lost or do not fit.
func vectorsError(err error) error {
	err = fmt.Errorf("load the initial embedding rows: %w", err)
	if errors.Is(err, shard.ErrFull) || blob.IsLost(err) || errors.Is(err, checkpoint.ErrDamaged) {
		return permanentError{errors.New(err.Error())} // Drop the cause, which would be reported as damage to a checkpoint.
	}
	return err
}
