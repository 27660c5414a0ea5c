package bench

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
)

func TestStepLimit(t *testing.T) {
	// A model of 6 MB crosses a link of 200 Mbit/s in 240 ms.
	for _, c := range []struct {
		hosts int
		want  float64
	}{{2, 240}, {4, 360}, {8, 420}} {
		if got := stepLimit(c.hosts, 6e6, 200e6); math.Abs(got-c.want) > 1e-9 {
			t.Errorf("%d hosts: %g ms, want %g", c.hosts, got, c.want)
		}
	}
}

func TestNetworkRowsAreSelectedByName(t *testing.T) {
	for only, want := range map[string][2]int{
		"": {21, 18}, "4-hosts/copies-2": {3, 1}, "80ms": {4, 2}, "module": {0, 4}, "/limit": {8, 1}, "egress": {1, 0}, "other": {0, 0},
		"egress,unshaped": {1, 2},
	} {
		if plain, torch := networkRows(Options{Only: only}); [2]int{len(plain), len(torch)} != want {
			t.Errorf("%q selects %q, and with PyTorch %q; want %v rows", only, plain, torch, want)
		}
	}
}

func TestStepTimesExcludeWarmUpAndTolerateSkippedReports(t *testing.T) {
	var samples []sample
	for _, report := range [][2]uint64{{0, 0}, {1, 5000}, {3, 6000}, {3, 6050}, {4, 6100}, {5, 6200}, {9, 7000}, {10, 7200}} { // step, ms
		if endsWindow(samples, report[0], 2) {
			samples = append(samples, sample{step: report[0], time: time.UnixMilli(int64(report[1]))})
		}
	}
	if got := stepTimes(samples); !slices.Equal(got, []float64{100, 200}) {
		t.Errorf("step times are %v", got)
	}
}

func TestFastestBucketIsTheReference(t *testing.T) {
	buckets := []string{"default", "1"}
	got, err := fastestBucket([]byte("[Gloo] connected\n[[1, 600, 700], [500, 510, 900]]\n"), buckets)
	if err != nil || median(got.times) != 510 || !strings.Contains(got.description, "default buckets: 600, 1 MB buckets: 510") {
		t.Errorf("got %+v, %v", got, err)
	}
	if _, err := fastestBucket(nil, buckets); err == nil {
		t.Error("empty output was accepted")
	}
}

func TestNetworkWorkflowsAreValid(t *testing.T) {
	dir := t.TempDir()
	if err := writeNetworkInputs(dir); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "network.yaml")
	for _, c := range append(slices.Clone(stepCases), stepCase{name: "cpu", job: sleeperJob}) {
		if err := os.WriteFile(path, []byte(c.job.workflow()), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := client.Prepare(t.Context(), path, nil); err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

func TestDistortedJobsAreRejected(t *testing.T) {
	const worker, server = weirv1.Role_ROLE_WORKER, weirv1.Role_ROLE_PS
	for _, c := range []struct {
		task *weirv1.Task
		ok   bool
	}{
		{&weirv1.Task{Role: worker, Node: "host1", Incarnation: 1}, true},
		{&weirv1.Task{Role: server, Node: "host2", Incarnation: 1}, true},
		{&weirv1.Task{Role: worker, Node: "host2", Incarnation: 1}, false},
		{&weirv1.Task{Role: server, Node: "host1", Incarnation: 1}, false},
		{&weirv1.Task{Role: worker, Node: "host1", Incarnation: 2}, false},
	} {
		run := &weirv1.Run{Steps: []*weirv1.Step{{Name: "train", Tasks: []*weirv1.Task{c.task}}}}
		if err := (networkJob{pinned: true}).checkTasks(run, "host1"); (err == nil) != c.ok {
			t.Errorf("%v: got %v", c.task, err)
		}
	}
}

func TestDaemonsIgnoreTheUsersCluster(t *testing.T) {
	got := daemonEnvironment([]string{"PATH=/bin", "WEIR_JOIN=x", "WEIR_CPU=avx2"}, "/home", "secret")
	if slices.Contains(got, "WEIR_JOIN=x") || !slices.Contains(got, "PATH=/bin") || !slices.Contains(got, "WEIR_CPU=avx2") {
		t.Errorf("environment is %q", got)
	}
}
