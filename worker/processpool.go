package worker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/probe"
	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/internal/host/nodefile"
	"github.com/weir-ml/weir/internal/host/sandbox"
	"github.com/weir-ml/weir/job/modelspec"
	"github.com/weir-ml/weir/job/warmstart"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

// processPool runs the processes of a user's model program, such as a PyTorch module. Each process computes one replica
// at a time on one CPU, so the pool size is the smaller of the worker's CPUs and replicas. With GPUs, there is one process
// for each. The choice of process does not affect the result, because random streams are keyed by training step and
// replica.
type processPool struct {
	config    program.Config
	layout    *model.Layout // the layout that every process must match
	store     blob.Store
	base      model.Base      // the stored frozen tensors that processes load; zero until known
	findings  json.RawMessage // the findings of the job's check; see program.Join
	numerics  *probe.Check
	parent    *modelspec.Parent // nil unless the job is a fork
	earlier   *model.Model      // nil unless the job is a warm start
	gpus      int               // if not 0, process i computes on GPU i
	maxProcs  int
	replicas  int // the job's number of replicas
	objective *objective
	updates   uint64 // optimizer updates before the warm start

	baseFile      nodefile.File // the node's copy of base
	unsharedBytes int64         // see program.Description
	memoryBytes   int64         // the worker's reservation

	warnf     func(format string, args ...any) // see warningReporter
	differing atomic.Pointer[[]string]         // the constants in which a process differs from layout, if any

	// locate names the file of a record that the program rejected; see operator.LocateRecord.
	locate func(records []int, err error) error

	// procs holds all started processes; after openProcessPool, only attach adds to it. idle holds those that are not
	// computing.
	procs   []*program.Program
	idle    chan *program.Program
	cleanup func()
}

// openProcessPool starts the program named in config, and completes config with the program's model description. If
// another worker has already stored a description, that one is used. It returns nil for a model of built-in layers.
func openProcessPool(
	ctx context.Context, cfg Config, step Step, o *orderState, config *workflow.TrainConfig, from *warmstart.Model, warnf func(string, ...any),
) (pool *processPool, err error) {
	if config.Model.Program == nil {
		return nil, nil
	}
	step.Leader.SetObstacle(config.Model.Title() + " is starting")
	defer step.Leader.SetObstacle("")
	dir, cleanup, err := unpackCode(ctx, cfg, step)
	if err != nil {
		return nil, err
	}
	gpus := moduleGPUs(step.Spec, config)
	maxProcs := cmp.Or(gpus, max(int(step.Spec.GetResources().GetCpuMillis()/1000), 1))
	pool = &processPool{
		config:   program.Config{Program: *config.Model.Program, Schema: config.Data.Schema, Catalog: config.Model.Catalog, Dir: dir, Seed: step.Spec.GetSeed(), LabelWeights: config.Model.LabelWeights},
		maxProcs: maxProcs, idle: make(chan *program.Program, maxProcs), cleanup: cleanup,
		store: cfg.Store, gpus: gpus, base: from.Frozen(), warnf: warnf, memoryBytes: int64(step.Spec.GetResources().GetMemoryBytes()),
	}
	// A warm start keeps the layout of the earlier model, which may hold its frozen tensors in the flat vector.
	pool.config.SeparateBase = config.Model.Class != "" && config.Data.Schema.Edition.Has(encoding.FrozenBase) && !from.Exists() && config.Catalog == nil
	pool.config.PipelineShards = pipelineShards(config, edition.Edition(step.Spec.GetEdition()))
	pool.replicas = config.Replicas
	pool.earlier = from.Earlier()
	defer func() {
		if err != nil {
			pool.close()
		}
	}()
	pool.config.Program.Lock = step.Spec.GetPythonLock().GetDigest() // not the lock of a warm start's base model
	pool.config.Program.Seed = nil                                   // A refit has copied the seed of the job that it repeats.
	if edition.Edition(step.Spec.GetEdition()).Has(encoding.VerifiedModules) {
		pool.config.Program.Seed = new(from.ConstructorSeed(step.Spec.GetSeed()) & program.MaxSeed)
	}
	key, err := modelspec.KeyOf(step.Spec, config)
	if err != nil {
		return pool, err
	}
	if pool.parent, err = openModelParent(ctx, step, key, *config); err != nil {
		return pool, err
	}
	if err := pool.inheritBase(ctx); err != nil {
		return pool, err
	}
	pool.numerics = probe.NewCheck(pool.store, key, step.Spec.GetNode(), warnf)
	open, data := step.Files.Of(config.Data), config.Data
	pool.locate = func(records []int, err error) error { return operator.LocateRecord(ctx, open, data, records, err) }
	if pool.config.Sample, err = dataloader.Head(ctx, open, data, program.SampleRecords); err != nil {
		return pool, operator.DataError(err)
	}
	pool.config.MaxRecords = config.Batch
	pool.config.MaxStageRecords = shareOf(config.Batch, cmp.Or(config.ModelParallel.MicroBatches, model.DefaultMicroBatches))
	d, desc, err := pool.startFirst(ctx, step, o, config, key)
	if err != nil {
		return pool, pool.locate(nil, err)
	}
	pool.layout = &d.Layout
	if pool.checkLayout(&desc.Layout) != nil {
		return pool, pool.checkLayout(&desc.Layout)
	}
	if d.Findings != nil {
		desc.Notes = d.Notes
	}
	for _, note := range slices.Concat(desc.Notes, d.TableNotes) {
		step.Notes.Notef("%s", note)
	}
	if reason := d.Layout.WhyNoNetwork(); reason != "" && !d.Layout.Prepares() && d.Layout.Stages == nil && !config.Data.Schema.Unlabeled {
		step.Notes.Notef("%s has no ONNX graph, so predictions must run its program: %s", config.Model.Title(), reason)
	}
	d.ApplyTo(config)
	config.Model.Program.Code = step.Spec.GetFolder().GetCode().GetDigest()
	config.Model.Program.Lock = pool.config.Program.Lock
	config.Model.Program.Seed = pool.config.Program.Seed
	return pool, nil
}

// unpackCode unpacks the step's code into a directory, and returns it with a cleanup function.
func unpackCode(ctx context.Context, cfg Config, step Step) (dir string, cleanup func(), err error) {
	cleanup = func() {}
	var inputs []string // The program may open the input files in place.
	for _, file := range step.Spec.GetFiles() {
		inputs = append(inputs, file.GetPath())
	}
	if err := sandbox.Current().Expose(inputs...); err != nil {
		return "", cleanup, err
	}
	dir = cfg.Folder
	if dir == "" {
		if dir, err = os.MkdirTemp("", "weir-model-"); err != nil {
			return "", cleanup, err
		}
		cleanup = func() { _ = os.RemoveAll(dir) }
	}
	dir = filepath.Join(dir, "model")
	if err := os.Mkdir(dir, 0o700); err != nil {
		cleanup()
		return "", nil, err
	}
	if code := step.Spec.GetFolder().GetCode(); code != nil {
		files, err := cas.New(cfg.Store).Open(ctx, code.GetDigest())
		if err == nil {
			err = cas.Unpack(files, dir)
		}
		if err != nil {
			cleanup()
			return "", nil, fmt.Errorf("unpack the model's code: %w", err)
		}
	}
	return dir, cleanup, nil
}

// moduleGPUs returns the number of GPUs on which a worker computes a PyTorch module.
func moduleGPUs(spec *weirv1.TaskSpec, config *workflow.TrainConfig) int {
	if p := config.Model.Program; p == nil || p.Class == "" {
		return 0
	}
	return int(spec.GetResources().GetGpus())
}

// gpuName returns PyTorch's name for one of the GPUs that the agent has made visible to the task.
func gpuName(index int) string { return "cuda:" + strconv.Itoa(index) }

func (pool *processPool) add(p *program.Program) {
	pool.procs = append(pool.procs, p)
	pool.idle <- p
}

// checkLayout returns an error if a process's model or numerics differ from those that the job started with.
func (pool *processPool) checkLayout(layout *model.Layout) error {
	name := pool.config.Program.Title()
	if difference := pool.layout.Difference(layout); difference != "" {
		return Permanent(fmt.Errorf("%s builds a different model in each process: %s; the model must depend only on its arguments, inputs and outputs",
			name, difference))
	}
	if err := program.CheckProcessing(name, pool.layout, layout); err != nil {
		return Permanent(err)
	}
	if names := pool.layout.Hidden.Differences(layout.Hidden); len(names) > 0 {
		pool.differing.Store(&names)
		pool.warnf("%s has other values in each process, so replicas that use it train different functions; "+
			"draw it from the global generators, or register it as a buffer", names[0])
	}
	if pool.layout.Repeatable && pool.layout.Numerics != layout.Numerics {
		return Permanent(fmt.Errorf("%s uses %s on this node, but training started with %s, so the result would not be reproducible; "+
			"install the same versions on all nodes, and select one GPU model with 'where'", name, layout.Numerics, pool.layout.Numerics))
	}
	return nil
}

// attach grows the pool to the size that the replicas need, and maps the client's shared memory into every process.
func (pool *processPool) attach(ctx context.Context, client *paramserver.Client, set *replicaSet) error {
	replicas := len(set.replicas)
	want := min(replicas, pool.maxProcs)
	var group errgroup.Group
	group.SetLimit(program.ConcurrentStarts(pool.load(program.SizeOf(pool.layout), replicas), pool.memoryBytes))
	started := make([]*program.Program, max(want-len(pool.procs), 0))
	for i := range started {
		group.Go(func() (err error) {
			started[i], err = pool.start(ctx, len(pool.procs)+i)
			return err
		})
	}
	err := group.Wait()
	for _, p := range started {
		if p != nil {
			pool.add(p)
		}
	}
	if err != nil {
		return err
	}
	var all []*program.Program // Drain the pool, since a process may still be computing for the speculator.
	for range pool.procs {
		p := <-pool.idle
		all = append(all, p)
		if set.untrusted != nil {
			err = errors.Join(err, p.ShareIsolated(set.untrusted, client.SharedMemory()))
		} else {
			err = errors.Join(err, p.Share(client.SharedMemory()))
		}
	}
	for _, p := range all {
		pool.idle <- p
	}
	return err
}

// takeCopyTime returns the longest time that a process has spent on copies since the last call.
func (pool *processPool) takeCopyTime() (longest time.Duration) {
	for _, p := range pool.procs {
		longest = max(longest, p.TakeCopyTime())
	}
	return longest
}

// batchOf returns the input of a replica for training step t.
func (pool *processPool) batchOf(r *replica, t uint64) program.Batch {
	m, input := pool.objective.model, r.current.batch
	b := program.Batch{
		Arrays: model.Arrays{Rows: input.Rows, Features: input.Features, Raw: input.Raw}, Labels: input.Labels, Targets: input.Targets,
		Weights: input.Weights, Groups: input.Groups, Draws: pool.objective.randomKey(r, t),
		MicroBatch: pool.objective.microBatch, Count: &r.count,
	}
	if r.onFinal != nil {
		b.OnFinal = func(tensor int, loss float64) {
			final := &m.Tensors()[tensor]
			r.onFinal(final.Offset, final.Offset+final.Size, loss)
		}
	}
	if len(m.Embeddings()) > 0 && m.Towers() == nil {
		b.Embedded, b.EmbeddedGradients = r.embeddings.lookup(m, input)
	}
	b.Step = new(pool.updates + t)
	return b
}

// gradient implements gradientSource.
func (pool *processPool) gradient(r *replica, t uint64, parameters []float32) (err error) {
	m, input := pool.objective.model, r.current.batch
	b := pool.batchOf(r, t)
	var absent []int
	r.reason = ""
	if pool.objective.microBatches > 0 {
		r.loss, absent, err = pool.shardGradient(r, b, parameters)
	} else {
		r.loss, absent, err = pool.wholeGradient(r, b, parameters)
	}
	if err != nil {
		return operator.ProgramError(pool.locate(r.records, err))
	}
	if input.Rows == 0 { // The last step of an epoch may have no records for this replica.
		for tensor := range m.TrainedEnds() {
			absent = append(absent, tensor)
		}
	}
	r.control = nil
	if len(absent) > 0 {
		r.control = &optim.Control{Absent: absent}
	}
	for i, gradient := range b.EmbeddedGradients {
		m.EmbedGradient(r.workspace, i, input, gradient)
	}
	return nil
}

// wholeGradient computes a replica in the next idle process. It returns the loss and the tensors without a gradient.
func (pool *processPool) wholeGradient(r *replica, b program.Batch, parameters []float32) (loss float64, absent []int, err error) {
	p := <-pool.idle
	defer func() { pool.idle <- p }()
	if m := pool.objective.model; m.Towers() != nil {
		r.count = b.Rows
		loss, absent, err = pairGradient(p, m, r, b.Draws, parameters)
	} else {
		m.BeginEmbedGradient(r.workspace, r.current.batch)
		loss, absent, err = p.GradientWithAbsent(parameters, b, r.gradient)
	}
	if loss*0 != 0 {
		r.reason = p.Reason()
	}
	return loss, absent, err
}

// embeddingBuffers holds the embedded inputs of a batch and their gradients.
type embeddingBuffers struct {
	inputs    []model.Embedded
	gradients [][]float32
}

func (e *embeddingBuffers) lookup(m *model.Model, b model.Batch) ([]model.Embedded, [][]float32) {
	declared := m.Embeddings()
	if e.inputs == nil {
		e.inputs = make([]model.Embedded, len(declared))
		e.gradients = make([][]float32, len(declared))
	}
	for i, d := range declared {
		input := &e.inputs[i]
		input.Values = sparse.Resize(input.Values, b.Rows*d.Rows()*d.Dimension)
		e.gradients[i] = sparse.Resize(e.gradients[i], len(input.Values))
		if d.Length > 0 {
			input.Mask = sparse.Resize(input.Mask, b.Rows*d.Length)
		}
		m.Embed(i, b, input.Values, input.Mask)
	}
	return e.inputs, e.gradients
}

// network returns a model.Network that runs the program with the contents of parameters at the time of each call.
func (pool *processPool) network(parameters []float32) model.Network {
	return poolNetwork{pool, parameters}
}

type poolNetwork struct {
	pool       *processPool
	parameters []float32
}

func (n poolNetwork) Outputs(in model.Arrays, out []float32) error {
	p := <-n.pool.idle
	defer func() { n.pool.idle <- p }()
	return operator.ProgramError(p.Outputs(n.parameters, in, out))
}

// close stops all processes.
func (pool *processPool) close() {
	if pool == nil {
		return
	}
	for _, p := range pool.procs {
		_ = p.Close() // The exit status of a process that was asked to stop is irrelevant.
	}
	pool.cleanup()
}
