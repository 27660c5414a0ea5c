//go:build linux

package hosts

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-ml/weir/internal/host/netns"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
)

// TestNetworkBenchmark checks the rows of 'weir bench network', but not their speed, and that it leaves nothing behind.
func TestNetworkBenchmark(t *testing.T) {
	soak.Only(t)
	if err := netns.Check(); err != nil {
		t.Skip("SKIPPED: ", err)
	}
	binary := weirBinary(t)
	// start runs the benchmark without PyTorch, and returns when it has a parameter server. finish waits for its end.
	start := func(t *testing.T, only string) (process *os.Process, finish func() (stdout, stderr string, err error)) {
		ctx, cancel := context.WithTimeout(t.Context(), hang.Timeout)
		t.Cleanup(cancel)
		home := t.TempDir()
		var stdout, stderr strings.Builder
		cmd := exec.CommandContext(ctx, binary, "bench", "network", "--only", only, "--seconds", "1", "-o", "json")
		cmd.Env = []string{"HOME=" + home, "TMPDIR=" + home, "PATH=" + os.Getenv("PATH"), "WEIR_PYTHON=false"}
		cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = &stdout, &stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		var namespace string // the benchmark's PID namespace
		await(t, "a parameter server", nil, func() bool {
			for _, p := range processes() {
				if p.contains("environ", "HOME="+home) && p.contains("cmdline", "isolated-network") {
					namespace = p.namespace()
				}
			}
			return slices.ContainsFunc(processes(), func(p procDir) bool { return p.namespace() == namespace && p.contains("cmdline", "\x00ps\x00") })
		})
		return cmd.Process, func() (string, string, error) {
			err := cmd.Wait()
			await(t, "the exit of all processes", nil, func() bool {
				return !slices.ContainsFunc(processes(), func(p procDir) bool { return p.namespace() == namespace && p.contains("cmdline", "weir") })
			})
			if files, _ := os.ReadDir(home); len(files) > 0 {
				t.Errorf("files are left: %v", files)
			}
			return stdout.String(), stderr.String(), err
		}
	}

	for only, want := range map[string]int{"4-hosts/copies-2": 3, "20ms/copies-1": 2, "egress": 1} {
		t.Run(only, func(t *testing.T) {
			_, finish := start(t, only)
			stdout, stderr, err := finish()
			var rows []struct{ Value, Reference float64 }
			if err != nil || json.Unmarshal([]byte(stdout), &rows) != nil || len(rows) != want {
				t.Fatalf("want %d rows: %v\n%s%s", want, err, stdout, stderr)
			}
			for _, row := range rows {
				if !(row.Value > 0 && row.Reference > 0) {
					t.Errorf("malformed row: %+v", row)
				}
			}
			if skipped := strings.Contains(stderr, "set WEIR_PYTHON"); skipped != (only != "egress") {
				t.Errorf("unexpected warnings: %q", stderr)
			}
		})
	}
	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGKILL} {
		t.Run(signal.String(), func(t *testing.T) {
			process, finish := start(t, "egress")
			if err := process.Signal(signal); err != nil {
				t.Fatal(err)
			}
			if stdout, _, _ := finish(); stdout != "" {
				t.Errorf("the benchmark continued: %s", stdout)
			}
		})
	}
}

// procDir is the directory of a process in /proc. Its methods return zero values once the process has exited.
type procDir string

func processes() (all []procDir) {
	paths, _ := filepath.Glob("/proc/[0-9]*") // The pattern is valid.
	for _, path := range paths {
		all = append(all, procDir(path))
	}
	return all
}

func (p procDir) namespace() string {
	name, _ := os.Readlink(string(p) + "/ns/pid")
	return name
}

func (p procDir) contains(file, text string) bool {
	content, _ := os.ReadFile(filepath.Join(string(p), file))
	return bytes.Contains(content, []byte(text))
}
