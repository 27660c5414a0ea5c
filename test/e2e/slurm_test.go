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

// TestDigitsTrainsOnSlurm lets one agent stand for a Slurm cluster. A training there ends in the bits that it has on nodes, also if its job is
// cancelled or its workers are killed, and the agent is replaced meanwhile.
func TestDigitsTrainsOnSlurm(t *testing.T) {
	t.Parallel()
	machines := slurm.StartWith(t, slurm.Config{Machines: 2, Scheduling: slurm.Eager, Parallel: true})
	c := newCluster(t, machines.Environment())
	spec, long := filepath.Join("..", "..", "examples", "digits", "digits.yaml"), []string{"-p", "epochs=60"}
	learned := func(record *runRecord) (result training) {
		step := record.step(t, "train")
		step.output(t, "digest", &result.Digest)
		step.output(t, "loss", &result.Loss)
		step.output(t, "versions", &result.Versions)
		return result
	}
	want := learned(c.succeed(t, spec, long...))

	var nodes []struct{ Name string }
	if r := c.weir(t, "node", "ls", "-o", "json"); json.Unmarshal([]byte(r.stdout), &nodes) != nil || len(nodes) != 1 {
		t.Fatalf("weir node ls: %+v", r)
	}
	stop := c.startEngine(t)
	defer func() { stop() }()
	machines.Await(t, "the node that stands for it", func() bool { return strings.Contains(c.weir(t, "node", "ls").stdout, "hpc") })
	if r := c.weir(t, "node", "drain", nodes[0].Name); r.code != 0 {
		t.Fatalf("weir node drain: %+v", r)
	}

	jobOf := func(run uint64) (id string) {
		machines.Await(t, "a job of the training that runs", func() bool {
			id = machines.Run(t, "squeue", "--noheader", "--states=running", "--name=digits-"+strconv.FormatUint(run, 10)+"-train", "--format=%i")
			return id != ""
		})
		return id
	}
	for _, test := range []struct {
		name string
		harm func(run uint64)
		jobs int // that it needs
	}{
		{"its job is cancelled", func(run uint64) { machines.Run(t, "scancel", jobOf(run)) }, 2},
		{"its workers are killed", func(uint64) { c.kill(t, "worker") }, 1},
		{"the agent is replaced", func(uint64) { stop(); stop = c.startEngine(t) }, 1},
	} {
		run := c.start(t, spec, long...)
		version := c.awaitVersion(t, run.Number, uint64(want.Versions/4))
		test.harm(run.Number)
		c.awaitEnd(t, run)
		if got := learned(run); got != want {
			t.Errorf("%s at version %d: %+v, want %+v", test.name, version, got, want)
		}
		jobs := strings.Fields(machines.Run(t, "squeue", "--noheader", "--states=all", "--name=digits-"+strconv.FormatUint(run.Number, 10)+"-train", "--format=%i"))
		if len(jobs) != test.jobs {
			t.Errorf("%s: it has had the jobs %v", test.name, jobs)
		}
		t.Logf("%s at version %d of %d", test.name, version, want.Versions)
	}

	t.Run("commands have all that they have on nodes", func(t *testing.T) {
		record := c.succeed(t, filepath.Join("testdata", "slurm.yaml"))
		var said string
		record.step(t, "second").output(t, "said", &said)
		if said != "hello" {
			t.Errorf("the second command found %q", said)
		}
		if log := c.weir(t, "run", "logs", strconv.FormatUint(record.Number, 10)).stdout; !strings.Contains(log, "going on from 1") {
			t.Errorf("the command did not go on from what it had saved:\n%s", log)
		}
	})
	if r := c.weir(t, "deployment", "rm", "digits"); r.code != 0 { // it has moved to Slurm, too
		t.Errorf("weir deployment rm: %+v", r)
	}
	machines.Await(t, "the end of all jobs", func() bool { return machines.Run(t, "squeue", "--noheader") == "" })
	_ = os.RemoveAll(filepath.Join(c.temporary(), fmt.Sprintf("weir-%d", os.Getuid()))) // what tasks on a machine share outlives them
}

// startEngine starts an agent that hands tasks to Slurm. stop ends it and none of its jobs.
func (c *cluster) startEngine(t *testing.T) (stop func()) {
	t.Helper()
	addresses, token := c.known(t)
	log, err := os.OpenFile(filepath.Join(c.directory, "data", "logs", "engine.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close() // the agent has its own
	agent := exec.Command(c.binary, "agent", "--engine", "slurm", "--name", "hpc", "--coordinators", strings.Join(addresses, ","),
		"--storage", "file://"+filepath.Join(c.directory, "data", "storage"), "--metrics-listen", "", "--serve-port", "0")
	agent.Env = append(c.environment, "WEIR_TOKEN="+token)
	agent.Stdout, agent.Stderr = log, log
	if err := agent.Start(); err != nil {
		t.Fatal(err)
	}
	return func() {
		_ = agent.Process.Signal(syscall.SIGTERM) // it lives until it is waited for
		if err := agent.Wait(); err != nil {
			t.Errorf("the agent of Slurm: %v", err)
		}
	}
}
