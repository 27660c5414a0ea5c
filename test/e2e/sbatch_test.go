package e2e

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/tools/txtar"

	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/test/slurm"
)

// The files in testdata/sbatch are recorded Slurm sessions in txtar format. Each has job scripts, a file "session" with
// the user's commands, and a file "answer" with the output of a real Slurm. Weir must print the same output. These
// markers in the leading comment change how a session is run:
//
//   - Alone: the session needs the whole cluster. All others run concurrently.
//   - Minutes: the session waits for a time limit, so 'make test' omits it.
//   - Accounting: the session calls sacct, so it is compared with a real Slurm only if WEIR_TEST_SLURM_CONF names one
//     that has slurmdbd.
//
// Both clusters have the nodes m1 and m2. m1 has two GPUs and forms the partition "gpu".
const (
	sessionCPUs      = 32
	sessionMebibytes = 32000
)

var recordSessions = flag.Bool("record", false, "record the output of a real Slurm in testdata/sbatch")

// TestSbatchScriptsOnWeir runs the sessions on Weir, through symbolic links with the names of Slurm's commands.
func TestSbatchScriptsOnWeir(t *testing.T) {
	t.Parallel()
	c := startBatchCluster(t, sessionCPUs)
	runSessions(t, c.environment, false, func(s session) bool { return !s.needs("Minutes") || comparesWithSlurm() })
}

// TestSbatchScriptsOnSlurm verifies that the recorded output is that of a real Slurm.
func TestSbatchScriptsOnSlurm(t *testing.T) {
	if !comparesWithSlurm() && !*recordSessions {
		t.Skip("SKIPPED: takes minutes; 'make test-slurm' runs it")
	}
	configuration := os.Getenv("WEIR_TEST_SLURM_CONF")
	accounting := configuration != ""
	if !accounting {
		slurm.StartWith(t, slurm.Config{
			Machines: 2, CPUs: sessionCPUs, Mebibytes: sessionMebibytes, GPUs: true, Partition: "all",
			Scheduling: slurm.Eager + ",batch_sched_delay=0", Settings: []string{"DefMemPerCPU=100"},
		})
		configuration = os.Getenv("SLURM_CONF")
	}
	environment := baseEnvironment(t.TempDir(), "SLURM_CONF="+configuration)
	runSessions(t, environment, *recordSessions, func(s session) bool { return s.needs("Accounting") == accounting })
}

func comparesWithSlurm() bool { return os.Getenv("WEIR_TEST_SLURM") != "" }

// startBatchCluster starts a cluster whose schedulable nodes are m1 and m2. Weir's Slurm commands come first in its
// PATH.
func startBatchCluster(t *testing.T, cpus int) *cluster {
	t.Helper()
	links := filepath.Join(t.TempDir(), "bin")
	c := newCluster(t, "PATH="+links+":"+os.Getenv("PATH"))
	must := func(arguments ...string) string {
		r := c.weir(t, arguments...)
		if r.code != 0 {
			t.Fatalf("weir %s: %+v", strings.Join(arguments, " "), r)
		}
		return strings.TrimSpace(r.stdout)
	}
	must("slurm-links", links)
	must("node", "drain", must("sinfo", "--noheader", "--format=%N"))
	size := []string{"--cpus", strconv.Itoa(cpus), "--memory", fmt.Sprint(sessionMebibytes, "MiB")}
	c.startAgent(t, "m1", append(size, "--gpus", "2", "--label", "partition=gpu")...)
	c.startAgent(t, "m2", append(size, "--gpus", "0")...)
	for deadline := time.Now().Add(hang.Timeout); must("sinfo", "--noheader", "--nodes=m[1-2]", "--states=idle", "--format=%N") != "m[1-2]"; time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("timed out waiting for the nodes to join")
		}
	}
	return c
}

// credentials returns the coordinator addresses and the cluster secret.
func (c *cluster) credentials(t *testing.T) (addresses []string, token string) {
	t.Helper()
	var known struct {
		Addresses []string
		Token     string
	}
	content, err := os.ReadFile(filepath.Join(c.directory, "context.json"))
	if err == nil {
		err = json.Unmarshal(content, &known)
	}
	if err != nil {
		t.Fatal(err)
	}
	return known.Addresses, known.Token
}

// startAgent adds a node to the cluster until the test ends.
func (c *cluster) startAgent(t *testing.T, name string, options ...string) {
	t.Helper()
	addresses, token := c.credentials(t)
	log, err := os.Create(filepath.Join(c.directory, "data", "logs", name+".log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close() // The agent has a duplicate of the descriptor.
	dir := filepath.Join(c.directory, name)
	agent := exec.Command(c.binary, append([]string{
		"agent", "--name", name, "--coordinators", strings.Join(addresses, ","), "--storage", "file://" + filepath.Join(c.directory, "data", "storage"),
		"--dir", filepath.Join(dir, "tasks"), "--serving", filepath.Join(dir, "serving"), "--start-gateway=false",
		"--metrics-listen", "", "--serve-port", "0", "--task-ports", "0",
	}, options...)...)
	agent.Env, agent.SysProcAttr = append(slices.Clip(c.environment), "WEIR_TOKEN="+token), exitWithParent()
	agent.Stdout, agent.Stderr = log, log
	if err := agent.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = agent.Process.Signal(syscall.SIGTERM) // This cannot fail before Wait.
		if err := agent.Wait(); err != nil {
			t.Errorf("the agent of %s: %v", name, err)
		}
	})
}

// session is a parsed file of testdata/sbatch or testdata/jobs.
type session struct {
	path string
	*txtar.Archive
}

func (s session) needs(word string) bool { return strings.Contains(string(s.Comment), word+":") }

func runSessions(t *testing.T, environment []string, record bool, include func(session) bool) {
	paths, _ := filepath.Glob(filepath.Join("testdata", "sbatch", "*.txt")) // The pattern is valid.
	var exclusive []func()
	var wg sync.WaitGroup
	for _, path := range paths {
		archive, err := txtar.ParseFile(path)
		if err != nil {
			t.Fatal(err)
		}
		s := session{path, archive}
		run := func() {
			t.Run(strings.TrimSuffix(filepath.Base(path), ".txt"), func(t *testing.T) { s.check(t, s.run(t, environment), record) })
		}
		switch {
		case !include(s):
		case s.needs("Alone"):
			exclusive = append(exclusive, run)
		default:
			wg.Go(run) // Sessions mostly wait, so the limit of t.Parallel would be too low.
		}
	}
	wg.Wait()
	for _, run := range exclusive {
		run()
	}
}

// run returns the combined output of the session, with job ids and the working directory masked.
func (s session) run(t *testing.T, environment []string) string {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range s.Files {
		if err := os.WriteFile(filepath.Join(dir, file.Name), file.Data, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	prelude := absPath(t, "testdata", "sbatch", "prelude.sh")
	currentUser, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), hang.Timeout)
	defer cancel()
	shell := exec.CommandContext(ctx, "bash", "-c", `. "$0" && . ./session`, prelude)
	shell.Dir, shell.Env, shell.WaitDelay = dir, append(slices.Clip(environment), "LC_ALL=C", "USER="+currentUser.Username), time.Second
	output, err := shell.CombinedOutput()
	if err != nil {
		t.Errorf("the session failed: %v", err)
	}
	output = stepWaits.ReplaceAll(output, nil)
	names, _ := os.ReadFile(filepath.Join(dir, ".names")) // The file is missing if no job was submitted.
	return maskIDs(strings.ReplaceAll(string(output), dir, "$PWD"), strings.Fields(string(names)))
}

// stepWaits matches the lines that Slurm prints on a busy machine when it has not yet noticed the end of the previous
// step.
var stepWaits = regexp.MustCompile(`(?m)^srun: (Job \d+ step creation (temporarily|still) disabled|Step created for job).*\n`)

// idInContext matches numbers that may be job ids. A small id looks like any other number, so the preceding word
// identifies it.
var idInContext = regexp.MustCompile(`(?i)((?:job|id|step|ok|any)[ =:]|slurm-)(\d+)`)

// maskIDs replaces job ids with job names. names alternates ids and names.
func maskIDs(output string, names []string) string {
	return idInContext.ReplaceAllStringFunc(output, func(text string) string {
		match := idInContext.FindStringSubmatch(text)
		if index := slices.Index(names, match[2]); index >= 0 {
			return match[1] + "<" + names[index+1] + ">"
		}
		return text
	})
}

func (s session) check(t *testing.T, got string, record bool) {
	expected := &s.Files[len(s.Files)-1]
	if expected.Name != "answer" {
		t.Fatalf("the last file of %s is not named \"answer\"", s.path)
	}
	if record {
		expected.Data = []byte(got)
		if err := os.WriteFile(s.path, txtar.Format(s.Archive), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if got != string(expected.Data) {
		t.Errorf("output differs (- recorded, + printed):\n%s", differences(string(expected.Data), got))
	}
}

// differences lists the lines that occur in only one of want and got. If only their order differs, it returns got.
func differences(want, got string) string {
	var report strings.Builder
	for _, side := range []struct{ mark, text, other string }{{"- ", want, got}, {"+ ", got, want}} {
		others := slices.Collect(strings.Lines(side.other))
		for line := range strings.Lines(side.text) {
			if at := slices.Index(others, line); at >= 0 {
				others = slices.Delete(others, at, at+1)
			} else {
				report.WriteString(side.mark + line)
			}
		}
	}
	if report.Len() == 0 {
		return got
	}
	return report.String()
}
