package e2e

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/creack/pty"
	"golang.org/x/tools/txtar"
)

// TestJobs covers behavior that cannot be compared with a real Slurm. The files in testdata/jobs have the same format
// as those in testdata/sbatch.
func TestJobs(t *testing.T) {
	t.Parallel()
	c := startBatchCluster(t, sessionCPUs)
	paths, _ := filepath.Glob(filepath.Join("testdata", "jobs", "*.txt")) // The pattern is valid.
	for _, path := range paths {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".txt"), func(t *testing.T) {
			archive, err := txtar.ParseFile(path)
			if err != nil {
				t.Fatal(err)
			}
			s := session{path, archive}
			s.check(t, s.run(t, append(slices.Clip(c.environment), "WEIR="+c.binary)), false)
		})
	}
	t.Run("terminal", func(t *testing.T) {
		srun := c.command(t, "srun", "--quiet", "--pty", "sh", "-c", `stty size; trap 'exit 7' INT; echo ready; while :; do sleep 1; done`)
		terminal, err := pty.StartWithSize(srun, &pty.Winsize{Rows: 31, Cols: 97})
		if err != nil {
			t.Fatal(err)
		}
		defer terminal.Close()
		wantLines(t, bufio.NewReader(terminal), "31 97", "ready")
		if _, err := terminal.WriteString("\x03"); err != nil {
			t.Fatal(err)
		}
		wantCode(t, srun, 7)
	})
	t.Run("interrupt", func(t *testing.T) {
		srun := c.command(t, "srun", "--quiet", "--quit-on-interrupt", "sh", "-c", "echo ready; exec sleep 600")
		_, out := startWithPipes(t, srun)
		wantLines(t, out, "ready")
		if err := srun.Process.Signal(syscall.SIGINT); err != nil {
			t.Fatal(err)
		}
		wantCode(t, srun, 130)
	})
	t.Run("steps survive a leader failover", func(t *testing.T) {
		salloc := c.command(t, "salloc", "--quiet", "--nodes=2", "sh", "-c", `srun sh -c 'echo ready; read line; echo over' && srun echo next`)
		in, out := startWithPipes(t, salloc)
		wantLines(t, out, "ready", "ready")
		c.killRole(t, "leader")
		if _, err := io.WriteString(in, "go\n"); err != nil {
			t.Fatal(err)
		}
		rest, _ := io.ReadAll(out) // An error makes the comparison fail.
		if string(rest) != "over\nover\nnext\nnext\n" {
			t.Errorf("unexpected output of the steps: %q", rest)
		}
		wantCode(t, salloc, 0)
	})
	t.Run("a script stops when a node is lost", func(t *testing.T) { // This stops m2, so it must be the last subtest.
		sbatch := c.command(t, "sbatch", "--wait", "--nodes=2", "--no-requeue", "--output=out", "--wrap",
			`srun sh -c '[ $SLURM_PROCID = 0 ] || kill $PPID; exec sleep 600'; echo finished`)
		startWithPipes(t, sbatch)
		wantCode(t, sbatch, 1)
		if out, err := os.ReadFile(filepath.Join(sbatch.Dir, "out")); !strings.Contains(string(out), "DUE TO NODE FAILURE") || strings.Contains(string(out), "finished") {
			t.Errorf("unexpected output %q, %v", out, err)
		}
	})
}

// command returns an unstarted weir command that is killed when the test ends.
func (c *cluster) command(t *testing.T, arguments ...string) *exec.Cmd {
	command := exec.CommandContext(t.Context(), c.binary, arguments...)
	command.Env, command.Dir = c.environment, t.TempDir()
	return command
}

func startWithPipes(t *testing.T, command *exec.Cmd) (io.Writer, *bufio.Reader) {
	t.Helper()
	in, err := command.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := command.StdoutPipe()
	if err == nil {
		err = command.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	return in, bufio.NewReader(out)
}

func wantLines(t *testing.T, from *bufio.Reader, lines ...string) {
	t.Helper()
	for _, want := range lines {
		if got, err := from.ReadString('\n'); strings.TrimSpace(got) != want {
			t.Fatalf("got %q, %v; want %q", got, err, want)
		}
	}
}

func wantCode(t *testing.T, command *exec.Cmd, want int) {
	t.Helper()
	err := command.Wait()
	if command.ProcessState.ExitCode() != want {
		t.Errorf("%s exited with %v, want code %d", command.Args[1], err, want)
	}
}
