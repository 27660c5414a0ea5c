package worker

import (
	"os"
	"runtime"
	"testing"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/model"
)

func TestModuleFootprintNeverUnderestimates(t *testing.T) {
	layout := &model.Layout{Tensors: []model.TensorShape{{Name: "weight", Shape: []int{1000, 1000}}}}
	for maxProcs := 1; maxProcs <= 4; maxProcs++ {
		base, each := (&processPool{replicas: 8, layout: layout, maxProcs: maxProcs}).memory(4)
		for n := 2; n <= 8; n++ {
			got, want := base+uint64(n)*each, uint64(program.TrainingBytes(program.Load{Size: program.SizeOf(layout), Replicas: n, Processes: min(n, maxProcs)}))
			if got < want || (n <= 3 && got != want) {
				t.Errorf("%d replicas in at most %d processes: got %d bytes, want %d", n, maxProcs, got, want)
			}
		}
	}
}

func TestPeakPrivateBytesIncludesTouchedMemory(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc")
	}
	touched := make([]byte, 32<<20)
	for i := 0; i < len(touched); i += 4096 {
		touched[i] = 1
	}
	if got := plugin.PeakPrivateBytes(os.Getpid()); got < uint64(len(touched)) {
		t.Errorf("got %d bytes, want at least %d", got, len(touched))
	}
	runtime.KeepAlive(touched)
}
