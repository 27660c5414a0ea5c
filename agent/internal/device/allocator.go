// Package device discovers a machine's GPUs, allocates devices to tasks, and sets the environment variables that
// restrict a task to its devices.
//
// Start with FindGPUs and Allocator.
package device

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weir-ml/weir/agent/internal/taskenv"
	"github.com/weir-ml/weir/agent/internal/taskspec"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// KindGPU is the kind of the devices that resources.gpus requests.
const KindGPU = "gpu"

// Device is an accelerator or other device that is allocated to one task at a time.
type Device struct {
	// Kind is KindGPU, or the name by which steps request the device, such as "fpga".
	Kind string `json:"kind"`
	// ID identifies the device to programs: a GPU's UUID, or an index.
	ID string `json:"id"`
	// IsBusIndex is set if ID is an index in the order of the PCI bus, which is not CUDA's default order.
	IsBusIndex bool `json:"is_bus_index,omitempty"`
	// Model is the vendor's product name. It may be empty.
	Model string `json:"model,omitempty"`
	// AMD is set for a GPU that is selected through ROCm's environment variables.
	AMD bool `json:"amd,omitempty"`
	// MIG is the profile of a MIG instance, such as "1g.5gb", or "mig" if that is unknown. It is empty for a whole GPU.
	MIG string `json:"mig,omitempty"`
}

// SetCapacity sets the device counts in a node's capacity.
func SetCapacity(r *weirv1.Resources, devices []Device) {
	r.Gpus, r.Devices = 0, nil
	for _, d := range devices {
		if d.Kind == KindGPU {
			r.Gpus++
			continue
		}
		if r.Devices == nil {
			r.Devices = make(map[string]uint32)
		}
		r.Devices[d.Kind]++
	}
}

// Allocator assigns a machine's devices to tasks. The leader only counts devices; the Allocator picks them, and reuses
// a device only after the processes of its previous owner have exited, whatever the leader's view (GA1). It is safe for
// concurrent use. A nil Allocator allocates nothing and hides no devices.
type Allocator struct {
	all []Device

	mu     sync.Mutex        // guards the fields below
	grants map[string]*grant // by task id or round id
	freed  chan struct{}     // closed and replaced whenever the free devices may have changed
	health health
}

// grant holds the devices of one task, or those that a gang's processes on this machine share.
type grant struct {
	devices []Device
	users   int
}

// NewAllocator returns an allocator for the given devices, or nil if there are none.
func NewAllocator(all []Device) *Allocator {
	if len(all) == 0 {
		return nil
	}
	return &Allocator{all: all, grants: make(map[string]*grant), freed: make(chan struct{}), health: health{failed: make(map[string]string)}}
}

// Acquire blocks until the devices that a task requests are free, and holds them until release is called. It returns
// ErrWithheld if the task should be placed again.
func (a *Allocator) Acquire(ctx context.Context, spec *weirv1.TaskSpec) (found Allocation, release func(), err error) {
	requests := requestsOf(spec.GetResources())
	if a == nil || len(requests) == 0 {
		return Allocation{managed: a != nil}, func() {}, nil
	}
	found.managed = true
	holder, numTasks := spec.GetTaskId(), 1
	if gang := spec.GetGang(); gang.GetLocalSize() > 1 {
		holder, numTasks = taskspec.RoundID(spec.GetTaskId()), int(gang.GetLocalSize())
	}
	var timeout <-chan time.Time
	for {
		a.mu.Lock()
		g := a.grants[holder]
		if g == nil {
			if free := a.pickFree(requests, numTasks, spec.GetExcludedGpus()); free != nil {
				g = &grant{devices: free}
				a.grants[holder] = g
			}
		}
		if g != nil {
			g.users++
			a.mu.Unlock()
			found.selectForRank(g.devices, requests, spec.GetGang())
			return found, sync.OnceFunc(func() { a.release(holder) }), nil
		}
		if timeout == nil && len(a.health.withheld) > 0 {
			timeout = time.After(withheldTimeout)
		}
		freed := a.freed
		a.mu.Unlock()
		select {
		case <-freed:
		case <-timeout:
			return found, nil, ErrWithheld
		case <-ctx.Done():
			return found, nil, context.Cause(ctx)
		}
	}
}

// Claim reserves the devices of a process that an earlier agent started.
func (a *Allocator) Claim(holder string, owned []Device) (release func()) {
	if a == nil || len(owned) == 0 {
		return func() {}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.grants[holder] = &grant{devices: owned, users: 1}
	return sync.OnceFunc(func() { a.release(holder) })
}

func (a *Allocator) release(holder string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	g := a.grants[holder]
	g.users--
	if g.users == 0 {
		delete(a.grants, holder)
		a.wake()
	}
}

// wake makes the waiting tasks look for devices again. The caller holds a.mu.
func (a *Allocator) wake() {
	close(a.freed)
	a.freed = make(chan struct{})
}

// pickFree returns free devices for the given number of tasks with these requests, grouped by kind and in the order of
// candidates. It returns nil if there are not enough. The caller holds a.mu.
func (a *Allocator) pickFree(requests []deviceRequest, tasks int, excluded []string) (found []Device) {
	allocated := make(map[string]bool)
	for _, g := range a.grants {
		for _, device := range g.devices {
			allocated[device.Kind+"\x00"+device.ID] = true
		}
	}
	for _, n := range requests {
		remaining := n.count * tasks
		for _, device := range a.candidates(excluded) {
			if remaining > 0 && device.Kind == n.kind && !allocated[device.Kind+"\x00"+device.ID] {
				found = append(found, device)
				remaining--
			}
		}
		if remaining > 0 {
			return nil
		}
	}
	return found
}

// deviceRequest is the number of devices of one kind that a task requests.
type deviceRequest struct {
	kind  string
	count int
}

func requestsOf(r *weirv1.Resources) (requests []deviceRequest) {
	if n := r.GetGpus(); n > 0 {
		requests = append(requests, deviceRequest{KindGPU, int(n)})
	}
	for kind, n := range r.GetDevices() {
		if n > 0 {
			requests = append(requests, deviceRequest{kind, int(n)})
		}
	}
	slices.SortFunc(requests, func(a, b deviceRequest) int { return strings.Compare(a.kind, b.kind) })
	return requests
}

// Allocation is the set of devices that one process can see.
type Allocation struct {
	// managed is set if the agent allocates devices, in which case a task without devices sees none.
	managed bool
	Devices []Device
	// Shared is set if Devices includes the GPUs of all the gang's processes on this machine, in local rank order.
	Shared bool
}

// selectForRank selects one process's devices from its gang's grant. With one GPU per process, every process sees all
// of them and picks one by LOCAL_RANK: torch.distributed scripts expect that, and peer-to-peer transfers between GPUs
// require it. MIG instances are never shared, because CUDA would give every process the first one.
func (a *Allocation) selectForRank(all []Device, requests []deviceRequest, gang *weirv1.GangPlace) {
	from, tasks := 0, max(int(gang.GetLocalSize()), 1)
	for _, n := range requests {
		part := all[from : from+n.count*tasks]
		from += len(part)
		if n.kind == KindGPU && n.count == 1 && tasks > 1 && !slices.ContainsFunc(part, Device.isMIG) {
			a.Shared = true
		} else {
			first := int(gang.GetLocalRank()) * n.count
			part = part[first : first+n.count]
		}
		a.Devices = append(a.Devices, part...)
	}
}

func (d Device) isMIG() bool { return d.MIG != "" }

// Warning returns a line for the task's log if CUDA may hide some of its GPUs, or else "".
func (a Allocation) Warning() string {
	gpus := slices.DeleteFunc(slices.Clone(a.Devices), func(d Device) bool { return d.Kind != KindGPU })
	if len(gpus) < 2 || !slices.ContainsFunc(gpus, Device.isMIG) {
		return ""
	}
	return fmt.Sprintf("weir: the %d GPUs of this task include MIG instances, and CUDA may expose only one of them to each process; "+
		"use one process per GPU, or select whole GPUs with the 'where.gpu' setting\n", len(gpus))
}

// GPUVariables select the GPUs that a program sees: the first for NVIDIA, the second for AMD.
var GPUVariables = []string{"CUDA_VISIBLE_DEVICES", "ROCR_VISIBLE_DEVICES"}

// Environment adds the variables that select the allocated devices to environment. A task without GPUs sees none,
// unless its step sets the variable explicitly.
func (a Allocation) Environment(environment []string, spec *weirv1.TaskSpec) []string {
	if !a.managed {
		return environment
	}
	ids := make(map[string][]string) // by variable
	for _, d := range a.Devices {
		name := "WEIR_DEVICES_" + strings.ToUpper(strings.ReplaceAll(d.Kind, "-", "_"))
		if d.Kind == KindGPU && !d.AMD {
			name = GPUVariables[0]
		} else if d.Kind == KindGPU {
			name = GPUVariables[1]
		}
		ids[name] = append(ids[name], d.ID)
		if d.IsBusIndex {
			ids["CUDA_DEVICE_ORDER"] = []string{"PCI_BUS_ID"}
		}
	}
	hasGPU := ids[GPUVariables[0]] != nil || ids[GPUVariables[1]] != nil
	environment = slices.DeleteFunc(environment, func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		_, explicit := spec.GetEnvironment()[name]
		return (slices.Contains(GPUVariables, name) && (hasGPU || !explicit)) || (name == "CUDA_DEVICE_ORDER" && ids[name] != nil)
	})
	for _, name := range GPUVariables {
		if ids[name] == nil && !taskenv.Has(environment, name) {
			ids[name] = []string{""}
		}
	}
	if ids[GPUVariables[1]] != nil && ids[GPUVariables[1]][0] != "" {
		delete(ids, GPUVariables[0]) // ROCm reads this too, as indexes into ROCR_VISIBLE_DEVICES
	}
	for name, values := range ids {
		environment = append(environment, name+"="+strings.Join(values, ","))
	}
	return environment
}

// Numbered returns count devices of a kind that cannot be discovered. Their ids are their indexes.
func Numbered(kind string, count int) (devices []Device) {
	for i := range count {
		devices = append(devices, Device{Kind: kind, ID: strconv.Itoa(i)})
	}
	return devices
}

// Parse parses a declaration of devices other than GPUs, such as "fpga=2".
func Parse(text string) ([]Device, error) {
	kind, number, _ := strings.Cut(text, "=")
	count, err := strconv.Atoi(number)
	if err != nil || count < 1 || count > 1024 || !deviceKind().MatchString(kind) || kind == KindGPU {
		return nil, fmt.Errorf("invalid device %q; "+
			"write NAME=COUNT, such as fpga=2, with lower-case letters, digits and '-' in the name (for GPUs, use --gpus)", text)
	}
	return Numbered(kind, count), nil
}
