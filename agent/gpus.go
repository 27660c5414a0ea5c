package agent

import (
	"context"
	"sync"

	"github.com/weir-ml/weir/agent/internal/device"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait"
)

// attributeGPUFailure records in the exit of a failed process the hardware error that it has logged, if any, and requests a
// probe of its GPUs (GA6). The caller must still hold the allocation, so that no other task gets them first.
func (r *runner) attributeGPUFailure(spec *weirv1.TaskSpec, allocation device.Allocation, exit *weirv1.Exit, logged string) {
	succeeded := exit.Code == 0 && exit.Signal == ""
	hasOtherCause := exit.WithNode || exit.OutOfMemory || exit.Permanent
	if logged == "" || succeeded || hasOtherCause || !spec.GetReportsGpuFailures() {
		return
	}
	exit.Message = "GPU failure: " + logged
	exit.GpuFailure = &weirv1.GpuFailure{Error: logged}
	if r.leader == nil || r.devices == nil {
		return // An external scheduler picks the GPUs, and checks their health.
	}
	exit.GpuFailure.Ids = allocation.OwnGPUs(spec.GetGang())
	r.devices.Suspect(exit.GpuFailure.Ids)
	wait.Notify(r.gpuSuspected)
}

// watchGPUs probes the GPUs on which processes have failed, until ctx is canceled (GA7).
func (a *Agent) watchGPUs(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.gpuSuspected:
		}
		var probes sync.WaitGroup
		for _, gpu := range a.devices.Suspected() {
			probes.Go(func() { a.probeGPU(ctx, gpu) })
		}
		probes.Wait()
	}
}

// probeGPU returns a suspected GPU to service, or reports its fault to the leader.
func (a *Agent) probeGPU(ctx context.Context, gpu Device) {
	fault, err := a.cfg.ProbeGPU(ctx, gpu, a.cfg.Environment)
	a.devices.Conclude(gpu.ID, fault)
	switch {
	case fault != "":
		a.logger.Error("GPU failed its probe and is withheld", "gpu", gpu.ID, "reason", fault)
		a.reportHealth()
	case err != nil:
		a.logger.Warn("GPU could not be probed and stays in service", "gpu", gpu.ID, "error", err)
	default:
		a.logger.Info("GPU passed its probe", "gpu", gpu.ID)
	}
}
