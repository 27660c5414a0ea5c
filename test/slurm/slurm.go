// Package slurm starts a real Slurm controller and several nodes for tests, on loopback ports and as the current user.
// Start skips the test where Slurm is not installed.
package slurm

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

const (
	// MachineCPUs and MachineMebibytes are what each machine says that it has.
	MachineCPUs      = 4
	MachineMebibytes = 4000
	// patience is how long a test waits for Slurm. It answers within a second or two.
	patience = time.Minute
)

// Cluster is a Slurm that belongs to a test.
type Cluster struct {
	folder  string
	daemons []*exec.Cmd
}

// Config says what a Slurm has.
type Config struct {
	// Machines are called m1 and so on.
	Machines int
	// CPUs and Mebibytes are what each says that it has; by default MachineCPUs and MachineMebibytes.
	CPUs, Mebibytes int
	// GPUs gives m1 two, for which other devices stand in, and a partition "gpu" of its own.
	GPUs bool
	// Partition is the name of the one with all machines; by default "main".
	Partition string
	// Scheduling is the value of SchedulerParameters, which may be empty.
	Scheduling string
	// Settings are further lines of slurm.conf.
	Settings []string
	// Parallel leaves the environment of the test process unchanged, as t.Parallel requires. Slurm's commands then
	// need Cluster.Environment.
	Parallel bool
}

// Eager is a value of Config.Scheduling that lets jobs begin soon.
const Eager = "bf_interval=1,sched_interval=1,sched_min_interval=100000"

// Start returns a Slurm with some machines, called m1 and so on, and ends it with the test. Programs of Slurm that the test starts find it.
func Start(t testing.TB, machines int) *Cluster {
	t.Helper()
	return StartWith(t, Config{Machines: machines, Scheduling: Eager})
}

// StartWith is Start for any Slurm.
func StartWith(t testing.TB, cfg Config) *Cluster {
	t.Helper()
	machines := cfg.Machines
	for _, program := range []string{"munged", "slurmctld", "slurmd", "sbatch", "srun"} {
		if findProgram(program) == "" {
			t.Skipf("SKIPPED: this machine has no %s: install slurm-wlm", program)
		}
	}
	folder, err := os.MkdirTemp("", "slurm-") // sockets need a short path
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(folder) }) // of no use to anyone after this
	c := &Cluster{folder: folder}
	c.write(t, "munge.key", rand.Text()+rand.Text())
	c.write(t, "slurm.conf", c.configuration(t, cfg))
	if cfg.GPUs {
		c.write(t, "gres.conf", "NodeName=m1 Name=gpu File=/dev/zero,/dev/full Flags=nvidia_gpu_env\n")
	}
	if !cfg.Parallel {
		t.Setenv("SLURM_CONF", filepath.Join(folder, "slurm.conf"))
	}
	t.Cleanup(func() { c.stop(t) })
	c.start(t, "munged", "--foreground", "--force", "--key-file="+filepath.Join(folder, "munge.key"), "--socket="+c.munge(),
		"--pid-file="+filepath.Join(folder, "munged.pid"), "--log-file="+filepath.Join(folder, "munged.log"), "--seed-file="+filepath.Join(folder, "munged.seed"))
	c.Await(t, "munged", func() bool { _, err := os.Stat(c.munge()); return err == nil })
	c.start(t, "slurmctld", "-D")
	for i := range machines {
		c.start(t, "slurmd", "-D", "-N", fmt.Sprintf("m%d", i+1))
	}
	c.Await(t, "all machines", func() bool {
		printed, err := c.command(context.Background(), "sinfo", "--noheader", "--Node", "--states=idle", "--format=%N").Output()
		return err == nil && len(slices.Compact(strings.Fields(string(printed)))) == machines
	})
	return c
}

// Environment returns the variable, as NAME=VALUE, that directs Slurm's commands to c.
func (c *Cluster) Environment() string { return "SLURM_CONF=" + filepath.Join(c.folder, "slurm.conf") }

func (c *Cluster) command(ctx context.Context, name string, arguments ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, cmp.Or(findProgram(name), name), arguments...)
	cmd.Env = append(os.Environ(), c.Environment())
	return cmd
}

// findProgram returns the path of a program, or "" if it is not installed. Debian keeps the daemons outside a user's PATH.
func findProgram(name string) string {
	for _, candidate := range []string{name, "/usr/sbin/" + name, "/sbin/" + name} {
		if path, err := exec.LookPath(candidate); err == nil {
			return path
		}
	}
	return ""
}

func (c *Cluster) munge() string { return filepath.Join(c.folder, "munge.socket") }

func (c *Cluster) write(t testing.TB, name, content string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(c.folder, name), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// configuration lets jobs end soon, and begin again soon after a requeue.
func (c *Cluster) configuration(t testing.TB, cfg Config) string {
	t.Helper()
	machines := cfg.Machines
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	host, _, _ = strings.Cut(host, ".")
	ports := freePorts(t, machines+1)
	var text strings.Builder
	fmt.Fprintf(&text, `ClusterName=test
SlurmctldHost=%[1]s(127.0.0.1)
SlurmctldPort=%[2]d
SlurmUser=%[3]s
SlurmdUser=%[3]s
AuthType=auth/munge
AuthInfo=socket=%[4]s/munge.socket,cred_expire=5
CredType=cred/munge
StateSaveLocation=%[4]s/state
SlurmdSpoolDir=%[4]s/spool-%%n
SlurmctldPidFile=%[4]s/slurmctld.pid
SlurmdPidFile=%[4]s/slurmd-%%n.pid
SlurmctldLogFile=%[4]s/slurmctld.log
SlurmdLogFile=%[4]s/slurmd-%%n.log
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
SwitchType=switch/none
MpiDefault=none
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU_Memory
SlurmdParameters=config_overrides
ReturnToService=2
KillWait=5
`, host, ports[0], me.Username, c.folder)
	for i := range machines {
		fmt.Fprintf(&text, "NodeName=m%d NodeHostname=%s NodeAddr=127.0.0.1 Port=%d CPUs=%d RealMemory=%d", i+1, host, ports[i+1],
			cmp.Or(cfg.CPUs, MachineCPUs), cmp.Or(cfg.Mebibytes, MachineMebibytes))
		if cfg.GPUs && i == 0 {
			text.WriteString(" Gres=gpu:2")
		}
		text.WriteString("\n")
	}
	fmt.Fprintf(&text, "PartitionName=%s Nodes=m[1-%d] Default=YES MaxTime=INFINITE State=UP\n", cmp.Or(cfg.Partition, "main"), machines)
	if addresses, _ := net.LookupHost(host); slices.Equal(addresses, []string{"127.0.0.1"}) { // The daemons then listen at the host's name alone.
		text.WriteString("CommunicationParameters=NoCtldInAddrAny,NoInAddrAny\n")
	}
	if cfg.GPUs {
		text.WriteString("GresTypes=gpu\nPartitionName=gpu Nodes=m1 MaxTime=INFINITE State=UP\n")
	}
	if cfg.Scheduling != "" {
		fmt.Fprintf(&text, "SchedulerParameters=%s\n", cfg.Scheduling)
	}
	return text.String() + strings.Join(cfg.Settings, "\n") + "\n"
}

// freePorts returns ports of loopback on which nobody listens.
func freePorts(t testing.TB, count int) []int {
	t.Helper()
	ports := make([]int, count)
	for i := range ports {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close() // after all have one of their own
		ports[i] = listener.Addr().(*net.TCPAddr).Port
	}
	return ports
}

// start runs a daemon until stop.
func (c *Cluster) start(t testing.TB, name string, arguments ...string) {
	t.Helper()
	log, err := os.OpenFile(filepath.Join(c.folder, "daemons.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close() // the daemon has its own
	daemon := c.command(context.Background(), name, arguments...)
	daemon.Stdout, daemon.Stderr = log, log
	if err := daemon.Start(); err != nil {
		t.Fatal(err)
	}
	c.daemons = append(c.daemons, daemon)
}

// stop ends all jobs and then the daemons, last ones first.
func (c *Cluster) stop(t testing.TB) {
	if t.Failed() {
		c.explain(t)
	}
	if jobs := c.jobs(); len(jobs) > 0 {
		_ = c.command(context.Background(), "scancel", jobs...).Run() // they are looked for again
		c.Await(t, "the end of all jobs", func() bool { return len(c.jobs()) == 0 })
	}
	for i := len(c.daemons) - 1; i >= 0; i-- {
		daemon := c.daemons[i]
		_ = daemon.Process.Signal(syscall.SIGTERM) // it may have ended
		kill := time.AfterFunc(patience/4, func() { _ = daemon.Process.Kill() })
		_ = daemon.Wait() // its code says nothing
		kill.Stop()
	}
}

// explain prints what the daemons have said.
func (c *Cluster) explain(t testing.TB) {
	_ = filepath.WalkDir(c.folder, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && strings.HasSuffix(path, ".log") {
			content, _ := os.ReadFile(path) // what cannot be read is not shown
			t.Logf("%s:\n%s", entry.Name(), content[max(0, len(content)-4000):])
		}
		return nil
	})
}

// jobs returns the ids of those that have not ended.
func (c *Cluster) jobs() []string {
	printed, _ := c.command(context.Background(), "squeue", "--noheader", "--format=%i").Output() // none if the controller is gone
	return strings.Fields(string(printed))
}

// Run calls a program of Slurm and returns what it prints.
func (c *Cluster) Run(t testing.TB, name string, arguments ...string) string {
	t.Helper()
	printed, err := c.command(t.Context(), name, arguments...).Output()
	var failed *exec.ExitError
	if errors.As(err, &failed) {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(arguments, " "), err, failed.Stderr)
	} else if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(printed))
}

// Await returns when the condition holds.
func (c *Cluster) Await(t testing.TB, what string, holds func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for !holds() {
		select {
		case <-ctx.Done():
			t.Fatalf("Slurm: %s: not within %v", what, patience)
		case <-time.After(50 * time.Millisecond):
		}
	}
}
