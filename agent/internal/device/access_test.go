package device

import (
	"io/fs"
	"math"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func deviceFile(mode fs.FileMode, group uint32) *fstest.MapFile {
	return &fstest.MapFile{Mode: mode, Sys: &syscall.Stat_t{Gid: group}}
}

func TestNodeReportsWhatKeepsTasksFromItsGPUs(t *testing.T) {
	root := fstest.MapFS{
		"dev/kfd": deviceFile(0o660, 110), "dev/dri/renderD128": deviceFile(0o660, 110), "dev/nvidia0": deviceFile(0o666, 44),
		"dev/nvidiactl": deviceFile(0o660, 0), "dev/infiniband/uverbs0": deviceFile(0o660, 120), "dev/sda": deviceFile(0o660, 6),
	}
	if groups, _ := Groups(root); !slices.Equal(groups, []uint32{110, 120}) {
		t.Errorf("groups %v, want those of the GPU and the adapter", groups)
	}
	node := Node{Root: root, Withheld: []string{"NCCL_IB_HCA=mlx5", "KEY=1", "FI_PROVIDER=efa"}, LockedBytes: 8 << 20, HasUsers: true}
	problems := node.Problems()
	for i, want := range []string{"--pass-env FI_PROVIDER,NCCL_IB_HCA", "only 8192 KiB", "cannot open /dev/nvidiactl;"} {
		if len(problems) != 3 || !strings.Contains(problems[i], want) {
			t.Errorf("problems %q, want %q", problems, want)
		}
	}
	if problems := (Node{Root: root, Withheld: []string{"KEY=1"}, LockedBytes: math.MaxUint64}).Problems(); problems != nil {
		t.Errorf("a good node has the problems %q", problems)
	}
}

func TestIndexesCountAllGPUsInBusOrder(t *testing.T) {
	all := []Device{{Kind: KindGPU, ID: "GPU-a"}, {Kind: KindGPU, ID: "GPU-b"}, {Kind: KindGPU, ID: "GPU-c"}}
	selected := slices.Clone(all[1:])
	if err := UseIndexes(selected, all); err != nil {
		t.Fatal(err)
	}
	got := Allocation{managed: true, Devices: selected}.Environment([]string{"CUDA_DEVICE_ORDER=FASTEST_FIRST"}, &weirv1.TaskSpec{})
	slices.Sort(got)
	if want := []string{"CUDA_DEVICE_ORDER=PCI_BUS_ID", "CUDA_VISIBLE_DEVICES=1,2", "ROCR_VISIBLE_DEVICES="}; !slices.Equal(got, want) {
		t.Errorf("environment %q, want %q", got, want)
	}
	all[0].MIG = "1g.5gb"
	if UseIndexes(selected, all) == nil {
		t.Error("a machine with MIG instances got indexes")
	}
}
