package agent

import (
	"io/fs"

	"github.com/weir-ml/weir/agent/internal/cgroup"
	"github.com/weir-ml/weir/agent/internal/device"
	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/tasklog"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// This file exposes the parts of the internal packages that are needed to configure an agent.

type (
	// Launcher starts the processes of tasks.
	Launcher = process.Launcher
	// Launch describes a process to start.
	Launch = process.Launch
	// Process is a started task.
	Process = process.Process
	// ProcessLauncher is the Launcher that starts real processes on this machine.
	ProcessLauncher = process.Local
	// Cgroups creates a cgroup for each task.
	Cgroups = cgroup.Manager
	// Device is a GPU or other device that is allocated to one task at a time.
	Device = device.Device
)

const (
	// KindGPU is the Kind of a Device that is a GPU.
	KindGPU = device.KindGPU
	// DefaultLogLimitBytes is the default of 'weir agent --log-limit', and MinLogLimitBytes its smallest value.
	DefaultLogLimitBytes, MinLogLimitBytes = tasklog.DefaultLimitBytes, tasklog.MinLimitBytes
)

// OpenCgroups sets up cgroups for an agent's tasks. With enforceQuota, a task's CPU request is a hard limit.
func OpenCgroups(enforceQuota bool) (*Cgroups, error) { return cgroup.Open(enforceQuota) }

// KillAbandoned kills the tasks that crashed agents left on this machine.
func KillAbandoned() { cgroup.KillAbandoned() }

// DetectResources returns the CPUs and the free memory that this machine can offer to tasks.
func DetectResources() (*weirv1.Resources, error) { return cgroup.Available() }

// FindGPUs discovers the machine's GPUs; see device.FindGPUs.
func FindGPUs(root fs.FS, list func() (string, error), visible string, visibleSet bool) ([]Device, []string) {
	return device.FindGPUs(root, list, visible, visibleSet)
}

// UseGPUIndexes replaces the UUID of each selected GPU with its index in the list of all GPUs; see device.UseIndexes.
func UseGPUIndexes(selected, all []Device) error { return device.UseIndexes(selected, all) }

// ListNVIDIA returns the output of "nvidia-smi -L".
func ListNVIDIA() (string, error) { return device.ListNVIDIA() }

// NumberedDevices returns count devices of a kind, whose ids are their indexes.
func NumberedDevices(kind string, count int) []Device { return device.Numbered(kind, count) }

// ParseDevices parses a declaration of devices other than GPUs, such as "fpga=2".
func ParseDevices(text string) ([]Device, error) { return device.Parse(text) }

// NodeLabels returns a machine's automatic labels: its OS, architecture and GPU model.
func NodeLabels(goos, arch string, devices []Device) map[string]string {
	return device.NodeLabels(goos, arch, devices)
}
