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

	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/wait"
)

const (
	// MachineCPUs and MachineMebibytes are the default resources that each node advertises.
	MachineCPUs      = 4
	MachineMebibytes = 4000
)

// Cluster is a Slurm cluster owned by a test.
type Cluster struct {
	dir     string
	daemons []*exec.Cmd
}

// Config describes a test cluster.
type Config struct {
	// Machines is the number of nodes, which are named m1, m2 and so on.
	Machines int
	// CPUs and Mebibytes are the resources that each node advertises. They default to MachineCPUs and MachineMebibytes.
	CPUs, Mebibytes int
	// GPUs gives m1 two fake GPUs and a separate partition "gpu".
	GPUs bool
	// Partition names the partition that contains all nodes. It defaults to "main".
	Partition string
	// Scheduling is the value of SchedulerParameters, which may be empty.
	Scheduling string
	// Settings are additional lines for slurm.conf.
	Settings []string
	// Parallel leaves the environment of the test process unchanged, as t.Parallel requires. Slurm's commands then
	// need Cluster.Environment.
	Parallel bool
}

// Eager is a Config.Scheduling value that minimizes scheduling latency.
const Eager = "bf_interval=1,sched_interval=1,sched_min_interval=100000"

// Start starts a cluster with nodes m1, m2 and so on, and stops it when the test ends. It sets SLURM_CONF, so Slurm
// commands that the test runs use this cluster.
func Start(t testing.TB, machines int) *Cluster {
	t.Helper()
	return StartWith(t, Config{Machines: machines, Scheduling: Eager})
}

// StartWith is like Start but takes a full configuration.
func StartWith(t testing.TB, cfg Config) *Cluster {
	t.Helper()
	machines := cfg.Machines
	for _, program := range []string{"munged", "slurmctld", "slurmd", "sbatch", "srun"} {
		if findProgram(program) == "" {
			t.Skipf("SKIPPED: this machine has no %s: install slurm-wlm", program)
		}
	}
	dir, err := os.MkdirTemp("", "slurm-") // sockets need a short path
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) }) // best effort
	c := &Cluster{dir: dir}
	c.write(t, "munge.key", rand.Text()+rand.Text())
	c.write(t, "slurm.conf", c.configuration(t, cfg))
	if cfg.GPUs {
		c.write(t, "gres.conf", "NodeName=m1 Name=gpu File=/dev/zero,/dev/full Flags=nvidia_gpu_env\n")
	}
	if !cfg.Parallel {
		t.Setenv("SLURM_CONF", filepath.Join(dir, "slurm.conf"))
	}
	t.Cleanup(func() { c.stop(t) })
	c.start(t, "munged", "--foreground", "--force", "--key-file="+filepath.Join(dir, "munge.key"), "--socket="+c.munge(),
		"--pid-file="+filepath.Join(dir, "munged.pid"), "--log-file="+filepath.Join(dir, "munged.log"), "--seed-file="+filepath.Join(dir, "munged.seed"))
	c.Await(t, "munged", func() bool { _, err := os.Stat(c.munge()); return err == nil })
	c.start(t, "slurmctld", "-D")
	for i := range machines {
		c.start(t, "slurmd", "-D", "-N", fmt.Sprintf("m%d", i+1))
	}
	c.Await(t, "all machines", func() bool {
		output, err := c.command(context.Background(), "sinfo", "--noheader", "--Node", "--states=idle", "--format=%N").Output()
		return err == nil && len(slices.Compact(strings.Fields(string(output)))) == machines
	})
	return c
}

// Environment returns the variable, as NAME=VALUE, that directs Slurm's commands to c.
func (c *Cluster) Environment() string { return "SLURM_CONF=" + filepath.Join(c.dir, "slurm.conf") }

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

func (c *Cluster) munge() string { return filepath.Join(c.dir, "munge.socket") }

func (c *Cluster) write(t testing.TB, name, content string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(c.dir, name), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// configuration returns slurm.conf, with short delays for killing and requeueing jobs.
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
`, host, ports[0], me.Username, c.dir)
	for i := range machines {
		fmt.Fprintf(&text, "NodeName=m%d NodeHostname=%s NodeAddr=127.0.0.1 Port=%d CPUs=%d RealMemory=%d", i+1, host, ports[i+1],
			cmp.Or(cfg.CPUs, MachineCPUs), cmp.Or(cfg.Mebibytes, MachineMebibytes))
		if cfg.GPUs && i == 0 {
			text.WriteString(" Gres=gpu:2")
		}
		text.WriteString("\n")
	}
	fmt.Fprintf(&text, "PartitionName=%s Nodes=m[1-%d] Default=YES MaxTime=INFINITE State=UP\n", cmp.Or(cfg.Partition, "main"), machines)
	if addresses, _ := net.LookupHost(host); slices.Equal(addresses, []string{"127.0.0.1"}) { // Bind the daemons to loopback only.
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

// freePorts returns distinct unused loopback ports.
func freePorts(t testing.TB, count int) []int {
	t.Helper()
	ports := make([]int, count)
	for i := range ports {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close() // keep it open so that the ports differ
		ports[i] = listener.Addr().(*net.TCPAddr).Port
	}
	return ports
}

// start starts a daemon, which runs until stop is called.
func (c *Cluster) start(t testing.TB, name string, arguments ...string) {
	t.Helper()
	log, err := os.OpenFile(filepath.Join(c.dir, "daemons.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close() // the daemon has its own descriptor
	daemon := c.command(context.Background(), name, arguments...)
	daemon.Stdout, daemon.Stderr = log, log
	if err := daemon.Start(); err != nil {
		t.Fatal(err)
	}
	c.daemons = append(c.daemons, daemon)
}

// stop cancels all jobs and then stops the daemons in reverse order.
func (c *Cluster) stop(t testing.TB) {
	if t.Failed() {
		c.dumpLogs(t)
	}
	if jobs := c.jobs(); len(jobs) > 0 {
		_ = c.command(context.Background(), "scancel", jobs...).Run() // Await verifies the result
		c.Await(t, "the end of all jobs", func() bool { return len(c.jobs()) == 0 })
	}
	for i := len(c.daemons) - 1; i >= 0; i-- {
		daemon := c.daemons[i]
		_ = daemon.Process.Signal(syscall.SIGTERM) // it may have exited
		kill := time.AfterFunc(15*time.Second, func() { _ = daemon.Process.Kill() })
		_ = daemon.Wait() // the exit code is irrelevant
		kill.Stop()
	}
}

// dumpLogs writes the tails of the daemons' logs to the test log.
func (c *Cluster) dumpLogs(t testing.TB) {
	_ = filepath.WalkDir(c.dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && strings.HasSuffix(path, ".log") {
			content, _ := os.ReadFile(path) // best effort
			t.Logf("%s:\n%s", entry.Name(), content[max(0, len(content)-4000):])
		}
		return nil
	})
}

// jobs returns the ids of pending and running jobs.
func (c *Cluster) jobs() []string {
	output, _ := c.command(context.Background(), "squeue", "--noheader", "--format=%i").Output() // none if the controller is gone
	return strings.Fields(string(output))
}

// Run runs a Slurm command and returns its output. It fails the test on error.
func (c *Cluster) Run(t testing.TB, name string, arguments ...string) string {
	t.Helper()
	output, err := c.command(t.Context(), name, arguments...).Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(arguments, " "), err, failed.Stderr)
	} else if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(output))
}

// Await polls until the condition holds, and fails the test on timeout.
func (c *Cluster) Await(t testing.TB, what string, condition func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), hang.Timeout)
	defer cancel()
	for !condition() {
		if !wait.Sleep(ctx, 50*time.Millisecond) {
			t.Fatalf("Slurm: %s: not within %v", what, hang.Timeout)
		}
	}
}
