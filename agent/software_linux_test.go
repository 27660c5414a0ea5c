package agent

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/weir-ml/weir/agent/internal/process"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// The user chooses the interpreter, so it must not run with more privileges than the task.
func TestSoftwareIsInspectedAsTheUserOfTheRun(t *testing.T) {
	s, _ := startSandboxed(t, process.Local{}, nil)
	// This interpreter reports as its version whether it is root, and whether it sees the agent.
	interpreter := writePublic(t, publicDir(t), "python3")
	script := fmt.Sprintf(`#!/bin/sh
[ "$1" = -c ] || exit 0
[ -z "$BROKEN" ] || { echo "no encodings" >&2; exit 1; }
printf 'weir-software\tpython\tfake\troot=%%d,agent=%%d\t/x\nweir-software\tend\n' $(($(id -u) == 0)) $(grep -cs agent.test /proc/%d/cmdline || echo 0)
`, os.Getpid())
	if err := os.WriteFile(interpreter, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(interpreter, 0o755); err != nil {
		t.Fatal(err)
	}
	finish := func(spec *weirv1.TaskSpec, cached ...string) *weirv1.TaskStatus {
		t.Helper()
		spec.SoftwareCheck = &weirv1.SoftwareCheck{Cacheable: true, Cached: cached}
		s.sendOrder(t, nil, spec)
		return s.exit(t, spec.TaskId)
	}

	miss := finish(commandTask("a/miss/1/command/0/1", interpreter, "x.py"), "other")
	if miss.Software.GetPython() != "fake root=0,agent=0" || miss.CacheHit || miss.Pid == 0 {
		t.Fatalf("a command: %v", miss)
	}
	worker := &weirv1.TaskSpec{
		TaskId: "a/train/1/worker/0/1", Role: weirv1.Role_ROLE_WORKER, Folder: new(weirv1.TaskFolder),
		Config: fmt.Sprintf(`{"model": {"command": [%q, "net.py"]}}`, interpreter),
	}
	if hit := finish(worker, miss.Software.Digest); !hit.CacheHit || hit.Pid != 0 {
		t.Errorf("a worker with the same software: %v", hit)
	}
	broken := commandTask("a/broken/1/command/0/1", interpreter, "x.py")
	broken.Environment = map[string]string{"BROKEN": "1"}
	if got := finish(broken, miss.Software.Digest); got.CacheHit || got.State != weirv1.TaskState_TASK_STATE_ENDED || !strings.HasSuffix(got.Software.GetProblem(), "no encodings") {
		t.Errorf("an interpreter that cannot list its packages: %v", got)
	}
}
