package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/internal/lab"
	"github.com/weir-ml/weir/test/python"
	"github.com/weir-ml/weir/test/slurm"
)

func TestPythonScriptRunsOnSlurm(t *testing.T) {
	soak.Only(t)
	machines := slurm.StartWith(t, slurm.Config{Machines: 2, CPUs: 1, Scheduling: slurm.Eager, Parallel: true, Settings: []string{
		"PreemptType=preempt/partition_prio", "PreemptMode=CANCEL", "KillWait=30", "MinJobAge=3600", "PartitionName=urgent Nodes=m[1-2] PriorityTier=2",
	}})
	c := newCluster(t, machines.Environment(), "WEIR_PYTHON="+python.With(t, "torch"))
	admin := bash{t, c.binary, c.environment}
	defer admin.Sh("rm -rf " + c.tempDir() + "/{weir-$UID,pymp-*}") // the cache of the machines, and the sockets of killed loaders
	admin.Sh("weir node drain $(weir node ls -o name)")
	defer c.startEngine(t)()
	admin.Await("weir node ls | grep hpc")
	member := bash{t, c.binary, slices.Concat(c.environment, []string{"WEIR_CONTEXT=" + filepath.Join(t.TempDir(), "context")})}
	member.Sh(admin.Sh("weir team add vision >&2; weir token create --user vision-user --team vision | grep -o 'weir login [^ ]*'"))

	l := lab.New(t, member)
	l.Start()
	preempt := func() {
		machines.Run(t, "sbatch", "--partition=urgent", "--nodes=2", "--output=/dev/null", "--wrap=true")
	}
	l.RequireSaveOnNotice(20, preempt) // Slurm ends the job at once, and kills it after KillWait.
	machines.Run(t, "scontrol", "update", "PartitionName=main", "GraceTime=60")
	l.RequireSaveOnNotice(130, preempt) // The job counts as running while it saves.
	member.Sh(fmt.Sprint("kill -KILL ", l.AwaitStep(1, 330).PID))
	l.RequireExact(3)
	jobs := strings.Fields(machines.Run(t, "squeue", "--noheader", "--states=all", "--name=train-2-train", "--sort=i", "--format=%i"))
	if len(jobs) != 3 {
		t.Fatalf("the run had the jobs %v; only a preemption needs a new one", jobs)
	}
	for _, job := range jobs[:2] {
		member.Sh("weir run show last -o json | grep 'job " + job + " was preempted'")
	}
	l.RequireFork()
	machines.Await(t, "the end of all jobs", func() bool { return machines.Run(t, "squeue", "--noheader") == "" })
}

// bash implements lab.Shell.
type bash struct {
	t           *testing.T
	binary      string
	environment []string
}

func (b bash) try(script string) (string, error) {
	command := exec.CommandContext(b.t.Context(), "bash", "-euo", "pipefail", "-c", `weir() { "$0" "$@"; }; `+script, b.binary)
	var stderr strings.Builder
	command.Env, command.Stderr = b.environment, &stderr
	output, err := command.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", script, err, output, &stderr)
	}
	return strings.TrimSpace(string(output)), err
}

func (b bash) Sh(script string) string {
	b.t.Helper()
	output, err := b.try(script)
	if err != nil {
		b.t.Fatal(err)
	}
	return output
}

func (b bash) Await(script string) (output string) {
	b.t.Helper()
	awaitSuccess(b.t, func() (err error) {
		output, err = b.try(script)
		return err
	})
	return output
}
