package runner

import (
	"fmt"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestGPUJobsCompile(t *testing.T) {
	file, err := writeGPUJobs(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for _, gpus := range []int{1, 8} {
		for _, plan := range gpuPlans(file, "host3", gpus) {
			if _, _, err := new(runner).forPlan(plan).prepare(t.Context()); err != nil {
				t.Errorf("%s on %d GPUs: %v", plan.Step, gpus, err)
			}
		}
	}
}

func TestGPUCheckUsesTheFreeGPUsOfOneNode(t *testing.T) {
	nodes := []*weirv1.Node{
		{Name: "cpu", Connected: true},
		{Name: "a", Connected: true, Capacity: &weirv1.Resources{Gpus: 4}, WithheldGpus: []*weirv1.WithheldGpu{{Id: "0"}}},
		{Name: "busy", Connected: true, Capacity: &weirv1.Resources{Gpus: 1}, Used: &weirv1.Resources{Gpus: 1}},
	}
	for _, test := range []struct {
		numNodes   int
		name, want string
	}{
		{1, "", "no node with GPUs"},
		{2, "", "3 on a"},
		{2, "cpu", "name a node"},
		{3, "", "a, busy"},
		{3, "a", "3 on a"},
		{3, "busy", "in use or withheld"},
	} {
		report, err := selectGPUNode(nodes[:test.numNodes], test.name)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%d on %s", report.Tested, report.Node)
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%+v: got %q", test, got)
		}
	}
}
