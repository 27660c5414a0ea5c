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

func planned(t *testing.T, text string) *fault.Plan {
	t.Helper()
	p := fault.New(Process{os.Stderr})
	if err := p.Add(text); err != nil {
		t.Fatal(err)
	}
	return p
}

// TestKill runs this test again as a process that reaches its version.
func TestKill(t *testing.T) {
	if text := os.Getenv("WEIR_TEST_FAULT"); text != "" {
		p := planned(t, text)
		p.At(fault.Published, 71)
		fmt.Println("alive at 71")
		p.At(fault.Published, 72)
		fmt.Println("alive at 72")
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestKill$")
	cmd.Env = append(os.Environ(), "WEIR_TEST_FAULT=version=72")
	var said bytes.Buffer
	cmd.Stderr = &said
	out, err := cmd.Output()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.Exited() {
		t.Errorf("ended with %v, want a signal", err)
	}
	if string(out) != "alive at 71\n" {
		t.Errorf("said %q", out)
	}
	if h, ok := fault.ParseHappened(said.String()); !ok || h.Version != 72 || time.Since(h.At) > time.Minute {
		t.Errorf("its last words are %q", &said)
	}
}

// TestStop freezes this process: time passes, and it goes on.
func TestStop(t *testing.T) {
	began := time.Now()
	planned(t, "stop=100ms@held:1").At(fault.Held, 1)
	if took := time.Since(began); took < 100*time.Millisecond {
		t.Errorf("went on after %v", took)
	}
}
