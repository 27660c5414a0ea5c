package runs

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestUsageIncludesKilledWorkersAndTheTotal(t *testing.T) {
	run := &weirv1.Run{Steps: []*weirv1.Step{{Name: "train", Tasks: []*weirv1.Task{{
		Id: "R/train/1/worker/0/2", Role: weirv1.Role_ROLE_WORKER, Resources: &weirv1.Resources{CpuMillis: 1000, MemoryBytes: 4 << 30},
		StartedAt: &timestamppb.Timestamp{Seconds: 1}, EndedAt: &timestamppb.Timestamp{Seconds: 9}, Exit: &weirv1.Exit{PeakMemoryBytes: 1 << 30},
	}}}}}
	var text strings.Builder
	printUsage(&text, run, &weirv1.GetRunUsageResponse{
		Processes: []*weirv1.ProcessUsage{
			{TaskId: "R/train/1/worker/0/2", Step: "train"}, {TaskId: "R/train/1/worker/0/1", Step: "train", PeakMemoryBytes: proto.Uint64(3 << 30)},
		},
		Steps: []*weirv1.StepUsage{{Step: "train", PeakMemoryBytes: 5 << 30}},
	})
	for _, want := range []string{"peak memory 3.0 GiB of 4.0 GiB", "total 2 processes, 1 replaced peak memory 5.0 GiB"} {
		if !strings.Contains(strings.Join(strings.Fields(text.String()), " "), want) {
			t.Errorf("want %q in:%s", want, &text)
		}
	}
}
