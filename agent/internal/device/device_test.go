package device

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/fstest"

	"github.com/weir-ml/weir/agent/internal/taskspec"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func gpuSpec(id string, gpus uint32) *weirv1.TaskSpec {
	return &weirv1.TaskSpec{TaskId: id, Resources: &weirv1.Resources{Gpus: gpus}}
}

// filterVariables returns the variables that have one of the prefixes, sorted and joined as "A=1 B=2".
func filterVariables(environment []string, prefixes ...string) string {
	var found []string
	for _, variable := range environment {
		if slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(variable, prefix) }) {
			found = append(found, variable)
		}
	}
	slices.Sort(found)
	return strings.Join(found, " ")
}

func TestNoDeviceIsAllocatedTwice(t *testing.T) {
	const gpus = 4
	d := NewAllocator(Numbered(KindGPU, gpus))
	var mu sync.Mutex
	holders := make(map[string]string)
	var tasks sync.WaitGroup
	for i := range 100 {
		id := fmt.Sprintf("R/s/1/worker/%d/1", i)
		need := 1 + rand.Uint32N(gpus)
		tasks.Go(func() {
			found, release, err := d.Acquire(t.Context(), gpuSpec(id, need))
			if err != nil || len(found.Devices) != int(need) {
				t.Errorf("%d GPUs wanted: %v, %v", need, found.Devices, err)
				return
			}
			mu.Lock()
			for _, device := range found.Devices {
				if other := holders[device.ID]; other != "" {
					t.Errorf("%s has GPU %s, and %s too", other, device.ID, id)
				}
				holders[device.ID] = id
			}
			mu.Unlock()
			mu.Lock()
			for _, device := range found.Devices {
				delete(holders, device.ID)
			}
			mu.Unlock()
			release()
			release() // release is idempotent
		})
	}
	tasks.Wait()
}

func TestClaimedDevicesAreNotAllocated(t *testing.T) {
	d := NewAllocator(Numbered(KindGPU, 2))
	release := d.Claim("deployment/x/1/serve/0/1", Numbered(KindGPU, 1))
	found, _, err := d.Acquire(t.Context(), gpuSpec("a", 1))
	if err != nil || found.Devices[0].ID != "1" {
		t.Fatalf("with one GPU claimed by an adopted process: %v, %v", found.Devices, err)
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(taskspec.ErrUnwanted)
	if _, _, err := d.Acquire(ctx, gpuSpec("b", 1)); !errors.Is(err, taskspec.ErrUnwanted) {
		t.Errorf("Acquire with a canceled context: %v", err)
	}
	release()
	if found, _, err = d.Acquire(t.Context(), gpuSpec("b", 1)); err != nil || found.Devices[0].ID != "0" {
		t.Errorf("after the adopted process has exited: %v, %v", found.Devices, err)
	}
}

func TestEnvironmentExposesOnlyAllocatedDevices(t *testing.T) {
	gang := func(rank uint32, gpus uint32) *weirv1.TaskSpec {
		spec := gpuSpec(fmt.Sprintf("R/s/1/command/%d/1", rank), gpus)
		spec.Gang = &weirv1.GangPlace{Rank: rank, Size: 2, LocalRank: rank, LocalSize: 2}
		return spec
	}
	explicit := &weirv1.TaskSpec{TaskId: "c", Environment: map[string]string{"CUDA_VISIBLE_DEVICES": "3"}}
	fpga := &weirv1.TaskSpec{TaskId: "d", Resources: &weirv1.Resources{Devices: map[string]uint32{"fpga": 1}}}
	amd := []Device{{Kind: KindGPU, ID: "GPU-00ab", AMD: true}}
	many := append(Numbered(KindGPU, 4), Numbered("fpga", 2)...)
	for _, test := range []struct {
		name    string
		devices []Device
		spec    *weirv1.TaskSpec
		before  string
		want    string
	}{
		{"none", many, gpuSpec("a", 0), "CUDA_VISIBLE_DEVICES=0,1", "CUDA_VISIBLE_DEVICES= ROCR_VISIBLE_DEVICES="},
		{"two", many, gpuSpec("b", 2), "CUDA_VISIBLE_DEVICES=7", "CUDA_VISIBLE_DEVICES=0,1 ROCR_VISIBLE_DEVICES="},
		{"set by the step", many, explicit, "CUDA_VISIBLE_DEVICES=3", "CUDA_VISIBLE_DEVICES=3 ROCR_VISIBLE_DEVICES="},
		{"another kind", many, fpga, "", "CUDA_VISIBLE_DEVICES= ROCR_VISIBLE_DEVICES= WEIR_DEVICES_FPGA=0"},
		{"AMD", amd, gpuSpec("e", 1), "", "ROCR_VISIBLE_DEVICES=GPU-00ab"},
		{"one per rank, all visible", many, gang(1, 1), "", "CUDA_VISIBLE_DEVICES=0,1 ROCR_VISIBLE_DEVICES="},
		{"two each", many, gang(1, 2), "", "CUDA_VISIBLE_DEVICES=2,3 ROCR_VISIBLE_DEVICES="},
		{"a node without devices hides none", nil, gpuSpec("f", 0), "CUDA_VISIBLE_DEVICES=0", "CUDA_VISIBLE_DEVICES=0"},
		{"a node without devices keeps Slurm's selection", nil, gpuSpec("g", 1), "CUDA_VISIBLE_DEVICES=5", "CUDA_VISIBLE_DEVICES=5"},
	} {
		t.Run(test.name, func(t *testing.T) {
			found, _, err := NewAllocator(test.devices).Acquire(t.Context(), test.spec)
			if err != nil {
				t.Fatal(err)
			}
			got := filterVariables(found.Environment(strings.Fields(test.before), test.spec), "CUDA", "ROCR", "WEIR_DEVICES")
			if got != test.want {
				t.Errorf("got %q, want %q", got, test.want)
			}
		})
	}
}

func TestGangHoldsDevicesUntilItsLastProcessExits(t *testing.T) {
	d := NewAllocator(Numbered(KindGPU, 3))
	first := gpuSpec("R/s/1/command/0/1", 1)
	first.Gang = &weirv1.GangPlace{Size: 2, LocalSize: 2}
	second := gpuSpec("R/s/1/command/1/1", 1)
	second.Gang = &weirv1.GangPlace{Rank: 1, Size: 2, LocalRank: 1, LocalSize: 2}
	_, end, err := d.Acquire(t.Context(), first)
	if err != nil {
		t.Fatal(err)
	}
	_, endSecond, err := d.Acquire(t.Context(), second)
	if err != nil {
		t.Fatal(err)
	}
	if other, _, err := d.Acquire(t.Context(), gpuSpec("x", 1)); err != nil || other.Devices[0].ID != "2" {
		t.Fatalf("another task gets %v, %v", other.Devices, err)
	}
	end()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, _, err := d.Acquire(ctx, gpuSpec("y", 1)); err == nil {
		t.Error("a GPU was reallocated while a process of the gang may still use it")
	}
	endSecond()
	if _, _, err := d.Acquire(t.Context(), gpuSpec("y", 2)); err != nil {
		t.Error(err)
	}
}

func TestFindGPUsReadsDriverFiles(t *testing.T) {
	infoFile := func(model, uuid, minor string) *fstest.MapFile {
		return &fstest.MapFile{Data: []byte("Model: \t\t " + model + "\nIRQ:   \t\t 63\nGPU UUID: \t " + uuid + "\nBus Type: \t PCIe\nDevice Minor: \t " + minor + "\nGPU Excluded:\t No\n")}
	}
	nvidia := fstest.MapFS{
		"proc/driver/nvidia/gpus/0000:17:00.0/information": infoFile("NVIDIA H100 80GB HBM3", "GPU-aaaa", "1"),
		"proc/driver/nvidia/gpus/0000:65:00.0/information": infoFile("NVIDIA H100 80GB HBM3", "GPU-bbbb", "0"),
	}
	partitioned := fstest.MapFS{
		"proc/driver/nvidia/gpus/0000:17:00.0/information":             infoFile("NVIDIA A100-SXM4-40GB", "GPU-aaaa", "0"),
		"proc/driver/nvidia/capabilities/gpu0/mig/gi1/ci0/access":      {},
		"proc/driver/nvidia/capabilities/gpu0/mig/gi2/ci0/access":      {},
		"proc/driver/nvidia/capabilities/gpu0/mig/gi1/access":          {},
		"proc/driver/nvidia/capabilities/mig/monitor":                  {},
		"proc/driver/nvidia/gpus/0000:18:00.0/information":             infoFile("NVIDIA A100-SXM4-40GB", "GPU-cccc", "1"),
		"proc/driver/nvidia/capabilities/gpu1/mig/not-an-instance/any": {},
	}
	amd := fstest.MapFS{
		"sys/class/kfd/kfd/topology/nodes/0/properties": {Data: []byte("cpu_cores_count 64\nsimd_count 0\n")},
		"sys/class/kfd/kfd/topology/nodes/1/properties": {Data: []byte("cpu_cores_count 0\nsimd_count 440\nunique_id 2748\n")},
	}
	for _, test := range []struct {
		name       string
		root       fstest.MapFS
		visible    string
		visibleSet bool
		want       string
		label      string
	}{
		{"none", fstest.MapFS{}, "", false, "[]", ""},
		{"two NVIDIA GPUs", nvidia, "", false, "[GPU-aaaa GPU-bbbb]", "h100"},
		{"the agent may use the second one", nvidia, "1", true, "[GPU-bbbb]", "h100"},
		{"selected by UUID prefix", nvidia, "GPU-bb", true, "[GPU-bbbb]", "h100"},
		{"the agent may use none", nvidia, "", true, "[]", ""},
		{"MIG instances", partitioned, "", false, "[MIG-GPU-aaaa/1/0 MIG-GPU-aaaa/2/0 GPU-cccc]", ""},
		{"AMD", amd, "", false, "[GPU-0000000000000abc]", ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			found, _ := FindGPUs(test.root, noSMI, test.visible, test.visibleSet)
			ids := make([]string, len(found))
			for i, device := range found {
				ids[i] = device.ID
			}
			if fmt.Sprint(ids) != test.want {
				t.Errorf("found %v, want %v", ids, test.want)
			}
			if label := NodeLabels("linux", "amd64", found)["gpu"]; label != test.label {
				t.Errorf("got label gpu=%s, want %s", label, test.label)
			}
		})
	}
}

func TestGPULabel(t *testing.T) {
	for model, want := range map[string]string{
		"NVIDIA H100 80GB HBM3": "h100", "Tesla V100-SXM2-16GB": "v100", "NVIDIA GeForce RTX 4090": "rtx4090", "NVIDIA A100-SXM4-80GB": "a100",
		"NVIDIA GH200 480GB": "gh200", "GeForce GTX 1080 Ti": "gtx1080", "AMD Instinct MI300X": "mi300x", "NVIDIA TITAN V": "titanv", "": "",
	} {
		if got := gpuLabel(model); got != want {
			t.Errorf("gpuLabel(%q) = %q, want %q", model, got, want)
		}
	}
}

func TestInvalidAMDPropertiesGetAWarning(t *testing.T) {
	const nodes = "sys/class/kfd/kfd/topology/nodes/"
	found, warnings := FindGPUs(fstest.MapFS{
		nodes + "0/properties": {Data: []byte("cpu_cores_count 64\nsimd_count 0\n")},
		nodes + "1/properties": {Data: []byte("cpu_cores_count 0\nsimd_count 440\n")},
		nodes + "2/properties": {Data: []byte("cpu_cores_count 0\nsimd_count 0x1b8\n")},
		nodes + "3/name":       {}, // Its properties cannot be read.
	}, nil, "", false)
	if len(found) != 1 || len(warnings) != 1 || !strings.Contains(warnings[0], nodes+`2/properties: invalid number "0x1b8"`) {
		t.Errorf("found %v with the warnings %q", found, warnings)
	}
}
