package worker_test

import (
	"encoding/json"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/workflow"
)

// habitJob is a run of testdata/loops/habits.py.
type habitJob struct {
	habits            string
	replicas, workers int
	fault             func(*gang) // happens in the last epoch
	fork              *workflow.Fork
	precision         string // of transfers
}

// habitResult is what a replica of habits.py reports.
type habitResult struct {
	Offset  int
	Average []float64
	Best    float64
	Log     string
}

// start begins the job, and returns once its fault has happened. The replicas write their results to directory.
func (j habitJob) start(t *testing.T, f *forkServer) (g *gang, directory string) {
	t.Helper()
	directory, socket := t.TempDir(), filepath.Join(f.sockets, "habits")
	encoded, err := json.Marshal(workflow.ReplicateConfig{
		Command:     slices.Concat(f.command, []string{"habits", directory}, strings.Fields(j.habits)),
		Environment: map[string]string{"FAULT": socket}, Files: map[string]string{"out": "out"},
		Replicas: j.replicas, Partitions: 6, CheckpointEvery: 1000, Fork: j.fork, TransferPrecision: j.precision,
	})
	if err != nil {
		t.Fatal(err)
	}
	g = newGang(t, workflow.TrainConfig{Replicas: j.replicas, Partitions: 6, TransferPrecision: j.precision})
	g.spec.Operator, g.spec.Config, g.spec.Edition = "replicate", string(encoded), uint32(edition.Newest)
	if j.fault == nil {
		g.begin(j.workers, 2)
		return g, directory
	}
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	reached := make(chan net.Conn, 1)
	go func() {
		conn, _ := listener.Accept() // It fails only when the test has failed.
		reached <- conn
	}()
	g.begin(j.workers, 2)
	select {
	case conn := <-reached:
		_ = listener.Close() // The fault happens once.
		j.fault(g)
		_ = conn.Close()
	case failure := <-g.failure:
		t.Fatal(failure)
	}
	return g, directory
}

func (j habitJob) run(t *testing.T, f *forkServer) (result, []habitResult) {
	t.Helper()
	g, directory := j.start(t, f)
	r, replicas := g.wait(), make([]habitResult, j.replicas)
	for rank := range replicas {
		content, err := os.ReadFile(filepath.Join(directory, strconv.Itoa(rank)+".json"))
		if err == nil {
			err = json.Unmarshal(content, &replicas[rank])
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return r, replicas
}

func TestPythonLoopHabits(t *testing.T) {
	f := startForkServer(t)
	want, replicas := habitJob{replicas: 2, workers: 2}.run(t, f)
	if want.Notes != "" || replicas[0].Offset != 80 || replicas[1].Offset != 160 || replicas[0].Log != "epoch 0\nepoch 1\nepoch 2\nepoch 3\n" {
		t.Errorf("got %+v and %+v, want no notes, and each replica at the end of its own data", want, replicas)
	}
	for name, job := range map[string]habitJob{
		"replica 0 supplies the initial values": {habits: "rank-seed", workers: 2},
		"lost worker of replica 0":              {workers: 2, fault: func(g *gang) { g.replaceWorker(0) }},
		"lost worker of both replicas":          {workers: 1, fault: func(g *gang) { g.replaceWorker(0) }},
		"replica 0 moves":                       {workers: 2, fault: func(g *gang) { g.loseWorker(0) }},
		"rollback":                              {workers: 2, fault: func(g *gang) { g.replaceServer(1) }},
		"restarted script":                      {habits: "interrupted", workers: 2},
	} {
		t.Run(name, func(t *testing.T) {
			job.replicas = 2
			got, after := job.run(t, f)
			if got.Digest != want.Digest || !reflect.DeepEqual(after, replicas) {
				t.Errorf("got %s and %+v, want %s and %+v", got.Digest, after, want.Digest, replicas)
			}
			if strings.Contains(got.Notes, "output files") || strings.Contains(got.Notes, "differs between") || strings.Contains(got.Notes, "no seed") {
				t.Errorf("notes: %s", got.Notes)
			}
		})
	}
	t.Run("a rerun iteration appends to a log", func(t *testing.T) {
		got, _ := habitJob{habits: "logs interrupted", replicas: 2, workers: 2}.run(t, f)
		if !strings.Contains(got.Notes, `"out/after.csv: the loop resumed`) {
			t.Errorf("notes: %s, want one that names only out/after.csv", got.Notes)
		}
	})
	t.Run("a skipped step stores the state", func(t *testing.T) {
		fork := new(workflow.Fork)
		if err := json.Unmarshal([]byte(`{"skip_steps": [{"first": 33, "last": 34}]}`), fork); err != nil || !fork.HasStep(34) {
			t.Fatal(fork, err)
		}
		job := habitJob{replicas: 2, workers: 2, fork: fork}
		_, before := job.run(t, f)
		job.fault = func(g *gang) { g.replaceWorker(0) }
		if _, after := job.run(t, f); !reflect.DeepEqual(after, before) {
			t.Errorf("got %+v, want %+v", after, before)
		}
	})
	for _, c := range []struct {
		habits, note string
		replicas     int
	}{
		{"shared-reader", "per_replica=True", 2},
		{"own-module", "per_replica=True", 2},
		{"long-schedule", "times as long as the job", 2},
		{"unseeded", "has set no seed", 2},
		{"unseeded matrix", "a second optimizer", 1},
		{"same-data", "a second optimizer", 2},
		{"probe", "a second optimizer", 2},
	} {
		t.Run(c.habits, func(t *testing.T) {
			got, _ := habitJob{habits: c.habits, replicas: c.replicas, workers: c.replicas}.run(t, f)
			var notes []string
			if err := json.Unmarshal([]byte(got.Notes), &notes); err != nil || len(notes) != 1 || !strings.Contains(notes[0], c.note) {
				t.Errorf("notes: %s, want only %q", got.Notes, c.note)
			}
		})
	}
	t.Run("rounded transfers cause no false alarm", func(t *testing.T) {
		habitJob{habits: "same-data in-model", replicas: 2, workers: 2, precision: "int8"}.run(t, f)
		if got, _ := (habitJob{habits: "unseeded", replicas: 1, workers: 1, precision: "int8"}).run(t, f); got.Notes != "" {
			t.Errorf("notes: %s", got.Notes)
		}
	})
	const diverged = "diverged by step .* gang"
	for habit, pattern := range map[string]string{
		"matrix": diverged, "critic": diverged, "late matrix": diverged, "early-exit": "cannot end early.* one loop per epoch",
	} {
		t.Run("refused "+habit, func(t *testing.T) {
			g, _ := habitJob{habits: habit, replicas: 2, workers: 2}.start(t, f)
			select {
			case failure := <-g.failure:
				if !failure.GetPermanent() || !regexp.MustCompile(pattern).MatchString(failure.GetMessage()) {
					t.Errorf("got the failure %v", failure)
				}
			case <-g.outputs:
				t.Error("the job has succeeded")
			}
			for _, tk := range g.tasks() {
				tk.kill()
			}
		})
	}
	t.Run("moving averages", func(t *testing.T) { f.run(t, "averages") })
}
