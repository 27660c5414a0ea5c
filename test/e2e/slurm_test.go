package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-ml/weir/test/slurm"
)

// TestDigitsTrainsOnSlurm runs an agent with the Slurm engine. A training job on Slurm must produce the same digest as
// on ordinary nodes, even if its Slurm job is canceled, its workers are killed, or the agent is replaced.
func TestDigitsTrainsOnSlurm(t *testing.T) {
	t.Parallel()
	machines := slurm.StartWith(t, slurm.Config{Machines: 2, Scheduling: slurm.Eager, Parallel: true})
	c := newCluster(t, machines.Environment())
	spec, long := filepath.Join("..", "..", "examples", "digits", "digits.yaml"), []string{"-p", "epochs=60"}
	resultOfRun := func(record *runRecord) (result trainingResult) {
		step := record.step(t, "train")
		step.output(t, "digest", &result.Digest)
		step.output(t, "loss", &result.Loss)
		step.output(t, "versions", &result.Versions)
		return result
	}
	want := resultOfRun(c.mustSucceed(t, spec, long...))

	var nodes []struct{ Name string }
	if r := c.weir(t, "node", "ls", "-o", "json"); json.Unmarshal([]byte(r.stdout), &nodes) != nil || len(nodes) != 1 {
		t.Fatalf("weir node ls: %+v", r)
	}
	stop := c.startEngine(t)
	defer func() { stop() }()
	machines.Await(t, "the engine's node", func() bool { return strings.Contains(c.weir(t, "node", "ls").stdout, "hpc") })
	if r := c.weir(t, "node", "drain", nodes[0].Name); r.code != 0 {
		t.Fatalf("weir node drain: %+v", r)
	}

	// jobsOf returns the ids of all Slurm jobs of a run's train step, once there is at least one.
	jobsOf := func(run uint64) (ids []string) {
		machines.Await(t, "a job of the train step", func() bool {
			ids = strings.Fields(machines.Run(t, "squeue", "--noheader", "--states=all", fmt.Sprintf("--name=digits-%d-train", run), "--format=%i"))
			return len(ids) > 0
		})
		return ids
	}
	for _, test := range []struct {
		name  string
		fault func(job string)
		jobs  int // the minimum number of Slurm jobs
	}{
		{"its job is canceled", func(job string) { machines.Run(t, "scancel", job) }, 2},
		{"its workers are killed", func(string) { c.kill(t, "worker") }, 1},
		{"the agent is replaced", func(string) { stop(); stop = c.startEngine(t) }, 1},
	} {
		var version int
		var jobs []string
		// On a busy machine the job may finish before scancel takes effect. It then has no successor, and is repeated.
		for attempt := 0; attempt < 3 && len(jobs) < test.jobs; attempt++ {
			run := c.startRun(t, spec, long...)
			job := jobsOf(run.Number)[0]
			version = c.awaitVersion(t, run.Number, uint64(want.Versions/4))
			test.fault(job)
			c.awaitEnd(t, run)
			if got := resultOfRun(run); got != want {
				t.Errorf("%s at version %d: %+v, want %+v", test.name, version, got, want)
			}
			jobs = jobsOf(run.Number)
		}
		// The tasks of a canceled job do not exit at the same time, so their replacements may be spread over several jobs.
		if len(jobs) < test.jobs || (test.jobs == 1 && len(jobs) > 1) {
			t.Errorf("%s: unexpected number of Slurm jobs: %v", test.name, jobs)
		}
		t.Logf("%s at version %d of %d", test.name, version, want.Versions)
	}

	t.Run("commands resume from checkpoints and pass files", func(t *testing.T) {
		record := c.mustSucceed(t, filepath.Join("testdata", "slurm.yaml"))
		var word string
		record.step(t, "second").output(t, "word", &word)
		if word != "hello" {
			t.Errorf("the second command found %q", word)
		}
		if log := c.weir(t, "run", "logs", strconv.FormatUint(record.Number, 10)).stdout; !strings.Contains(log, "resuming from 1") {
			t.Errorf("the command did not resume from its checkpoint:\n%s", log)
		}
	})
	if r := c.weir(t, "deployment", "rm", "digits"); r.code != 0 { // The deployment has moved to Slurm too.
		t.Errorf("weir deployment rm: %+v", r)
	}
	machines.Await(t, "the end of all jobs", func() bool { return machines.Run(t, "squeue", "--noheader") == "" })
	_ = os.RemoveAll(filepath.Join(c.tempDir(), fmt.Sprintf("weir-%d", os.Getuid()))) // The files that the tasks of a machine share outlive the tasks.
}

// startEngine starts an agent that submits tasks to Slurm. stop terminates the agent but leaves its jobs running.
func (c *cluster) startEngine(t *testing.T) (stop func()) {
	t.Helper()
	addresses, token := c.credentials(t)
	log, err := os.OpenFile(filepath.Join(c.directory, "data", "logs", "engine.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close() // The agent has a duplicate of the descriptor.
	agent := exec.Command(c.binary, "agent", "--engine", "slurm", "--name", "hpc", "--coordinators", strings.Join(addresses, ","),
		"--storage", "file://"+filepath.Join(c.directory, "data", "storage"), "--metrics-listen", "", "--serve-port", "0")
	agent.Env = append(c.environment, "WEIR_TOKEN="+token)
	agent.Stdout, agent.Stderr = log, log
	if err := agent.Start(); err != nil {
		t.Fatal(err)
	}
	return func() {
		_ = agent.Process.Signal(syscall.SIGTERM) // This cannot fail before Wait.
		if err := agent.Wait(); err != nil {
			t.Errorf("Slurm agent: %v", err)
		}
	}
}
