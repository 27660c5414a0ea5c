package device

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/agent/internal/procfs"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

var deviceKind = lazyregexp.New(`^[a-z][a-z0-9-]{0,31}$`)

// FindGPUs discovers the machine's GPUs from their drivers' files, without vendor libraries. If visibleSet is set,
// visible is the agent's CUDA_VISIBLE_DEVICES, and only those GPUs are returned. list is normally ListNVIDIA, and is
// called only if the files are insufficient. The warnings name GPUs that are omitted or may not work.
func FindGPUs(root fs.FS, list func() (string, error), visible string, visibleSet bool) (found []Device, warnings []string) {
	found, warnings = findNVIDIA(root, list)
	amd, amdWarnings := findAMD(root)
	found = append(found, amd...)
	warnings = append(warnings, amdWarnings...)
	if !visibleSet {
		return found, warnings
	}
	var selected []Device
	for id := range strings.SplitSeq(visible, ",") {
		id = strings.TrimSpace(id)
		if id == "" || id == "-1" {
			break // as CUDA does
		}
		device := Device{Kind: KindGPU, ID: id}
		if strings.HasPrefix(id, "MIG-") {
			device.MIG = unknownProfile
		}
		for i, known := range found {
			if known.ID == id || (strings.HasPrefix(known.ID, id) && strings.HasPrefix(id, "GPU-")) || strconv.Itoa(i) == id {
				device = known
			}
		}
		selected = append(selected, device)
	}
	return selected, warnings
}

// findAMD returns the GPUs in /sys/class/kfd/kfd/topology, which are the nodes with SIMD units.
func findAMD(root fs.FS) (found []Device, warnings []string) {
	const topology = "sys/class/kfd/kfd/topology/nodes"
	entries, _ := fs.ReadDir(root, topology)
	slices.SortFunc(entries, func(a, b fs.DirEntry) int {
		return cmp.Or(cmp.Compare(len(a.Name()), len(b.Name())), cmp.Compare(a.Name(), b.Name()))
	})
	for _, entry := range entries {
		properties := path.Join(topology, entry.Name(), "properties")
		simdCount, err := procfs.Field(root, properties, "simd_count")
		if errors.Is(err, procfs.ErrInvalid) {
			warnings = append(warnings, fmt.Sprintf("an AMD device will not be used, because its simd_count does not parse (%v)", err))
		}
		if err != nil || simdCount == 0 {
			continue
		}
		id := strconv.Itoa(len(found))
		if uniqueID, err := procfs.Field(root, properties, "unique_id"); err == nil && uniqueID != 0 {
			id = fmt.Sprintf("GPU-%016x", uniqueID)
		}
		found = append(found, Device{Kind: KindGPU, ID: id, Model: procfs.Read(root, path.Join(topology, entry.Name(), "name")), AMD: true})
	}
	return found, warnings
}

// brandWords are the vendor and brand names that are dropped from a GPU's label.
var brandWords = []string{"nvidia", "amd", "tesla", "quadro", "geforce", "radeon", "instinct", "graphics", "device"}

// gpuLabel returns a short name for a GPU model, or "": "h100" for "NVIDIA H100 80GB HBM3", "v100" for "Tesla
// V100-SXM2-16GB", "rtx4090" for "NVIDIA GeForce RTX 4090".
func gpuLabel(model string) string {
	words := strings.FieldsFunc(strings.ToLower(model), func(r rune) bool { return r == ' ' || r == '-' || r == '_' || r == '/' })
	words = slices.DeleteFunc(words, func(word string) bool { return slices.Contains(brandWords, word) })
	if len(words) == 0 {
		return ""
	}
	if name := words[0]; strings.ContainsAny(name, "0123456789") || len(words) == 1 {
		return name
	}
	return words[0] + words[1] // RTX 4090, TITAN V
}

// NodeLabels returns a machine's automatic labels: its OS, its architecture, and its GPU model if all its GPUs are the
// same.
func NodeLabels(goos, architecture string, devices []Device) map[string]string {
	labels := map[string]string{"os": goos, "arch": architecture}
	gpu, mixed := "", false
	for _, d := range devices {
		if d.Kind != KindGPU {
			continue
		}
		label := gpuLabel(d.Model)
		if label != "" && d.isMIG() { // A step that selects the model expects a whole GPU.
			label += "-" + d.MIG
		}
		mixed = mixed || (gpu != "" && label != gpu)
		gpu = label
	}
	if gpu != "" && !mixed {
		labels["gpu"] = gpu
	}
	return labels
}
