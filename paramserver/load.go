package paramserver

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/job/modelspec"
	"github.com/weir-ml/weir/job/warmstart"
	"github.com/weir-ml/weir/paramserver/internal/rowplan"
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
	loaded, err := s.loadShards(g)
	if err != nil {
		return nil, err
	}
	partitions := make(map[uint32]*partition)
	for i := range g.Partitions {
		copies, index := &g.Partitions[i], uint32(i)
		switch {
		case slices.Contains(copies.Listed, s.cfg.TaskID):
			partitions[index] = s.newPartition(g, index, loaded[i].Partition)
			partitions[index].layouts = loaded[i].layouts
		case copies.Joining == s.cfg.TaskID:
			partitions[index] = s.newPartition(g, index, nil)
		}
	}
	s.cfg.Faults.At(fault.PartitionsLoaded, g.GetRestore().GetVersion())
	return partitions, nil
}

// loadedShard is the state of a partition, and the stored chunks that its next checkpoint may keep.
type loadedShard struct {
	*shard.Partition
	layouts []rowplan.Layout // by table
}

// loadShards loads the listed copies on this server, indexed by partition. It reads a checkpoint on all CPUs.
func (s *host) loadShards(g *gang) ([]loadedShard, error) {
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
	shards := make([]loadedShard, len(g.Partitions))
	group := new(errgroup.Group)
	group.SetLimit(1)
	if from.manifest != nil {
		group.SetLimit(runtime.GOMAXPROCS(0))
	}
	tables := new(errgroup.Group)
	tables.SetLimit(1) // An exported row file takes more memory than a chunk.
	if from.manifest != nil || (from.start != nil && from.start.Checkpoint() != "") {
		tables.SetLimit(runtime.GOMAXPROCS(0))
	}
	for i := range g.Partitions {
		if slices.Contains(g.Partitions[i].Listed, s.cfg.TaskID) {
			group.Go(func() (err error) {
				if shards[i].Partition, err = s.loadDense(g, from, uint32(i)); err == nil {
					tables.Go(func() error { return s.loadRows(g, from, uint32(i), &shards[i]) })
				}
				return err
			})
		}
	}
	if err = cmp.Or(group.Wait(), tables.Wait()); err == nil && from.stored != nil {
		err = from.stored.Verify()
	}
	if err == nil && from.start != nil {
		s.shareInherited(from.start.Checkpoint(), s.tableDir(g.GetTraining()), shards)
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
			return warmStartError(fmt.Errorf("from: %w", start.WithRemedy(err)))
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

// loadDense returns a partition whose tables are empty.
func (s *host) loadDense(g *gang, from stateSource, index uint32) (*shard.Partition, error) {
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
	case from.start != nil:
		var err error
		if state, err = s.inheritDense(from.start, cfg); err != nil {
			return nil, err
		}
	default:
		parameters := make([]float32, end-first)
		if err := from.initialize(parameters, first); err != nil {
			return nil, err
		}
		state = shard.Initial(cfg, parameters)
	}
	loaded, err := shard.New(cfg, state)
	if err != nil {
		return nil, fmt.Errorf("restore: %w", err)
	}
	return loaded, nil
}
