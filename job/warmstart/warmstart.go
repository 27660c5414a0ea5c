// Package warmstart implements warm starts: it finds the base model, encodes new data with its schema, and provides the
// initial parameters to the parameter servers. Start with Open.
//
// The initial state is a pure function of the base model and the settings, so each server computes its partitions
// independently and can recompute them after a failure.
package warmstart

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/job/embedtable"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/training/settings"
	"github.com/weir-ml/weir/workflow"
)

// ErrIncompatible marks permanent errors: the data or settings are incompatible with the base model.
var ErrIncompatible = errors.New("cannot warm start from the earlier model")

// ErrNothingNew is the ErrIncompatible of data in which every record is known.
var ErrNothingNew = errors.New("the model was already trained on this data")

// Model is the base model of a warm start.
type Model struct {
	store blob.Store
	// base describes the base model. If the model was exported, its checkpoint may have been deleted.
	base      model.Trained
	exportDir string // directory of the exported files, or ""

	model *model.Model
	// Notes are warnings for the user, such as differences between the new data and the base model's.
	Notes []string
	// History is the training history of the new model; see After.
	History model.History
	// keepsState is set if the optimizer state is inherited, and updates is that optimizer's update count.
	keepsState bool
	updates    uint64
	// chained is set if the job follows encoding.ChainedJobs.
	chained bool
	// learned lists further files that count as learned; see workflow.TrainConfig.Learned.
	learned []string
}

// Open loads the base model named in config, if any (see Exists), and modifies config so that the data is encoded with
// the base model's schema.
func Open(ctx context.Context, store blob.Store, config *workflow.TrainConfig) (*Model, error) {
	w := &Model{store: store, chained: config.Data.Schema.Edition.Has(encoding.ChainedJobs)}
	if config.Mode == "" || config.Mode == workflow.ModeSync { // In other modes, optimizers keep separate update counts.
		w.History.Optimizer, w.History.RowOptimizer = config.Optimizer.Name, cmp.Or(config.Table.Optimizer.Name, config.Optimizer.Name)
	}
	if len(config.From) > 0 && string(config.From) != "null" {
		if err := w.resolve(ctx, config.From); err != nil {
			return nil, fmt.Errorf("from: %w", err)
		}
		if err := w.adaptConfig(config); err != nil {
			return nil, fmt.Errorf("from: %w: %w", ErrIncompatible, err)
		}
	}
	if config.Data.Stream != nil { // Its schema describes only the first files.
		config.Data.Schema = config.Data.Schema.WithoutConstants()
	}
	if !w.chained {
		w.recordData(config)
		return w, nil
	}
	if err := w.selectNew(config); err != nil {
		return nil, fmt.Errorf("from: %w: %w", ErrIncompatible, err)
	}
	w.continueCounters(config)
	return w, w.checkTableState(ctx, config)
}

// checkTableState records whether the job inherits rows without an owner. It warns if the job depends on row counts or ages,
// and the checkpoint that held them has been deleted.
func (w *Model) checkTableState(ctx context.Context, config *workflow.TrainConfig) error {
	if !w.Exists() {
		return nil
	}
	hasRows := len(w.model.Tables()) > 0 && config.Data.Schema.Edition.Has(encoding.RowOwners)
	w.History.UnownedRows = hasRows && (w.base.History.UnownedRows || embedtable.Owners(w.model, w.base.Schema.Edition) == nil)
	hasCounters := config.Table.AdmitAfter > 1 || config.Table.ExpireAfter > 0
	if w.exportDir == "" || w.keepsState || !(hasCounters || hasRows) {
		return nil
	}
	_, err := checkpoint.Read(ctx, w.store, w.base.Checkpoint)
	if !errors.Is(err, blob.ErrNotFound) {
		return err
	}
	w.History.UnownedRows = hasRows
	if hasCounters {
		w.notef("from: the earlier model's checkpoint no longer exists, so the counters for 'admit_after' and 'expire_after' restart at 0")
	}
	return nil
}

// Earlier returns the base model, or nil.
func (w *Model) Earlier() *model.Model {
	if w == nil {
		return nil
	}
	return w.model
}

// TableNotes returns warnings about the embedding rows that m, a model of edition e, inherits.
func (w *Model) TableNotes(m *model.Model, e edition.Edition) []string {
	if !w.Exists() || !e.Has(encoding.RowOwners) {
		return nil
	}
	return embedtable.WarmStartNotes(m, embedtable.Earlier{Model: w.model, HasUnownedRows: w.History.UnownedRows, KeepsState: w.keepsState}, e)
}

// Exists reports whether the job has a base model.
func (w *Model) Exists() bool { return w != nil && w.model != nil }

// Origin returns the value of model.Trained.Base for the new model.
func (w *Model) Origin() *model.Trained {
	if !w.Exists() {
		return nil
	}
	origin := &model.Trained{Prefix: w.exportDir, TrainingData: w.base.TrainingData, Base: w.base.Base}
	if w.exportDir == "" && w.base.Schema.Edition.Has(edition.LearnedRecords) { // They identify its job for a replay.
		origin.Checkpoint, origin.Digest = w.base.Checkpoint, w.base.Digest
	}
	return origin
}

// Frozen returns the frozen tensors of the base model, which the new model must keep.
func (w *Model) Frozen() model.Base { return w.base.Spec.Program.Base() }

// ConstructorSeed returns the seed with which the base model's program was built, so that the new model keeps its
// constants. It returns its argument if there is no base model, or if the base model did not record its seed.
func (w *Model) ConstructorSeed(own uint64) uint64 {
	if p := w.base.Spec.Program; p != nil && p.Seed != nil {
		return *p.Seed
	}
	return own
}

// Catalog returns the catalog of the base model, or nil, and the directory of its exported files, or "".
func (w *Model) Catalog() (spec *model.CatalogSpec, dir string) {
	return w.base.Spec.Catalog, w.exportDir
}

// Updates returns the update count of the inherited optimizer state, or 0 if there is none.
func (w *Model) Updates() uint64 { return w.updates }

// resolve loads the metadata of the model that value, the 'from' setting, refers to.
func (w *Model) resolve(ctx context.Context, value json.RawMessage) error {
	if err := json.Unmarshal(value, &w.base); err != nil {
		return err
	}
	var exported model.Exported
	if err := json.Unmarshal(value, &exported); err != nil || exported.Prefix == "" {
		if err == nil && w.base.Checkpoint == "" {
			err = errors.New("the value is not a model")
		}
		return err
	}
	w.exportDir = exported.Prefix
	description, err := w.store.Get(ctx, path.Join(exported.Prefix, model.DescriptionFile), model.MaxDescriptionBytes)
	if err != nil {
		return err
	}
	var b model.Bundle
	if err := json.Unmarshal(description, &b); err != nil {
		return err
	}
	w.base = model.Trained{
		Checkpoint: cmp.Or(exported.Source, b.Checkpoint), Version: b.TrainingVersion, Digest: b.Digest, Decision: b.Decision,
		Spec: b.Spec, Schema: b.Schema, Parallel: b.Parallel, History: b.History,
	}
	return nil
}

// adaptConfig adapts config to the base model and decides whether to inherit the optimizer state.
func (w *Model) adaptConfig(config *workflow.TrainConfig) (err error) {
	known := settings.Features{}
	known.Learn(settings.EarlierTrees, w.base.Spec.Trees != nil)
	known[settings.ModulePipeline] = settings.OfTask(config, &config.Data)[settings.ModulePipeline]
	known.Learn(settings.EarlierPipeline, w.base.Spec.Program.IsPipeline())
	if err := known.Allow(settings.WarmStart); err != nil {
		return err
	}
	if w.model, err = model.New(w.base.Spec, w.base.Schema); err != nil {
		return err
	}
	if !config.Again && !w.chained {
		if err := w.rejectSeenFiles(config); err != nil {
			return err
		}
	}
	if err := w.continueInputs(config); err != nil {
		return err
	}
	if w.base.Decision != nil {
		w.notef("from: the earlier model's decision threshold is not kept, because training changes the probabilities; add a decision_threshold step")
	}
	prev, cur := w.base.History, w.History
	w.keepsState = prev.Optimizer != "" && prev.Optimizer == cur.Optimizer && prev.RowOptimizer == cur.RowOptimizer
	switch requested := config.OptimizerState; {
	case requested != nil && !*requested:
		w.keepsState = false
	case requested != nil && !w.keepsState && prev.Optimizer == "":
		return errors.New("the model has no recorded optimizer state; remove 'optimizer_state'")
	case requested != nil && !w.keepsState:
		return fmt.Errorf("optimizer mismatch: the saved state of %s is incompatible with %s; use the same optimizer, or remove 'optimizer_state'",
			prev.Optimizer, cur.Optimizer)
	case requested == nil && config.Mode != "" && config.Mode != workflow.ModeSync:
		w.notef("the optimizer state is reset, because only a job in 'sync' mode inherits it; the first updates may be large")
	case requested == nil && !w.keepsState:
		w.Notes = append(w.Notes, "the optimizer differs from the earlier model's, so its state is reset; the first updates may be large")
	}
	if w.keepsState {
		w.updates, w.History.Updates = prev.Updates, prev.Updates
	}
	return nil
}

// rejectSeenFiles returns an error if the base model was trained on any of the job's files.
func (w *Model) rejectSeenFiles(config *workflow.TrainConfig) error {
	var seen []string
	for i, digest := range config.Data.Contents() {
		if !slices.Contains(w.base.History.Data, digest) {
			continue
		}
		if len(config.Data.Contents()) != len(config.Data.Files) {
			seen = append(seen, fmt.Sprintf("all %d files", len(config.Data.Files)))
			break
		}
		seen = append(seen, path.Base(config.Data.Files[i].Path))
	}
	if len(seen) == 0 {
		return nil
	}
	return errAlreadyTrained(seen)
}

// recordData adds the job's files to the new model's history.
func (w *Model) recordData(config *workflow.TrainConfig) {
	w.History.Data = slices.Clone(w.base.History.Data)
	for _, digest := range config.Data.Contents() {
		if !slices.Contains(w.History.Data, digest) {
			w.History.Data = append(w.History.Data, digest)
		}
	}
}

// Start is the initial state of a warm-started model. Its methods may be called once per partition.
type Start struct {
	*Model
	mapping  *model.Heir
	manifest *checkpoint.Manifest // nil if the values come from exported files
	rows     []*model.Rows        // embedding tables from the exported files
	rowFiles []*rowfile.Table     // replaces rows for large tables
	// target is the new model, and edition its edition.
	target  *model.Model
	edition edition.Edition
	// Slots reads the unsharded parameter vector, followed by the optimizer state vectors if they are inherited. A server
	// thus holds only its own ranges. The readers are not safe for concurrent use.
	Slots []model.Reader
	// Missed is the inherited count of skipped updates per tensor; see optim.Tensors. Asynchronous jobs count in a
	// different unit, so it is empty unless both jobs are synchronous.
	Missed map[int]uint64
}

// Begin returns the initial state for m, which can be read until ctx is done.
func (w *Model) Begin(ctx context.Context, config *workflow.TrainConfig, m *model.Model) (*Start, error) {
	s := &Start{Model: w, target: m, edition: config.Data.Schema.Edition}
	var err error
	if s.mapping, err = m.Inherit(config.Data.Schema, w.model, w.base.Schema); err != nil {
		return nil, fmt.Errorf("from: %w: %w", ErrIncompatible, err)
	}
	// Only the checkpoint has the counts and ages of rows.
	if needed := w.exportDir == "" || w.keepsState; needed || (w.chained && len(w.model.Tables()) > 0) {
		s.manifest, err = checkpoint.Read(ctx, w.store, w.base.Checkpoint)
		if err != nil && (needed || !errors.Is(err, blob.ErrNotFound)) {
			return nil, w.checkpointError(err)
		}
	}
	if s.manifest != nil {
		err = s.openCheckpoint(ctx, config)
	} else {
		err = s.openExported(ctx, config)
	}
	if err != nil {
		return nil, fmt.Errorf("from: %w", err)
	}
	return s, nil
}

// checkpointError wraps an error from reading the checkpoint, and suggests a fix if only the exported model remains.
func (w *Model) checkpointError(err error) error {
	if w.exportDir != "" && errors.Is(err, blob.ErrNotFound) {
		return fmt.Errorf("from: %w: the checkpoint with the model's optimizer state has been deleted; set 'optimizer_state: false'", ErrIncompatible)
	}
	return fmt.Errorf("from: %w", w.WithRemedy(err))
}

// WithRemedy adds what a user can do to an error about a damaged checkpoint of an exported model.
func (w *Model) WithRemedy(err error) error {
	parts := strings.Split(w.base.Checkpoint, "/") // checkpoints/RUN/STEP/FILE
	if w.exportDir == "" || len(parts) < 2 || !errors.Is(err, checkpoint.ErrDamaged) {
		return err
	}
	return fmt.Errorf("%w; restore it from a copy of the store, or continue from the exported rows and weights: "+
		"run 'weir checkpoint rm %s --keep-models', and set 'optimizer_state: false'", err, parts[1])
}

// openCheckpoint takes the dense state from the base model's checkpoint.
func (s *Start) openCheckpoint(ctx context.Context, config *workflow.TrainConfig) error {
	order, err := reader.OrderOf(s.manifest, s.model, s.base.Spec, s.base.Parallel)
	if err != nil {
		return err
	}
	earlier := func(slot int) model.Reader { return order.Unsharded(s.manifest.SlotReader(ctx, s.store, slot)) }
	s.Slots = []model.Reader{s.mapping.ReadParameters(earlier(0))}
	if !s.keepsState {
		return nil
	}
	for slot := 1; slot < s.manifest.NumSlots(); slot++ {
		s.Slots = append(s.Slots, s.mapping.ReadSlot(earlier(slot)))
	}
	s.Missed = s.manifest.Missed() // Only a synchronous job keeps the state of another.
	return nil
}

// openExported takes the parameters from the base model's exported files. For a sharded job, they stay in a temporary file.
func (s *Start) openExported(ctx context.Context, config *workflow.TrainConfig) error {
	description, err := s.store.Get(ctx, path.Join(s.exportDir, model.DescriptionFile), model.MaxDescriptionBytes)
	if err != nil {
		return err
	}
	b, m, err := model.UnmarshalDescription(description)
	if err != nil {
		return err
	}
	var weights []byte
	if config.ModelParallel.Active() {
		weights, err = reader.MapWeights(ctx, s.store, s.exportDir, b)
	} else {
		weights, err = s.store.Get(ctx, path.Join(s.exportDir, model.WeightsFile), model.MaxWeightsBytes)
	}
	if err != nil {
		return err
	}
	if err := b.TakeWeights(m, weights); err != nil {
		return err
	}
	s.rows, s.rowFiles = b.AllRows(), b.AllRowFiles()
	s.Slots = []model.Reader{s.mapping.ReadParameters(func(dst []float32, first int) error {
		copy(dst, b.Parameters[first:])
		if b.Evict != nil {
			b.Evict()
		}
		return nil
	})}
	return nil
}
