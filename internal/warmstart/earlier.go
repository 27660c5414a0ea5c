// Package warmstart implements warm starts: it finds the base model, encodes new data with its schema, and provides the
// initial parameters to the parameter servers. Start with Open.
//
// What the servers begin with is a pure function of the earlier model and the settings, so every server finds its part by itself, and
// again after a fault.
package warmstart

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/sparse"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// ErrUnfit marks reasons that a new try would meet again: the data, or the settings, do not go with the earlier model.
var ErrUnfit = errors.New("cannot warm start from the earlier model")

// Model is the model that a training goes on from.
type Model struct {
	store blob.Store
	// trained has what is known of it. Its checkpoint may be gone if there is an exported one.
	trained  model.Trained
	exported string // folder of its files, or ""

	model *model.Model
	// Notes say how the new data differs from that of the earlier model.
	Notes []string
	// History is that of the new model, once this training is over.
	History model.History
	// keepsState says whether the state of its optimizer is taken over, and updates is how many versions that has made.
	keepsState bool
	updates    uint64
	// chained is set if the job follows edition.ChainedJobs.
	chained bool
}

// Open finds the model that the settings name, nil if there is none, and changes the settings so that the data is seen as the earlier model
// sees it.
func Open(ctx context.Context, store blob.Store, config *workflow.TrainConfig) (*Model, error) {
	e := &Model{store: store, chained: config.Data.Schema.Edition.Has(edition.ChainedJobs)}
	if config.Mode == "" || config.Mode == workflow.ModeSync { // In other modes optimizers count by themselves.
		e.History.Optimizer, e.History.RowOptimizer = config.Optimizer.Name, rowOptimizer(config)
	}
	if len(config.From) > 0 && string(config.From) != "null" {
		if err := e.find(ctx, config.From); err != nil {
			return nil, fmt.Errorf("from: %w", err)
		}
		if err := e.fit(config); err != nil {
			return nil, fmt.Errorf("from: %w: %w", ErrUnfit, err)
		}
	}
	if !e.chained {
		e.record(config)
		return e, nil
	}
	if err := e.selectNew(config); err != nil {
		return nil, fmt.Errorf("from: %w: %w", ErrUnfit, err)
	}
	e.continueCounters(config)
	return e, e.checkTableState(ctx, config)
}

// checkTableState warns if the job depends on counts or ages of rows, and the checkpoint that had them is gone.
func (e *Model) checkTableState(ctx context.Context, config *workflow.TrainConfig) error {
	if e.exported == "" || e.keepsState || config.Table.AdmitAfter <= 1 && config.Table.ExpireAfter == 0 {
		return nil
	}
	_, err := checkpoint.Read(ctx, e.store, e.trained.Checkpoint)
	if errors.Is(err, blob.ErrNotFound) {
		e.notef("from: the earlier model's checkpoint no longer exists, so the counters for 'admit_after' and 'expire_after' restart at 0")
		return nil
	}
	return err
}

// Exists reports whether there is an earlier model.
func (e *Model) Exists() bool { return e != nil && e.model != nil }

// Updates is how many versions the optimizer had made whose state is taken over, else 0.
func (e *Model) Updates() uint64 { return e.updates }

// find reads what a value says of a model.
func (e *Model) find(ctx context.Context, value json.RawMessage) error {
	if err := json.Unmarshal(value, &e.trained); err != nil {
		return err
	}
	var exported model.Exported
	if err := json.Unmarshal(value, &exported); err != nil || exported.Prefix == "" {
		if err == nil && e.trained.Checkpoint == "" {
			err = errors.New("the value is not a model")
		}
		return err
	}
	e.exported = exported.Prefix
	description, err := e.store.Get(ctx, path.Join(exported.Prefix, model.DescriptionFile), model.MaxDescriptionBytes)
	if err != nil {
		return err
	}
	var b model.Bundle
	if err := json.Unmarshal(description, &b); err != nil {
		return err
	}
	e.trained = model.Trained{Checkpoint: b.Checkpoint, Version: b.TrainingVersion, Digest: b.Digest, Spec: b.Spec, Schema: b.Schema, Parallel: b.Parallel, History: b.History}
	return nil
}

// fit makes the settings of the training go with the model.
func (e *Model) fit(config *workflow.TrainConfig) (err error) {
	if e.model, err = model.New(e.trained.Spec, e.trained.Schema); err != nil {
		return err
	}
	if !config.Again && !e.chained {
		if err := e.refuseKnown(config); err != nil {
			return err
		}
	}
	join := config.Data.Schema.Continue
	if e.chained && config.Model.Program != nil && e.trained.Spec.Program != nil {
		join = config.Data.Schema.ContinueProgram
	}
	if config.Data.Schema, e.Notes, err = join(e.trained.Schema); err != nil {
		return err
	}
	past, now := e.trained.History, e.History
	e.keepsState = past.Optimizer != "" && past.Optimizer == now.Optimizer && past.RowOptimizer == now.RowOptimizer
	switch wish := config.OptimizerState; {
	case wish != nil && !*wish:
		e.keepsState = false
	case wish != nil && !e.keepsState && past.Optimizer == "":
		return errors.New("the model has no recorded optimizer state; remove 'optimizer_state'")
	case wish != nil && !e.keepsState:
		return fmt.Errorf("optimizer mismatch: the saved state of %s is incompatible with %s; use the same optimizer, or remove 'optimizer_state'", past.Optimizer, now.Optimizer)
	case wish == nil && !e.keepsState:
		e.Notes = append(e.Notes, "the optimizer differs from the earlier model's, so its state is reset; the first updates may be large")
	}
	if e.keepsState {
		e.updates, e.History.Updates = past.Updates, past.Updates
	}
	return nil
}

func rowOptimizer(config *workflow.TrainConfig) string {
	if name := config.Table.Optimizer.Name; name != "" {
		return name
	}
	return config.Optimizer.Name
}

// refuseKnown fails if the earlier model has learned from some of the files.
func (e *Model) refuseKnown(config *workflow.TrainConfig) error {
	var known []string
	for i, digest := range config.Data.Contents() {
		if !slices.Contains(e.trained.History.Data, digest) {
			continue
		}
		if len(config.Data.Contents()) != len(config.Data.Files) {
			known = append(known, fmt.Sprintf("all %d files", len(config.Data.Files)))
			break
		}
		known = append(known, path.Base(config.Data.Files[i].Path))
	}
	if len(known) == 0 {
		return nil
	}
	return errKnown(known)
}

// record adds what the new model will have learned from.
func (e *Model) record(config *workflow.TrainConfig) {
	e.History.Data = slices.Clone(e.trained.History.Data)
	for _, digest := range config.Data.Contents() {
		if !slices.Contains(e.History.Data, digest) {
			e.History.Data = append(e.History.Data, digest)
		}
	}
}

// Start gives a model its first version. Its methods may be called for each partition.
type Start struct {
	*Model
	heir     *model.Heir
	manifest *checkpoint.Manifest // nil if the values come from exported files
	rows     *model.Rows          // of these
	// Slots has the whole flat vector, and then what the optimizer keeps for each parameter, if that is taken over.
	Slots [][]float32
	// Missed is the part of that state that counts skipped updates, see optim.Tensors. Asynchronous jobs count them
	// in another unit, so it is empty unless both jobs are synchronous.
	Missed map[int]uint64
}

// Begin reads the parameters for the model m of a training with these settings. initial has the values that it would begin with otherwise.
func (e *Model) Begin(ctx context.Context, config *workflow.TrainConfig, m *model.Model, initial []float32) (*Start, error) {
	s := &Start{Model: e}
	var err error
	if s.heir, err = m.Inherit(config.Data.Schema, e.model, e.trained.Schema); err != nil {
		return nil, fmt.Errorf("from: %w: %w", ErrUnfit, err)
	}
	var old []float32
	// Only the checkpoint has the counts and ages of rows.
	if needed := e.exported == "" || e.keepsState; needed || e.chained && len(e.model.Tables()) > 0 {
		s.manifest, err = checkpoint.Read(ctx, e.store, e.trained.Checkpoint)
		if err != nil && (needed || !errors.Is(err, blob.ErrNotFound)) {
			return nil, e.explain(err)
		}
	}
	if s.manifest != nil {
		if old, err = s.slot(ctx, 0); err != nil {
			return nil, err
		}
	} else {
		bundle, err := e.readExported(ctx)
		if err != nil {
			return nil, fmt.Errorf("from: %w", err)
		}
		old, s.rows = bundle.Parameters, bundle.Rows
	}
	s.heir.Parameters(initial, old)
	s.Slots = [][]float32{initial}
	if e.keepsState {
		for slot := 1; slot < s.manifest.NumSlots(); slot++ {
			if old, err = s.slot(ctx, slot); err != nil {
				return nil, err
			}
			kept := make([]float32, len(initial))
			s.heir.Slot(kept, old)
			s.Slots = append(s.Slots, kept)
		}
		s.Missed = make(map[int]uint64)
		for _, part := range s.manifest.Parts {
			if part.Marks == nil && config.Mode != workflow.ModeAsync && config.Mode != workflow.ModeSSP {
				maps.Copy(s.Missed, part.Missed)
			}
		}
	}
	return s, nil
}

// explain says what to do if the checkpoint of an exported model is gone.
func (e *Model) explain(err error) error {
	if e.exported != "" && errors.Is(err, blob.ErrNotFound) {
		return fmt.Errorf("from: %w: the model's optimizer state was deleted together with its training run; set 'optimizer_state: false'", ErrUnfit)
	}
	return fmt.Errorf("from: %w", err)
}

// slot reads one of the earlier model, in the order of its tensors.
func (s *Start) slot(ctx context.Context, slot int) ([]float32, error) {
	values, err := s.manifest.ReadSlot(ctx, s.store, slot)
	if err != nil {
		return nil, fmt.Errorf("from: %w", err)
	}
	division, err := s.model.Divide(s.trained.Parallel, s.trained.Spec)
	if err != nil {
		return nil, fmt.Errorf("from: %w", err)
	}
	return division.Join(values), nil
}

func (e *Model) readExported(ctx context.Context) (*model.Bundle, error) {
	description, err := e.store.Get(ctx, path.Join(e.exported, model.DescriptionFile), model.MaxDescriptionBytes)
	if err != nil {
		return nil, err
	}
	weights, err := e.store.Get(ctx, path.Join(e.exported, model.WeightsFile), model.MaxWeightsBytes)
	if err != nil {
		return nil, err
	}
	b, _, err := model.UnmarshalBundle(description, weights)
	return b, err
}

// Rows gives the rows of the model's table whose keys fall to a partition, piece by piece. width is that of a row with the state of its
// optimizer, dimension that of its values alone; the state is 0 unless it is taken over.
func (s *Start) Rows(ctx context.Context, partition, partitions, dimension, width int) checkpoint.Source {
	return func(yield func(*sparse.Rows, error) bool) {
		before := s.model.Tables()
		if len(before) == 0 {
			return
		}
		oldDimension := before[0].Dimension
		for old, err := range s.sources(ctx, 0, partition, partitions, oldDimension) {
			if err != nil {
				yield(nil, fmt.Errorf("from: %w", err))
				return
			}
			next := sparse.Rows{Width: width}
			for i, key := range old.Keys {
				if sparse.Partition(key, partitions) != partition {
					continue
				}
				values := make([]float32, width)
				s.heir.Row(values[:dimension], old.Row(i)[:oldDimension])
				if s.keepsState {
					s.rowState(values[dimension:], old.Row(i)[oldDimension:], dimension, oldDimension)
				}
				used := uint64(0)
				if s.chained {
					used = old.Used[i]
				}
				next.Keys, next.Counts, next.Used = append(next.Keys, key), append(next.Counts, old.Counts[i]), append(next.Used, used)
				next.Values = append(next.Values, values...)
			}
			if !yield(&next, nil) {
				return
			}
		}
	}
}

// Waiting returns the keys of a partition that the earlier model has counted but not admitted.
func (s *Start) Waiting(ctx context.Context, partition, partitions int) checkpoint.Source {
	return func(yield func(*sparse.Rows, error) bool) {
		const table = 1 // See shard.State.Tables.
		if !s.chained || s.manifest == nil || len(s.manifest.Parts[0].Tables) <= table {
			return
		}
		for old, err := range s.sources(ctx, table, partition, partitions, 0) {
			if err != nil {
				yield(nil, fmt.Errorf("from: %w", err))
				return
			}
			var next sparse.Rows
			for i, key := range old.Keys {
				if sparse.Partition(key, partitions) == partition {
					next.Keys, next.Counts = append(next.Keys, key), append(next.Counts, old.Counts[i])
					next.Used = append(next.Used, old.Used[i])
				}
			}
			if !yield(&next, nil) {
				return
			}
		}
	}
}

// rowState copies the slots of a row: each has a value for each one of the row, or one for all.
func (s *Start) rowState(dst, earlier []float32, dimension, oldDimension int) {
	if len(earlier)%oldDimension != 0 || len(dst)%dimension != 0 {
		copy(dst, earlier)
		return
	}
	for slot := range min(len(earlier)/oldDimension, len(dst)/dimension) {
		s.heir.Row(dst[slot*dimension:(slot+1)*dimension], earlier[slot*oldDimension:(slot+1)*oldDimension])
	}
}

// sources gives the rows of all partitions of the earlier model that may have keys of one of the new model.
func (s *Start) sources(ctx context.Context, table, partition, partitions, dimension int) checkpoint.Source {
	return func(yield func(*sparse.Rows, error) bool) {
		if s.manifest == nil {
			keys, values := s.rows.All()
			rows := sparse.Rows{Keys: keys, Counts: make([]uint64, len(keys)), Used: make([]uint64, len(keys)), Width: dimension, Values: values}
			for i := range rows.Counts {
				rows.Counts[i], rows.Used[i] = 1, s.History.Steps
			}
			yield(&rows, nil)
			return
		}
		parts := len(s.manifest.Parts)
		for i := partition * parts / partitions; i < parts && i*partitions < (partition+1)*parts; i++ {
			for rows, err := range s.manifest.Rows(ctx, s.store, table, i) {
				if !yield(rows, err) {
					return
				}
			}
		}
	}
}
