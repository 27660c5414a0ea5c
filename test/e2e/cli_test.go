package e2e

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
)

var endlessSpec = filepath.Join("testdata", "endless.yaml")

// TestFailedRunShowsCauseAndNextCommand checks what the CLI prints about a failed step.
func TestFailedRunShowsCauseAndNextCommand(t *testing.T) {
	t.Parallel()
	c := pooledCluster(t)
	submitted := c.weir(t, "submit", filepath.Join("testdata", "broken.yaml"), "--watch")
	if submitted.code != 1 {
		t.Errorf("exit code %d, want 1", submitted.code)
	}
	var record runRecord
	if err := json.Unmarshal([]byte(c.weir(t, "run", "show", "-o", "json").stdout), &record); err != nil {
		t.Fatal(err)
	}
	shown := c.weir(t, "run", "show")
	t.Logf("weir run show:\n%s", shown.stdout)
	for name, text := range map[string]string{
		"cause":        "load failed: no such table: users, second attempt",
		"process":      "command 0",
		"exit code":    "exit code 7",
		"stdout":       "loading users",
		"next command": "weir run logs",
	} {
		if !strings.Contains(shown.stdout, text) {
			t.Errorf("weir run show lacks the %s, %q", name, text)
		}
		if !strings.Contains(submitted.stdout, text) {
			t.Errorf("weir submit --watch lacks the %s, %q:\n%s", name, text, submitted.stdout)
		}
	}
	if count := strings.Count(shown.stdout, "no such table"); count != 1 {
		t.Errorf("weir run show prints the error %d times", count)
	}
	nodes := c.weir(t, "node", "ls", "-o", "json")
	var node []struct{ Name string }
	if err := json.Unmarshal([]byte(nodes.stdout), &node); err != nil || len(node) != 1 {
		t.Fatalf("weir node ls: %v\n%s", err, nodes.stdout)
	}
	if !strings.Contains(shown.stdout, node[0].Name) {
		t.Errorf("weir run show lacks the node, %q", node[0].Name)
	}
}

// TestRetryWithChangedSettingFixesRun follows a user who reads the cause of a failure, finds it in the log, and retries
// the run with a different setting.
func TestRetryWithChangedSettingFixesRun(t *testing.T) {
	t.Parallel()
	c := pooledCluster(t)
	if submitted := c.weir(t, "submit", filepath.Join("testdata", "setting.yaml"), "--watch"); submitted.code != 1 {
		t.Fatalf("exit code %d, want 1:\n%s", submitted.code, submitted.stdout)
	}
	var before runRecord
	if err := json.Unmarshal([]byte(c.weir(t, "run", "show", "-o", "json").stdout), &before); err != nil {
		t.Fatal(err)
	}
	run := fmt.Sprint(before.Number)
	var explained struct {
		Sentence string
		Cause    struct {
			Guilty int
			Lines  []struct {
				Number int
				Text   string
			}
		}
	}
	if err := json.Unmarshal([]byte(c.weir(t, "api", "/runs/"+run+"/cause").stdout), &explained); err != nil {
		t.Fatal(err)
	}
	if want := "load failed: no such mode: bad"; explained.Sentence != want {
		t.Errorf("got %q, want %q", explained.Sentence, want)
	}
	culprit := explained.Cause.Lines[explained.Cause.Guilty]
	found := c.weir(t, "run", "logs", run, "--search", "SUCH mode").stdout + c.weir(t, "run", "logs", run, "--search", "such mode").stdout
	if !strings.Contains(found, `0 lines matching "SUCH mode"`) || !strings.Contains(found, `1 line matching "such mode"`) || !strings.Contains(found, culprit.Text) {
		t.Errorf("unexpected search results: %s", found)
	}
	if line := c.weir(t, "run", "logs", run, "--from-line", fmt.Sprint(culprit.Number), "--lines", "1").stdout; !strings.Contains(line, culprit.Text) || strings.Count(line, "\n") != 1 {
		t.Errorf("line %d is %q", culprit.Number, line)
	}
	if again := c.weir(t, "run", "retry", run, "--set", "load.environment.MODE=good", "--watch"); again.code != 0 {
		t.Fatalf("exit code %d, want 0:\n%s%s", again.code, again.stdout, again.stderr)
	}
	var after runRecord
	shown := c.weir(t, "run", "show", "-o", "json").stdout
	if err := json.Unmarshal([]byte(shown), &after); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(shown, "MODE: good") {
		t.Error("the spec of the run does not have the new setting")
	}
	if after.Steps[0].Attempt != 1 || after.Steps[1].Attempt != 2 {
		t.Errorf("the steps had %d and %d attempts, want 1 and 2", after.Steps[0].Attempt, after.Steps[1].Attempt)
	}
}

// TestKilledAgentLeaksNoProcesses kills the agent while it runs a command that has a child process.
func TestKilledAgentLeaksNoProcesses(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("SKIPPED: only Linux kills the tasks of a killed agent")
	}
	c := pooledCluster(t)
	record := c.startRun(t, endlessSpec)
	c.awaitEvent(t, record.Number, "command 0 runs", 1)
	before := c.processes()
	c.kill(t, "agent")
	// The development cluster restarts the agent, and the step is retried.
	c.awaitEvent(t, record.Number, "command 0 runs", 2)
	after := c.processes()
	for pid, command := range before {
		if strings.HasPrefix(command, "sleep ") && after[pid] != "" {
			t.Errorf("process %d outlived its agent: %s", pid, command)
		}
	}
	if r := c.weir(t, "run", "cancel", strconv.FormatUint(record.Number, 10)); r.code != 0 {
		t.Errorf("weir run cancel: %+v", r)
	}
}

func TestExitCodes(t *testing.T) {
	t.Parallel()
	c := pooledCluster(t)
	if r := c.weir(t, "submit", endlessSpec); r.code != 0 {
		t.Fatalf("weir submit: %+v", r)
	}
	unreachableEnv := append(c.environment, "WEIR_ADDR="+freePorts(t, 1)[0]) // No process listens on this port.
	tests := []struct {
		name        string
		environment []string
		arguments   []string
		code        int
		want        string
	}{
		{"success", c.environment, []string{"validate", endlessSpec}, 0, "valid"},
		{"cancelling", c.environment, []string{"run", "cancel", "last"}, 0, ""},
		{"cancelled run", c.environment, []string{"run", "watch"}, 3, "cancelled"},
		{"unknown flag", c.environment, []string{"run", "ls", "--colour"}, 2, "--colour"},
		{"missing argument", c.environment, []string{"submit"}, 2, "weir submit --help"},
		{"missing file", c.environment, []string{"submit", "nothing.yaml"}, 2, "nothing.yaml"},
		{"unknown run", c.environment, []string{"run", "show", "4711"}, 2, "4711"},
		{"no cluster", unreachableEnv, []string{"run", "ls"}, 4, "weir dev"},
	}
	for _, test := range tests {
		r := run(t, c.binary, test.environment, test.arguments...)
		if r.code != test.code || !strings.Contains(r.stdout+r.stderr, test.want) {
			t.Errorf("%s: weir %s exited with code %d, want %d and %q:\n%s%s", test.name, strings.Join(test.arguments, " "), r.code, test.code, test.want, r.stdout, r.stderr)
		}
	}
}
