package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/test/python"
)

const (
	// maxHeapGrowthKiB limits the growth of a live heap per round. It cannot be zero, because some bounded tables take hundreds
	// of rounds to fill: the receipts of requests, the load history, and the metrics of finished tasks. They add about 20 KiB.
	maxHeapGrowthKiB = 48
	// maxResidentGrowthKiB is the limit for the gateway, which does not report its live heap. Resident memory includes garbage.
	maxResidentGrowthKiB = 256
)

// TestLongLivedClusterStaysLevel puts one cluster through rounds of runs, forks, deployments, kills and garbage collection.
// After a warm-up, its daemons must not accumulate resources, and its store may keep only the documented records.
func TestLongLivedClusterStaysLevel(t *testing.T) {
	soak.Only(t)
	c := longLivedCluster{newCluster(t, briefRetention)}
	c.requireLevel(t, roundPlan{play: c.playRound, warmUp: 6, measured: 15})
}

// TestPythonLongLivedClusterStaysLevel does the same with a reproducible script, and a model that Python serves.
func TestPythonLongLivedClusterStaysLevel(t *testing.T) {
	soak.Only(t)
	interpreter := python.With(t, "torch")
	path := "PATH=" + filepath.Dir(interpreter) + string(os.PathListSeparator) + os.Getenv("PATH") // The script runs python3.
	c := longLivedCluster{newCluster(t, briefRetention, path, "WEIR_PYTHON="+interpreter, "PYTHONDONTWRITEBYTECODE=1")}
	c.requireLevel(t, roundPlan{play: c.playScriptRound, warmUp: 5, measured: 15})
}

// TestBusyStoreRaisesNoAlarm checks the store again and again, while runs, models and their files come and go.
func TestBusyStoreRaisesNoAlarm(t *testing.T) {
	soak.Only(t)
	c := longLivedCluster{newCluster(t)}
	c.deploy(t, 1)
	finished := make(chan struct{})
	var checker sync.WaitGroup
	defer checker.Wait()
	defer close(finished)
	checker.Go(func() {
		checks := 0
		for ; !wait.IsClosed(finished); checks++ {
			check := exec.CommandContext(t.Context(), c.binary, "store", "check")
			check.Env = c.environment
			if output, err := check.CombinedOutput(); err != nil {
				t.Errorf("weir store check: %v\n%s", err, output)
				return
			}
		}
		t.Logf("%d checks found no problem", checks)
	})

	removed := c.playRound(t, 0)
	c.outputOrFail(t, append([]string{"run", "rm"}, removed...)...)
	hasFiles := func(run string) bool { return slices.Contains(pathsBelow(t, c.dataPath("storage/checkpoints")), run) }
	// The leader takes up to two minutes to delete the files of a run.
	deadline := time.Now().Add(hang.Timeout)
	for round := 1; round < 8 || slices.ContainsFunc(removed, hasFiles); round++ {
		if time.Now().After(deadline) {
			t.Fatalf("the checkpoints of runs %v have not been deleted", removed)
		}
		c.outputOrFail(t, append([]string{"run", "rm"}, c.playRound(t, round)...)...)
	}
}

type longLivedCluster struct{ *cluster }

// roundPlan is the work of a long-lived cluster.
type roundPlan struct {
	// play returns the ids of a round's runs.
	play             func(t *testing.T, round int) []string
	warmUp, measured int
}

func (c longLivedCluster) requireLevel(t *testing.T, rounds roundPlan) {
	t.Helper()
	c.deploy(t, 1) // This deployment lasts through all rounds.

	var expiring []string // Retention deletes the files of these runs. Later runs are removed, because their records take memory.
	for round := range rounds.warmUp {
		expiring = append(expiring, rounds.play(t, round)...)
	}
	daemons := c.daemons(t)
	leader := c.coordinator(t, true)
	stored := pathsBelow(t, c.dataPath("storage"))

	samples := make(map[quantity][]int)
	for round := range rounds.measured {
		runs := rounds.play(t, rounds.warmUp+round)
		c.outputOrFail(t, append([]string{"run", "rm"}, runs...)...)
		if current := c.daemons(t); !maps.Equal(current, daemons) {
			t.Fatalf("a daemon has restarted, which would hide its leaks: PIDs = %v, want %v", current, daemons)
		}
		if current := c.coordinator(t, true); current != leader {
			t.Fatalf("the leader has changed from %s to %s, so the samples are not comparable; run the test on an idle machine", leader, current)
		}
		for q, value := range c.measure(t, daemons) {
			samples[q] = append(samples[q], value)
		}
	}
	checkGrowth(t, samples)
	c.checkStore(t, stored, expiring)
	c.checkGatewayGoroutines(t, rounds.warmUp+rounds.measured)
}

func (c longLivedCluster) dataPath(name string) string {
	return filepath.Join(c.directory, "data", name)
}

// playRound trains, forks and serves a model, and kills a process of each kind of task on the way. It removes the
// deployment and the model, and returns the ids of its runs. Names differ between rounds, to expose tables that are keyed by name.
func (c longLivedCluster) playRound(t *testing.T, round int) (runs []string) {
	t.Helper()
	name := fmt.Sprintf("round-%d", round)
	trained := c.mustSucceed(t, filepath.Join("testdata", "round.yaml"), "-p", "name="+name, "-p", fmt.Sprintf("learning_rate=0.05%03d", round),
		"--fault", "train/worker/0@25", "--fault", "train/ps/0@50")
	restarts := 0
	for _, task := range trained.step(t, "train").Tasks {
		restarts += task.Incarnation - 1
	}
	if restarts < 2 {
		t.Fatalf("%s: %d tasks have restarted, want a worker and a parameter server", name, restarts)
	}
	c.outputOrFail(t, "run", "fork", trained.ID, "--at", "70", "--skip-steps", "71")
	fork := runRecord{Number: trained.Number + 1}
	c.awaitEnd(t, &fork)
	c.outputOrFail(t, "run", "logs", trained.ID)

	c.outputOrFail(t, "deploy", name)
	c.sendRequests(t, name)
	c.kill(t, "serve")
	c.sendRequests(t, name)
	c.sendRequests(t, "served")
	c.outputOrFail(t, "deployment", "rm", name)
	c.outputOrFail(t, "model", "rm", name+"@1")

	c.collectGarbage(t)
	return []string{fork.ID, trained.ID}
}

// playScriptRound is playRound for a reproducible script and its model.
func (c longLivedCluster) playScriptRound(t *testing.T, round int) (runs []string) {
	t.Helper()
	name := fmt.Sprintf("round-%d", round)
	trained := c.mustSucceed(t, filepath.Join("testdata", "scriptround", "round.yaml"), "-p", "name="+name, "--fault", "train/command/0@6")
	if shown := c.outputOrFail(t, "run", "show", trained.ID); !strings.Contains(shown, "verified") {
		t.Fatalf("%s: no restart was verified:\n%s", name, shown)
	}

	c.outputOrFail(t, "deploy", name)
	c.outputOrFail(t, "predict", name, "1,2")
	c.sendRequests(t, "served")
	c.outputOrFail(t, "deployment", "rm", name)
	c.outputOrFail(t, "model", "rm", name+"@1")

	c.collectGarbage(t)
	return []string{trained.ID}
}

// sendRequests requests predictions through the gateway, each on a new connection. The gateway holds a request while a
// replica restarts, so none may fail.
func (c longLivedCluster) sendRequests(t *testing.T, deployment string) {
	t.Helper()
	endpoint := "http://" + c.gateway(t).Address
	for range 50 {
		if code, body, err := infer(endpoint, deployment, 64); err != nil || code != http.StatusOK {
			t.Fatalf("prediction of %s = %d, %v, want 200:\n%s", deployment, code, err, body)
		}
	}
}

// collectGarbage prunes the store. The collector spares whatever was written in the last three days, so the files for
// which it is responsible are backdated first.
func (c longLivedCluster) collectGarbage(t *testing.T) {
	t.Helper()
	past := time.Now().AddDate(0, 0, -4)
	collected := regexp.MustCompile(`^(objects|models|results|profiles|requests|logs/deployment|logs/pool)/`)
	for _, path := range pathsBelow(t, c.dataPath("storage")) {
		if !collected.MatchString(path) {
			continue
		}
		if err := os.Chtimes(c.dataPath("storage/"+path), past, past); err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.Fatal(err)
		}
	}
	c.outputOrFail(t, "store", "prune")
}

// daemons returns the PIDs of the long-lived processes by name.
func (c longLivedCluster) daemons(t *testing.T) map[string]int {
	t.Helper()
	pids := make(map[string]int)
	processes := c.processes()
	for pid, command := range processes {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		arguments := strings.Fields(command)
		if err != nil || len(arguments) < 4 {
			continue // A task has exited, or this is not a daemon.
		}
		parent := numberAfter(t, "PPid:", string(status))
		startedByDev := parent == c.dev.Process.Pid // Until it calls exec, the child of a daemon has the daemon's command line.
		switch role := arguments[1]; {
		case role == "coordinator" && startedByDev:
			pids[arguments[3]] = pid // the value of --id
		case role == "agent" && startedByDev:
			pids["agent"] = pid
		case role == "gateway" && strings.Contains(processes[parent], " gateway "):
			pids["gateway"] = pid
			pids["gateway parent"] = parent
		}
	}
	if len(pids) != 6 {
		t.Fatalf("daemons = %v, want three coordinators, an agent, and a gateway with its parent among %v", pids, processes)
	}
	return pids
}

// quantity is something that is measured after each round.
type quantity struct {
	name      string
	maxGrowth float64 // per round
}

// measure samples every quantity. It fails the test if one is unavailable.
func (c longLivedCluster) measure(t *testing.T, daemons map[string]int) map[quantity]int {
	t.Helper()
	values := make(map[quantity]int)
	count := func(name string, items int) { values[quantity{name, maxItemGrowth}] = items }
	for name, pid := range daemons {
		proc := fmt.Sprintf("/proc/%d/", pid)
		count(name+": open files", len(pathsBelow(t, proc+"fd")))
		count(name+": shared mappings", strings.Count(fileText(t, proc+"maps"), "-s "))
		count(name+": child processes", countChildren(t, pid))
		if strings.HasPrefix(name, "gateway") {
			values[quantity{name + ": resident KiB", maxResidentGrowthKiB}] = numberAfter(t, "RssAnon:", fileText(t, proc+"status"))
			continue
		}
		metrics := c.metricsURL(t, name)
		count(name+": goroutines", numberAfter(t, "go_goroutines", get(t, metrics)))
		profile := strings.TrimSuffix(metrics, "metrics") + "debug/pprof/heap?gc=1&debug=1"
		get(t, profile) // It takes two collections to empty a sync.Pool.
		values[quantity{name + ": live heap KiB", maxHeapGrowthKiB}] = numberAfter(t, "# HeapAlloc =", get(t, profile)) >> 10
	}
	count("node: processes", len(c.processes()))
	count("node: cgroups", c.countCgroups(t))
	count("node: files in TMPDIR", len(pathsBelow(t, c.tempDir())))
	count("node: files in /dev/shm", len(pathsBelow(t, "/dev/shm")))
	count("node: files in HOME", len(pathsBelow(t, filepath.Join(c.directory, "home"))))
	isStored := func(path string) bool { return strings.HasPrefix(path, "storage/") }
	count("node: files in work and data directories", len(slices.DeleteFunc(pathsBelow(t, c.dataPath(".")), isStored)))
	return values
}

// countCgroups counts the agent's cgroups in all hierarchies. Their paths share a random suffix, which the agent logs.
func (c longLivedCluster) countCgroups(t *testing.T) (cgroups int) {
	t.Helper()
	logged := regexp.MustCompile(`its own cgroup".* in=\S+/weir(-\d+)`).FindStringSubmatch(fileText(t, c.dataPath("logs/agent.log")))
	if logged == nil {
		t.Fatal("cgroups: the agent cannot create any; run the test as root, or in a delegated cgroup")
	}
	for _, path := range pathsBelow(t, "/sys/fs/cgroup") {
		if strings.Contains(path, logged[1]) && filepath.Base(path) == "cgroup.procs" {
			cgroups++
		}
	}
	if cgroups == 0 {
		t.Fatalf("cgroups: weir%s is not below /sys/fs/cgroup", logged[1])
	}
	return cgroups
}

// countChildren counts the children of a process. Unlike cluster.processes, it includes zombies.
func countChildren(t *testing.T, pid int) (children int) {
	t.Helper()
	paths, _ := filepath.Glob("/proc/[0-9]*/status") // The pattern is valid.
	for _, path := range paths {
		if status, err := os.ReadFile(path); err == nil && numberAfter(t, "PPid:", string(status)) == pid {
			children++
		}
	}
	return children
}

// checkGrowth logs the samples, and fails the test for each quantity that grows faster than its limit.
func checkGrowth(t *testing.T, samples map[quantity][]int) {
	t.Helper()
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "QUANTITY\tFIRST\tLAST\tMAX\tGROWTH PER ROUND\tLIMIT")
	for _, q := range slices.SortedFunc(maps.Keys(samples), func(a, b quantity) int { return strings.Compare(a.name, b.name) }) {
		values := samples[q]
		growth := growthPerRound(values)
		fmt.Fprintf(table, "%s\t%d\t%d\t%d\t%.2f\t%v\n", q.name, values[0], values[len(values)-1], slices.Max(values), growth, q.maxGrowth)
		if growth > q.maxGrowth {
			t.Errorf("%s: grows by %.2f per round, want at most %v: %v", q.name, growth, q.maxGrowth, values)
		}
	}
	table.Flush()
	t.Logf("\n%s", &text)
}

// retainedPrefixes hold permanent records, and histories that outlast the test; see docs/operations/storage.md.
var retainedPrefixes = []string{"audit", "holders", "raft", "removed", "runs", "traffic", "utilization"}

// checkStore waits until the logs and checkpoints of the expiring runs are deleted, and the store has gained nothing since the
// warm-up except below retainedPrefixes. The leader takes up to two minutes to delete the files of a run.
func (c longLivedCluster) checkStore(t *testing.T, afterWarmUp, expiring []string) {
	t.Helper()
	for deadline := time.Now().Add(hang.Timeout); ; time.Sleep(2 * time.Second) {
		c.collectGarbage(t)
		var leaked []string
		retained := make(map[string]int)
		for _, path := range pathsBelow(t, c.dataPath("storage")) {
			prefix, rest, _ := strings.Cut(path, "/")
			isNew := rest != "" && !slices.Contains(afterWarmUp, path)
			isExpired := (prefix == "logs" || prefix == "checkpoints") && slices.Contains(expiring, rest)
			if isNew && slices.Contains(retainedPrefixes, prefix) {
				retained[prefix]++
			} else if isNew || isExpired {
				leaked = append(leaked, path)
			}
		}
		if len(leaked) == 0 {
			t.Logf("store: paths retained since the warm-up: %v", retained)
			return
		}
		if time.Now().After(deadline) {
			t.Errorf("store: %d paths were not deleted:\n%s", len(leaked), strings.Join(leaked, "\n"))
			return
		}
	}
}

// checkGatewayGoroutines compares the gateway that has served all rounds with its replacement. A gateway reveals its
// goroutines only in the stack dump with which it exits on SIGQUIT, so this check comes last.
func (c longLivedCluster) checkGatewayGoroutines(t *testing.T, rounds int) {
	t.Helper()
	log := c.dataPath("serving/gateway.log")
	quit := func() (goroutines int) {
		c.sendRequests(t, "served")
		offset := len(fileText(t, log))
		pid := c.daemons(t)["gateway"]
		if err := syscall.Kill(pid, syscall.SIGQUIT); err != nil {
			t.Fatal(err)
		}
		for deadline := time.Now().Add(hang.Timeout); syscall.Kill(pid, 0) == nil; time.Sleep(10 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatal("gateway: still running after SIGQUIT")
			}
		}
		dump := fileText(t, log)[offset:]
		// The runtime starts its own goroutines on demand, some of them once per CPU.
		goroutines = strings.Count(dump, "\ncreated by ") - strings.Count(dump, "\ncreated by runtime.")
		if goroutines == 0 {
			t.Fatalf("gateway: no goroutines in its log:\n%s", dump)
		}
		return goroutines
	}
	old := quit()
	fresh := quit()
	t.Logf("gateway: %d goroutines after all rounds, %d after a restart", old, fresh)
	if growth := float64(old-fresh) / float64(rounds); growth > maxItemGrowth {
		t.Errorf("gateway: goroutines: grows by %.2f per round, want at most %v", growth, maxItemGrowth)
	}
}

// pathsBelow returns the relative paths of the files and directories below dir, which must be readable. It skips the contents of
// directories that are deleted meanwhile, or that belong to other users.
func pathsBelow(t *testing.T, dir string) (paths []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, _ fs.DirEntry, err error) error {
		switch {
		case path == ".":
			return err
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrPermission):
			return nil
		}
		paths = append(paths, path)
		return err
	})
	if err != nil {
		t.Fatalf("list %s: %v", dir, err)
	}
	return paths
}

func fileText(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// numberAfter returns the integer that follows label at the start of a line of text.
func numberAfter(t *testing.T, label, text string) int {
	t.Helper()
	_, rest, _ := strings.Cut(text, "\n"+label)
	var number int
	if _, err := fmt.Sscan(rest, &number); err != nil {
		t.Fatalf("no number after %q: %v\n%s", label, err, text)
	}
	return number
}
