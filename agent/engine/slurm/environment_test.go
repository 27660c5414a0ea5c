package slurm

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	testslurm "github.com/weir-ml/weir/test/slurm"
)

func TestEnvironmentOfSlurmCommands(t *testing.T) {
	kept := []string{"PATH=/bin", "SBATCH_ACCOUNT=physics", "SBATCH_WAIT4SWITCH=60", "SLURM_CONF=/etc/slurm.conf"}
	dropped := []string{"WEIR_TOKEN=t", "SLURM_JOB_ID=3", "SBATCH_WAIT=1", "SQUEUE_PARTITION=a", "SCANCEL_STATE=PENDING"}
	if got, want := environment(slices.Concat(kept, dropped)), append(kept, "LC_ALL=C.UTF-8"); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSbatchVariablesOnRealSlurm(t *testing.T) {
	cluster := testslurm.StartWith(t, testslurm.Config{
		Machines: 1, Settings: []string{"PartitionName=long Nodes=m1 MaxTime=INFINITE State=UP"},
	})
	for name, value := range map[string]string{
		"SBATCH_ACCOUNT": "physics", "SBATCH_PARTITION": "long", "SBATCH_TIMELIMIT": "90",
		"SBATCH_ARRAY_INX": "1-3", "SBATCH_WAIT": "1", // These would triple the job and block sbatch.
	} {
		t.Setenv(name, value)
	}
	var log strings.Builder
	e, err := New(Config{Node: "hpc", Program: "/bin/true", Options: []string{"--hold"}, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(log.String(), "SBATCH_ARRAY_INX") || strings.Contains(log.String(), "SBATCH_ACCOUNT") {
		t.Errorf("the warning about ignored variables is %q", log.String())
	}
	if capacity, err := e.Capacity(t.Context()); err != nil || capacity.Labels["partition"] != "long" {
		t.Errorf("the capacity is that of %v, %v", capacity.Labels, err)
	}
	if err := e.Submit(t.Context(), gangOf("R/train/1/worker/0/1")); err != nil {
		t.Fatal(err)
	}
	if got, want := cluster.Run(t, "squeue", "--noheader", "--array", "--format=%a %P %l"), "physics long 1:30:00"; got != want {
		t.Errorf("squeue lists %q, want %q", got, want)
	}
}
