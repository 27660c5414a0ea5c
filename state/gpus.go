package state

import (
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/schedule"
)

// A GPU is excluded for one run by the error of a process, and withheld from all runs by a probe or an operator (GA6, GA7).

// maxExcludedGPUs bounds the exclusions of a run. The oldest are dropped.
const maxExcludedGPUs = 64

// recordGPUFailure excludes the GPUs of a process that has exited, if its agent observed a hardware error. It also applies
// to a process that is no longer desired, because the peers of a failed rank may exit before it does.
func (c change) recordGPUFailure(o proc.Ref, observed *weirv1.Exit) {
	failure := observed.GetGpuFailure()
	if failure == nil || o.Run == nil || !c.Has(rules.FailedGPUs) {
		return
	}
	// A worker reports every exception as a permanent error in the user's code.
	o.Task.Exit.Permanent = false
	o.Task.Exit.Message = observed.Message

	excluded := slices.DeleteFunc(slices.Clone(o.Run.ExcludedGpus), func(gpu *weirv1.ExcludedGpu) bool {
		return gpu.Node == o.Task.Node && slices.Contains(failure.Ids, gpu.Id)
	})
	for _, id := range failure.Ids {
		excluded = append(excluded, &weirv1.ExcludedGpu{Node: o.Task.Node, Id: id})
	}
	o.Run.ExcludedGpus = excluded[max(len(excluded)-maxExcludedGPUs, 0):]
}

// withholdGPU withholds a GPU from new tasks, or replaces the reason for which it is withheld.
func withholdGPU(node *weirv1.Node, gpu *weirv1.WithheldGpu) error {
	if err := releaseGPU(node, gpu.Id); err != nil {
		return err
	}
	node.WithheldGpus = append(node.WithheldGpus, gpu)
	return nil
}

// releaseGPU returns a GPU to service. It replaces the list, because readers may hold the old one.
func releaseGPU(node *weirv1.Node, id string) error {
	switch {
	case len(node.GpuIds) == 0:
		return fmt.Errorf("%w: node %s allocates no GPUs itself, or runs an earlier release; drain the whole node instead", rules.ErrInvalid, node.Name)
	case !slices.Contains(node.GpuIds, id):
		return fmt.Errorf("%w: node %s has no GPU %q; use one of: %s", rules.ErrInvalid, node.Name, id, strings.Join(node.GpuIds, ", "))
	}
	node.WithheldGpus = slices.DeleteFunc(slices.Clone(node.WithheldGpus), func(gpu *weirv1.WithheldGpu) bool { return gpu.Id == id })
	return nil
}

// keepWithheldGPUs carries the withheld GPUs over from the previous record of a node, except those that it no longer has.
func keepWithheldGPUs(node, previous *weirv1.Node) {
	node.WithheldGpus = nil
	for _, gpu := range previous.GetWithheldGpus() {
		if slices.Contains(node.GpuIds, gpu.Id) {
			node.WithheldGpus = append(node.WithheldGpus, gpu)
		}
	}
}

// usableCapacity returns the capacity of a node without its withheld GPUs. The state does not know which GPUs a task has,
// so one that is withheld while in use counts twice until its task ends.
func usableCapacity(node *weirv1.Node) schedule.Resources {
	capacity := schedule.FromProto(node.Capacity)
	capacity.GPUs -= int64(len(node.WithheldGpus))
	return capacity
}
