package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/weir-ml/weir/agent/internal/process"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/host/uid"
)

// testIDs do not overlap with the ids of real agents on the test machine.
var testIDs = uid.Range{First: 1_800_000_000, Last: 1_800_000_999}

// startWithUsers runs an agent with per-run users, and returns its directory, which all users can traverse. stop shuts
// the agent down and waits; the test's cleanup does so too.
func startWithUsers(t *testing.T) (l *fakeLeader, dir string, stop func()) {
	t.Helper()
	if !uid.CanSwitch() {
		t.Skip("only root can start processes as other users")
	}
	dir, err := os.MkdirTemp("", "weir-apart-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if err := os.Chmod(dir, 0o711); err != nil {
		t.Fatal(err)
	}
	store, err := blob.Open(t.Context(), "file://"+filepath.Join(dir, "store"))
	if err != nil {
		t.Fatal(err)
	}
	l = newFakeLeader()
	a, err := New(Config{
		Node: "n1", Host: "127.0.0.1", Resources: &weirv1.Resources{CpuMillis: 2000, MemoryBytes: 1 << 30},
		Environment: []string{"PATH=" + os.Getenv("PATH"), "HOME=/root", "STORE_KEY=of the agent"}, Directory: filepath.Join(dir, "tasks"),
		UserIDs: testIDs,
	}, l, store, process.Local{})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- a.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	return l, dir, stop
}

// A command cannot read or signal anything of the agent, the machine or other runs.
func TestCommandsAreIsolatedFromAgentAndOtherRuns(t *testing.T) {
	l, dir, _ := startWithUsers(t)
	s, _ := l.accept(t)
	key := filepath.Join(dir, "node.key")
	if err := os.WriteFile(key, []byte(`{"stolen": "the key of the node"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("STORE_KEY", "of the agent")

	// Another run has a file and a process.
	other := commandTask("other/step/1/command/0/1", "sh", "-c", `echo mine > "$HOME/file"; exec sleep 1000`)
	s.sendOrder(t, nil, other)
	otherPID := s.awaitRunning(t, other.TaskId)

	attempts := map[string]string{
		"key of the node":             "cat " + key,
		"environment of the agent":    fmt.Sprintf("cat /proc/%d/environ", os.Getpid()),
		"memory of the agent":         fmt.Sprintf("dd if=/proc/%d/mem bs=1 count=1 skip=4194304", os.Getpid()),
		"files that the agent holds":  fmt.Sprintf("ls /proc/%d/fd/", os.Getpid()),
		"environment of another run":  fmt.Sprintf("cat /proc/%d/environ", otherPID),
		"files of another run":        fmt.Sprintf("ls /proc/%d/cwd/ && cat /proc/%d/cwd/*", otherPID, otherPID),
		"folders of other tasks":      "ls " + filepath.Join(dir, "tasks"),
		"homes of other runs":         "ls " + filepath.Join(dir, "tasks", "users"),
		"what the store has":          "ls " + filepath.Join(dir, "store"),
		"the end of another run":      fmt.Sprintf("kill %d && echo killed", otherPID),
		"the end of the agent":        fmt.Sprintf("kill -0 %d && echo killed", os.Getpid()),
		"the passwords of the system": "cat /etc/shadow",
	}
	for name, attempt := range attempts {
		t.Run(name, func(t *testing.T) {
			id := "thief/" + strings.ReplaceAll(strings.ReplaceAll(name, " ", "-"), "/", "") + "/1/command/0/1"
			script := fmt.Sprintf(`got=$(%s 2>/dev/null | tr -cd 'a-zA-Z0-9 ' | head -c 100); echo "{\"got\": \"$got\"}" > "$WEIR_OUTPUTS"`, attempt)
			s.sendOrder(t, nil, other, commandTask(id, "sh", "-c", script))
			if exit := s.exit(t, id); exit.GetOutputs()["got"] != `""` {
				t.Errorf("a command ended with %v", exit)
			}
		})
	}

	// The agent reads outputs with the command's permissions, so symbolic links to its own files expose nothing (SB5).
	links := commandTask("links/outputs/1/command/0/1", "sh", "-c", fmt.Sprintf(`ln -s %s "$WEIR_OUTPUTS"`, key))
	s.sendOrder(t, nil, other, links)
	if exit := s.exit(t, links.TaskId); len(exit.GetOutputs()) > 0 || !strings.Contains(exit.GetExit().GetMessage(), "permission denied") {
		t.Errorf("$WEIR_OUTPUTS linked to the node's key: %v", exit)
	}
	fileOutput := commandSpec(t, map[string]any{"command": []string{"ln", "-s", key, "handed"}, "files": map[string]string{"key": "handed"}})
	fileOutput.TaskId, fileOutput.Folder = "links/files/1/command/0/1", &weirv1.TaskFolder{}
	s.sendOrder(t, nil, other, fileOutput)
	if exit := s.exit(t, fileOutput.TaskId); len(exit.GetOutputs()) > 0 || !strings.Contains(exit.GetExit().GetMessage(), "permission denied") {
		t.Errorf("file output linked to the node's key: %v", exit)
	}
}

// The steps of a run share a user, a home directory and temporary files, all of which are removed afterward.
func TestRunGetsPrivateUserAndHome(t *testing.T) {
	t.Parallel()
	l, dir, stop := startWithUsers(t)
	s, _ := l.accept(t)
	waiting := commandTask("run/one/1/command/0/1", "sh", "-c", `echo from one > "$HOME/shared"; touch /tmp/weir-left-$(id -u); while [ ! -e "$HOME/seen" ]; do sleep 0.05; done`)
	reader := commandTask("run/two/1/command/0/1", "sh", "-c", `
		while [ ! -s "$HOME/shared" ]; do sleep 0.05; done
		touch "$HOME/seen" "$TMPDIR/x"
		python3 -c 'import getpass, weir; getpass.getuser()' || exit 1
		echo "{\"read\": \"$(cat "$HOME/shared")\", \"user\": $(id -u), \"groups\": \"$(id -G)\", \"key\": \"$STORE_KEY\"}" > "$WEIR_OUTPUTS"`)
	s.sendOrder(t, nil, waiting, reader)
	exits := map[string]*weirv1.TaskStatus{}
	for range 2 {
		exit := s.awaitReport(t, "an exit", func(r *weirv1.NodeReport) bool {
			return r.GetStatus() != nil && r.GetStatus().GetState() != weirv1.TaskState_TASK_STATE_RUNNING
		}).GetStatus()
		exits[exit.TaskId] = exit
	}
	outputs := exits[reader.TaskId].GetOutputs()
	var user uint32
	if err := json.Unmarshal([]byte(outputs["user"]), &user); err != nil || user < testIDs.First || user > testIDs.Last {
		t.Fatalf("the second step ended with %v", exits[reader.TaskId])
	}
	if outputs["read"] != `"from one"` || outputs["groups"] != fmt.Sprintf("%q", fmt.Sprint(user)) || outputs["key"] != `""` {
		t.Errorf("outputs = %v", outputs)
	}
	stop()
	leftover, err := filepath.Glob(filepath.Join(dir, "tasks", "users", fmt.Sprint(user)))
	if _, inTemp := os.Stat(fmt.Sprintf("/tmp/weir-left-%d", user)); err != nil || len(leftover) > 0 || !os.IsNotExist(inTemp) {
		t.Errorf("%v and files in /tmp are left (%v, %v)", leftover, err, inTemp)
	}
}

func TestSecretsAreRedacted(t *testing.T) {
	t.Parallel()
	l := startWithStore(t)
	s, _ := l.accept(t)
	spec := commandTask("r/s/1/command/0/1", "sh", "-c", `echo "token $TOKEN"; echo "{\"token\": \"$TOKEN\", \"number\": $PIN}" > "$WEIR_OUTPUTS"`)
	spec.Secrets = []*weirv1.TaskSecret{{Variable: "TOKEN", Value: []byte("hf_secret")}, {Variable: "PIN", Value: []byte("123456")}}
	s.sendOrder(t, nil, spec)
	if outputs := s.exit(t, spec.TaskId).GetOutputs(); outputs["token"] != `"***"` || outputs["number"] != `"***"` {
		t.Errorf("outputs = %v", outputs)
	}
	failing := commandTask("r/f/1/command/0/1", "sh", "-c", `printf "cannot log in with $TOKEN" >&2; exit 3`)
	failing.Secrets = spec.Secrets
	s.sendOrder(t, nil, failing)
	if message := s.exit(t, failing.TaskId).GetExit().GetMessage(); message != "cannot log in with ***" {
		t.Errorf("failure message = %q", message)
	}
	missingSecret := commandTask("r/l/1/command/0/1", "true")
	missingSecret.Secrets = []*weirv1.TaskSecret{{Variable: "TOKEN", Problem: "there is no secret TOKEN"}}
	s.sendOrder(t, nil, missingSecret)
	if exit := s.exit(t, missingSecret.TaskId).GetExit(); !exit.GetPermanent() || !strings.Contains(exit.GetMessage(), "there is no secret TOKEN") {
		t.Errorf("without its secret a task ends with %v", exit)
	}
}

func TestProgramIsFoundWithTheUsersPermissions(t *testing.T) {
	private := t.TempDir()
	if err := errors.Join(os.WriteFile(filepath.Join(private, "true"), nil, 0o755), os.Chmod(private, 0o700)); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", private+":"+os.Getenv("PATH"))
	l, _, _ := startWithUsers(t)
	s, _ := l.accept(t)
	s.sendOrder(t, nil, commandTask("run/one/1/command/0/1", "true"))
	status := s.awaitReport(t, "an exit", func(r *weirv1.NodeReport) bool {
		return r.GetStatus() != nil && r.GetStatus().GetState() != weirv1.TaskState_TASK_STATE_RUNNING
	}).GetStatus()
	if status.GetState() != weirv1.TaskState_TASK_STATE_ENDED {
		t.Errorf("the command did not run: %v", status)
	}
}

func TestWorkersPassTheGroupsOfDevicesToPrograms(t *testing.T) {
	if !uid.CanSwitch() {
		t.Skip("only root can start a process with another user and groups")
	}
	t.Setenv(uid.EnvVar, (&uid.User{ID: testIDs.First, Home: "/a:b", Groups: []uint32{44, 110}}).String())
	command := exec.Command("id", "-G")
	command.Dir, command.SysProcAttr = "/", uid.FromEnv().Attributes(nil)
	if output, err := command.Output(); string(output) != fmt.Sprintln(testIDs.First, 44, 110) || uid.FromEnv().Home != "/a:b" {
		t.Errorf("groups %q, error %v, home %q", output, err, uid.FromEnv().Home)
	}
}
