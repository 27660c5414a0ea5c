package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
)

// roles lists every kind of process in a cluster that trains and serves.
var roles = []string{"leader", "follower", "agent", "worker", "ps", "serve", "dev"}

// longTrainingArgs makes the training job run long enough for the test to intervene.
var longTrainingArgs = []string{"-p", "epochs=60"}

// TestClusterSurvivesKillOfAnyRole kills a process of each role during a training job, while a model is deployed. The
// digest must equal that of a run without faults, and the model must be served again. In the soak, it kills every
// role early, midway and late, and then 15 times at random.
func TestClusterSurvivesKillOfAnyRole(t *testing.T) {
	t.Parallel()
	binary := weirBinary(t)
	h := &killHarness{directory: filepath.Join(t.TempDir(), "cluster"), binary: binary}
	h.cluster = startCluster(t, h.binary, h.directory)
	t.Cleanup(func() { h.cluster.close(t) })
	h.cluster.deploy(t, 3)
	h.want, _ = train(t, h.cluster, longTrainingArgs...)
	table := newTrainingTable(t, "KILLED\tAT VERSION")
	table.add("none\t-", h.want, 0)

	if !soak.Enabled() {
		for _, role := range []string{"leader", "follower", "agent", "dev"} { // Other tests kill the remaining roles.
			h.killDuring(t, table, role, h.want.Versions/5)
		}
		return
	}
	for _, role := range roles {
		for _, version := range []int{h.want.Versions / 5, h.want.Versions / 2, h.want.Versions * 4 / 5} {
			h.killDuring(t, table, role, version)
		}
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 15 {
		h.killDuring(t, table, roles[random.IntN(len(roles))], 1+random.IntN(h.want.Versions-1))
	}
}

// killHarness is a cluster in which the test kills processes, with the expected training result.
type killHarness struct {
	binary, directory string
	cluster           *cluster
	want              trainingResult
}

// killDuring starts a training job, kills a process of the role at the given training step, and checks the result.
func (h *killHarness) killDuring(t *testing.T, table *trainingTable, role string, version int) {
	t.Helper()
	start := time.Now()
	arguments := longTrainingArgs
	if role == "worker" || role == "ps" {
		arguments = append([]string{"--fault", fmt.Sprintf("train/%s/0@%d", role, version)}, longTrainingArgs...)
	}
	run := h.cluster.startRun(t, trainSpec, arguments...)
	if role != "worker" && role != "ps" {
		version = h.cluster.awaitVersion(t, run.Number, uint64(version))
		h.kill(t, role)
	}
	h.cluster.awaitEnd(t, run)
	got, restarts := resultOf(t, h.cluster, run)
	table.add(fmt.Sprintf("%s\t%d", role, version), got, restarts)
	if got != h.want {
		t.Errorf("%s killed at version %d: %+v, want %+v", role, version, got, h.want)
	}
	h.cluster.awaitPrediction(t, "served")
	t.Logf("%s killed at version %d of %d; trained and serving after %s", role, version, got.Versions, time.Since(start).Round(time.Millisecond))
}

func (h *killHarness) kill(t *testing.T, role string) {
	t.Helper()
	switch role {
	case "dev":
		if err := h.cluster.dev.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		<-h.cluster.exited
		if err := h.cluster.leakedProcesses(); err != nil {
			t.Error(err)
		}
		h.cluster = startCluster(t, h.binary, h.directory)
	case "leader", "follower":
		h.cluster.kill(t, "coordinator --id "+h.cluster.coordinator(t, role == "leader"))
	default:
		h.cluster.kill(t, role)
	}
}

// coordinator returns the id of the leader, or of a follower if leader is false.
func (c *cluster) coordinator(t *testing.T, leader bool) string {
	t.Helper()
	var coordinators []struct {
		ID     string
		Leader bool
	}
	r := c.weir(t, "coordinator", "ls", "-o", "json")
	if err := json.Unmarshal([]byte(r.stdout), &coordinators); err != nil {
		t.Fatalf("weir coordinator ls: %v\n%s%s", err, r.stdout, r.stderr)
	}
	for _, coordinator := range coordinators {
		if coordinator.Leader == leader {
			return coordinator.ID
		}
	}
	t.Fatalf("no such coordinator:\n%s", r.stdout)
	return ""
}

// awaitVersion waits until a training job reports at least the given training step, and returns the reported step.
func (c *cluster) awaitVersion(t *testing.T, run, version uint64) int {
	t.Helper()
	client := c.connect(t)
	ctx, cancel := context.WithTimeout(t.Context(), hang.Timeout)
	defer cancel()
	stream, err := client.Control().WatchRun(ctx, &weirv1.WatchRunRequest{Run: strconv.FormatUint(run, 10)})
	for err == nil {
		var update *weirv1.WatchRunResponse
		if update, err = stream.Recv(); err != nil {
			break
		}
		for _, progress := range update.GetProgress() {
			if progress.GetVersion() >= version {
				return int(progress.GetVersion())
			}
		}
		for _, step := range update.GetRun().GetSteps() { // Checkpoints are reported sooner than progress.
			if saved := step.GetCheckpoint().GetVersion(); saved >= version {
				return int(saved)
			}
		}
		if update.GetRun().GetEndedAt() != nil {
			return int(version) // The job ended before it reported progress. A late kill must be harmless too.
		}
	}
	t.Fatalf("run %d did not reach version %d: %v", run, version, err)
	return 0
}

// awaitEnd waits for a run to succeed and updates record. It retries while no coordinator is reachable (exit code 4).
func (c *cluster) awaitEnd(t *testing.T, record *runRecord) {
	t.Helper()
	number := strconv.FormatUint(record.Number, 10)
	for {
		if r := c.weir(t, "run", "watch", number); r.isSuccess() {
			break
		} else if r.code != 4 {
			t.Fatalf("weir run watch: %+v", r)
		}
	}
	shown := c.weir(t, "run", "show", number, "-o", "json")
	if err := json.Unmarshal([]byte(shown.stdout), record); err != nil {
		t.Fatalf("weir run show: %v\n%s%s", err, shown.stdout, shown.stderr)
	}
}
