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
)

// roles are all kinds of processes that a cluster has while it trains and serves.
var roles = []string{"leader", "follower", "agent", "worker", "ps", "serve", "dev"}

// longer makes the training long enough to be seen from outside while it goes on.
var longer = []string{"-p", map[bool]string{false: "epochs=60", true: "epochs=200"}[soak]}

// TestEveryProcessMayDie kills a process of each role by SIGKILL in the middle of a training that runs beside a deployed
// model: the digest is that of the undisturbed training, and the model answers again. The long suites kill every role early, in
// the middle and late, and then sixty times at random.
func TestEveryProcessMayDie(t *testing.T) {
	t.Parallel()
	binary := weirBinary(t)
	m := &mortals{directory: filepath.Join(t.TempDir(), "cluster"), binary: binary}
	m.cluster = startCluster(t, m.binary, m.directory)
	t.Cleanup(func() { m.cluster.close(t) })
	m.cluster.deploy(t, 3)
	m.want, _ = train(t, m.cluster, longer...)
	table := newTrainingTable(t, "KILLED\tAT VERSION")
	table.add("nobody\t-", m.want, 0)

	if !soak {
		for _, role := range []string{"leader", "follower", "agent", "dev"} { // other tests kill the rest
			m.killDuring(t, table, role, m.want.Versions/5)
		}
		return
	}
	for _, role := range roles {
		for _, version := range []int{m.want.Versions / 5, m.want.Versions / 2, m.want.Versions * 4 / 5} {
			m.killDuring(t, table, role, version)
		}
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 60 {
		m.killDuring(t, table, roles[random.IntN(len(roles))], 1+random.IntN(m.want.Versions-1))
	}
}

// mortals is a cluster that loses processes.
type mortals struct {
	binary, directory string
	cluster           *cluster
	want              training
}

// killDuring trains, kills a process when the version has been published, and compares what comes out.
func (m *mortals) killDuring(t *testing.T, table *trainingTable, role string, version int) {
	t.Helper()
	began := time.Now()
	arguments := longer
	if role == "worker" || role == "ps" {
		arguments = append([]string{"--fault", fmt.Sprintf("train/%s/0@%d", role, version)}, longer...)
	}
	run := m.cluster.start(t, trainSpec, arguments...)
	if role != "worker" && role != "ps" {
		version = m.cluster.awaitVersion(t, run.Number, uint64(version))
		m.kill(t, role)
	}
	m.cluster.awaitEnd(t, run)
	got, restarts := trained(t, m.cluster, run)
	table.add(fmt.Sprintf("%s\t%d", role, version), got, restarts)
	if got != m.want {
		t.Errorf("%s killed at version %d: %+v, want %+v", role, version, got, m.want)
	}
	m.cluster.awaitAnswer(t, "served")
	t.Logf("%s killed at version %d of %d; trained and serving after %s", role, version, got.Versions, time.Since(began).Round(time.Millisecond))
}

func (m *mortals) kill(t *testing.T, role string) {
	t.Helper()
	switch role {
	case "dev":
		if err := m.cluster.dev.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		<-m.cluster.exited
		if err := m.cluster.leftProcesses(); err != nil {
			t.Error(err)
		}
		m.cluster = startCluster(t, m.binary, m.directory)
	case "leader", "follower":
		m.cluster.kill(t, "coordinator --id "+m.cluster.coordinator(t, role == "leader"))
	default:
		m.cluster.kill(t, role)
	}
}

// coordinator returns the id of the leader or of somebody else.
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

// awaitVersion returns when a training has told of a version, or of a later one, which it returns.
func (c *cluster) awaitVersion(t *testing.T, run, version uint64) int {
	t.Helper()
	client := c.connect(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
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
			return int(version) // it was too quick for its progress to be seen; the kill comes late and must harm as little
		}
	}
	t.Fatalf("run %d does not get to version %d: %v", run, version, err)
	return 0
}

// awaitEnd follows a run until it has succeeded, and reads its record. A command that finds no coordinator is repeated.
func (c *cluster) awaitEnd(t *testing.T, record *runRecord) {
	t.Helper()
	number := strconv.FormatUint(record.Number, 10)
	for {
		if r := c.weir(t, "run", "watch", number); r.code == 0 {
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
