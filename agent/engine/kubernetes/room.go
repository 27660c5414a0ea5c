package kubernetes

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/agent/engine"
	"github.com/weir-ml/weir/agent/engine/kubernetes/apiserver"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// machine has the fields of a Kubernetes Node that the engine reads.
type machine struct {
	Metadata struct {
		Name   string            `json:"name"`
		Labels map[string]string `json:"labels"`
	} `json:"metadata"`
	Spec struct {
		Unschedulable bool    `json:"unschedulable"`
		Taints        []taint `json:"taints"`
	} `json:"spec"`
	Status struct {
		Allocatable map[string]string `json:"allocatable"`
		Conditions  []condition       `json:"conditions"`
	} `json:"status"`
}

type taint struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Effect string `json:"effect"`
}

// Capacity returns the resources of the nodes that can run pods with the template.
func (e *Engine) Room(ctx context.Context) (engine.Room, error) {
	var machines struct{ Items []machine }
	err := e.client.Get(ctx, "/api/v1/nodes", nil, &machines)
	limited := e.cfg.Limit.GetCpuMillis() > 0 && e.cfg.Limit.GetMemoryBytes() > 0
	if err != nil && limited && apiserver.Refused(err, http.StatusForbidden) {
		return engine.Room{Capacity: e.cfg.Limit}, nil
	}
	if err != nil {
		return engine.Room{}, err
	}
	room, devices := roomOf(machines.Items, e.template.spec)
	e.mu.Lock()
	e.devices = devices
	e.mu.Unlock()
	if limited { // the cluster may autoscale
		room.Capacity, room.Largest = e.cfg.Limit, nil
	}
	if room.Capacity.GetCpuMillis() == 0 {
		return engine.Room{}, errors.New("no Kubernetes node accepts pods with this template; if the cluster autoscales, set its capacity with --engine-limit")
	}
	return room, nil
}

// capacityOf sums the resources of the nodes that accept pods with this spec. It keeps only the labels that all of them
// share.
func roomOf(machines []machine, spec object) (engine.Room, kinds) {
	room := engine.Room{Capacity: new(weirv1.Resources), Largest: new(weirv1.Resources)}
	devices := make(kinds)
	for _, m := range machines {
		if !m.takes(spec) {
			continue
		}
		has := m.resources(devices)
		for into, join := range map[*weirv1.Resources]func(a, b uint64) uint64{room.Capacity: sum, room.Largest: most} {
			into.CpuMillis = uint32(join(uint64(into.CpuMillis), uint64(has.CpuMillis)))
			into.MemoryBytes = join(into.MemoryBytes, has.MemoryBytes)
			into.Gpus = uint32(join(uint64(into.Gpus), uint64(has.Gpus)))
			for kind, n := range has.Devices {
				if into.Devices == nil {
					into.Devices = make(map[string]uint32)
				}
				into.Devices[kind] = uint32(join(uint64(into.Devices[kind]), uint64(n)))
			}
		}
		if room.Labels == nil {
			room.Labels = maps.Clone(m.Metadata.Labels)
		}
		maps.DeleteFunc(room.Labels, func(name, value string) bool { return m.Metadata.Labels[name] != value })
	}
	return room, devices
}

func sum(a, b uint64) uint64  { return a + b }
func most(a, b uint64) uint64 { return max(a, b) }

// deviceNames maps a device kind to its Kubernetes resource name, such as "gpu" to "nvidia.com/gpu". The kind is the
// part after the slash.
type kinds map[string]string

// gpu is the device kind that resources.gpus requests.
const gpu = "gpu"

// name returns the Kubernetes resource name of a device kind.
func (k kinds) name(kind string) string {
	if name, ok := k[kind]; ok {
		return name
	}
	if kind == gpu {
		return "nvidia.com/gpu"
	}
	return kind
}

// resources returns what a node can allocate to tasks, and adds its device names to devices.
func (m machine) resources(devices kinds) *weirv1.Resources {
	cpu, memory := quantity(m.Status.Allocatable["cpu"]), quantity(m.Status.Allocatable["memory"])
	has := &weirv1.Resources{CpuMillis: uint32(cpu * 1000), MemoryBytes: uint64(max(memory-ownMemory, 0))}
	for _, name := range slices.Sorted(maps.Keys(m.Status.Allocatable)) {
		n := uint32(quantity(m.Status.Allocatable[name]))
		_, kind, ok := strings.Cut(name, "/")
		if !ok || n == 0 {
			continue
		}
		devices[kind] = name
		if kind == gpu {
			has.Gpus += n
			continue
		}
		if has.Devices == nil {
			has.Devices = make(map[string]uint32)
		}
		has.Devices[kind] = n
	}
	return has
}

// units are the suffixes of Kubernetes quantities.
var units = map[string]float64{
	"n": 1e-9, "u": 1e-6, "m": 1e-3, "": 1, "k": 1e3, "M": 1e6, "G": 1e9, "T": 1e12, "P": 1e15, "E": 1e18,
	"Ki": 1 << 10, "Mi": 1 << 20, "Gi": 1 << 30, "Ti": 1 << 40, "Pi": 1 << 50, "Ei": 1 << 60,
}

// quantity parses a Kubernetes quantity, such as 7910m, 16Gi or 2e3. It returns 0 for invalid input.
func quantity(text string) float64 {
	number := strings.TrimRight(text, "numkMGTPEi")
	unit, ok := units[text[len(number):]]
	value, err := strconv.ParseFloat(number, 64)
	if !ok || err != nil {
		return 0
	}
	return value * unit
}
