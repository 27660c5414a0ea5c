package device

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"testing/fstest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func noSMI() (string, error) { return "", exec.ErrNotFound }

func TestNvidiaSMICompletesTheDriverFiles(t *testing.T) {
	infoFile := func(uuid string) *fstest.MapFile {
		return &fstest.MapFile{Data: []byte("Model: NVIDIA A100-SXM4-40GB\nGPU UUID: " + uuid + "\nDevice Minor: 0\n")}
	}
	const first, second = "proc/driver/nvidia/gpus/0000:17:00.0/information", "proc/driver/nvidia/gpus/0000:65:00.0/information"
	known := fstest.MapFS{first: infoFile("GPU-aa")}
	unused := fstest.MapFS{first: infoFile("GPU-aa"), second: infoFile("GPU-????????-????")}
	partitioned := fstest.MapFS{
		first: infoFile("GPU-aa"),
		"proc/driver/nvidia/capabilities/gpu0/mig/gi1/ci0/access": {},
		"proc/driver/nvidia/capabilities/gpu0/mig/gi2/ci0/access": {},
	}
	sandbox := fstest.MapFS{"dev/nvidiactl": {}, "proc/driver/nvidia/params": {}}
	excluded := fstest.MapFS{"dev/nvidiactl": {}, first: {Data: []byte("GPU Excluded: Yes\n")}}
	const (
		gpu0  = "GPU 0: NVIDIA A100-SXM4-40GB (UUID: GPU-aa)\n"
		gpu1  = "GPU 1: NVIDIA A100-SXM4-40GB (UUID: GPU-bb)\n"
		small = "  MIG 1g.5gb      Device  0: (UUID: MIG-11)\n"
		same  = "  MIG 1g.5gb      Device  1: (UUID: MIG-22)\n"
		large = "  MIG 3g.20gb     Device  1: (UUID: MIG-22)\n"
	)
	for _, test := range []struct {
		name                string
		root                fstest.MapFS
		listing, visible    string
		ids, label, warning string
	}{
		{"the files are enough", known, gpu1, "", "GPU-aa", "a100", ""},
		{"an unused GPU", unused, gpu0 + gpu1, "", "GPU-aa GPU-bb", "a100", ""},
		{"an unused GPU without nvidia-smi", unused, "", "", "GPU-aa", "a100", "GPU 0000:65:00.0 will not be used"},
		{"an unused GPU that nvidia-smi omits", unused, gpu0, "", "GPU-aa", "a100", "GPU 0000:65:00.0 will not be used"},
		{"a sandbox without the files", sandbox, gpu0, "", "GPU-aa", "a100", ""},
		{"a sandbox without nvidia-smi", sandbox, "", "", "", "", "no NVIDIA GPU will be used"},
		{"the only GPU is excluded", excluded, gpu0, "", "", "", ""},
		{"no driver", fstest.MapFS{}, gpu0, "", "", "", ""},
		{"equal MIG instances", partitioned, gpu0 + small + same, "", "MIG-11 MIG-22", "a100-1g.5gb", ""},
		{"different MIG instances", partitioned, gpu0 + small + large, "", "MIG-11 MIG-22", "", ""},
		{"one MIG instance is visible", partitioned, gpu0 + small + large, "MIG-22", "MIG-22", "a100-3g.20gb", ""},
		{"MIG without nvidia-smi", partitioned, "", "", "MIG-GPU-aa/1/0 MIG-GPU-aa/2/0", "a100-mig", "nvidia-smi failed (executable file not found in $PATH), so MIG instances"},
	} {
		t.Run(test.name, func(t *testing.T) {
			list := noSMI
			if test.listing != "" {
				list = func() (string, error) { return test.listing, nil }
			}
			found, warnings := FindGPUs(test.root, list, test.visible, test.visible != "")
			var ids []string
			for _, device := range found {
				ids = append(ids, device.ID)
			}
			if got := strings.Join(ids, " "); got != test.ids {
				t.Errorf("found %q, want %q", got, test.ids)
			}
			if got := NodeLabels("linux", "amd64", found)["gpu"]; got != test.label {
				t.Errorf("the label is %q, want %q", got, test.label)
			}
			if got := strings.Join(warnings, "\n"); !strings.HasPrefix(got, test.warning) || (got == "") != (test.warning == "") {
				t.Errorf("the warning is %q, want %q", got, test.warning)
			}
		})
	}
}

func TestEachRankSeesOnlyItsMIGInstance(t *testing.T) {
	instances := []Device{{Kind: KindGPU, ID: "MIG-0", MIG: "1g.5gb"}, {Kind: KindGPU, ID: "MIG-1", MIG: "1g.5gb"}}
	d := NewAllocator(instances)
	for rank := range uint32(2) {
		spec := gpuSpec(fmt.Sprintf("R/s/1/command/%d/1", rank), 1)
		spec.Gang = &weirv1.GangPlace{Rank: rank, Size: 2, LocalRank: rank, LocalSize: 2}
		found, _, err := d.Acquire(t.Context(), spec)
		got := filterVariables(found.Environment(nil, spec), "CUDA")
		if err != nil || got != fmt.Sprint("CUDA_VISIBLE_DEVICES=MIG-", rank) || found.Shared || found.Warning() != "" {
			t.Errorf("rank %d has %s: %+v, %v", rank, got, found, err)
		}
	}
	if both, _, err := NewAllocator(instances).Acquire(t.Context(), gpuSpec("a", 2)); err != nil || both.Warning() == "" {
		t.Errorf("no warning for one process with two instances: %v", err)
	}
}
