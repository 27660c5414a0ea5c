// Package trainspec turns the settings of a training job into what its workers and servers compute with: the model,
// the optimizers, the codec and the configuration of each partition. Start with New.
package trainspec

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/boost"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/settings"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/workflow"
)

// Mode is the consistency mode of a training job.
type Mode uint8

const (
	// Sync adds the gradients of all replicas in every training step.
	Sync Mode = iota
	// Local lets replicas train independently and averages their parameters periodically.
	Local
	// Async applies each gradient on arrival. With a staleness bound it is the mode "ssp".
	Async
)

// Spec holds the decoded settings of a training job, shared by its workers and servers.
type Spec struct {
	// Config has the settings as submitted.
	Config workflow.TrainConfig
	Seed   uint64
	Mode   Mode
	// Staleness is the number of other replicas' training steps that a pull may lack; 0 unless Mode is Async.
	Staleness uint64

	Model     *model.Model
	Division  *model.Division
	Codec     codec.Codec
	Precision codec.Precision
	Guard     shard.Guard
	// Trees is nil unless the job trains gradient-boosted trees.
	Trees *Trees
	// Tables describes the model's embedding tables.
	Tables []shard.Table
	// Optimizer runs on the servers. In Local mode the workers run the configured optimizer, and this one averages
	// their parameters.
	Optimizer optim.Optimizer
	// Averages is the number of running averages at the end of the flat vector, see shard.Config.
	Averages int
	// PointEvery is the number of versions between points of the loss curve; 0 records none.
	PointEvery uint64
}

// New decodes the settings of a training job. After a warm start, updates is the number of optimizer updates that
// preceded version 0.
func New(config workflow.TrainConfig, seed, updates uint64) (*Spec, error) {
	s := &Spec{
		Config: config, Seed: seed, PointEvery: config.PointEvery(),
		Guard: GuardOf(&config),
	}
	if config.RecordsEveryStep() {
		s.PointEvery = 1
	}
	var err error
	if config.Model.Trees != nil {
		if s.Trees, err = NewTrees(&s.Config, seed); err != nil {
			return nil, err
		}
	}
	if s.Model, err = model.New(config.Model, s.Config.Data.Schema); err != nil {
		return nil, err
	}
	if err := CheckModel(&config, s.Model); err != nil {
		return nil, err
	}
	if s.Division, err = s.Model.Divide(config.ModelParallel, config.Model); err != nil {
		return nil, err
	}
	if s.Trees != nil {
		return s, s.useTrees()
	}
	if s.Codec, err = codec.Parse(config.Codec); err != nil {
		return nil, err
	}
	if s.Precision, err = codec.ParsePrecision(config.TransferPrecision); err != nil {
		return nil, err
	}
	s.Averages = s.Model.NumAverages()
	optimizer := config.Optimizer
	switch config.Mode {
	case workflow.ModeLocal:
		s.Mode, s.Averages, optimizer = Local, 0, optim.Spec{Name: "sgd", Rate: 1} // Running averages are averaged across replicas like any parameter.
	case workflow.ModeAsync:
		s.Mode, s.Staleness = Async, training.Unbounded
	case workflow.ModeSSP:
		s.Mode, s.Staleness = Async, uint64(max(config.Staleness, 0))
	}
	if s.Optimizer, err = optim.New(optimizer); err != nil {
		return nil, err
	}
	s.Optimizer = s.Optimizer.WithoutDecay(s.Model.TrainedMatching(config.NoDecay...))
	s.Optimizer = s.forJob(s.Optimizer, updates)
	return s, s.addTables(optimizer, updates)
}

// forJob adapts an optimizer to the mode and the edition of the job, and to the updates that preceded it.
func (s *Spec) forJob(o optim.Optimizer, updates uint64) optim.Optimizer {
	if s.Mode == Async {
		o = o.Async(s.Config.Replicas)
	}
	return o.After(updates).ForEdition(s.Config.Data.Schema.Edition)
}

// CheckModel returns an error if a job's settings conflict with each other, or with the model that was built from them.
func CheckModel(c *workflow.TrainConfig, m *model.Model) error {
	known := settings.OfTask(c, &c.Data)
	known.LearnModel(m, c.Model)
	return known.Conflict()
}

// GuardOf returns how a job clips gradients, and handles those that are not finite.
func GuardOf(c *workflow.TrainConfig) shard.Guard {
	guard := shard.Guard{ClipNorm: c.ClipNorm, SkipNonFinite: c.NonFinite == "skip"}
	if c.Fork == nil {
		return guard
	}
	for _, phase := range slices.Backward(c.Fork.Earlier) {
		next := guard
		guard = shard.Guard{ClipNorm: phase.ClipNorm, SkipNonFinite: phase.NonFinite == "skip", Until: phase.Until, Next: &next}
	}
	return guard
}

// Deterministic reports whether recomputing a gradient yields the same bits. A user program may declare that it does
// not.
func (s *Spec) Deterministic() bool {
	p := s.Config.Model.Program
	return p == nil || p.Layout.Repeatable
}

// Ends returns the end of each model-parallel shard in the dense vector.
func (s *Spec) Ends() []int {
	if s.Trees != nil {
		return []int{s.Trees.DenseLen()}
	}
	return s.Division.Ends()
}

// Shard returns the configuration of partition p in an assignment.
func (s *Spec) Shard(a *weirv1.Assignment, p int) shard.Config {
	partitions := int(a.GetPartitions())
	_, first, end := shard.Cut(s.Ends(), partitions, p)
	cfg := shard.Config{
		Partition: p, Partitions: partitions, First: first, End: end, Replicas: int(a.GetReplicas()),
		Averages:  min(max(end-s.Model.NumParameters()+s.Averages, 0), end-first),
		Ends:      s.Model.TrainedEnds(),
		Optimizer: s.Optimizer, Tables: s.Tables, Guard: s.Guard, Async: s.Mode == Async, Nondeterministic: !s.Deterministic(),
		VerifyVersions: s.Config.VerifyVersions, Precision: s.Precision, ExactNorm: s.hasExactNorm(),
	}
	if s.Trees != nil {
		cfg.Reducer, cfg.Merger, cfg.Averages = s.Trees.search, boost.Merge, 0
	}
	return cfg
}

// hasExactNorm reports whether the gradient norm must be that of any other number of shards (G14). A pipeline
// has it with one shard too, unless its model cannot have more.
func (s *Spec) hasExactNorm() bool {
	canShard := s.Trees == nil && s.Model.NumAverages() == 0 && len(s.Tables) == 0
	return s.Config.ModelParallel.IsDivided() && canShard
}
