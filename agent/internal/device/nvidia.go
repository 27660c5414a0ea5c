package device

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/agent/internal/procfs"
)

// unknownProfile is Device.MIG for an instance whose size is not known.
const unknownProfile = "mig"

// ListNVIDIA returns the output of "nvidia-smi -L".
func ListNVIDIA() (string, error) {
	// Without persistence mode, nvidia-smi initializes every GPU, which takes seconds per GPU.
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	command := exec.CommandContext(ctx, "nvidia-smi", "-L")
	command.WaitDelay = time.Second
	output, err := command.Output()
	return string(output), err
}

// findNVIDIA returns the NVIDIA GPUs. A GPU that is partitioned with MIG is replaced by its instances. The driver's files
// lack the UUID of a GPU that has not been initialized yet, and the UUIDs and profiles of MIG instances. In those cases,
// findNVIDIA calls list, as it does if the driver's device exists without those files.
func findNVIDIA(root fs.FS, list func() (string, error)) (found []Device, warnings []string) {
	found, unknown := readNVIDIA(root)
	if len(found) == 0 && len(unknown) == 0 {
		return findWithoutDriverFiles(root, list)
	}
	hasMIG := slices.ContainsFunc(found, Device.isMIG)
	if len(unknown) == 0 && !hasMIG {
		return found, nil
	}
	output, err := list()
	if err == nil {
		listed := parseNVIDIA(output)
		if len(listed) >= len(found)+len(unknown) {
			return listed, nil
		}
		err = errors.New("some GPUs are missing from its output")
	}
	for _, bus := range unknown {
		warnings = append(warnings, fmt.Sprintf("GPU %s will not be used, because the driver reports no UUID for it and nvidia-smi failed (%v); "+
			"enable persistence mode and restart the agent", bus, err))
	}
	if hasMIG {
		warnings = append(warnings, fmt.Sprintf("nvidia-smi failed (%v), so MIG instances are registered without their profiles and with legacy (pre-R470) "+
			"device names; make sure that nvidia-smi is on the agent's PATH", err))
	}
	return found, warnings
}

// findWithoutDriverFiles returns the NVIDIA GPUs of a sandbox that passes the driver's devices through and has its own /proc.
func findWithoutDriverFiles(root fs.FS, list func() (string, error)) (found []Device, warnings []string) {
	if _, err := fs.Stat(root, "dev/nvidiactl"); err != nil {
		return nil, nil
	}
	if _, err := fs.Stat(root, "proc/driver/nvidia/gpus"); err == nil { // The driver has no GPU, or excludes all of them.
		return nil, nil
	}
	output, err := list()
	if err != nil {
		return nil, []string{fmt.Sprintf("no NVIDIA GPU will be used, because /proc/driver/nvidia/gpus is missing and nvidia-smi failed (%v); "+
			"put nvidia-smi on the agent's PATH, or set --gpus", err)}
	}
	return parseNVIDIA(output), nil
}

// readNVIDIA reads /proc/driver/nvidia/gpus/BUS/information, which has lines such as "GPU UUID: GPU-e953…", and the MIG
// instances below /proc/driver/nvidia/capabilities. It also returns the bus addresses of GPUs without a UUID.
func readNVIDIA(root fs.FS) (found []Device, unknown []string) {
	const driver = "proc/driver/nvidia"
	entries, _ := fs.ReadDir(root, driver+"/gpus") // in bus order, as nvidia-smi numbers them
	for _, entry := range entries {
		info := make(map[string]string)
		for line := range strings.Lines(procfs.Read(root, path.Join(driver, "gpus", entry.Name(), "information"))) {
			name, value, _ := strings.Cut(line, ":")
			info[strings.TrimSpace(name)] = strings.TrimSpace(value)
		}
		if info["GPU Excluded"] == "Yes" || info["Blacklisted"] == "Yes" {
			continue
		}
		uuid := info["GPU UUID"]
		if uuid == "" || strings.Contains(uuid, "?") {
			unknown = append(unknown, entry.Name())
			continue
		}
		pattern := path.Join(driver, "capabilities", "gpu"+info["Device Minor"], "mig", "gi*", "ci*")
		instances, _ := fs.Glob(root, pattern) // fails only for an invalid pattern
		for _, instance := range instances {
			compute, gpu := path.Base(instance), path.Base(path.Dir(instance))
			found = append(found, Device{
				Kind: KindGPU, Model: info["Model"], MIG: unknownProfile,
				ID: fmt.Sprintf("MIG-%s/%s/%s", uuid, strings.TrimPrefix(gpu, "gi"), strings.TrimPrefix(compute, "ci")),
			})
		}
		if len(instances) == 0 {
			found = append(found, Device{Kind: KindGPU, ID: uuid, Model: info["Model"]})
		}
	}
	return found, unknown
}

// parseNVIDIA parses the output of "nvidia-smi -L", in which MIG instances follow their GPU:
//
//	GPU 0: NVIDIA A100-SXM4-40GB (UUID: GPU-5d5b…)
//	  MIG 1g.5gb      Device  0: (UUID: MIG-c6d4…)
func parseNVIDIA(output string) (found []Device) {
	gpuLine := regexp.MustCompile(`^GPU \d+: (.+) \(UUID: (GPU-[^)?]+)\)`)
	migLine := regexp.MustCompile(`^\s*MIG (\S+)\s+Device\s+\d+: \(UUID: (MIG-[^)]+)\)`)
	for line := range strings.Lines(output) {
		if match := gpuLine.FindStringSubmatch(line); match != nil {
			found = append(found, Device{Kind: KindGPU, ID: match[2], Model: match[1]})
		} else if match := migLine.FindStringSubmatch(line); match != nil && len(found) > 0 {
			last := found[len(found)-1]
			if !last.isMIG() {
				found = found[:len(found)-1]
			}
			found = append(found, Device{Kind: KindGPU, ID: match[2], Model: last.Model, MIG: match[1]})
		}
	}
	return found
}
