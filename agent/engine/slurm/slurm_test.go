package slurm

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/weir-ml/weir/agent/engine"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
)

func TestTasksShareUnits(t *testing.T) {
	small := size{millis: 250, mebibytes: 256}
	worker := size{millis: 4000, mebibytes: 8000, gpus: 1}
	for _, test := range []struct {
		name     string
		tasks    []size
		units    int
		unitSize size
	}{
		{"small tasks share a CPU", []size{small, small, small, small}, 1, size{1000, 1024, 0}},
		{"small tasks are packed up to the largest task's size", []size{{2000, 4000, 0}, {1000, 1000, 0}, {1000, 1000, 0}}, 2, size{2000, 4000, 0}},
		{"no unit has an unused GPU", []size{worker, worker, {2000, 1000, 0}, {2000, 1000, 0}}, 2, size{6000, 9000, 1}},
		{"single task", []size{{1500, 10, 0}}, 1, size{1500, 10, 0}},
	} {
		t.Run(test.name, func(t *testing.T) {
			if units, unitSize := pack(test.tasks, size{millis: 16000, mebibytes: 32000}); len(units) != test.units || unitSize != test.unitSize {
				t.Errorf("%d units %v of %+v, want %d of %+v", len(units), units, unitSize, test.units, test.unitSize)
			}
		})
	}
}

func TestPackAssignsEachTaskToOneUnit(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		tasks := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) size {
			return size{
				millis: rapid.Uint64Range(0, 9000).Draw(t, "millis"), mebibytes: rapid.Uint64Range(0, 9000).Draw(t, "mebibytes"),
				gpus: rapid.Uint64Range(0, 2).Draw(t, "gpus"),
			}
		}), 1, 20).Draw(t, "tasks")
		units, each := pack(tasks, size{millis: 8000, mebibytes: rapid.Uint64Range(0, 90000).Draw(t, "of the machine")})
		var seen []int
		for _, unit := range units {
			var sum size
			for _, task := range unit {
				sum = sum.plus(tasks[task])
			}
			if !each.fits(sum) {
				t.Fatalf("unit %v needs %+v and has %+v", unit, sum, each)
			}
			seen = append(seen, unit...)
		}
		slices.Sort(seen)
		if len(seen) != len(tasks) || len(slices.Compact(seen)) != len(tasks) {
			t.Fatalf("%d tasks are in %v", len(tasks), units)
		}
	})
}

func TestCommentRoundTrip(t *testing.T) {
	ids := []string{"R1/train/2/worker/0/1", "R1/train/2/worker/1/1", "R1/train/2/worker/2/3", "R1/train/2/ps/0/1", "R1/train/2/worker/7/1"}
	text := formatComment("hpc", ids)
	if text != "weir hpc R1/train/2 ps.1:0 worker.1:0-1,7 worker.3:2" {
		t.Errorf("the comment is %q", text)
	}
	node, read := parseComment(text)
	slices.Sort(ids)
	slices.Sort(read)
	if node != "hpc" || !slices.Equal(read, ids) {
		t.Errorf("%s has %v", node, read)
	}
	for _, other := range []string{"", "(null)", "weir", "weir a b c", "weir a R/s/1 worker.1:0-99999999", "weir a R/s/1 worker.1:5-2x", "my own job weir"} {
		if _, read := parseComment(other); len(read) > 0 {
			t.Errorf("%q has tasks: %v", other, read)
		}
	}
}

func FuzzComment(f *testing.F) {
	f.Add("weir hpc R1/train/2 ps.1:0 worker.1:0-1,7")
	f.Fuzz(func(t *testing.T, text string) {
		if _, ids := parseComment(text); len(ids) > maxTasks {
			t.Errorf("%d tasks", len(ids))
		}
	})
}

func TestJobStatesMapToTaskInfos(t *testing.T) {
	const output = `11|PENDING|Priority||weir hpc R/a/1 command.1:0
12|RUNNING|None|n[1-2]|weir hpc R/b/1 command.1:0
13|PREEMPTED|None|n3|weir hpc R/c/1 command.1:0
14|RUNNING|None|n4|weir other R/d/1 command.1:0
15|RUNNING|None|n5|(null)
16|PENDING|JobHeldUser||weir hpc R/e/1 command.1:0
`
	var got []string
	e := &Engine{cfg: Config{Node: "hpc"}}
	for _, j := range parseJobs(output, "hpc") {
		var exit *weirv1.Exit
		if j.hasEnded() {
			exit = e.exitOf(t.Context(), j)
		}
		for _, seen := range taskInfos(j, exit) {
			got = append(got, fmt.Sprintf("%s %d %s", seen.TaskID, seen.State, seen.Reason))
		}
	}
	want := []string{
		fmt.Sprintf("R/a/1/command/0/1 %d pending as Slurm job 11 (Priority): higher-priority jobs are ahead of it", engine.Waiting),
		fmt.Sprintf("R/b/1/command/0/1 %d ", engine.Running),
		fmt.Sprintf("R/c/1/command/0/1 %d Slurm job 13 was preempted by a higher-priority job", engine.Gone),
		fmt.Sprintf("R/e/1/command/0/1 %d pending as Slurm job 16 (JobHeldUser): it is held by a user; release it with scontrol release 16", engine.Waiting),
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestCapacityCountsUsableMachines(t *testing.T) {
	machines := parseMachines(`n1|main*|4|4000|idle|(null)
n1|long|4|4000|idle|(null)
n2|main*|8|8000|allocated|gpu:a100:4(S:0-1),gpu:t4:1,license:7
n3|main*|8|8000|down*|gpu:9
n4|long|64|1|idle~|(null)
`)
	for _, test := range []struct {
		partition       string
		limit           *weirv1.Resources
		cpu, largestCPU uint32
		mebibytes       uint64
		largestMemory   uint64
	}{
		{"", nil, 12000, 8000, 12000 - 2*runnerMebibytes, 8000 - runnerMebibytes},
		{"", &weirv1.Resources{CpuMillis: 6000}, 6000, 6000, 12000 - 2*runnerMebibytes, 8000 - runnerMebibytes},
		{"long", &weirv1.Resources{MemoryBytes: 1 << 40}, 68000, 64000, 1 << 20, 1 << 20},
	} {
		capacity, err := capacityOf(inPartition(machines, test.partition), test.limit)
		if err != nil {
			t.Fatal(err)
		}
		if capacity.Total.CpuMillis != test.cpu || capacity.Largest.CpuMillis != test.largestCPU ||
			capacity.Total.MemoryBytes != test.mebibytes<<20 || capacity.Largest.MemoryBytes != test.largestMemory<<20 {
			t.Errorf("partition %q with %v: %+v", test.partition, test.limit, capacity)
		}
		if want := uint32(5); test.partition == "" && (capacity.Total.Gpus != want || capacity.Largest.Gpus != want) {
			t.Errorf("it has %d GPUs, and %d in one machine", capacity.Total.Gpus, capacity.Largest.Gpus)
		}
	}
}

func TestPermanentAndTransientErrors(t *testing.T) {
	for stderr, permanent := range map[string]bool{
		"sbatch: error: Batch job submission failed: Invalid account or account/partition combination specified":                            true,
		"sbatch: error: invalid partition specified: nix\nsbatch: error: Batch job submission failed: Invalid partition name specified":     true,
		"sbatch: unrecognized option '--acount=x'\nTry \"sbatch --help\" for more information":                                              true,
		"sbatch: error: Batch job submission failed: Unable to contact slurm controller (connect failure)":                                  false,
		"sbatch: error: Batch job submission failed: Job violates accounting/QOS policy (job submit limit, user's size and/or time limits)": false,
	} {
		reason := summarizeStderr(stderr, errors.New("exit status 1"))
		if strings.Contains(reason, "sbatch") || strings.Contains(reason, "\n") || isTransient(reason) == permanent {
			t.Errorf("explain(%q) = %q, isTransient = %v", stderr, reason, isTransient(reason))
		}
	}
}

// fakeSlurm simulates Slurm's commands.
type fakeSlurm struct {
	// jobs has the squeue line, without the id, and scripts has the batch script of each job id.
	jobs    map[string]string
	scripts map[string]string
	calls   []string
}

func (s *fakeSlurm) run(_ context.Context, input, name string, arguments ...string) (string, error) {
	switch {
	case name == "squeue":
		var lines []string
		for _, id := range slices.Sorted(maps.Keys(s.jobs)) {
			lines = append(lines, id+"|"+s.jobs[id])
		}
		return strings.Join(lines, "\n"), nil
	case name == "sbatch":
		id := fmt.Sprint(len(s.jobs) + 1)
		for _, argument := range arguments {
			if comment, ok := strings.CutPrefix(argument, "--comment="); ok {
				s.jobs[id], s.scripts[id] = "RUNNING|None|m1|"+comment, input
			}
		}
		return id + "\n", nil
	case name == "scontrol" && arguments[0] == "write":
		return s.scripts[arguments[2]], nil
	case name == "scontrol" && arguments[0] == "update":
		s.jobs[strings.TrimPrefix(arguments[1], "JobId=")] = "RUNNING|None|m1|" + strings.TrimPrefix(arguments[2], "Comment=")
	}
	s.calls = append(s.calls, name+" "+strings.Join(arguments, " "))
	return "", nil
}

func gangOf(taskIDs ...string) (g engine.Gang) {
	g.Name = "train"
	for _, id := range taskIDs {
		order := fmt.Appendf(nil, `{"task":%q}`, id)
		g.Tasks = append(g.Tasks, engine.Task{Spec: &weirv1.TaskSpec{TaskId: id, Resources: &weirv1.Resources{CpuMillis: 1000}}, Order: order})
	}
	return g
}

func TestReplacementsReuseSlotsInTheirJob(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	c := &fakeSlurm{jobs: make(map[string]string), scripts: make(map[string]string)}
	open := func() *Engine { // a new engine, as after an agent restart
		return &Engine{
			cfg: Config{Node: "hpc", Program: "/opt/weir", Store: store, Logger: slog.New(slog.DiscardHandler)},
			run: c.run, removed: make(map[string]map[string]bool), keys: make(map[string][]byte), refresh: make(chan struct{}),
		}
	}
	submit := func(e *Engine, taskIDs ...string) {
		t.Helper()
		if err := e.Submit(t.Context(), gangOf(taskIDs...)); err != nil {
			t.Fatal(err)
		}
	}
	e := open()
	submit(e, "R/train/1/worker/0/1", "R/train/1/worker/1/1")
	submit(e, "R/train/1/worker/0/1", "R/train/1/worker/1/1")
	if len(c.jobs) != 1 {
		t.Fatalf("a gang that was submitted twice has jobs %v", c.jobs)
	}
	e = open()
	submit(e, "R/train/1/worker/1/2")
	if len(c.jobs) != 1 || !strings.HasSuffix(c.jobs["1"], "weir hpc R/train/1 worker.1:0 worker.2:1") {
		t.Errorf("after the loss of a worker the jobs are %v", c.jobs)
	}
	messages := e.messagesOf(t.Context(), job{id: "1"})
	if _, order, err := messages.Inbox("R/train/1/worker/1/1").Poll(t.Context()); err != nil || string(order) != `{"task":"R/train/1/worker/1/2"}` {
		t.Errorf("the lost worker's replacement = %s, %v", order, err)
	}
	// A released slot cannot be reused.
	if _, err := messages.Inbox("R/train/1/worker/0/1").Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	submit(e, "R/train/1/worker/0/2")
	if len(c.jobs) != 2 || !strings.HasSuffix(c.jobs["1"], "worker.1:0 worker.2:1") || !strings.HasSuffix(c.jobs["2"], "worker.2:0") {
		t.Errorf("jobs after a slot was released = %v", c.jobs)
	}

	c.calls = nil
	if err := e.Remove(t.Context(), "R/train/1/worker/1/2", "R/train/1/worker/0/2"); err != nil {
		t.Fatal(err)
	}
	if want := []string{"scancel 2"}; !slices.Equal(c.calls, want) { // job 1 still has another task
		t.Errorf("calls %q, want %q", c.calls, want)
	}
	if stop, _, err := messages.Inbox("R/train/1/worker/1/2").Poll(t.Context()); err != nil || !stop {
		t.Errorf("the removed task of a running job got no stop message: %v", err)
	}
}
