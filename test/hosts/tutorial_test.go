//go:build linux

package hosts

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/test/tutorial"
)

// TestClusterTutorial follows docs/start/tutorial-cluster.md. Like a reader, it substitutes its own addresses and
// shared directory, and copies the commands with tokens from the first coordinator.
func TestClusterTutorial(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/start/tutorial-cluster.md")
	if err != nil {
		t.Fatal(err)
	}
	l := newLAN(t)
	steps, err := tutorial.Parse(edit.All(string(page), "10.0.0.", "10.77.0.", "/mnt/weir", t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	workstation, bin := l.addMachine("workstation", 100), t.TempDir()
	workstation.environment = []string{"PATH=" + bin + ":" + os.Getenv("PATH")}
	if err := os.Symlink(l.binary, filepath.Join(bin, "weir")); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(filepath.Join(workstation.home, "examples/digits"), os.DirFS("../../examples/digits")); err != nil {
		t.Fatal(err)
	}
	nodes := map[string]*machine{"node1": l.addMachine("node1", 1), "node2": l.addMachine("node2", 2), "node3": l.addMachine("node3", 3)}

	var daemons []*daemon
	var printed []string // unused commands with tokens
	withToken := func(command string) string {
		prefix, _, ok := strings.Cut(command, "TOKEN@")
		if !ok {
			return command
		}
		if printed == nil {
			await(t, "the first steps", daemons, func() bool {
				text, err := os.ReadFile(filepath.Join(nodes["node1"].home, "weir-coordinator", "first-steps"))
				printed = strings.Split(string(text), "\n")
				return err == nil
			})
		}
		i := slices.IndexFunc(printed, func(line string) bool { return strings.HasPrefix(strings.TrimSpace(line), prefix) })
		if i < 0 {
			t.Fatalf("the coordinator printed no unused command like %q", command)
		}
		command = printed[i]
		printed = slices.Delete(printed, i, i+1)
		return command
	}

	for _, step := range steps {
		switch {
		case step.Text == "sudo poweroff\n":
			nodes[step.Machines[0]].powerOff()
		case step.Machines[0] != "the workstation":
			command := weirArgs(t, withToken(step.Text))
			for _, name := range step.Machines {
				daemons = append(daemons, nodes[name].startDaemon(command...))
			}
		default:
			script := step.Text
			if login, rest, _ := strings.Cut(script, "\n"); strings.HasPrefix(login, "weir login ") {
				workstation.mustRun(weirArgs(t, withToken(login))...)
				members := []*machine{nodes["node1"], nodes["node2"], nodes["node3"]}
				(&cluster{lan: l, coordinators: members, nodes: members, daemons: daemons, laptop: workstation}).awaitReady()
				script = rest
			}
			ctx, cancel := context.WithTimeout(t.Context(), hang.Timeout)
			output, err := workstation.command(ctx, "sh", "-ec", script).CombinedOutput()
			cancel()
			if mismatch := step.Check(string(output)); err != nil || mismatch != nil {
				t.Fatalf("%s%v, %v\n%s", script, err, mismatch, output)
			}
			t.Logf("%s%s", script, output)
		}
	}
}
