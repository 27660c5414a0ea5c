package device

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// ErrWithheld is returned for a task that cannot get its GPUs on a node that withholds some.
var ErrWithheld = errors.New("too few GPUs are free, because some are withheld")

// withheldTimeout is how long a task waits for GPUs on a node that withholds some. The leader may have placed the task
// before it knew of that, in which case no GPU is about to be freed for it.
const withheldTimeout = 10 * time.Second

// health records the GPUs that are out of service, by id (GA7). A GPU that fails its probe passes through all three fields.
type health struct {
	suspected []string          // await the result of a probe
	failed    map[string]string // the reasons of failed probes that the leader has not yet recorded
	withheld  []string          // as the leader last sent them
}

func (h *health) isUsable(d Device) bool {
	return d.Kind != KindGPU || (!slices.Contains(h.suspected, d.ID) && h.failed[d.ID] == "" && !slices.Contains(h.withheld, d.ID))
}

// Suspect takes GPUs out of service until Conclude is called for them.
func (a *Allocator) Suspect(ids []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.health.suspected = append(a.health.suspected, ids...)
}

// Suspected returns the GPUs that await a probe.
func (a *Allocator) Suspected() []Device {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(a.all), func(d Device) bool { return d.Kind != KindGPU || !slices.Contains(a.health.suspected, d.ID) })
}

// Conclude records the result of a probe. If fault is empty, the GPU returns to service.
func (a *Allocator) Conclude(id, fault string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.health.suspected = slices.DeleteFunc(a.health.suspected, func(other string) bool { return other == id })
	if fault != "" && !slices.Contains(a.health.withheld, id) {
		a.health.failed[id] = fault
	}
	a.wake()
}

// Failed returns the GPUs that the leader must still withhold.
func (a *Allocator) Failed() (gpus []*weirv1.WithheldGpu) {
	if a == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(a.health.failed)) {
		gpus = append(gpus, &weirv1.WithheldGpu{Id: id, Reason: a.health.failed[id]})
	}
	return gpus
}

// SetWithheld applies the leader's list of withheld GPUs. Their current owners keep them.
func (a *Allocator) SetWithheld(ids []string) {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.health.withheld = ids
	for _, id := range ids {
		delete(a.health.failed, id)
	}
	a.wake()
}

// candidates returns the devices that are in service, in machine order. The GPUs that a run has excluded come last, in the
// order of their failures, so that a run that has excluded all of them tries each in turn. The caller holds a.mu.
func (a *Allocator) candidates(excluded []string) []Device {
	rank := func(d Device) int {
		if d.Kind != KindGPU {
			return -1
		}
		return slices.Index(excluded, d.ID)
	}
	usable := slices.DeleteFunc(slices.Clone(a.all), func(d Device) bool { return !a.health.isUsable(d) })
	slices.SortStableFunc(usable, func(x, y Device) int { return cmp.Compare(rank(x), rank(y)) })
	return usable
}

// GPUIDs returns the ids of the GPUs among some devices.
func GPUIDs(devices []Device) (ids []string) {
	for _, d := range devices {
		if d.Kind == KindGPU {
			ids = append(ids, d.ID)
		}
	}
	return ids
}

// OwnGPUs returns the ids of the GPUs on which a process computes, without those of its peers.
func (a Allocation) OwnGPUs(gang *weirv1.GangPlace) []string {
	ids := GPUIDs(a.Devices)
	if a.Shared {
		return []string{ids[gang.GetLocalRank()]}
	}
	return ids
}
