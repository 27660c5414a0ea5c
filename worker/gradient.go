package worker

import (
	"context"
	"errors"
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/workflow"
)

// minParallelWork is the number of records times parameters of a replica from which other processors are worth waking. A row
// of a table is found and read in pieces, so that it counts like many parameters of a matrix.
const (
	minParallelWork = 1 << 18
	rowWork         = 64
)

// work is how much a replica has to do for a version, in records times parameters.
func (o *objective) work() int {
	work := o.model.NumParameters()
	for _, table := range o.model.Tables() {
		work += o.table.NumCategories() * (rowWork + 4*table.Dimension)
	}
	return int(o.perVersion()) * o.plan.Batch * work
}

// objective is what a training minimises: a pure function of training step, replica and parameters.
type objective struct {
	model    *model.Model
	division *model.Division
	table    *dataloader.Table
	// release ends the use of the table.
	release func()
	plan    dataloader.Plan
	groups  *dataloader.Groups // for models that rank within groups, else nil
	codec   codec.Codec
	local   *local // nil in other modes
	// programs are nil for a model of layers.
	programs programs
	pace
	partitions int
	// end is the version with which this part of the training ends; 0 for the last one of all.
	end uint64
	// earlierSteps is the number of training steps before a warm start. Random streams continue after them.
	earlierSteps uint64
}

// programs compute the gradients of a model that is a program of somebody's own.
type programs interface {
	// gradient fills in gradient, loss and count of a replica for training step t. It is asked for several replicas at once.
	gradient(r *replica, t uint64, parameters []float32) error
}

// openObjective reads the data of a training and checks its settings.
func openObjective(ctx context.Context, step Step, config *workflow.TrainConfig) (o objective, err error) {
	if o.model, err = model.New(config.Model, config.Data.Schema); err != nil {
		return o, Permanent(err)
	}
	if o.division, err = o.model.Divide(config.ModelParallel, config.Model); err != nil {
		return o, Permanent(err)
	}
	if o.codec, err = codec.Parse(config.Codec); err != nil {
		return o, Permanent(err)
	}
	o.pace, o.partitions = paceOf(config), config.Partitions
	if o.divided() && (o.async || config.Mode == workflow.ModeLocal || config.DoubleAfter > 0) {
		return o, Permanent(errors.New("model_parallel requires 'mode: sync' and cannot be used with speculate_after"))
	}
	if o.codec == codec.TopK && !o.async {
		return o, Permanent(errors.New("the topk codec requires mode 'ssp' or 'async', because its residuals are lost when a worker fails, so the result would not be reproducible"))
	}
	if o.codec == codec.TopK && o.model.NumAverages() > 0 {
		return o, Permanent(errors.New("the topk codec does not support models with running averages (batch normalization); use layer_norm instead of batch_norm, or another codec"))
	}
	if o.local, err = newLocal(config, o.model); err != nil {
		return o, Permanent(err)
	}
	o.plan = config.Plan(step.Spec.GetSeed())
	if err := o.plan.Validate(); err != nil {
		return o, Permanent(err)
	}
	if fraction := step.Spec.GetFraction(); fraction > 0 {
		if o.async {
			return o, Permanent(errors.New("successive halving requires deterministic training; use mode 'sync' or 'local'"))
		}
		o.end = config.VersionsOf(fraction)
	}
	if o.table, o.release, err = openTable(ctx, step, config.Data); err != nil {
		return o, err
	}
	if group, ranks := o.model.RankedWithin(); ranks && config.Data.Schema.Edition.Has(edition.RankedTogether) {
		o.groups = o.table.GroupBy(group)
	}
	return o, nil
}

// recordsOf returns the records that a replica uses in training step t, in its own memory.
func (o *objective) recordsOf(r *replica, t uint64) []int {
	if o.groups != nil {
		return o.groups.Draw(o.plan, r.records, t, r.index)
	}
	return o.plan.Draw(r.records, t, r.index)
}

// replica is a logical worker with the memory that its gradient needs.
type replica struct {
	index     int
	shard     int               // of a divided model, else 0: the gradient is that of its parameters
	seat      *paramserver.Seat // in the exchange with the others; nil for a model that is whole
	workspace *model.Workspace
	records   []int
	now       drawn
	next      drawn // for the step after that; unused without a table

	// What the last training step gave: sums over the records, or over a subtree that begins with this replica.
	gradient []float32
	rows     shard.RowGradients
	loss     float64
	count    int
	control  *optim.Control // nil for most models

	embeddings embeddings // for a program

	own   ownState
	held  held                  // by the codec topk
	clock uint64                // training steps that the servers have; 0 where all replicas share their steps
	sums  [2]shard.RowGradients // memory for rows of subtrees; one of them is free at any time
}

// gradientLen is the number of values in the gradient of a replica, or of a shard of one.
func (o *objective) gradientLen(leaf int) int {
	_, shard := o.leaf(leaf)
	first, end := o.division.Range(shard)
	return end - first
}

// draw reads the records of a replica in training step t.
func (o *objective) draw(r *replica, t uint64) {
	r.records = o.recordsOf(r, t)
	o.table.Batch(r.records, &r.now.batch)
}

// compute makes the gradient of the records that a replica has drawn for training step t. Only a program can fail.
func (o *objective) compute(r *replica, t uint64, parameters []float32) error {
	if o.programs != nil {
		return o.programs.gradient(r, t, parameters)
	}
	r.now.batch.Draws = o.draws(r, t)
	r.loss = o.model.Gradient(r.workspace, parameters, r.now.batch, r.gradient)
	r.count = r.now.batch.Rows
	return nil
}

// draws names the random numbers of a replica in training step t. A gang has at most 2^16 replicas.
func (o *objective) draws(r *replica, t uint64) random.Key {
	return random.Key{Seed: o.plan.Seed, Purpose: random.Dropout, Stream: (o.earlierSteps+t)<<16 | uint64(r.index)}
}

// share is the part of every training step that this worker carries.
type share struct {
	objective     *objective
	replicas      []*replica // by shard and index ascending
	cover         []subtree
	singles       []subtree                  // the replicas, each by itself
	together      uint64                     // training step from which cover is sent; before it some partitions lack some replicas
	contributions []paramserver.Contribution // one for each subtree of cover
	ahead         *lookahead                 // nil for a model without a table
	interrupt     context.CancelCauseFunc    // ends all that shards exchange
}

// subtree is what this worker contributes at once: the gradient of a subtree of replicas, for one shard of the model.
type subtree struct {
	shard int
	shard.Subtree
}

// newShare takes the indices that an assignment has for this worker, and memory for the gradient of each; it makes that itself if
// there is none.
func newShare(o *objective, carried []uint32, gradients ...[]float32) *share {
	s := &share{objective: o}
	for i, leaf := range carried {
		r := &replica{workspace: model.NewWorkspace()}
		r.index, r.shard = o.leaf(int(leaf))
		if len(gradients) > 0 {
			r.gradient = gradients[i]
		} else {
			r.gradient = make([]float32, o.gradientLen(int(leaf)))
		}
		s.replicas = append(s.replicas, r)
	}
	for _, r := range s.replicas {
		s.singles = append(s.singles, subtree{r.shard, shard.Subtree{Lo: r.index, Hi: r.index + 1}})
	}
	s.cover = o.cover(carried)
	s.contributions = make([]paramserver.Contribution, len(s.singles))
	if tables := o.model.Tables(); len(tables) > 0 {
		s.ahead = newLookahead(o.table.Keys(), tables[0].Dimension)
	}
	return s
}

// cover returns the subtrees that a worker contributes if it carries some indices.
func (o *objective) cover(carried []uint32) []subtree {
	var singles, cover []subtree
	for _, leaf := range carried {
		index, m := o.leaf(int(leaf))
		singles = append(singles, subtree{m, shard.Subtree{Lo: index, Hi: index + 1}})
	}
	if o.codec != codec.None { // Rule C5: what a codec rounds has not been added to anything
		return singles
	}
	for m := range o.division.NumShards() {
		has := func(index int) bool {
			return slices.Contains(singles, subtree{m, shard.Subtree{Lo: index, Hi: index + 1}})
		}
		for _, node := range shard.Cover(o.plan.Replicas, has) {
			cover = append(cover, subtree{m, node})
		}
	}
	return cover
}

func (s *share) find(shard, index int) *replica {
	for _, r := range s.replicas {
		if r.index == index && r.shard == shard {
			return r
		}
	}
	return nil
}

// compute returns this worker's contributions to the step from version t to t+1. They are valid until the next call. Only a divided
// model can fail, by what its shards exchange, and a program.
//
// Processors share the replicas, never the sums within one, and subtrees are added in their fixed order afterwards: so
// their number changes no bit.
func (s *share) compute(t uint64, parameters []float32) ([]paramserver.Contribution, error) {
	compute := s.computeReplicas
	if s.objective.divided() {
		compute = s.computeShards
	}
	if err := compute(t, parameters); err != nil {
		return nil, err
	}
	return s.add(t), nil
}

func (s *share) computeReplicas(t uint64, parameters []float32) error {
	o := s.objective
	processors := min(runtime.GOMAXPROCS(0), len(s.replicas))
	if o.programs != nil {
		processors = len(s.replicas) // Their programs compute, and this process waits.
	} else if o.work() < minParallelWork {
		processors = 1
	}
	if processors == 1 {
		for _, r := range s.replicas {
			if err := s.replica(r, t, parameters); err != nil {
				return err
			}
		}
		return nil
	}
	var running errgroup.Group
	for first := range processors {
		running.Go(func() error {
			for i := first; i < len(s.replicas); i += processors {
				if err := s.replica(s.replicas[i], t, parameters); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return running.Wait()
}

// add makes contributions of what the replicas have computed for training step t.
func (s *share) add(t uint64) []paramserver.Contribution {
	made, cover := s.contributions[:0], s.cover
	if t < s.together {
		cover = s.singles
	}
	for _, subtree := range cover {
		sum := shard.Fold(subtree.Subtree, func(node shard.Subtree) (*replica, bool) {
			if node.Hi-node.Lo > 1 {
				return nil, false
			}
			return s.find(subtree.shard, node.Lo), true
		}, s.join)
		if sum.clock > t {
			continue
		}
		made = made[:len(made)+1]
		c := &made[len(made)-1]
		c.Shard, c.Subtree, c.Records, c.Loss, c.Gradient = subtree.shard, subtree.Subtree, sum.count, sum.loss, sum.gradient
		c.Control = sum.control
		if s.ahead != nil {
			c.Tables = append(c.Tables[:0], sum.rows)
		}
	}
	return made
}

// replica makes the gradient of one replica in training step t, unless the servers have it.
func (s *share) replica(r *replica, t uint64, parameters []float32) error {
	if r.clock > t {
		return nil
	}
	if s.objective.local != nil {
		return s.objective.round(r, t, parameters)
	}
	if s.objective.table == nil {
		// The program has data of its own.
	} else if s.ahead == nil {
		s.objective.draw(r, t)
	} else {
		s.ahead.begin(r)
	}
	if err := s.objective.compute(r, t, parameters); err != nil {
		return err // The rows have no gradient.
	}
	if s.objective.codec == codec.TopK {
		s.objective.holdBack(r)
	}
	if s.ahead != nil {
		s.ahead.end(r)
	}
	return nil
}

// join adds the right half of a subtree to the left one.
func (s *share) join(left, right *replica) *replica {
	kernel.Add(left.gradient, right.gradient)
	if s.ahead != nil {
		left.sums[0].Merge(&left.rows, &right.rows, s.ahead.dimension)
		left.rows = left.sums[0]
		left.sums[0], left.sums[1] = left.sums[1], left.sums[0]
	}
	left.control = optim.Merge(left.control, right.control)
	left.loss += right.loss
	left.count += right.count
	return left
}

// loss is the mean loss over all records of training step t. pull reads rows of the model's table, of the same version as the
// parameters.
func (o *objective) loss(t uint64, parameters []float32, pull func(rows ...paramserver.Rows) error) (float64, error) {
	step := *o
	step.local = nil
	s := newShare(&step, []uint32{0})
	r := s.replicas[0]
	var failure error
	sum := shard.Fold(shard.Subtree{Lo: 0, Hi: o.plan.Replicas}, func(node shard.Subtree) (float64, bool) {
		if node.Hi-node.Lo > 1 || failure != nil {
			return 0, failure != nil
		}
		r.index = node.Lo
		if rows := s.prepare(t); len(rows) > 0 {
			failure = pull(rows...)
		}
		if failure == nil {
			failure = s.replica(r, t, parameters)
		}
		return r.loss, true
	}, func(left, right float64) float64 { return left + right })
	return sum / float64(o.plan.Count(t)), failure
}
