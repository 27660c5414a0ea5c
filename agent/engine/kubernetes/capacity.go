package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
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
	capacity, devices, err := capacityOf(machines.Items, e.template.spec)
	if err != nil {
		return engine.Capacity{}, err
	}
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
func capacityOf(machines []machine, spec object) (engine.Capacity, deviceNames, error) {
	capacity := engine.Capacity{Total: new(weirv1.Resources), Largest: new(weirv1.Resources)}
	devices := make(deviceNames)
	for _, m := range machines {
		if !m.accepts(spec) {
			continue
		}
		allocatable, err := m.resources(devices)
		if err != nil {
			return engine.Capacity{}, nil, fmt.Errorf("the Kubernetes node %s: %w", m.Metadata.Name, err)
		}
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
	return capacity, devices, nil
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
func (m machine) resources(devices deviceNames) (*weirv1.Resources, error) {
	allocatable := new(weirv1.Resources)
	for _, name := range append([]string{"cpu", "memory"}, slices.Sorted(maps.Keys(m.Status.Allocatable))...) {
		_, kind, isDevice := strings.Cut(name, "/")
		amount, err := parseQuantity(m.Status.Allocatable[name])
		switch {
		case err != nil:
			return nil, fmt.Errorf("allocatable %s: %w", name, err)
		case name == "cpu":
			allocatable.CpuMillis = uint32(math.Round(amount * 1000))
		case name == "memory":
			allocatable.MemoryBytes = uint64(max(amount-runnerMemory-proxyMemory, 0))
		case !isDevice || amount < 1:
		case kind == gpu:
			devices[kind] = name
			allocatable.Gpus += uint32(amount)
		default:
			devices[kind] = name
			if allocatable.Devices == nil {
				allocatable.Devices = make(map[string]uint32)
			}
			allocatable.Devices[kind] = uint32(amount)
		}
	}
	return allocatable, nil
}
