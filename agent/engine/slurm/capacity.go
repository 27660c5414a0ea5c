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
	// err is set if a quantity does not parse. It matters only if jobs can run on the machine.
	err error
}

// sinfoFormat selects the name, partition, CPUs, memory, state and generic resources.
const sinfoFormat = "%N|%P|%c|%m|%T|%G"

// unknownMemory is the memory that Slurm reports for a node on which it is not configured.
const unknownMemory = 1

// parseMachines parses the output of sinfo. It skips lines that describe no machine, such as "CLUSTER: name".
func parseMachines(output string) (machines []machine) {
	for line := range strings.Lines(output) {
		fields := strings.Split(strings.TrimSpace(line), "|")
		if len(fields) != 6 {
			continue
		}
		m := machine{name: fields[0], state: strings.TrimRight(fields[4], "*~#!%$@^-")}
		m.partition, m.isDefault = strings.CutSuffix(fields[1], "*")
		m.err = m.parseResources(fields[2], fields[3], fields[5])
		machines = append(machines, m)
	}
	return machines
}

// parseResources sets the resources from sinfo's columns. A trailing "+" marks the minimum of several machines.
func (m *machine) parseResources(cpus, memory, gres string) (err error) {
	var ok bool
	if m.cpus, ok = parseCount(strings.TrimSuffix(cpus, "+")); !ok {
		return fmt.Errorf("invalid number of CPUs %q", cpus)
	}
	if m.mebibytes, err = strconv.ParseUint(strings.TrimSuffix(memory, "+"), 10, 43); err != nil {
		return fmt.Errorf("invalid memory %q", memory)
	}
	if m.mebibytes <= unknownMemory {
		m.mebibytes = 0
	}
	if m.gpus, ok = gpusOf(gres); !ok {
		return fmt.Errorf("invalid number of GPUs in %q", gres)
	}
	return nil
}

// parseCount parses a number of CPUs or GPUs of one machine. Slurm writes 1024 as "1K", and 1536 as "1.50K".
func parseCount(text string) (count uint32, ok bool) {
	if number, isScaled := strings.CutSuffix(strings.ToUpper(text), "K"); isScaled {
		x, err := strconv.ParseFloat(number, 64)
		return uint32(x * 1024), err == nil && x >= 1 && x < 64
	}
	n, err := strconv.ParseUint(text, 10, 16)
	return uint32(n), err == nil
}

// gpusOf counts the GPUs in a GRES list such as "gpu:a100:4(S:0-1),gpu:1,license:3". As in Slurm, an entry's last part
// is its count if it starts with a digit, and the count is 1 otherwise.
func gpusOf(devices string) (total uint32, ok bool) {
	for device := range strings.SplitSeq(devices, ",") {
		device, _, _ = strings.Cut(device, "(")
		parts := strings.Split(device, ":")
		if parts[0] != "gpu" {
			continue
		}
		count := uint32(1)
		if last := parts[len(parts)-1]; last == "" || (last[0] >= '0' && last[0] <= '9') {
			if count, ok = parseCount(last); !ok {
				return 0, false
			}
		}
		total += count
	}
	return total, true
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
		matches := (partition == "" && m.isDefault) || (m.partition != "" && slices.Contains(names, m.partition))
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
	capacity, err := capacityOf(machines, e.cfg.Limit)
	if err != nil {
		return engine.Capacity{}, err
	}
	if !strings.Contains(e.cfg.Partition, ",") {
		capacity.Labels = map[string]string{"partition": machines[0].partition}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.machine = sizeOf(capacity.Largest)
	return capacity, nil
}

func capacityOf(machines []machine, limit *weirv1.Resources) (engine.Capacity, error) {
	capacity := engine.Capacity{Total: &weirv1.Resources{}, Largest: &weirv1.Resources{}}
	for _, m := range machines {
		if !m.isUsable() {
			continue
		}
		if m.err != nil {
			return engine.Capacity{}, fmt.Errorf("slurm: sinfo: node %s: %w", m.name, m.err)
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
	return capacity, nil
}
