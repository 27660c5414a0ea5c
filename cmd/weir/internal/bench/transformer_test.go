package bench

import (
	"math"
	"os"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestSharedMemoryCountsOnceWhetherMappedOrNot(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("SKIPPED: needs /proc")
	}
	const size = 8 << 20
	self := map[int]string{os.Getpid(): "test"}
	before := measureMemory(self)[sharedKind]
	check := func(state string) {
		t.Helper()
		if got := measureMemory(self)[sharedKind] - before; got != size {
			t.Errorf("%s: %d bytes, want %d", state, got, size)
		}
	}
	file, err := os.CreateTemp("/dev/shm", "weir-test-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.Remove(file.Name())
	if _, err := file.Write(make([]byte, size)); err != nil {
		t.Fatal(err)
	}
	check("open")
	mapped, err := syscall.Mmap(int(file.Fd()), 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Munmap(mapped)
	clear(mapped)
	check("open and mapped")
	file.Close()
	check("mapped")
}

func TestOnlyTheLastPassOverABatchCounts(t *testing.T) {
	job, log := TransformerJob{Replicas: 1, Steps: 4}, "forward 0 110 4\nnoise\nforward 2 112 3\nforward 4 113 2\nforward 2 101 9\n"
	if _, err := job.readResult(log, time.Unix(100, 0)); err == nil {
		t.Error("a missing step was not noticed")
	}
	r, err := job.readResult(log+"forward 6 114 1\n", time.Unix(100, 0))
	if err != nil || r.firstStep != 12 || r.step != 1 || !slices.Equal(r.losses, []float64{4, 3, 2, 1}) {
		t.Fatalf("got %+v, %v", r, err)
	}
	for last, agrees := range map[float64]bool{1.00001: true, 1.01: false, math.NaN(): false} {
		if err := compareLosses([]float64{4, 3, 2, last}, r.losses, 1); (err == nil) != agrees {
			t.Errorf("a loss of %g instead of 1: %v", last, err)
		}
	}
}

func TestCheckpointCPUIsTheExcessOverPlainSteps(t *testing.T) {
	var samples []cpuSample
	var cpu time.Duration
	for step := range uint64(21) { // A step takes one second on two cores, and a checkpoint adds three seconds to two of them.
		cpu += 2*time.Second + map[uint64]time.Duration{11: time.Second, 12: 2 * time.Second}[step]
		samples = append(samples, cpuSample{step, time.Unix(int64(step), 0), cpu})
	}
	cost, total, err := checkpointCPU(samples, []*weirv1.Checkpoint{{Version: 10, CommittedAt: timestamppb.New(time.Unix(12, 0))}})
	if err != nil || cost != 3*time.Second || total != 43*time.Second {
		t.Errorf("got %v of %v, %v; want 3s of 43s", cost, total, err)
	}
}

func TestTransformerRowsNameTheSidesThatTheyNeed(t *testing.T) {
	b := &transformerBench{suite: newSuite(Options{Only: "train/step,zero/step,earlier/memory", Earlier: new(Release)})}
	train := transformerSide{program: "train"}
	var others []transformerSide
	for _, row := range b.selectRows(train, []transformerSide{zeroSide, train}) {
		others = append(others, row.other)
	}
	if want := []transformerSide{{program: "train", isEarlier: true}, zeroSide}; !slices.Equal(others, want) {
		t.Errorf("train is compared with %v, want %v", others, want)
	}
}
