package worker

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/stream"
	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/inference/retrieval"
	"github.com/weir-ml/weir/internal/kernel/cores"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/internal/telemetry/timing/stopwatch"
	"github.com/weir-ml/weir/internal/transport/shm"
	"github.com/weir-ml/weir/job/embedtable"
	"github.com/weir-ml/weir/job/trainspec"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

// objective is the function that a training job minimizes. It is a pure function of training step, replica and
// parameters.
type objective struct {
	model    *model.Model
	division *model.Division
	// A job reads its records from table or, if they are many, from blocks. A script has neither.
	table         *dataloader.Table
	blocks        *dataloader.BlockTable
	numCategories int            // per record
	owners        []sparse.Owner // by category; nil if embedding rows have no owners
	// feed is nil unless the data is a stream. With a stream, each replicaSet has its own copy of the objective, whose
	// table holds the records of span.
	feed *streamFeed
	span *stream.Span
	// release frees the table.
	release   func()
	plan      dataloader.Plan
	groups    *dataloader.Groups // nil unless the model ranks within groups
	catalog   *model.Catalog     // catalog and sampler are nil unless the model has a catalog
	sampler   *retrieval.Sampler
	codec     codec.Codec
	precision codec.Precision
	local     *localSGD // nil unless the mode is local
	// external is nil for a model of built-in layers.
	external gradientSource
	// microBatch is program.Batch.MicroBatch. If countsTokens is set, a replica's count is its tokens instead of its records.
	microBatch   int
	countsTokens bool
	microBatches int // 0 unless the model is a module with stages
	consistency
	partitions      int
	canRescaleLabel bool // see labelscale.go
	// end is the version at which stop_after or this round of successive halving stops; 0 means the end of the data.
	end uint64
	// warmStartSteps is the number of training steps before a warm start. Random streams continue after them.
	warmStartSteps uint64
	meter          *stopwatch.Meter // nil outside a gang
}

// gradientSource computes gradients in a user's program.
type gradientSource interface {
	// gradient sets the gradient, loss and count of a replica for training step t. It is called concurrently for
	// different replicas.
	gradient(r *replica, t uint64, parameters []float32) error
}

// openObjective validates the settings of a training job and loads its data. It may change the label's scale in config.
func openObjective(ctx context.Context, step Step, config *workflow.TrainConfig) (objective, error) {
	o, err := loadObjective(ctx, step, config)
	if err != nil || !o.mustRescaleLabel() {
		return o, err
	}
	o.release()
	if config.Data.Schema.Target, err = standardizeLabel(ctx, step, config.Data, o.unusedRecords()); err != nil {
		return objective{}, err
	}
	step.Notes.Notef("a skipped record distorted the scale of column %s, which is therefore standardized without it; "+
		"the training loss is in the new units", config.Data.Schema.Label)
	return loadObjective(ctx, step, config)
}

// loadObjective is like openObjective, but uses the schema in config.
func loadObjective(ctx context.Context, step Step, config *workflow.TrainConfig) (o objective, err error) {
	o.canRescaleLabel = canRescaleLabel(config)
	if o.model, err = model.New(config.Model, config.Data.Schema); err != nil {
		return o, Permanent(err)
	}
	if err := trainspec.CheckModel(config, o.model); err != nil {
		return o, Permanent(err)
	}
	if config.Batch == 1 && config.Model.Program == nil && len(config.Model.Image) == 0 && o.model.NumAverages() > 0 {
		return o, Permanent(errors.New("batch: with a batch size of 1, batch_norm maps all records to the same value and the model cannot learn; " +
			"increase 'batch', or use layer_norm"))
	}
	o.numCategories, o.owners = len(config.Data.Schema.Categories), embedtable.Owners(o.model, config.Data.Schema.Edition)
	if o.division, err = o.model.Divide(config.ModelParallel, config.Model); err != nil {
		return o, Permanent(err)
	}
	if o.codec, err = codec.Parse(config.Codec); err != nil {
		return o, Permanent(err)
	}
	if o.precision, err = codec.ParsePrecision(config.TransferPrecision); err != nil {
		return o, Permanent(err)
	}
	o.consistency, o.partitions = consistencyOf(config), config.Partitions
	if o.local, err = newLocalSGD(config, o.model); err != nil {
		return o, Permanent(err)
	}
	if err := o.configureModule(config); err != nil {
		return o, Permanent(err)
	}
	o.plan = config.Plan(step.Spec.GetSeed())
	if err := o.plan.Validate(); err != nil {
		return o, Permanent(err)
	}
	if fraction := step.Spec.GetFraction(); fraction > 0 {
		o.end = config.VersionsOf(fraction)
	}
	if config.StopAfter > 0 {
		o.end = min(config.VersionsOf(step.Spec.GetFraction()), config.StopAfter)
	}
	if follow := config.Data.Stream; follow != nil {
		first := config.Data // The first file provides an estimate for the size of buffers.
		first.Stream, o.feed = nil, &streamFeed{layout: stream.NewLayout(o.plan, follow.Window)}
		o.table, o.release, err = operator.OpenTable(ctx, step, first)
		return o, err
	}
	if err := o.inheritSkips(ctx, step, config); err != nil {
		return o, err
	}
	err = o.openRecords(ctx, step, config)
	return o, err
}

// recordsOf returns the indices of a replica's records in training step t. It reuses r.records.
func (o *objective) recordsOf(r *replica, t uint64) []int {
	if r.only != nil {
		return append(r.records[:0], r.only...)
	}
	if o.span != nil {
		return o.span.Draw(r.records, t, r.index)
	}
	if o.groups != nil {
		return o.groups.Draw(o.plan, r.records, t, r.index)
	}
	return o.plan.Draw(r.records, t, r.index)
}

// replica is a logical data-parallel worker, with the buffers for its gradient.
type replica struct {
	index     int
	shard     int               // shard whose gradient this is; 0 unless the model is sharded
	seat      *paramserver.Seat // endpoint for exchanging activations; nil unless the model is sharded
	link      shardLink         // the seat, except in a shardProbe
	position  int               // index in the worker's replicaSet
	memory    *shm.Memory       // holds the gradient and the worker's parameters; nil if they are private
	workspace *model.Workspace
	records   []int
	expected  dataloader.Lookahead
	only      []int // if not nil, the records that an examiner has put in place of the replica's own
	current   loadedBatch
	next      loadedBatch // prefetched for the next step; unused without an embedding table

	// Results of the last training step: sums over the replica's records, or over a subtree that starts at this
	// replica.
	gradient []float32
	rows     []shard.RowGradients // by table
	loss     float64
	count    int
	control  *optim.Control // nil for most models
	err      error          // see eachReplica
	reason   string         // a program's explanation of a loss that is not finite

	// total receives the dense gradient of a subtree that starts at this replica, and scans describes it by partition. It
	// is the same memory as gradient, unless another user's process writes that.
	total []float32
	scans []shard.Scan

	// onFinal is nil unless the gradient is pushed while it is computed; see model.Workspace.OnFinal.
	onFinal func(first, end int, loss float64)

	pipeline   program.Shard       // pipeline and busy are used only by a module with stages
	busy       time.Duration       // how long its stages have computed in the last step
	embeddings embeddingBuffers    // used only by a program
	towers     retrieval.Workspace // used only by built-in towers
	towerRows  [2]embeddingBuffers // used only by the towers of a program

	local localState
	topK  topKState               // used only by the topk codec
	clock uint64                  // training steps that the servers have applied; 0 in the synchronous modes
	sums  [2][]shard.RowGradients // double buffer for the row gradients of subtrees
}

// gradientLen returns the number of values in the gradient of a replica, or of one shard of it.
func (o *objective) gradientLen(leaf int) int {
	_, shard := o.leaf(leaf)
	first, end := o.division.Range(shard)
	return end - first
}

// compute computes the gradient of the records that a replica has drawn for training step t. Only a user's program can
// fail.
func (o *objective) compute(r *replica, t uint64, parameters []float32) error {
	if o.external != nil {
		return o.external.gradient(r, t, parameters)
	}
	r.current.batch.Draws = o.randomKey(r, t)
	r.count = r.current.batch.Rows
	if o.sampler != nil {
		r.loss = o.towerGradient(r, parameters)
	} else {
		r.workspace.OnFinal(r.onFinal)
		r.loss = o.model.Gradient(r.workspace, parameters, r.current.batch, r.gradient)
	}
	return nil
}

// randomKey returns the key of a replica's random stream in training step t. A job has at most 2^16 replicas.
func (o *objective) randomKey(r *replica, t uint64) random.Key {
	return random.Key{Seed: o.plan.Seed, Purpose: random.Dropout, Stream: (o.warmStartSteps+t)<<16 | uint64(r.index)}
}

// replicaSet is the set of replicas that this worker computes in every training step.
type replicaSet struct {
	objective     *objective
	replicas      []*replica // sorted by shard, then index
	cover         []subtree
	singles       []subtree                  // one subtree per replica
	coverFrom     uint64                     // first training step that sends cover; before it, some partitions lack some replicas
	contributions []paramserver.Contribution // one per subtree of cover
	spans         []span                     // by partition
	team          *cores.Team                // nil unless this is the loop's own set, and the model is built in
	summers       []summer                   // by thread
	untrusted     *shm.Memory                // holds the gradients of a module that runs as another user, or is nil
	prefetch      *prefetcher                // nil for a model without an embedding table
	overlap       *overlap                   // nil unless the job supports it
	starved       bool                       // the stream lacked the records of the last prepared step
	interrupt     context.CancelCauseFunc    // cancels the exchanges between shards
}

// subtree identifies one contribution: the summed gradient of a subtree of replicas, for one shard of the model.
type subtree struct {
	shard int
	shard.Subtree
}

// newReplicaSet returns the set for the indices assigned to this worker. gradients optionally supplies a buffer for
// each.
func newReplicaSet(o *objective, assigned []uint32, gradients ...[]float32) *replicaSet {
	s := &replicaSet{objective: o, spans: o.spans()}
	for i, leaf := range assigned {
		r := &replica{position: i, workspace: model.NewWorkspace()}
		r.index, r.shard = o.leaf(int(leaf))
		if len(gradients) > 0 {
			r.gradient = gradients[i]
		} else {
			r.gradient = make([]float32, o.gradientLen(int(leaf)))
		}
		r.total = r.gradient
		r.allocateRows(len(o.model.Tables()))
		s.replicas = append(s.replicas, r)
		s.singles = append(s.singles, subtree{r.shard, shard.Subtree{Lo: r.index, Hi: r.index + 1}})
	}
	s.cover = o.cover(assigned)
	if o.blocks != nil {
		o.blocks.Reserve(o.plan, len(assigned))
	}
	s.contributions = make([]paramserver.Contribution, len(s.singles))
	if len(o.model.Tables()) > 0 {
		s.prefetch = o.newPrefetcher()
	}
	return s
}

// cover returns the largest subtrees that a worker with the assigned indices can sum locally.
func (o *objective) cover(assigned []uint32) []subtree {
	var singles, cover []subtree
	for _, leaf := range assigned {
		index, m := o.leaf(int(leaf))
		singles = append(singles, subtree{m, shard.Subtree{Lo: index, Hi: index + 1}})
	}
	if o.codec != codec.None { // C5: a lossy codec must see each gradient before any summation.
		return singles
	}
	for m := range o.division.NumShards() {
		isAssigned := func(index int) bool {
			return slices.Contains(singles, subtree{m, shard.Subtree{Lo: index, Hi: index + 1}})
		}
		for _, node := range shard.Cover(o.plan.Replicas, isAssigned) {
			cover = append(cover, subtree{m, node})
		}
	}
	return cover
}

func (s *replicaSet) find(shard, index int) *replica {
	for _, r := range s.replicas {
		if r.index == index && r.shard == shard {
			return r
		}
	}
	return nil
}

// compute returns this worker's contributions to the step from version t to t+1. They are valid until the next call. It
// can fail only for a sharded model or a user's program.
//
// Replicas run in parallel, but no sum within a replica is split, and subtrees are added in a fixed order afterward.
// The result is therefore independent of the number of CPUs.
func (s *replicaSet) compute(t uint64, parameters []float32) ([]paramserver.Contribution, error) {
	compute := s.computeReplicas
	if s.objective.isSharded() {
		compute = s.computeShards
	}
	if err := compute(t, parameters); err != nil {
		return nil, err
	}
	return s.reduce(t), nil
}

// reduce sums the replicas' results for training step t into contributions.
func (s *replicaSet) reduce(t uint64) []paramserver.Contribution {
	defer s.objective.meter.End(s.objective.meter.Begin(timing.Sum))
	contributions, cover := s.contributions[:0], s.cover
	if t < s.coverFrom {
		cover = s.singles
	}
	for _, subtree := range cover {
		sum := s.fold(subtree, s.merge)
		if sum.clock > t {
			continue
		}
		contributions = contributions[:len(contributions)+1]
		c := &contributions[len(contributions)-1]
		c.Shard = subtree.shard
		c.Subtree = subtree.Subtree
		c.Records = sum.count
		c.Loss = sum.loss
		s.addRest(subtree)
		c.Gradient = sum.total
		c.Scans = sum.scans
		c.Control = sum.control
		if s.prefetch != nil {
			c.Tables = append(c.Tables[:0], sum.rows...)
		}
	}
	return contributions
}

// fold combines the replicas of a subtree in the fixed order, and returns the first one, which receives the result.
func (s *replicaSet) fold(subtree subtree, merge func(left, right *replica) *replica) *replica {
	return shard.Fold(subtree.Subtree, func(node shard.Subtree) (*replica, bool) {
		if node.Hi-node.Lo > 1 {
			return nil, false
		}
		return s.find(subtree.shard, node.Lo), true
	}, merge)
}

// computeReplica computes the gradient of one replica in training step t, unless the servers already have it.
func (s *replicaSet) computeReplica(r *replica, t uint64, parameters []float32) error {
	if r.clock > t {
		return nil
	}
	if s.objective.local != nil {
		return s.objective.round(r, t, parameters)
	}
	if err := s.loadReplica(r, t); err != nil {
		return err
	}
	if err := s.objective.compute(r, t, parameters); err != nil {
		return err
	}
	if s.objective.codec == codec.TopK {
		s.objective.sparsify(r)
	}
	if s.prefetch != nil {
		s.prefetch.end(r)
	}
	return nil
}

// loadReplica makes the batch of training step t the current one of a replica.
func (s *replicaSet) loadReplica(r *replica, t uint64) error {
	switch {
	case !s.objective.hasRecords(): // The script loads its own data.
		return nil
	case s.prefetch == nil:
		return s.objective.loadBatch(r, t)
	}
	s.prefetch.begin(r)
	return r.current.err
}

// merge adds the right half of a subtree to the left half, except for the dense gradient.
func (s *replicaSet) merge(left, right *replica) *replica {
	if s.prefetch != nil {
		s.prefetch.merge(left.sums[0], left.rows, right.rows)
		copy(left.rows, left.sums[0])
		left.sums[0], left.sums[1] = left.sums[1], left.sums[0]
	}
	left.control = optim.Merge(left.control, right.control)
	left.loss += right.loss
	left.count += right.count
	return left
}

// loss returns the mean loss over all records of training step t. pull must read embedding rows at the same version as
// parameters.
func (o *objective) loss(t uint64, parameters []float32, pull func(rows ...paramserver.Rows) error) (float64, error) {
	step := *o
	step.local = nil
	s := newReplicaSet(&step, []uint32{0})
	r := s.replicas[0]
	var failure error
	count := 0
	sum := shard.Fold(shard.Subtree{Lo: 0, Hi: o.plan.Replicas}, func(node shard.Subtree) (float64, bool) {
		if node.Hi-node.Lo > 1 || failure != nil {
			return 0, failure != nil
		}
		r.index = node.Lo
		if rows := s.prepare(t); len(rows) > 0 {
			failure = pull(rows...)
		}
		if failure == nil {
			failure = s.computeReplica(r, t, parameters)
		}
		count += r.count
		return r.loss, true
	}, func(left, right float64) float64 { return left + right })
	switch {
	case !o.countsTokens:
	case count > 0 || failure != nil:
		return sum / float64(count), failure
	case t > 0: // The step has no loss.
		return o.loss(t-1, parameters, pull)
	default:
		return 0, Permanent(errNoTokens)
	}
	if span := s.objective.span; span != nil {
		return sum / float64(span.Count(t)), failure
	}
	return sum / float64(o.plan.Count(t)), failure
}
