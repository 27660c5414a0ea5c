package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sync/errgroup"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/checkpoint/modelspec"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/host/sandbox"
	"github.com/weir-ml/weir/internal/model/program"
	"github.com/weir-ml/weir/internal/sparse"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

// processPool runs the processes of a user's model program, such as a PyTorch module. Each process computes one replica
// at a time on one CPU, so the pool size is the smaller of the worker's CPUs and replicas. The choice of process does
// not affect the result, because random streams are keyed by training step and replica.
type processPool struct {
	config        program.Config
	layout        *model.Layout // that every process must match
	maxProcs      int
	objective     *objective
	updates       uint64 // optimizer updates before the warm start
	skipNonFinite bool   // skip training steps whose loss is not finite

	// procs holds all started processes; after openProcessPool, only attach adds to it. idle holds those that are not
	// computing.
	procs   []*program.Program
	idle    chan *program.Program
	cleanup func()
}

// openProcessPool starts the program named in config, and completes config with the program's model description. If
// another worker has already stored a description, that one is used. It returns nil for a model of built-in layers.
func openProcessPool(ctx context.Context, cfg Config, step Step, session Session, config *workflow.TrainConfig) (pool *processPool, err error) {
	if config.Model.Program == nil {
		return nil, nil
	}
	reportBlocked := func(reason string) {
		session.Tell(&weirv1.TaskReport{Report: &weirv1.TaskReport_Obstacle{Obstacle: &weirv1.Obstacle{Reason: reason}}})
	}
	reportBlocked(config.Model.Title() + " is starting")
	defer reportBlocked("")
	dir, cleanup, err := unpackCode(ctx, cfg, step)
	if err != nil {
		return nil, err
	}
	maxProcs := max(int(step.Spec.GetResources().GetCpuMillis()/1000), 1)
	pool = &processPool{
		config:   program.Config{Program: *config.Model.Program, Schema: config.Data.Schema, Dir: dir, Seed: step.Spec.GetSeed()},
		maxProcs: maxProcs, skipNonFinite: config.NonFinite == "skip", idle: make(chan *program.Program, maxProcs), cleanup: cleanup,
	}
	defer func() {
		if err != nil {
			pool.close()
		}
	}()
	key, err := modelspec.KeyOf(step.Spec, config)
	if err != nil {
		return pool, err
	}
	if pool.config.Sample, err = dataloader.Head(ctx, step.Files.Of(config.Data), config.Data, program.SampleRecords); err != nil {
		return pool, operator.DataError(err)
	}
	first, desc, err := pool.start(ctx)
	if err != nil {
		return pool, err
	}
	pool.add(first)
	d, err := modelspec.Read(ctx, cfg.Store, key)
	if errors.Is(err, blob.ErrNotFound) {
		d, err = storeDescription(ctx, cfg.Store, key, first, desc)
	}
	if err != nil {
		return pool, err
	}
	if pool.layout = &d.Layout; pool.checkLayout(&desc.Layout) != nil {
		return pool, pool.checkLayout(&desc.Layout)
	}
	for _, note := range desc.Notes {
		step.Notes.Notef("%s", note)
	}
	if reason := d.Layout.WhyNoNetwork(); reason != "" {
		step.Notes.Notef("%s has no ONNX graph, so predictions must run its program: %s", config.Model.Title(), reason)
	}
	d.ApplyTo(config)
	config.Model.Program.Code = step.Spec.GetFolder().GetCode().GetDigest()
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
	if dir = cfg.Folder; dir == "" {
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

// start starts another process and checks its layout. The caller adds it to the pool.
func (pool *processPool) start(ctx context.Context) (p *program.Program, desc *program.Description, err error) {
	if p, err = program.Start(ctx, pool.config); err != nil {
		return nil, nil, operator.ProgramError(err)
	}
	if desc, err = p.Describe(ctx); err == nil && pool.layout != nil {
		err = pool.checkLayout(&desc.Layout)
	}
	if err != nil {
		_ = p.Close() // err is more informative.
		return nil, nil, operator.ProgramError(err)
	}
	return p, desc, nil
}

func (pool *processPool) add(p *program.Program) {
	pool.procs = append(pool.procs, p)
	pool.idle <- p
}

// storeDescription stores a program's model description and ONNX graph for all tasks of the job.
func storeDescription(ctx context.Context, store blob.Store, key string, p *program.Program, desc *program.Description) (d modelspec.Description, err error) {
	d.Layout = desc.Layout
	graph, reason, err := p.Graph(ctx, desc)
	if err != nil {
		return d, operator.ProgramError(err)
	}
	if d.Layout.NoNetwork = reason; reason == "" {
		ref, err := cas.New(store).Put(ctx, graph)
		if err != nil {
			return d, fmt.Errorf("store the model's graph: %w", err)
		}
		d.Layout.Network = ref.Digest
	}
	return modelspec.Write(ctx, store, key, d, desc.Start)
}

// checkLayout returns an error if a process's model or numerics differ from those that the job started with.
func (pool *processPool) checkLayout(layout *model.Layout) error {
	name := pool.config.Program.Title()
	if difference := pool.layout.Difference(layout); difference != "" {
		return Permanent(fmt.Errorf("%s builds a different model in each process: %s; the model must depend only on its arguments, inputs and outputs", name, difference))
	}
	if pool.layout.Repeatable && pool.layout.Numerics != layout.Numerics {
		return Permanent(fmt.Errorf("%s uses %s on this node, but training started with %s, so the result would not be reproducible; install the same versions on all nodes", name, layout.Numerics, pool.layout.Numerics))
	}
	return nil
}

// attach grows the pool to the size that the replicas need, and maps the client's shared memory into every process.
func (pool *processPool) attach(ctx context.Context, client *paramserver.Client, replicas int) error {
	if pool == nil {
		return nil
	}
	want := min(replicas, pool.maxProcs)
	var group errgroup.Group
	started := make([]*program.Program, max(want-len(pool.procs), 0))
	for i := range started {
		group.Go(func() (err error) {
			started[i], _, err = pool.start(ctx)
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
		err = errors.Join(err, p.Share(client.SharedMemory()))
	}
	for _, p := range all {
		pool.idle <- p
	}
	return err
}

// gradient implements gradientSource.
func (pool *processPool) gradient(r *replica, t uint64, parameters []float32) (err error) {
	m, input := pool.objective.model, r.current.batch
	b := program.Batch{
		Arrays: model.Arrays{Rows: input.Rows, Features: input.Features}, Labels: input.Labels, Targets: input.Targets, Draws: pool.objective.randomKey(r, t),
	}
	if len(m.Embeddings()) > 0 {
		b.Embedded, b.EmbeddedGradients = r.embeddings.lookup(m, input)
	}
	hasControl := pool.config.Schema.Edition.Has(edition.TensorControl)
	if step := pool.updates + t; hasControl {
		b.Step = &step
	}
	p := <-pool.idle
	defer func() { pool.idle <- p }()
	var absent []int
	if r.loss, absent, err = p.GradientWithAbsent(parameters, b, r.gradient); err != nil {
		return operator.ProgramError(err)
	}
	if input.Rows == 0 { // The last step of an epoch may have no records for this replica.
		for tensor := range m.TrainedEnds() {
			absent = append(absent, tensor)
		}
	}
	if r.control = nil; hasControl && len(absent) > 0 {
		r.control = &optim.Control{Absent: absent}
	}
	if sum := r.loss * 0; sum != 0 && !pool.skipNonFinite { // The servers would also fail the job, but with a less specific message.
		return Permanent(fmt.Errorf("%s: the loss of training step %d is not finite; %s", pool.config.Program.Title(), t,
			cmp.Or(p.Reason(), "the learning rate may be too high, or the data may contain extreme values")))
	}
	r.count = input.Rows
	if m.BeginEmbedGradient(r.workspace, input); len(b.EmbeddedGradients) > 0 {
		for i, gradient := range b.EmbeddedGradients {
			m.EmbedGradient(r.workspace, i, input, gradient)
		}
	}
	return nil
}

// embeddingBuffers holds the embedded inputs of a batch and their gradients.
type embeddingBuffers struct {
	inputs    []model.Embedded
	gradients [][]float32
}

func (e *embeddingBuffers) lookup(m *model.Model, b model.Batch) ([]model.Embedded, [][]float32) {
	declared := m.Embeddings()
	if e.inputs == nil {
		e.inputs, e.gradients = make([]model.Embedded, len(declared)), make([][]float32, len(declared))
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
