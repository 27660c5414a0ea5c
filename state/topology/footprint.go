package topology

import (
	"cmp"
	"math"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
	"google.golang.org/protobuf/proto"
)

// Only entries under rules.Footprints give a step a footprint. Without a footprint, any worker can take any number of replicas.

// Measurements are capped at these values, so that no report can cause an overflow.
const (
	maxFootprintBytes = 1 << 50
	maxStartupMS      = uint64(24 * time.Hour / time.Millisecond)
	wholeGPU          = 100 // percent
)

// FootprintOf returns the footprint of a step's current attempt, or nil. Another attempt may have other settings.
func FootprintOf(step *weirv1.Step) *weirv1.Footprint {
	if step.GetFootprint().GetAttempt() != step.GetAttempt() {
		return nil
	}
	return step.GetFootprint()
}

// MergeFootprint returns the footprint of a step after a measurement, and whether it has changed. A value changes only if
// it grows by a tenth, so that the workers of a large job cause few log entries.
func MergeFootprint(step *weirv1.Step, measured *weirv1.Footprint) (merged *weirv1.Footprint, changed bool) {
	grow := func(old, next, limit uint64) uint64 {
		next = min(next, limit)
		if next > old+old/10 {
			return next
		}
		return old
	}
	old := FootprintOf(step)
	merged = &weirv1.Footprint{
		ModelBytes:       grow(old.GetModelBytes(), measured.GetModelBytes(), maxFootprintBytes),
		StartupMs:        grow(old.GetStartupMs(), measured.GetStartupMs(), maxStartupMS),
		BaseBytes:        grow(old.GetBaseBytes(), measured.GetBaseBytes(), maxFootprintBytes),
		ReplicaBytes:     grow(old.GetReplicaBytes(), measured.GetReplicaBytes(), maxFootprintBytes),
		RestartsReplicas: old.GetRestartsReplicas() || measured.GetRestartsReplicas(),
		OccupiesGpu:      old.GetOccupiesGpu() || measured.GetOccupiesGpu(),
		GpuPercent:       grow(old.GetGpuPercent(), measured.GetGpuPercent(), wholeGPU),
		Attempt:          step.Attempt,
	}
	return merged, !proto.Equal(merged, old)
}

// Startup returns the measured start-up time of a step's workers, or 0.
func Startup(step *weirv1.Step) time.Duration {
	return time.Duration(FootprintOf(step).GetStartupMs()) * time.Millisecond
}

// MaxReplicas returns how many replicas fit in the memory and on the GPUs of each worker of a step. It is never less than
// the share of a worker in the complete job, which the user has chosen.
func MaxReplicas(step *weirv1.Step) int {
	group := proc.GroupOf(step, weirv1.Role_ROLE_WORKER)
	resources := group.GetResources()
	fitting := min(fitInMemory(step, resources.GetMemoryBytes()), fitOnGPUs(step, resources.GetGpus()))
	if fitting == unlimited {
		return proc.MaxGang
	}
	workers := max(int(group.GetCount()), 1)
	return max(int(min(fitting, proc.MaxGang)), (numUnitsOf(step)+workers-1)/workers, 1)
}

// unlimited is the number of replicas that fit in a resource that they are not known to use.
const unlimited = math.MaxUint64

func fitOnGPUs(step *weirv1.Step, gpus uint32) uint64 {
	f := FootprintOf(step)
	if !f.GetOccupiesGpu() {
		return unlimited
	}
	return uint64(gpus) * (wholeGPU / cmp.Or(f.GpuPercent, wholeGPU))
}

func fitInMemory(step *weirv1.Step, memory uint64) uint64 {
	f := FootprintOf(step)
	if f.GetReplicaBytes() == 0 || memory == 0 {
		return unlimited
	}
	for _, task := range step.Tasks { // A worker keeps its reservation when the group's reservation grows.
		if own := task.Resources.GetMemoryBytes(); task.Role == weirv1.Role_ROLE_WORKER && proc.IsLive(task) && own > 0 {
			memory = min(memory, own)
		}
	}
	return (memory - min(memory, f.BaseBytes)) / f.ReplicaBytes
}

// MinWorkers returns the fewest workers in whose memory all replicas of a step fit.
func MinWorkers(step *weirv1.Step) int {
	if FootprintOf(step) == nil {
		return 1
	}
	each := MaxReplicas(step)
	return max((numUnitsOf(step)+each-1)/each, 1)
}

// CanRelieve reports whether the replicas that exceed the limits of stragglers fit on the other workers.
func CanRelieve(step *weirv1.Step, workers []*weirv1.Task) bool {
	if FootprintOf(step) == nil {
		return true
	}
	each, units := MaxReplicas(step), numUnitsOf(step)
	remaining := units
	for _, task := range workers {
		if HasReplicaLimit(task) {
			remaining -= min(int(*task.Straggler.ReplicaLimit), units/len(workers))
		} else {
			remaining -= each
		}
	}
	return remaining <= 0
}

func numUnitsOf(step *weirv1.Step) int {
	config, _ := Of(step) // A step with a footprint has started, so its settings are valid.
	return int(config.NumUnits())
}
