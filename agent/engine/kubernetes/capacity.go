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
func (e *Engine) Capacity(ctx context.Context) (engine.Capacity, error) {
	var machines struct{ Items []machine }
	err := e.client.Get(ctx, "/api/v1/nodes", nil, &machines)
	hasLimit := e.cfg.Limit.GetCpuMillis() > 0 && e.cfg.Limit.GetMemoryBytes() > 0
	if err != nil && hasLimit && apiserver.HasStatus(err, http.StatusForbidden) {
		return engine.Capacity{Total: e.cfg.Limit, RunsImages: true}, nil
	}
	if err != nil {
		return engine.Capacity{}, err
	}
	capacity, devices := capacityOf(machines.Items, e.template.spec)
	capacity.RunsImages = true
	e.mu.Lock()
	e.devices = devices
	e.mu.Unlock()
	if hasLimit { // the cluster may autoscale
		capacity.Total, capacity.Largest = e.cfg.Limit, nil
	}
	if capacity.Total.GetCpuMillis() == 0 {
		return engine.Capacity{}, errors.New("no Kubernetes node accepts pods with this template; " +
			"if the cluster autoscales, set its capacity with --engine-limit")
	}
	return capacity, nil
}

// capacityOf sums the resources of the nodes that accept pods with this spec. It keeps only the labels that all of them
// share.
func capacityOf(machines []machine, spec object) (engine.Capacity, deviceNames) {
	capacity := engine.Capacity{Total: new(weirv1.Resources), Largest: new(weirv1.Resources)}
	devices := make(deviceNames)
	for _, m := range machines {
		if !m.accepts(spec) {
			continue
		}
		allocatable := m.resources(devices)
		for dst, combine := range map[*weirv1.Resources]func(a, b uint64) uint64{capacity.Total: sum, capacity.Largest: maxUint64} {
			dst.CpuMillis = uint32(combine(uint64(dst.CpuMillis), uint64(allocatable.CpuMillis)))
			dst.MemoryBytes = combine(dst.MemoryBytes, allocatable.MemoryBytes)
			dst.Gpus = uint32(combine(uint64(dst.Gpus), uint64(allocatable.Gpus)))
			for kind, n := range allocatable.Devices {
				if dst.Devices == nil {
					dst.Devices = make(map[string]uint32)
				}
				dst.Devices[kind] = uint32(combine(uint64(dst.Devices[kind]), uint64(n)))
			}
		}
		if capacity.Labels == nil {
			capacity.Labels = maps.Clone(m.Metadata.Labels)
		}
		maps.DeleteFunc(capacity.Labels, func(name, value string) bool { return m.Metadata.Labels[name] != value })
	}
	return capacity, devices
}

func sum(a, b uint64) uint64       { return a + b }
func maxUint64(a, b uint64) uint64 { return max(a, b) }

// deviceNames maps a device kind to its Kubernetes resource name, such as "gpu" to "nvidia.com/gpu". The kind is the
// part after the slash.
type deviceNames map[string]string

// gpu is the device kind that resources.gpus requests.
const gpu = "gpu"

// name returns the Kubernetes resource name of a device kind.
func (n deviceNames) name(kind string) string {
	if name, ok := n[kind]; ok {
		return name
	}
	if kind == gpu {
		return "nvidia.com/gpu"
	}
	return kind
}

// resources returns what a node can allocate to tasks, and adds its device names to devices.
func (m machine) resources(devices deviceNames) *weirv1.Resources {
	cpu, memory := parseQuantity(m.Status.Allocatable["cpu"]), parseQuantity(m.Status.Allocatable["memory"])
	allocatable := &weirv1.Resources{CpuMillis: uint32(cpu * 1000), MemoryBytes: uint64(max(memory-runnerMemory, 0))}
	for _, name := range slices.Sorted(maps.Keys(m.Status.Allocatable)) {
		n := uint32(parseQuantity(m.Status.Allocatable[name]))
		_, kind, ok := strings.Cut(name, "/")
		if !ok || n == 0 {
			continue
		}
		devices[kind] = name
		if kind == gpu {
			allocatable.Gpus += n
			continue
		}
		if allocatable.Devices == nil {
			allocatable.Devices = make(map[string]uint32)
		}
		allocatable.Devices[kind] = n
	}
	return allocatable
}

// quantitySuffixes are the suffixes of Kubernetes quantities.
var quantitySuffixes = map[string]float64{
	"n": 1e-9, "u": 1e-6, "m": 1e-3, "": 1, "k": 1e3, "M": 1e6, "G": 1e9, "T": 1e12, "P": 1e15, "E": 1e18,
	"Ki": 1 << 10, "Mi": 1 << 20, "Gi": 1 << 30, "Ti": 1 << 40, "Pi": 1 << 50, "Ei": 1 << 60,
}

// parseQuantity parses a Kubernetes quantity, such as 7910m, 16Gi or 2e3. It returns 0 for invalid input.
func parseQuantity(text string) float64 {
	number := strings.TrimRight(text, "numkMGTPEi")
	unit, ok := quantitySuffixes[text[len(number):]]
	value, err := strconv.ParseFloat(number, 64)
	if !ok || err != nil {
		return 0
	}
	return value * unit
}
