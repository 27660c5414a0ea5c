package slurm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/agent/engine"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// machine is one line of sinfo's output.
type machine struct {
	name, partition, state string
	isDefault              bool
	cpus                   uint32
	// mebibytes is 0 if Slurm does not know the node's memory, in which case jobs need not request it.
	mebibytes uint64
	gpus      uint32
}

// sinfoFormat selects the name, partition, CPUs, memory, state and generic resources.
const sinfoFormat = "%N|%P|%c|%m|%T|%G"

// unknownMemory is the memory that Slurm reports for a node on which it is not configured.
const unknownMemory = 1

func parseMachines(output string) (machines []machine) {
	for line := range strings.Lines(output) {
		fields := strings.Split(strings.TrimSpace(line), "|")
		if len(fields) != 6 {
			continue
		}
		cpus, cpuErr := strconv.ParseUint(fields[2], 10, 32)
		memory, memoryErr := strconv.ParseUint(fields[3], 10, 43)
		if cpuErr != nil || memoryErr != nil {
			continue
		}
		if memory <= unknownMemory {
			memory = 0
		}
		partition, isDefault := strings.CutSuffix(fields[1], "*")
		machines = append(machines, machine{
			fields[0], partition, strings.TrimRight(fields[4], "*~#!%$@^-"), isDefault, uint32(cpus), memory, gpusOf(fields[5]),
		})
	}
	return machines
}

// gpusOf counts the GPUs in a GRES list such as "gpu:a100:4(S:0-1),gpu:1,license:3".
func gpusOf(devices string) (count uint32) {
	for device := range strings.SplitSeq(devices, ",") {
		device, _, _ = strings.Cut(device, "(")
		parts := strings.Split(device, ":")
		if number, err := strconv.ParseUint(parts[len(parts)-1], 10, 16); parts[0] == "gpu" && err == nil {
			count += uint32(number)
		}
	}
	return count
}

// isUsable reports whether a machine accepts jobs, whether or not it is busy.
func (m machine) isUsable() bool {
	switch m.state {
	case "down", "drained", "draining", "drng", "drain", "fail", "failing", "error", "unknown", "inval", "future", "maint":
		return false
	}
	return true
}

// inPartition returns the machines in a comma-separated list of partitions, or in the default partition if the list is
// empty.
func inPartition(machines []machine, partition string) (found []machine) {
	names := strings.Split(partition, ",")
	known := make(map[string]bool)
	for _, m := range machines {
		matches := partition == "" && m.isDefault || m.partition != "" && slices.Contains(names, m.partition)
		if matches && !known[m.name] {
			known[m.name] = true
			found = append(found, m)
		}
	}
	return found
}

// runnerMebibytes is the memory that `weir task run` needs in addition to its tasks.
const runnerMebibytes = 128

// unlimitedMemory is the memory, in bytes, that is assumed if Slurm does not know it.
const unlimitedMemory = 1 << 50

// Capacity returns the resources of the partition's usable machines, busy or not, within Config.Limit.
func (e *Engine) Capacity(ctx context.Context) (engine.Capacity, error) {
	output, err := e.run(ctx, "", "sinfo", "--noheader", "--Node", "--format="+sinfoFormat)
	if err != nil {
		return engine.Capacity{}, err
	}
	machines := inPartition(parseMachines(output), e.cfg.Partition)
	if len(machines) == 0 && e.cfg.Partition != "" {
		return engine.Capacity{}, fmt.Errorf("slurm: partition %s not found", e.cfg.Partition)
	} else if len(machines) == 0 {
		return engine.Capacity{}, errors.New("slurm: no default partition; set --partition")
	}
	capacity := capacityOf(machines, e.cfg.Limit)
	if !strings.Contains(e.cfg.Partition, ",") {
		capacity.Labels = map[string]string{"partition": machines[0].partition}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.machine = sizeOf(capacity.Largest)
	return capacity, nil
}

func capacityOf(machines []machine, limit *weirv1.Resources) engine.Capacity {
	capacity := engine.Capacity{Total: &weirv1.Resources{}, Largest: &weirv1.Resources{}}
	for _, m := range machines {
		if !m.isUsable() {
			continue
		}
		bytes := uint64(unlimitedMemory)
		if m.mebibytes > 0 {
			bytes = (m.mebibytes - min(runnerMebibytes, m.mebibytes)) << 20
		}
		capacity.Total.CpuMillis += m.cpus * 1000
		capacity.Total.MemoryBytes += bytes
		capacity.Total.Gpus += m.gpus
		capacity.Largest.Gpus = max(capacity.Largest.Gpus, m.gpus)
		capacity.Largest.CpuMillis = max(capacity.Largest.CpuMillis, m.cpus*1000)
		capacity.Largest.MemoryBytes = max(capacity.Largest.MemoryBytes, bytes)
	}
	for _, r := range []*weirv1.Resources{capacity.Total, capacity.Largest} {
		if maximum := limit.GetCpuMillis(); maximum > 0 {
			r.CpuMillis = min(r.CpuMillis, maximum)
		}
		if maximum := limit.GetMemoryBytes(); maximum > 0 {
			r.MemoryBytes = min(r.MemoryBytes, maximum)
		}
	}
	return capacity
}
