package inject

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/fault"
)

func newPlan(t *testing.T, text string) *fault.Plan {
	t.Helper()
	p := fault.New(Process{os.Stderr})
	if err := p.Add(text); err != nil {
		t.Fatal(err)
	}
	return p
}

// TestKill re-executes itself as a child process that reaches the planned version.
func TestKill(t *testing.T) {
	if text := os.Getenv("WEIR_TEST_FAULT"); text != "" {
		p := newPlan(t, text)
		p.At(fault.Published, 71)
		fmt.Println("alive at 71")
		p.At(fault.Published, 72)
		fmt.Println("alive at 72")
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestKill$")
	cmd.Env = append(os.Environ(), "WEIR_TEST_FAULT=version=72")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.Exited() {
		t.Errorf("child exited with %v, want a signal", err)
	}
	if string(out) != "alive at 71\n" {
		t.Errorf("stdout = %q, want only the line for version 71", out)
	}
	if event, ok := fault.ParseEvent(stderr.String()); !ok || event.Version != 72 || time.Since(event.At) > time.Minute {
		t.Errorf("stderr = %q, want an event for version 72", &stderr)
	}
}

// TestStop checks that the process is frozen for the fault's duration and then resumes.
func TestStop(t *testing.T) {
	start := time.Now()
	newPlan(t, "stop=100ms@held:1").At(fault.Held, 1)
	if elapsed := time.Since(start); elapsed < 100*time.Millisecond {
		t.Errorf("resumed after %v, want at least 100ms", elapsed)
	}
}
