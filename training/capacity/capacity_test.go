package capacity

import (
	"fmt"
	"math"
	"os"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/humanize"
)

func TestBusiestLink(t *testing.T) {
	for _, c := range []struct {
		job  Job
		want float64
	}{
		{Job{Nodes: 4, Servers: 4, Copies: 1}, 1.5}, // as in a ring all-reduce
		{Job{Nodes: 4, Servers: 4, Copies: 2}, 1.5},
		{Job{Nodes: 4, Servers: 1, Copies: 2}, 3},
		{Job{Nodes: 8, Servers: 2, Copies: 1, Dedicated: true}, 4},
		{Job{Nodes: 2, Servers: 8, Copies: 1, Dedicated: true}, 1},
	} {
		c.job.ModelBytes, c.job.ComputeSeconds = 1, 1
		if c.job.LinkBytes() != c.want {
			t.Errorf("%+v: %v times the model, want %v", c.job, c.job.LinkBytes(), c.want)
		}
		if got := c.job.WithStepSeconds(7).StepSeconds(); math.Abs(got-7) > 1e-9 {
			t.Errorf("%+v: a step of 7 s becomes %v", c.job, got)
		}
	}
}

func TestPlanningPageHasTheModelsFigures(t *testing.T) {
	page, err := os.ReadFile("../../docs/operations/capacity.md")
	if err != nil {
		t.Fatal(err)
	}
	const mtbf, interval, storeRate = 30 * 24 * 3600, 60, 2e9
	for _, model := range []struct{ bytes, compute float64 }{{10e6, 0.05}, {1e9, 1}} {
		for _, n := range []int{10, 100, 1000} {
			j := Job{Nodes: n, Servers: n, ServerCores: 4, Copies: 2, ModelBytes: model.bytes, LinkRate: 25e9 / 8, ComputeSeconds: model.compute}
			j.NodeReplicas, j.WorkerCores = 8, 16
			row := fmt.Sprintf("| %s | %s | %.0f%% | %s | %s | %.2f%% | %s |", humanize.Count(n), humanize.Seconds(j.StepSeconds()),
				100*j.LinkBytes()/j.LinkRate/j.StepSeconds(), humanize.Bytes(uint64(j.ServerBytes())), humanize.Seconds(j.CheckpointSeconds(storeRate)),
				100*j.Goodput(mtbf, interval, storeRate), j.Bottleneck())
			if !strings.Contains(string(page), row) {
				t.Errorf("the page lacks the row %s", row)
			}
		}
	}
}
