package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
)

// faultyCluster is a coordinator with agents whose disks and interpreters a test can break.
type faultyCluster struct {
	t     *testing.T
	plane *controlPlane
	nodes []*faultyNode
}

type faultyNode struct {
	name, dir, python, metrics string
}

// startFaultyCluster starts agents that each have a separate interpreter and, if mount is true, a separate tmpfs as
// --dir.
func startFaultyCluster(t *testing.T, numNodes int, mount bool, flags ...string) *faultyCluster {
	c := &faultyCluster{t: t, plane: startControlPlane(t, "local", []string{t.TempDir()})}
	for i, metrics := range freePorts(t, numNodes) {
		home := t.TempDir()
		n := &faultyNode{name: fmt.Sprint("n", i+1), dir: filepath.Join(home, "disk"), python: filepath.Join(home, "python3"), metrics: metrics}
		c.nodes = append(c.nodes, n)
		c.must(os.Mkdir(n.dir, 0o700))
		c.must(os.WriteFile(n.python, []byte("#!/bin/sh\n"), 0o755))
		if mount {
			if output, err := exec.Command("mount", "-t", "tmpfs", "-o", "size=16m", "none", n.dir).CombinedOutput(); err != nil {
				t.Skipf("SKIPPED: cannot mount a tmpfs: %v: %s", err, output)
			}
			t.Cleanup(func() { runTool(t, "umount", n.dir) })
		}
		agent := exec.Command(c.plane.binary, append([]string{
			"agent", "--name", n.name, "--coordinators", c.plane.addresses[0], "--storage", c.plane.storage,
			"--dir", n.dir, "--serve-port", "0", "--task-ports", "0", "--start-gateway=false", "--metrics-listen", metrics,
			"--cpus", "2", "--memory", "8GiB", // Among equal nodes the scheduler prefers the first, which the tests break.
		}, flags...)...)
		agent.Env = baseEnvironment(home, "PATH="+home+":"+os.Getenv("PATH"), "WEIR_TOKEN="+planeToken, "WEIR_PYTHON="+n.python)
		var log strings.Builder
		agent.Stdout, agent.Stderr, agent.SysProcAttr = &log, &log, exitWithParent()
		c.must(agent.Start())
		t.Cleanup(func() {
			_ = agent.Process.Signal(syscall.SIGTERM) // If it has exited already, its log shows why.
			if err := agent.Wait(); err != nil || t.Failed() {
				t.Logf("agent %s: %v\n%s", n.name, err, &log)
			}
		})
	}
	for _, n := range c.nodes {
		c.awaitNode(n, "ready", "")
	}
	return c
}

func (c *faultyCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *faultyCluster) weir(arguments ...string) result {
	c.t.Helper()
	environment := baseEnvironment(rootDir, "WEIR_ADDR="+c.plane.addresses[0], "WEIR_TOKEN="+planeToken)
	return run(c.t, c.plane.binary, environment, arguments...)
}

// poll calls done until it returns true. After a timeout, it fails the test with the last message that done returned.
func (c *faultyCluster) poll(done func() (bool, string)) {
	c.t.Helper()
	for deadline := time.Now().Add(hang.Timeout); ; time.Sleep(250 * time.Millisecond) {
		if ok, text := done(); ok {
			return
		} else if time.Now().After(deadline) {
			c.t.Fatal(text)
		}
	}
}

func (c *faultyCluster) awaitNode(n *faultyNode, state, reason string) {
	c.t.Helper()
	row := regexp.MustCompile(fmt.Sprintf(`(?m)^%s +%s .*%s`, n.name, state, reason))
	c.poll(func() (bool, string) {
		listed := c.weir("node", "ls").stdout
		return row.MatchString(listed), fmt.Sprintf("no row matches %s:\n%s", row, listed)
	})
}

// submit starts a run of one step. files are pairs of a name and a content, placed beside the spec.
func (c *faultyCluster) submit(step string, files ...string) (number string) {
	c.t.Helper()
	dir := c.t.TempDir()
	inputs := ""
	if strings.Contains(step, "inputs.data") {
		inputs = "inputs: {data: {type: file, default: data.csv}}, "
	}
	files = append(files, "w.yaml", "{apiVersion: weir/v1, kind: Workflow, name: x, "+inputs+"steps: {a: "+step+"}}")
	for i := 0; i < len(files); i += 2 {
		c.must(os.WriteFile(filepath.Join(dir, files[i]), []byte(files[i+1]), 0o755))
	}
	r := c.weir("submit", filepath.Join(dir, "w.yaml"), "--fresh", "-o", "json")
	var record runRecord
	if err := json.Unmarshal([]byte(r.stdout), &record); err != nil {
		c.t.Fatalf("submit %s: %v\n%s%s", step, err, r.stdout, r.stderr)
	}
	return fmt.Sprint(record.Number)
}

func (c *faultyCluster) awaitRun(number string) (run *weirv1.Run) {
	c.t.Helper()
	c.poll(func() (bool, string) {
		response, err := c.plane.client.Control().GetRun(c.t.Context(), &weirv1.GetRunRequest{Run: number})
		c.must(err)
		run = response.Run
		return run.EndedAt != nil, fmt.Sprintf("timed out waiting for run %s to end: %v", number, run.Steps)
	})
	return run
}

func (c *faultyCluster) wantFailure(number, message string) {
	c.t.Helper()
	if run := c.awaitRun(number); !strings.Contains(run.Failure.GetMessage(), message) {
		c.t.Errorf("run %s is %v with %q, want a failure with %q", number, run.State, run.Failure.GetMessage(), message)
	}
}

func (c *faultyCluster) get(n *faultyNode, path string) string {
	c.t.Helper()
	request, err := http.NewRequestWithContext(c.t.Context(), http.MethodGet, "http://"+n.metrics+path, nil)
	c.must(err)
	request.Header.Set("Authorization", "Bearer "+planeToken)
	response, err := http.DefaultClient.Do(request)
	c.must(err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	c.must(err)
	return string(body)
}

// nodeFaults maps the quarantine reason that the cluster must report to a function that breaks a node and returns its
// repair.
var nodeFaults = map[string]func(c *faultyCluster, n *faultyNode) (repair func()){
	"is full": func(c *faultyCluster, n *faultyNode) func() {
		filler := filepath.Join(n.dir, "filler")
		if os.WriteFile(filler, make([]byte, 17<<20), 0o600) == nil {
			c.t.Fatal("the disk is larger than expected")
		}
		return func() { c.must(os.Remove(filler)) }
	},
	"is read-only": func(c *faultyCluster, n *faultyNode) func() {
		c.poll(func() (bool, string) { // The remount fails while a file is open for writing.
			output, err := exec.Command("mount", "-o", "remount,ro", n.dir).CombinedOutput()
			return err == nil, string(output)
		})
		return func() { runTool(c.t, "mount", "-o", "remount,rw", n.dir) }
	},
	"python3 is missing": func(c *faultyCluster, n *faultyNode) func() {
		c.must(os.Rename(n.python, n.python+".gone"))
		return func() { c.must(os.Rename(n.python+".gone", n.python)) }
	},
}

// TestRunsAvoidFaultyNodes breaks nodes just before runs arrive. No step has retries, so the test fails if a node fault
// is counted against a run. In the soak, each fault in turn affects one of three nodes during 100 runs; otherwise
// all faults occur together.
func TestRunsAvoidFaultyNodes(t *testing.T) {
	t.Parallel()
	numNodes, numRuns, rounds := 4, 10, [][]string{{"is full", "is read-only", "python3 is missing"}}
	if soak.Enabled() {
		numNodes, numRuns, rounds = 3, 100, [][]string{{"is full"}, {"is read-only"}, {"python3 is missing"}}
	}
	c := startFaultyCluster(t, numNodes, true)
	const writes = `[sh, -c, '"$0" && head -c 20000 /dev/zero > out', python3]`
	steps := []string{
		`{operator: command, with: {command: ` + writes + `}}`,
		`{operator: command, with: {command: [python3, -m, weir, "f.py:f"]}}`,
		`{operator: command, restarts: 0, resources: {cpu: 1}, with: {command: ` + writes + `, processes: 2}}`,
		`{operator: command, with: {command: [./job.sh], sbatch: true}}`,
		`{operator: split, retries: 0, restarts: 0, with: {data: "${inputs.data}", label: y}}`,
	}
	files := []string{"job.sh", "#!/bin/sh\n#SBATCH --mem=64M\necho done > out\n", "data.csv", "x,y\n" + strings.Repeat("1,a\n2,b\n", 20)}
	for _, reasons := range rounds {
		var repairs []func()
		for i, reason := range reasons {
			repairs = append(repairs, nodeFaults[reason](c, c.nodes[i]))
		}
		var numbers []string
		for i := range numRuns {
			numbers = append(numbers, c.submit(steps[i%len(steps)], files...))
		}
		requeues := 0
		for _, number := range numbers {
			run := c.awaitRun(number)
			if step := run.Steps[0]; run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || step.Attempt != 1 || step.Restarts != 0 {
				t.Errorf("%q: run %s is %v: %v", reasons, number, run.State, run.Events)
			}
			for _, task := range run.Steps[0].Tasks {
				requeues += int(task.Requeues)
			}
		}
		for i, reason := range reasons {
			n := c.nodes[i]
			c.awaitNode(n, "quarantined", reason)
			if ready := c.get(n, "/readyz"); !strings.Contains(ready, reason) || !strings.Contains(c.get(n, "/metrics"), "weir_agent_healthy 0") {
				t.Errorf("/readyz or /metrics of %s does not report %q: %s", n.name, reason, ready)
			}
		}
		for _, repair := range repairs {
			repair()
		}
		repairedAt := time.Now()
		for _, n := range c.nodes[:len(reasons)] {
			// A job needs files that the agent could not write while its disk was broken.
			step := `{operator: command, where: {name: ` + n.name + `}, with: {command: [./job.sh], sbatch: true}}`
			if run := c.awaitRun(c.submit(step, files...)); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
				t.Errorf("%s after its repair: %v", n.name, run.Events)
			}
		}
		elapsed := time.Since(repairedAt).Round(100 * time.Millisecond)
		t.Logf("%q: %d runs, %d requeues; a run succeeded on each node %v after the repair", reasons, numRuns, requeues, elapsed)
		if soak.Enabled() && elapsed > 30*time.Second {
			t.Error("a node must return within 30 s of its repair")
		}
	}
}

func TestMistakesAndLimitsAffectOnlyTheirOwnRun(t *testing.T) {
	t.Parallel()
	c := startFaultyCluster(t, 2, false, "--log-limit", "1MiB")
	c.must(os.WriteFile(filepath.Join(filepath.Dir(c.nodes[1].python), "only-here"), []byte("#!/bin/sh\n"), 0o755))
	misspelled := c.submit(`{operator: command, retries: 2, with: {command: [pyhton3]}}`)
	misspeltInWorker := c.submit(`{operator: replicate, with: {command: [pyhton3], replicas: 1, workers: 1}}`)
	scratch := c.submit(`{operator: command, retries: 2, resources: {disk: 1MiB}, with: {command: [sh, -c, 'head -c 3000000 /dev/urandom > $TMPDIR/x; sleep 600']}}`)
	succeeding := []string{
		c.submit(`{operator: command, with: {command: [only-here]}}`),
		c.submit(`{operator: command, resources: {cpu: 2}, with: {command: [only-here]}}`),
		c.submit(`{operator: command, resources: {disk: 8MiB}, with: {command: [sh, -c, 'head -c 3000000 /dev/urandom > x']}}`),
		c.submit(`{operator: command, with: {command: [sh, -c, 'echo first; yes | head -n 100000; echo last']}}`),
	}
	c.wantFailure(misspelled, `"pyhton3": executable file not found`)
	c.wantFailure(misspeltInWorker, "could not start it either")
	c.wantFailure(scratch, "exceeded its disk limit")
	for _, number := range succeeding {
		if run := c.awaitRun(number); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
			t.Errorf("run %s is %v: %v", number, run.State, run.Events)
		}
	}
	log := c.weir("run", "logs", succeeding[3]).stdout
	if !regexp.MustCompile(`(?s)first\n.* were dropped here .*last\n$`).MatchString(log) || strings.Count(log, "\n") > 30000 {
		t.Errorf("the log has %d lines, and lacks its head, its tail or the notice", strings.Count(log, "\n"))
	}
	if listed := c.weir("node", "ls").stdout; strings.Count(listed, " ready ") != 2 {
		t.Errorf("a run took a node out of service:\n%s", listed)
	}
}

func TestOneRunCannotKeepDisksFull(t *testing.T) {
	t.Parallel()
	c := startFaultyCluster(t, 1, true, "--evict-after", "1ms")
	oversized := c.submit(`{operator: command, with: {command: [cat, a, b, c]}}`,
		"a", strings.Repeat("a", 6<<20), "b", strings.Repeat("b", 6<<20), "c", strings.Repeat("c", 6<<20))
	c.wantFailure(oversized, "no space left on device")
	c.awaitNode(c.nodes[0], "ready", "")

	hog := c.submit(`{operator: command, retries: 2, with: {command: [sh, -c, 'cat /dev/zero > x; sleep 600']}}`)
	c.wantFailure(hog, "was evicted")
	c.awaitNode(c.nodes[0], "ready", "")
}
