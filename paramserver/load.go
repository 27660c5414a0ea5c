package paramserver

import (
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/checkpoint/modelspec"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/training/warmstart"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
)

// stateSource is the source of a lineage's initial state.
type stateSource struct {
	manifest *checkpoint.Manifest // nil for version 0
	start    *warmstart.Start     // nil without a warm start
	// initialize writes the initial values to dst, starting at offset first of the flat vector. dst must be zeroed, and
	// successive calls must request ascending ranges.
	initialize func(dst []float32, first int) error
	stored     *modelspec.Start // the values that initialize reads; nil for a built-in model
}

// load creates this server's partitions from the lineage's checkpoint or from the initial model. All listed copies load
// the same state independently.
func (s *host) load(g *gang) (map[uint32]*partition, error) {
	shards, err := s.loadShards(g)
	if err != nil {
		return nil, err
	}
	partitions := make(map[uint32]*partition)
	for i := range g.Partitions {
		copies, index := &g.Partitions[i], uint32(i)
		switch {
		case slices.Contains(copies.Listed, s.cfg.TaskID):
			partitions[index] = s.newPartition(g, index, shards[i])
		case copies.Joining == s.cfg.TaskID:
			partitions[index] = s.newPartition(g, index, nil)
		}
	}
	s.cfg.Faults.At(fault.PartitionsLoaded, g.GetRestore().GetVersion())
	return partitions, nil
}

// loadShards loads the listed copies on this server, indexed by partition. It reads a checkpoint on all CPUs.
func (s *host) loadShards(g *gang) ([]*shard.Partition, error) {
	from, err := s.stateSourceOf(g)
	if from.stored != nil {
		defer from.stored.Close()
	}
	if err == nil {
		err = s.reserveForState(g, from)
	}
	if err != nil {
		return nil, err
	}
	shards := make([]*shard.Partition, len(g.Partitions))
	group := new(errgroup.Group)
	group.SetLimit(1)
	if from.manifest != nil {
		group.SetLimit(runtime.GOMAXPROCS(0))
	}
	for i := range g.Partitions {
		if slices.Contains(g.Partitions[i].Listed, s.cfg.TaskID) {
			group.Go(func() (err error) {
				shards[i], err = s.loadShard(g, from, uint32(i))
				return err
			})
		}
	}
	if err = group.Wait(); err == nil && from.stored != nil {
		err = from.stored.Verify()
	}
	return shards, err
}

func (s *host) newPartition(g *gang, index uint32, state *shard.Partition) *partition {
	cfg := s.spec.Shard(g.Assignment, int(index))
	p := &partition{index: index, length: cfg.End - cfg.First, format: cfg.Format(), hasTables: len(cfg.Tables) > 0}
	p.core = server.New(server.Config{
		Task: s.cfg.TaskID, Lineage: g.GetLineage(), Shard: cfg, Staleness: s.spec.Staleness, PointEvery: s.spec.PointEvery, Now: time.Now,
		KeepsNorms: s.spec.Config.RecordsEveryStep(), Workers: func() []uint32 { return p.gang.workers() },
	}, state)
	return p
}

func (s *host) stateSourceOf(g *gang) (from stateSource, err error) {
	s.committed.Store(g.GetRestore()) // The committed checkpoint may go backward after a rollback.
	if restore := g.GetRestore(); restore != nil {
		if from.manifest, err = checkpoint.Read(s.ctx, s.cfg.Store, restore.GetManifest()); err != nil {
			return from, fmt.Errorf("restore step %d: %w", restore.GetVersion(), err)
		}
		return from, nil
	}
	if s.spec.Trees != nil {
		return stateSource{initialize: func([]float32, int) error { return nil }}, nil
	}
	if s.warmStart.Exists() {
		from.start, err = s.warmStart.Begin(s.ctx, &s.spec.Config, s.spec.Model)
		return from, warmStartError(err)
	}
	from.initialize = func(dst []float32, first int) error {
		s.spec.Division.Initialize(dst, first, s.spec.Seed)
		return nil
	}
	if s.spec.Config.Model.Program != nil {
		from.stored, err = modelspec.OpenStart(s.ctx, s.cfg.Store, s.spec.Config.Model.Layout)
		if blob.IsLost(err) {
			return from, permanentError{errors.New(err.Error())} // Drop ErrNotFound, which would be reported as checkpoint damage.
		} else if err != nil {
			return from, err
		}
		from.initialize = from.stored.Read
	}
	return from, nil
}

// warmStartError makes an error permanent if the earlier model is unusable.
func warmStartError(err error) error {
	if errors.Is(err, warmstart.ErrIncompatible) || blob.IsLost(err) || errors.Is(err, checkpoint.ErrDamaged) {
		return permanentError{errors.New(err.Error())} // Drop the cause, which would be reported as damage to this job's checkpoint.
	}
	return err
}

// inheritDense returns the dense state with which a partition begins a warm start.
func (s *host) inheritDense(start *warmstart.Start, cfg shard.Config) (shard.State, error) {
	read := func(slot int, dst []float32) error {
		if err := s.spec.Division.Sharded(start.Slots[slot])(dst, cfg.First); err != nil {
			return warmStartError(fmt.Errorf("from: %w", err))
		}
		return nil
	}
	parameters := make([]float32, cfg.End-cfg.First)
	if err := read(0, parameters); err != nil {
		return shard.State{}, err
	}
	state := shard.Initial(cfg, parameters)
	state.Missed = maps.Clone(start.Missed)
	for slot := 1; slot < min(len(start.Slots), len(state.Slots)); slot++ { // One job may have residuals while the other does not.
		if err := read(slot, state.Slots[slot]); err != nil {
			return shard.State{}, err
		}
	}
	return state, nil
}

func (s *host) loadShard(g *gang, from stateSource, index uint32) (*shard.Partition, error) {
	cfg := s.spec.Shard(g.Assignment, int(index))
	first, end := cfg.First, cfg.End
	limit := wire.MaxPayloadBytes
	if len(cfg.Tables) > 0 {
		limit -= maxRowBytes
	}
	if 4*(end-first) > limit {
		return nil, permanentError{
			fmt.Errorf("partition %d would have %d parameters, the limit is %d; increase the 'partitions' setting", index, end-first, limit/4),
		}
	}
	var state shard.State
	var sources []checkpoint.Source
	switch {
	case from.manifest != nil:
		saved, err := s.readPartition(from.manifest, cfg)
		if err != nil {
			return nil, fmt.Errorf("restore partition %d: %w", index, err)
		}
		state = shard.State{
			Version: saved.Version, Records: saved.Records, Loss: saved.Loss, Slots: saved.Slots, Tables: saved.Tables,
			Chain: saved.Chain, Skipped: saved.Skipped, Marks: saved.Marks, Missed: saved.Missed,
		}
		sources = saved.Sources
	case from.start != nil:
		var err error
		if state, err = s.inheritDense(from.start, cfg); err != nil {
			return nil, err
		}
		sources = s.inheritRows(from.start, cfg)
	default:
		parameters := make([]float32, end-first)
		if err := from.initialize(parameters, first); err != nil {
			return nil, err
		}
		state = shard.Initial(cfg, parameters)
	}
	loaded, err := shard.New(cfg, state)
	if err == nil {
		err = restoreRows(loaded, sources)
	}
	if err == nil && from.manifest == nil {
		err = s.pinVectors(loaded, cfg)
	}
	if err != nil {
		return nil, fmt.Errorf("restore: %w", err)
	}
	return loaded, nil
}

// inheritRows returns the sources with which a partition begins a warm start, in the order of shard.State.Tables.
func (s *host) inheritRows(start *warmstart.Start, cfg shard.Config) []checkpoint.Source {
	var rows, waiting []checkpoint.Source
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

// restoreRows streams rows into the tables, so that no table is in memory twice.
func restoreRows(loaded *shard.Partition, sources []checkpoint.Source) error {
	for i, source := range sources {
		if source == nil {
			continue
		}
		for rows, err := range source {
			if err == nil {
				err = loaded.Restore(i, rows)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}
