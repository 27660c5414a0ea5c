package e2e

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
)

var trainSpec = filepath.Join("testdata", "train.yaml")

// trainingResult is the deterministic part of a run of trainSpec. It must not depend on faults, the number of processes
// or the CPU.
type trainingResult struct {
	Digest   string // of the model
	Versions int
	Loss     float64
	// EveryVersion concatenates the partitions' hash chains, which cover the parameters after every training step.
	EveryVersion string
}

// train runs trainSpec and returns the result and the number of restarted processes. That number may exceed the number
// of kills, because on a busy machine a slow process may be replaced too.
func train(t *testing.T, c *cluster, arguments ...string) (result trainingResult, restarts int) {
	t.Helper()
	return resultOf(t, c, c.mustSucceed(t, trainSpec, arguments...))
}

// resultOf returns the same values as train for a run that has already succeeded.
func resultOf(t *testing.T, c *cluster, record *runRecord) (result trainingResult, restarts int) {
	t.Helper()
	step := record.step(t, "train")
	step.output(t, "digest", &result.Digest)
	step.output(t, "loss", &result.Loss)
	step.output(t, "versions", &result.Versions)

	name := strings.TrimSuffix(strings.TrimPrefix(step.Checkpoint.Manifest, "checkpoints/"), ".json")
	var manifest struct {
		Version int
		Parts   []struct{ Chain string }
	}
	shown := c.weir(t, "checkpoint", "show", name, "-o", "json")
	if err := json.Unmarshal([]byte(shown.stdout), &manifest); err != nil || manifest.Version != result.Versions {
		t.Fatalf("the newest checkpoint is not that of version %d: %v\n%s%s", result.Versions, err, shown.stdout, shown.stderr)
	}
	for _, part := range manifest.Parts {
		if part.Chain == "" {
			t.Error("a partition of the checkpoint has no hash chain")
		}
		result.EveryVersion += part.Chain
	}
	for _, task := range step.Tasks { // The step's "restarts" field omits losses that cause no rollback.
		restarts += task.Incarnation - 1
	}
	return result, restarts
}

// referenceResult returns the result of trainSpec without faults. Only the first call trains.
func referenceResult(t *testing.T) trainingResult {
	t.Helper()
	referenceMu.Lock()
	defer referenceMu.Unlock()
	if reference == nil {
		c := pool.acquire(t)
		defer pool.release(t, c)
		result, _ := train(t, c)
		reference = &result
	}
	return *reference
}

var (
	referenceMu sync.Mutex // guards reference
	reference   *trainingResult
)

// trainingTable logs the training results of a test side by side.
type trainingTable struct {
	text strings.Builder
	rows *tabwriter.Writer
}

func newTrainingTable(t *testing.T, header string) *trainingTable {
	table := &trainingTable{}
	table.rows = tabwriter.NewWriter(&table.text, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table.rows, "%s\tDIGEST\tRESTARTS\n", header)
	t.Cleanup(func() {
		table.rows.Flush()
		t.Logf("\n%s", &table.text)
	})
	return table
}

func (table *trainingTable) add(name string, result trainingResult, restarts int) {
	fmt.Fprintf(table.rows, "%s\t%s\t%d\n", name, result.Digest, restarts)
}

// TestKilledProcessDoesNotChangeResult kills a worker or a parameter server with SIGKILL during a training job.
func TestKilledProcessDoesNotChangeResult(t *testing.T) {
	t.Parallel()
	want := referenceResult(t)
	c := pooledCluster(t)
	table := newTrainingTable(t, "KILLED\tAT VERSION")
	table.add("none\t-", want, 0)
	for _, role := range []string{"worker", "ps"} {
		replaced := 0 // A process that stalls loses its work to the others, and may not reach its fault in that run.
		for _, version := range []int{want.Versions / 5, want.Versions / 2, want.Versions * 4 / 5} {
			got, restarts := train(t, c, "--fault", fmt.Sprintf("train/%s/0@%d", role, version))
			table.add(fmt.Sprintf("%s\t%d", role, version), got, restarts)
			if got != want {
				t.Errorf("%s killed at version %d: %+v, want %+v", role, version, got, want)
			}
			replaced += restarts
		}
		if replaced == 0 {
			t.Errorf("no %s was replaced", role)
		}
	}
}

// TestProcessCountDoesNotChangeResult distributes the same replicas and partitions over different numbers of processes.
func TestProcessCountDoesNotChangeResult(t *testing.T) {
	t.Parallel()
	want := referenceResult(t)
	c := pooledCluster(t)
	table := newTrainingTable(t, "WORKERS\tSERVERS")
	table.add("2\t2", want, 0)
	for _, processes := range [][2]int{{1, 1}, {2, 3}, {3, 2}, {4, 3}} {
		workers, servers := processes[0], processes[1]
		got, restarts := train(t, c, "-p", fmt.Sprintf("workers=%d", workers), "-p", fmt.Sprintf("servers=%d", servers))
		table.add(fmt.Sprintf("%d\t%d", workers, servers), got, restarts)
		if got != want {
			t.Errorf("%d workers and %d servers: %+v, want %+v", workers, servers, got, want)
		}
	}
}

// TestModelParallelismDoesNotChangeResult trains with workers that each hold half of the model, and kills one of them.
func TestModelParallelismDoesNotChangeResult(t *testing.T) {
	t.Parallel()
	want := referenceResult(t)
	c := pooledCluster(t)
	table := newTrainingTable(t, "SPLIT\tWORKERS")
	table.add("none\t2", want, 0)
	for _, split := range []string{"layers", "pipeline"} {
		// A worker that stalls loses its work to the others, and may not reach its fault in that run.
		const maxRuns = 5
		for runs, replaced := 0, 0; replaced == 0; runs++ {
			if runs == maxRuns {
				t.Fatalf("%s: no worker was replaced in %d runs", split, runs)
			}
			got, restarts := train(t, c, "-p", "shards=2", "-p", "divide="+split, "-p", "workers=4", "--fault", fmt.Sprintf("train/worker/3@%d", want.Versions/2))
			table.add(split+"\t4", got, restarts)
			got.EveryVersion = want.EveryVersion // The partition boundaries differ.
			if got != want {
				t.Errorf("%s: %+v after %d restarts, want %+v", split, got, restarts, want)
			}
			replaced = restarts
		}
	}
}

// TestTrainingSurvivesLossOfAllCoordinators kills all coordinators after a training job has started. The job must
// continue until they have been restarted.
func TestTrainingSurvivesLossOfAllCoordinators(t *testing.T) {
	t.Parallel()
	want := referenceResult(t)
	c := pooledCluster(t)
	record := c.startRun(t, trainSpec)
	c.awaitEvent(t, record.Number, "4 replicas on 2 workers", 1)
	c.kill(t, "coordinator")
	c.awaitEnd(t, record)
	got, restarts := resultOf(t, c, record)
	t.Logf("%d training processes were replaced", restarts)
	if got != want {
		t.Errorf("after the loss of all coordinators: %+v, want %+v", got, want)
	}
}
