package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

// TestBenchmarksPrintWellFormedRows runs each benchmark for the shortest possible time and checks the format of its
// output, not the measurements.
func TestBenchmarksPrintWellFormedRows(t *testing.T) {
	// Not parallel: the benchmarks saturate the CPUs, and other tests would make leader changes more likely.
	binary := weirBinary(t)
	for _, arguments := range [][]string{
		{"kernel", "--only", "axpy"},
		{"data", "--only", "parquet"},
		{"ps", "--only", "p50"},
		{"train", filepath.Join("..", "..", "examples", "digits", "digits.yaml")},
		{"startup"},
		{"control", "--only", "start"},
	} {
		t.Run(arguments[0], func(t *testing.T) {
			arguments = slices.Concat([]string{"bench"}, arguments, []string{"--seconds", "0.001", "-o", "json"})
			r := run(t, binary, os.Environ(), arguments...)
			if r.code != 0 {
				t.Fatalf("exit code %d: %s", r.code, r.stderr)
			}
			var rows []struct {
				Name, Unit              string
				Value, Reference, Ratio float64
				Conditions              map[string]any
			}
			if err := json.Unmarshal([]byte(r.stdout), &rows); err != nil {
				t.Fatalf("%v:\n%s", err, r.stdout)
			}
			if len(rows) == 0 {
				t.Error("no rows")
			}
			for _, row := range rows {
				if row.Name == "" || row.Unit == "" || !(row.Value > 0 && row.Reference > 0 && row.Ratio > 0) || len(row.Conditions) == 0 {
					t.Errorf("malformed row: %+v", row)
				}
			}
		})
	}
}

func TestClicksBenchmarkMeasuresBothRounds(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("SKIPPED: the benchmark reads CPU time from /proc, which only Linux has")
	}
	const command = "bench clicks --records 4000 --server-memory auto --latency 1ms --compare --downsample 0.5 --next-day 0.2 --peers none --only total -o json"
	r := run(t, weirBinary(t), os.Environ(), strings.Fields(command)...)
	var rows []struct {
		Costs struct{ Weir map[string]float64 }
	}
	if err := json.Unmarshal([]byte(r.stdout), &rows); r.code != 0 || err != nil || len(rows) != 2 {
		t.Fatalf("exit code %d, %v: %s%s", r.code, err, r.stdout, r.stderr)
	}
	for _, row := range rows {
		for _, name := range []string{"seconds", "cpu_seconds", "stored_bytes", "requests", "log_loss"} {
			if !(row.Costs.Weir[name] > 0) {
				t.Errorf("%s is not positive: %v", name, row.Costs.Weir)
			}
		}
	}
}

// The command itself compares the predictions with those of ONNX Runtime.
func TestPythonBenchmarkOfModulesAgreesWithItsPeer(t *testing.T) {
	soak.Only(t)
	if runtime.GOOS != "linux" {
		t.Skip("SKIPPED: the benchmark reads CPU time from /proc, which only Linux has")
	}
	environment := append(os.Environ(), "WEIR_PYTHON="+python.With(t, "torch", "onnx", "onnxruntime"))
	r := run(t, weirBinary(t), environment, "bench", "modules", "--only", "din,plain/grpc/32", "--seconds", "0.5", "-o", "json")
	var rows []struct {
		Name  string
		Ratio float64
	}
	if err := json.Unmarshal([]byte(r.stdout), &rows); r.code != 0 || err != nil || len(rows) != 8 {
		t.Fatalf("exit code %d, %v: %s%s", r.code, err, r.stdout, r.stderr)
	}
	for _, row := range rows {
		if !(row.Ratio > 0) {
			t.Errorf("malformed row: %+v", row)
		}
	}
}

func TestPythonBenchmarkTrainsTheSameModelAsItsPeer(t *testing.T) {
	soak.Only(t)
	environment := append(os.Environ(), "WEIR_PYTHON="+python.With(t, "torch"))
	r := run(t, weirBinary(t), environment, "bench", "peers", "--only", "small", "--examples", t.TempDir(), "--seconds", "0.001", "-o", "json")
	if r.code != 0 || !strings.Contains(r.stderr, "examples/fashion/fetch.sh") {
		t.Fatalf("exit code %d: %s", r.code, r.stderr)
	}
	var rows []struct {
		Comparison struct {
			Data, Digest string
			Weir, Peer   struct{ Seconds, Accuracy float64 }
		}
	}
	if err := json.Unmarshal([]byte(r.stdout), &rows); err != nil || len(rows) != 2 {
		t.Fatalf("%v:\n%s", err, r.stdout)
	}
	c, separate := rows[0].Comparison, rows[1].Comparison
	if separate.Digest != c.Digest {
		t.Errorf("the digest is %s in one process and %s with separate servers", c.Digest, separate.Digest)
	}
	// Guessing has an accuracy of 0.1.
	if c.Data != "generated images" || c.Digest == "" || min(c.Weir.Seconds, c.Peer.Seconds) <= 0 || min(c.Weir.Accuracy, c.Peer.Accuracy) < 0.8 {
		t.Errorf("got %+v", c)
	}
}

// The command fails unless the losses of replicate and train agree with those of DDP.
func TestPythonTransformerBenchmarkAgreesWithDDP(t *testing.T) {
	soak.Only(t)
	if runtime.GOOS != "linux" {
		t.Skip("SKIPPED: the benchmark reads CPU time from /proc, which only Linux has")
	}
	environment := append(os.Environ(), "WEIR_PYTHON="+python.With(t, "torch"))
	r := run(t, weirBinary(t), environment, "bench", "transformer", "--size", "tiny", "--steps", "4", "--only", "/memory", "-o", "json")
	var rows []struct{ Value, Reference float64 }
	if err := json.Unmarshal([]byte(r.stdout), &rows); r.code != 0 || err != nil || len(rows) != 2 {
		t.Fatalf("exit code %d, %v: %s%s", r.code, err, r.stdout, r.stderr)
	}
	for _, row := range rows {
		if min(row.Value, row.Reference) < 100 {
			t.Errorf("%+v: less than the 100 MiB that PyTorch alone needs", row)
		}
	}
}

// startBenchmark starts 'weir bench' and returns once it has printed a row. The cluster identifies its processes.
func startBenchmark(t *testing.T, arguments ...string) (c *cluster, bench *exec.Cmd, stderr *strings.Builder) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("SKIPPED: needs /proc and a parent-death signal")
	}
	c, stderr = &cluster{binary: weirBinary(t), directory: t.TempDir()}, new(strings.Builder)
	ctx, cancel := context.WithTimeout(t.Context(), hang.Timeout)
	t.Cleanup(func() {
		cancel()
		for pid := range c.processes() {
			_ = syscall.Kill(pid, syscall.SIGKILL) // It may have exited since it was listed.
		}
	})
	bench = exec.CommandContext(ctx, c.binary, append([]string{"bench"}, arguments...)...)
	bench.Env = baseEnvironment(filepath.Join(c.directory, "home"), "TMPDIR="+c.directory)
	bench.SysProcAttr, bench.Stderr, bench.WaitDelay = exitWithParent(), stderr, hang.Timeout
	stdout, err := bench.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := bench.Start(); err != nil {
		t.Fatal(err)
	}
	if !bufio.NewScanner(stdout).Scan() {
		t.Fatalf("no row: %v: %s", bench.Wait(), stderr)
	}
	return c, bench, stderr
}

func TestKilledBenchmarkLeavesNoProcess(t *testing.T) {
	c, bench, _ := startBenchmark(t, "control", "--only", "control/st", "--seconds", "1")
	if found := c.processes(); len(found) < 3 {
		t.Fatalf("the benchmark has no cluster: %v", found)
	}
	if err := bench.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = bench.Wait() // It reports the signal.
	if err := c.leakedProcesses(); err != nil {
		t.Error(err)
	}
}

func TestBenchmarkSurvivesLeaderChange(t *testing.T) {
	c, bench, stderr := startBenchmark(t, "control", "--only", "control/st", "--seconds", "1")
	c.kill(t, "coordinator") // 'weir dev' restarts them while the second benchmark runs.
	if err := bench.Wait(); err != nil {
		t.Errorf("%v: %s", err, stderr)
	}
	if err := c.leakedProcesses(); err != nil {
		t.Error(err)
	}
}
