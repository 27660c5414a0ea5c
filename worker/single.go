package worker

import (
	"context"
	"errors"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/model/sparse"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/workflow"
)

// Single runs a synchronous training job in one process, with one in-memory copy of the parameters and no servers,
// messages or checkpoints. It uses the same replicas, records and kernels as a distributed job and produces a
// bit-for-bit identical model, which makes it the baseline for measuring communication overhead.
type Single struct {
	objective
	optimizer    optim.Optimizer
	rowOptimizer optim.Optimizer
	parameters   []float32
	state        [][]float32 // of the optimizer
	rows         *denseTable // nil for a model without an embedding table
}

// OpenSingle loads the data of a train step and initializes its model.
func OpenSingle(ctx context.Context, step Step) (*Single, error) {
	config, err := workflow.DecodeTrain(step.Spec.GetConfig())
	if err != nil {
		return nil, err
	}
	if config.Catalog != nil {
		return nil, errors.New("single-process training does not support a catalog")
	}
	if config.Model.Trees != nil {
		return nil, errors.New("single-process training does not support trees")
	}
	step.Cache = nil                        // The table is then garbage collected with the Single.
	config.ModelParallel = model.Parallel{} // Sharding does not affect the result.
	o, err := openObjective(ctx, step, &config)
	if err != nil {
		return nil, err
	}
	if o.async || o.local != nil || o.codec != codec.None || config.ClipNorm > 0 || config.NonFinite == "skip" {
		return nil, errors.New("single-process training requires 'mode: sync' and does not support 'codec', 'clip_norm' or 'non_finite: skip'")
	}
	s := &Single{objective: o, parameters: make([]float32, o.model.NumParameters())}
	if s.optimizer, err = optim.New(config.Optimizer); err != nil {
		return nil, err
	}
	if s.rowOptimizer, err = config.Table.New(config.Optimizer); err != nil {
		return nil, err
	}
	if t := config.Table; t.AdmitAfter > 1 || t.ExpireAfter > 0 || t.Precision != "" && t.Precision != "fp32" {
		return nil, errors.New("single-process training does not support 'admit_after', 'expire_after' or 'precision'; remove them from the 'table' settings")
	}
	s.model.Initialize(s.parameters, 0, s.plan.Seed)
	s.state = make([][]float32, s.optimizer.Slots())
	for i := range s.state {
		s.state[i] = make([]float32, len(s.parameters))
	}
	if tables := s.model.Tables(); len(tables) > 0 {
		s.rows = s.newDenseTable(tables[0].Dimension)
	}
	return s, nil
}

// Records returns the number of records that Train processes over all epochs.
func (sg *Single) Records() int { return sg.plan.Records * sg.plan.Epochs }

// Train trains to the last version and returns the model digest.
func (sg *Single) Train(ctx context.Context) (digest string, err error) {
	replicas := make([]uint32, sg.plan.Replicas)
	for i := range replicas {
		replicas[i] = uint32(i)
	}
	s := newReplicaSet(&sg.objective, replicas)
	for t := uint64(0); t < sg.plan.Steps(); t++ {
		if err := ctx.Err(); err != nil {
			return "", err
		}
		if sg.rows != nil {
			sg.rows.read(s.prefetch, s.prepare(t)[0].Values)
		}
		contributions, err := s.compute(t, sg.parameters)
		if err != nil {
			return "", err
		}
		sum := &contributions[0] // All replicas are local, so there is one contribution.
		scale := 1 / float32(sum.Records)
		kernel.Scale(scale, sum.Gradient)
		step := sg.optimizer.Step(0, t+1)
		step.UpdateModel(sg.model.NumAverages(), sg.parameters, sg.state, sum.Gradient)
		if sg.rows != nil {
			kernel.Scale(scale, sum.Tables[0].Values)
			sg.rows.update(t+1, &sum.Tables[0])
		}
	}
	if sg.rows == nil {
		return sg.model.Digest(sg.parameters), nil
	}
	return sg.model.Digest(sg.parameters, sg.rows.digest()), nil
}

// denseTable holds an embedding row for every key of the dataset, in key order. A row is its values followed by the
// optimizer state.
type denseTable struct {
	keys             []uint64
	optimizer        optim.Optimizer
	dimension, width int
	values           []float32

	// Scratch space for the current training step.
	ids    []uint32    // indices of the step's rows
	slices [][]float32 // those rows, gathered: first the values, then each slot of the optimizer state
}

func (sg *Single) newDenseTable(dimension int) *denseTable {
	keys, slots := sg.table.Keys(), sg.rowOptimizer.Slots()
	width := dimension + slots*sg.rowOptimizer.StateOf(dimension)
	w := &denseTable{
		keys: keys, optimizer: sg.rowOptimizer, dimension: dimension, width: width, values: make([]float32, len(keys)*width),
		slices: make([][]float32, 1+slots),
	}
	for i, key := range keys {
		sg.model.InitializeRow(w.values[i*w.width:i*w.width+dimension], key, sg.plan.Seed)
	}
	return w
}

// read gathers the rows of the next training step. It writes their values to values, where the replicas read them.
func (t *denseTable) read(prefetch *prefetcher, values []float32) {
	t.ids = prefetch.all
	t.slices[0] = values
	d, state := t.dimension, t.optimizer.StateOf(t.dimension)
	for i := range t.slices[1:] {
		t.slices[i+1] = sparse.Resize(t.slices[i+1], len(t.ids)*state)
	}
	for i, id := range t.ids {
		row := t.values[int(id)*t.width : (int(id)+1)*t.width]
		if d == 1 {
			for slot, value := range row {
				t.slices[slot][i] = value
			}
			continue
		}
		copy(values[i*d:(i+1)*d], row)
		for slot, slice := range t.slices[1:] {
			copy(slice[i*state:(i+1)*state], row[d+slot*state:])
		}
	}
}

// update applies the mean gradient, which is in the same order, to the gathered rows and writes them back.
func (t *denseTable) update(version uint64, gradient *shard.RowGradients) {
	d, state := t.dimension, t.optimizer.StateOf(t.dimension)
	step := t.optimizer.Step(0, version)
	step.UpdateRows(d, t.slices[0], t.slices[1:], gradient.Values)
	for i, id := range t.ids {
		row := t.values[int(id)*t.width : (int(id)+1)*t.width]
		if d == 1 {
			for slot := range row {
				row[slot] = t.slices[slot][i]
			}
			continue
		}
		copy(row[:d], t.slices[0][i*d:])
		for slot, slice := range t.slices[1:] {
			copy(row[d+slot*state:d+(slot+1)*state], slice[i*state:])
		}
	}
}

func (t *denseTable) digest() (sum sparse.Digest) {
	var hasher sparse.Hasher
	for i, key := range t.keys {
		hasher.Add(&sum, key, t.values[i*t.width:i*t.width+t.dimension])
	}
	return sum
}
