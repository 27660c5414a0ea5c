package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

// The command ignores SIGTERM and has a grace period of an hour, so only the watchdog can restart it.
func TestPythonStoppedRankIsNamedAndRestarted(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("stacks need /proc")
	}
	t.Parallel()
	c := newPythonCluster(t, python.With(t))
	record := c.mustSucceed(t, absPath(t, "testdata", "gang", "stall.yaml"), "-p", "marker="+filepath.Join(t.TempDir(), "stopped"))
	var seconds float64
	record.step(t, "train").output(t, "seconds", &seconds)
	shown := c.weir(t, "run", "show").stdout
	t.Logf("with stall: 20s, the gang was running again after %.1f s\n%s", seconds, shown)
	for command, output := range map[string]string{"show": shown, "watch": c.weir(t, "run", "watch").stdout} {
		text := strings.Join(strings.Fields(output), " ")
		if !strings.Contains(text, "for 20s; rank 1 on ") || !strings.Contains(text, "is stopped in <module> (stall.py:19); rank 0 on ") {
			t.Errorf("run %s does not name the rank:\n%s", command, output)
		}
	}
	if logs := c.weir(t, "run", "logs").stdout; !strings.Contains(logs, `stall.py", line 20`) {
		t.Errorf("the log lacks the stack of rank 0:\n%s", logs)
	}
}

// drillCommand runs a drill on a local cluster, with the interpreter first on PATH.
func drillCommand(t *testing.T, interpreter, plan string) result {
	t.Helper()
	dir := t.TempDir()
	environment := baseEnvironment(dir, "TMPDIR="+dir, "WEIR_CONTEXT="+filepath.Join(dir, "context.json"),
		"PATH="+filepath.Dir(interpreter)+":"+os.Getenv("PATH"))
	r := runWithin(t, 4*hang.Timeout, weirBinary(t), environment, "drill", "run", plan, "--local")
	t.Logf("exit code %d\n%s%s", r.code, r.stderr, r.stdout)
	return r
}

func TestPythonDrillOfAGang(t *testing.T) {
	t.Parallel()
	for mode, c := range map[string]struct {
		faults, want string
		code         int
	}{
		"complete":  {"[{at: command/0@saving:2}, {at: command/1@4, kind: stop, for: 200ms}]", "2 faults in 1 run\nthe outputs are bit-for-bit identical", 0},
		"forgetful": {"[{at: command/1@2}]", "faults change the result: total is a file with digest", 1},
	} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			plan := filepath.Join(t.TempDir(), "plan.yaml")
			content := fmt.Sprintf("{apiVersion: weir/v1, kind: Drill, workflow: %q, with: {mode: %s, marks: %q}, faults: %s}",
				absPath(t, "testdata", "gang", "count.yaml"), mode, t.TempDir(), c.faults)
			if err := os.WriteFile(plan, []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
			if r := drillCommand(t, python.With(t), plan); r.code != c.code || !strings.Contains(r.stdout+r.stderr, c.want) {
				t.Errorf("want exit code %d and %q", c.code, c.want)
			}
		})
	}
}

func TestPythonDrillOfTheDDPExample(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	if r := drillCommand(t, python.With(t, "torch"), absPath(t, "..", "..", "examples", "drills", "ddp.yaml")); r.code != 0 {
		t.Error("the drill failed")
	}
}
