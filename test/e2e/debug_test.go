package e2e

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestDebugRecreatesAFailedStep(t *testing.T) {
	t.Parallel()
	c, dir := pooledCluster(t), t.TempDir()
	set := exec.CommandContext(t.Context(), c.binary, "secret", "set", "DEBUG_PASSWORD")
	set.Env, set.Stdin = c.environment, strings.NewReader("correct horse")
	if out, err := set.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	defer c.weir(t, "secret", "rm", "DEBUG_PASSWORD")
	data := writeTestFile(t, filepath.Join(dir, "data.txt"), "input\n")
	var record runRecord
	submitted := c.weir(t, "submit", "testdata/debug/workflow.yaml", "-p", "data="+data, "--watch", "-o", "json")
	if err := json.Unmarshal([]byte(submitted.stdout), &record); err != nil || record.State != "failed" {
		t.Fatalf("%v: %+v", err, submitted)
	}
	if err := os.Remove(data); err != nil { // The input must come from the cluster.
		t.Fatal(err)
	}
	number := fmt.Sprint(record.Number)
	if shown := c.weir(t, "run", "show", number).stdout; !strings.Contains(shown, "weir run debug "+number+" second") {
		t.Errorf("the next steps do not suggest the command:\n%s", shown)
	}

	kept := filepath.Join(dir, "kept")
	r := c.weir(t, "run", "debug", number, "second", "--dir", kept, "--", "run-step")
	if want := "input handed value hello second 0/1 [] [saved]\n"; r.code != 7 || r.stdout != want {
		t.Errorf("got %+v, want exit code 7 and %q", r, want)
	}
	if !strings.Contains(r.stderr, "sh fail.sh "+kept) || !strings.Contains(r.stderr, "set these variables yourself: DEBUG_PASSWORD") {
		t.Errorf("the command or the missing secret is not shown:\n%s", r.stderr)
	}
	r = run(t, c.binary, append([]string{"SHELL=pwd"}, c.environment...), "run", "debug", number, "first")
	if _, err := os.Stat(strings.TrimSpace(r.stdout)); !strings.Contains(r.stdout, "weir-debug-") || err == nil {
		t.Errorf("the shell must run in a directory that is deleted afterward: %+v", r)
	}

	for arguments, want := range map[string]string{
		"third": "has not been queued", "fourth": "its steps are: first, second, third", "second ls": "put a command after --",
		"second --at 3": "run it with 'reproducible: true'", "second --at 0": "count from 1", "second --rank 1": "add --at",
		"second --at 3 -- ls":  "omit the command",
		"second --dir " + kept: "already exists",
	} {
		if r := c.weir(t, append([]string{"run", "debug", number}, strings.Fields(arguments)...)...); r.code == 0 || !strings.Contains(r.stderr, want) {
			t.Errorf("%s: got %+v, want %q", arguments, r, want)
		}
	}
}

//go:embed testdata/programs/failing_gang.py
var failingGangScript string

func TestDebugResumesFromASharedCheckpoint(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("python3 is not installed")
	}
	c, dir := pooledCluster(t), t.TempDir()
	writeTestFile(t, filepath.Join(dir, "gang.py"), failingGangScript)
	record := c.startRun(t, writeTestFile(t, filepath.Join(dir, "w.yaml"), workflowHead+
		"steps: {a: {operator: command, restarts: 0, with: {command: [python3, gang.py], processes: 2, checkpoints: shared}}}"))
	number := fmt.Sprint(record.Number)
	c.weir(t, "run", "watch", number)
	if r := c.weir(t, "run", "debug", number, "a", "--", "run-step"); r.code != 4 || r.stdout != "['0', '1'] 3\n" {
		t.Errorf("got %+v, want the files of both ranks, the committed step, and a commit that succeeds", r)
	}
}
