package operator

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/run/gpuerror"
	"github.com/weir-ml/weir/model"
)

// A module without an ONNX graph runs in one process for each GPU of a step, or else for each CPU. More threads in one
// process would need less memory, but would make the outputs depend on the number of CPUs.

// startVerified is startProgram on the devices of a step, followed by the verification of a module.
func startVerified(ctx context.Context, step Step, t model.Trained, b *model.Bundle, m *model.Model) (stop func(), err error) {
	records, err := readVerification(ctx, step, t, b)
	if err != nil {
		return nil, err
	}
	check := func(started *model.Bundle) error { return verify(ctx, step, t, records, started, m) }
	if p := b.Spec.Program; p == nil || p.Class == "" || b.Network != nil {
		noteUnusedGPUs(step, "built-in models, plugins and modules with an ONNX graph predict on CPUs")
		return startProcesses(ctx, step, b, []string{""}, check)
	}

	resources := step.Spec.GetResources()
	if records == nil || !edition.Edition(step.Spec.GetEdition()).Has(edition.GPUInference) {
		noteUnusedGPUs(step, "a module predicts on a GPU only from edition 6, and if its verification records can be read")
	} else if resources.GetGpus() > 0 {
		var gpus []string
		for i := range numProcesses(step, b.Spec, m, int(resources.GetGpus()), "GPUs") {
			gpus = append(gpus, "cuda:"+strconv.Itoa(i))
		}
		stop, err = startProcesses(ctx, step, b, gpus, check)
		if err == nil || ctx.Err() != nil || !IsPermanent(err) || gpuerror.Find(err.Error()) != "" { // A fault must not change the device.
			return stop, err
		}
		// A module that was trained on CPUs may never have been meant for another device.
		noteUnusedGPUs(step, fmt.Sprintf("the module failed on a GPU (%v)", err))
	}
	if !edition.Edition(step.Spec.GetEdition()).Has(edition.GPUInference) {
		return startProcesses(ctx, step, b, []string{""}, check)
	}
	cpus := make([]string, numProcesses(step, b.Spec, m, int(resources.GetCpuMillis()/1000), "CPUs"))
	return startProcesses(ctx, step, b, cpus, check)
}

func noteUnusedGPUs(step Step, reason string) {
	if step.Spec.GetResources().GetGpus() > 0 {
		step.Notes.Notef("resources.gpus: the GPUs are reserved but unused, because %s; remove 'gpus'", reason)
	}
}

// numProcesses returns how many of a step's devices a module can use, and adds a note if that leaves some idle.
func numProcesses(step Step, spec model.Spec, m *model.Model, devices int, kind string) int {
	if devices <= 1 {
		return 1
	}
	if hidden := spec.Program.Layout.Hidden; hidden == nil || hidden.Draws || len(hidden.Changed) > 0 {
		step.Notes.Notef("resources: the module uses 1 of %d %s, because its outputs may depend on earlier calls; reserve only one", devices, kind)
		return 1
	}
	each := inferenceBytes(spec, m)
	needed := int64(devices) * each
	limit := int64(step.Spec.GetResources().GetMemoryBytes())
	if limit == 0 || limit >= needed {
		return devices
	}
	fitting := max(int(limit/each), 1)
	step.Notes.Notef("resources: the module uses %d of %d %s, because each needs a process; set resources: {memory: %s}",
		fitting, devices, kind, formatMemory(needed))
	return fitting
}

// startProcesses calls startProgram and check for each device. It changes b.Network only if all succeed.
func startProcesses(ctx context.Context, step Step, b *model.Bundle, devices []string, check func(*model.Bundle) error) (func(), error) {
	var stops []func()
	stopAll := func() {
		for _, stop := range stops {
			stop()
		}
	}
	pool := make(networkPool, len(devices))
	for _, device := range devices {
		own := *b
		stop, err := startProgram(ctx, step, &own, device)
		if err == nil {
			stops = append(stops, stop)
			err = check(&own)
		}
		if err != nil {
			stopAll()
			return nil, err
		}
		pool <- own.Network
	}
	b.Network = pool
	if len(devices) == 1 {
		b.Network = <-pool
	}
	return stopAll, nil
}

// networkPool holds the idle ones among equal networks. It is a model.Network that serves concurrent calls in parallel.
type networkPool chan model.Network

func (pool networkPool) Outputs(in model.Arrays, out []float32) error {
	network := <-pool
	defer func() { pool <- network }()
	return network.Outputs(in, out)
}

// prefetcher lets an evaluation, which must add its blocks in order, use all networks of a pool. It computes several
// blocks at a time, and is the model.Network that returns their outputs.
type prefetcher struct {
	scorer  *Scorer
	pool    networkPool
	end     int           // the first record that has not been computed
	pending []networkCall // in the order of the records
}

type networkCall struct {
	outputs []float32
	err     error
}

// block is Table.Block for consecutive blocks, of which only the last may be shorter.
func (p *prefetcher) block(first, end int) model.Batch {
	if first == p.end {
		p.compute(end - first)
	}
	return p.scorer.Table.Block(first, end)
}

// compute runs the next block of the given size on each network.
func (p *prefetcher) compute(size int) {
	s := p.scorer
	var recorders []*recorder
	var running sync.WaitGroup
	for len(recorders) < cap(p.pool) && p.end < s.Table.Records() {
		b := s.Table.Block(p.end, min(p.end+size, s.Table.Records()))
		b.Table = s.Rows
		p.end += b.Rows
		r := &recorder{network: p.pool}
		recorders = append(recorders, r)
		scratch := s.Model.NewEvaluation()
		scratch.Unknown(s.Unknown)
		scratch.Use(r)
		running.Go(func() { _ = scratch.Add(s.Params, b) }) // The real evaluation gets the same error.
	}
	running.Wait()
	for _, r := range recorders {
		p.pending = append(p.pending, r.calls...)
	}
}

func (p *prefetcher) Outputs(_ model.Arrays, out []float32) error {
	call := p.pending[0]
	p.pending = p.pending[1:]
	copy(out, call.outputs)
	return call.err
}

// recorder is a model.Network that keeps the results of another.
type recorder struct {
	network model.Network
	calls   []networkCall
}

func (r *recorder) Outputs(in model.Arrays, out []float32) error {
	err := r.network.Outputs(in, out)
	r.calls = append(r.calls, networkCall{slices.Clone(out), err})
	return err
}
