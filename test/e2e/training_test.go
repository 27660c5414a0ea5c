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

// training is what counts of a run of trainSpec. No fault, no number of processes and no processor may change it.
type training struct {
	Digest   string // of the model
	Versions int
	Loss     float64
	// EveryVersion has a running digest of all versions for each partition.
	EveryVersion string
}

// train runs trainSpec and returns what came out, and how many processes were replaced on the way: at least those that
// were killed, since on a busy machine one may be given up that only was slow.
func train(t *testing.T, c *cluster, arguments ...string) (result training, restarts int) {
	t.Helper()
	return trained(t, c, c.succeed(t, trainSpec, arguments...))
}

// trained returns the same of a run that has succeeded.
func trained(t *testing.T, c *cluster, record *runRecord) (result training, restarts int) {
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
			t.Error("a partition of the checkpoint has no digest of its versions")
		}
		result.EveryVersion += part.Chain
	}
	for _, task := range step.Tasks { // The field "restarts" leaves out losses that cost nothing.
		restarts += task.Incarnation - 1
	}
	return result, restarts
}

// undisturbed is what every training here must equal. The first test that asks for it runs it on the shared cluster.
func undisturbed(t *testing.T) training {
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
	reference   *training
)

// trainingTable shows the trainings of a test beside each other.
type trainingTable struct {
	text strings.Builder
	rows *tabwriter.Writer
}

func newTrainingTable(t *testing.T, head string) *trainingTable {
	table := &trainingTable{}
	table.rows = tabwriter.NewWriter(&table.text, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table.rows, "%s\tDIGEST\tRESTARTS\n", head)
	t.Cleanup(func() {
		table.rows.Flush()
		t.Logf("\n%s", &table.text)
	})
	return table
}

func (table *trainingTable) add(what string, result training, restarts int) {
	fmt.Fprintf(table.rows, "%s\t%s\t%d\n", what, result.Digest, restarts)
}

// TestLostProcessChangesNoBit kills a worker or a parameter server by SIGKILL in the middle of a training.
func TestLostProcessChangesNoBit(t *testing.T) {
	t.Parallel()
	want := undisturbed(t)
	c := pooledCluster(t)
	table := newTrainingTable(t, "KILLED\tAT VERSION")
	table.add("nobody\t-", want, 0)
	for _, role := range []string{"worker", "ps"} {
		for _, version := range []int{want.Versions / 5, want.Versions / 2, want.Versions * 4 / 5} {
			got, restarts := train(t, c, "--fault", fmt.Sprintf("train/%s/0@%d", role, version))
			table.add(fmt.Sprintf("%s\t%d", role, version), got, restarts)
			if got != want {
				t.Errorf("%s killed at version %d: %+v, want %+v", role, version, got, want)
			}
			if restarts == 0 {
				t.Errorf("%s killed at version %d: no process was replaced", role, version)
			}
		}
	}
}

// TestNumberOfProcessesChangesNoBit lets different numbers of processes carry the same replicas and partitions.
func TestNumberOfProcessesChangesNoBit(t *testing.T) {
	t.Parallel()
	want := undisturbed(t)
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

// TestDividingTheModelChangesNoBit trains with workers that have half of the model each, and kills one of them.
func TestDividingTheModelChangesNoBit(t *testing.T) {
	t.Parallel()
	want := undisturbed(t)
	c := pooledCluster(t)
	table := newTrainingTable(t, "DIVIDED\tWORKERS")
	table.add("not\t2", want, 0)
	splits := []string{"layers"}
	if soak {
		splits = append(splits, "pipeline")
	}
	for _, split := range splits {
		got, restarts := train(t, c, "-p", "shards=2", "-p", "divide="+split, "-p", "workers=4", "--fault", fmt.Sprintf("train/worker/3@%d", want.Versions/2))
		table.add(split+"\t4", got, restarts)
		got.EveryVersion = want.EveryVersion // Partitions have other borders.
		if got != want || restarts == 0 {
			t.Errorf("%s: %+v after %d restarts, want %+v", split, got, restarts, want)
		}
	}
}

// TestLostControlPlaneStopsNoTraining kills all coordinators when the training has begun. They are started again, and find a
// training that went on without them.
func TestLostControlPlaneStopsNoTraining(t *testing.T) {
	t.Parallel()
	want := undisturbed(t)
	c := pooledCluster(t)
	record := c.start(t, trainSpec)
	c.await(t, record.Number, "4 replicas on 2 workers", 1)
	c.kill(t, "coordinator")
	c.awaitEnd(t, record)
	got, restarts := trained(t, c, record)
	t.Logf("%d processes of the training were replaced", restarts)
	if got != want {
		t.Errorf("after the loss of all coordinators: %+v, want %+v", got, want)
	}
}
