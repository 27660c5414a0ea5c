package operator

import (
	"context"
	"fmt"
	"strconv"
	"sync"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/internal/host/gpuerror"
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
	unstarted := *b
	start := func(device string) (model.Network, func(), error) {
		own := unstarted
		stop, err := startProgram(ctx, step, &own, device)
		if err != nil {
			return nil, nil, err
		}
		if err := verify(ctx, step, t, records, &own, m); err != nil {
			stop()
			return nil, nil, err
		}
		return own.Network, stop, nil
	}
	if p := b.Spec.Program; p == nil || p.Class == "" || b.Network != nil {
		noteUnusedGPUs(step, "built-in models, plugins and modules with an ONNX graph predict on CPUs")
		b.Network, stop, err = start("")
		return stop, err
	}

	resources := step.Spec.GetResources()
	startPool := func(devices []string, kind string) (func(), error) {
		if len(devices) > 1 && dependsOnEarlierCalls(b.Spec) {
			step.Notes.Notef("resources: the module uses 1 of %d %s, because its outputs may depend on earlier calls; reserve only one", len(devices), kind)
			devices = devices[:1]
		}
		pool, err := newNetworkPool(devices, start, func(first model.Network) int {
			// Later blocks may need more memory than the first, as longer strings do.
			each := max(inferenceBytes(b.Spec, m), stepBytes+2*first.(*program.Runner).PeakBytes())
			return numProcesses(step, each, len(devices), kind)
		})
		if err != nil {
			return nil, err
		}
		b.Network = pool
		return pool.stop, nil
	}
	if records == nil {
		noteUnusedGPUs(step, "a module predicts on a GPU only if its verification records can be read")
	} else if resources.GetGpus() > 0 {
		var gpus []string
		for i := range int(resources.GetGpus()) {
			gpus = append(gpus, "cuda:"+strconv.Itoa(i))
		}
		stop, err = startPool(gpus, "GPUs")
		if ctx.Err() != nil || !mayNeedCPU(err) {
			return stop, err
		}
		noteUnusedGPUs(step, fmt.Sprintf("the module failed on a GPU (%v)", err))
	}
	cpus := max(int(resources.GetCpuMillis()/1000), 1)
	return startPool(make([]string, cpus), "CPUs")
}

func dependsOnEarlierCalls(spec model.Spec) bool {
	hidden := spec.Program.Layout.Hidden
	return hidden == nil || hidden.Draws || len(hidden.Changed) > 0
}

// mayNeedCPU reports whether the error of a module on a GPU may mean that it was written only for CPUs. A fault does not,
// because faults must not change the device.
func mayNeedCPU(err error) bool {
	return err != nil && IsPermanent(err) && gpuerror.Find(err.Error()) == ""
}

func noteUnusedGPUs(step Step, reason string) {
	if step.Spec.GetResources().GetGpus() > 0 {
		step.Notes.Notef("resources.gpus: the GPUs are reserved but unused, because %s; remove 'gpus'", reason)
	}
}

// numProcesses returns how many processes of each bytes fit on a step's devices, and adds a note if that leaves some idle.
func numProcesses(step Step, each int64, devices int, kind string) int {
	needed := int64(devices) * each
	limit := int64(step.Spec.GetResources().GetMemoryBytes())
	if devices == 1 || limit == 0 || limit >= needed {
		return devices
	}
	fitting := max(int(limit/each), 1)
	step.Notes.Notef("resources: the module uses %d of %d %s, because each needs a process; set resources: {memory: %s}",
		fitting, devices, kind, formatMemory(needed))
	return fitting
}

// startFunc starts a verified network on a device.
type startFunc func(device string) (network model.Network, stop func(), err error)

// networkPool is a model.Network that serves concurrent calls in parallel, with equal networks. It starts with one, and
// adds the others after the first call, which shows how much memory the activations need.
type networkPool struct {
	idle  chan model.Network
	stops []func()
	grow  func() error
}

// newNetworkPool starts the network of the first device. size returns how many devices to use.
func newNetworkPool(devices []string, start startFunc, size func(first model.Network) int) (*networkPool, error) {
	first, stop, err := start(devices[0])
	if err != nil {
		return nil, err
	}
	pool := &networkPool{idle: make(chan model.Network, len(devices)), stops: []func(){stop}}
	pool.idle <- first
	pool.grow = sync.OnceValue(func() error {
		for _, device := range devices[1:size(first)] {
			network, stop, err := start(device)
			if err != nil {
				return err
			}
			pool.stops = append(pool.stops, stop)
			pool.idle <- network
		}
		return nil
	})
	return pool, nil
}

func (pool *networkPool) Outputs(in model.Arrays, out []float32) error {
	network := <-pool.idle
	defer func() { pool.idle <- network }()
	if err := network.Outputs(in, out); err != nil {
		return err
	}
	return pool.grow()
}

// stop stops all networks. No call may be pending.
func (pool *networkPool) stop() {
	for _, stop := range pool.stops {
		stop()
	}
}
