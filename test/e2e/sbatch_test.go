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

	"github.com/weir-ml/weir/test/slurm"
)

// The files in testdata/sbatch are sessions of a user of Slurm. Each has job scripts, a file "session" with what the user types, and a file
// "answer" with what a real Slurm has printed for it. Weir must print the same. These words in a file's first lines change how it is run:
//
//	Alone:      it needs the cluster for itself. The others run at the same time.
//	Minutes:    it waits for a time limit, so 'make test' leaves it out.
//	Accounting: it calls sacct, so it is compared with the real Slurm only if WEIR_TEST_SLURM_CONF names one that has slurmdbd.
//
// Both clusters have the nodes m1 and m2. m1 has two GPUs and is the partition "gpu".
const (
	sessionCPUs      = 32
	sessionMebibytes = 32000
)

var recordAnswers = flag.Bool("record", false, "write what the real Slurm answers into testdata/sbatch")

// TestSbatchScriptsOnWeir runs the sessions through links of Slurm's names.
func TestSbatchScriptsOnWeir(t *testing.T) {
	t.Parallel()
	c := startBatchCluster(t, sessionCPUs)
	runSessions(t, c.environment, false, func(s session) bool { return !s.needs("Minutes") || comparesWithSlurm() })
}

// TestSbatchScriptsOnSlurm shows that the answers are those of a real Slurm.
func TestSbatchScriptsOnSlurm(t *testing.T) {
	if !comparesWithSlurm() && !*recordAnswers {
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
	runSessions(t, environment, *recordAnswers, func(s session) bool { return s.needs("Accounting") == accounting })
}

func comparesWithSlurm() bool { return os.Getenv("WEIR_TEST_SLURM") != "" || soak }

// startBatchCluster starts a cluster whose nodes in service are m1 and m2, with Slurm's commands first in its PATH.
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
	for deadline := time.Now().Add(patience); must("sinfo", "--noheader", "--nodes=m[1-2]", "--states=idle", "--format=%N") != "m[1-2]"; time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the nodes do not join")
		}
	}
	return c
}

// known returns where the coordinators are, and the secret of the cluster.
func (c *cluster) known(t *testing.T) (addresses []string, token string) {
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

// startAgent adds a node to the cluster until the end of the test.
func (c *cluster) startAgent(t *testing.T, name string, options ...string) {
	t.Helper()
	addresses, token := c.known(t)
	log, err := os.Create(filepath.Join(c.directory, "data", "logs", name+".log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close() // the agent has its own
	folder := filepath.Join(c.directory, name)
	agent := exec.Command(c.binary, append([]string{
		"agent", "--name", name, "--coordinators", strings.Join(addresses, ","), "--storage", "file://" + filepath.Join(c.directory, "data", "storage"),
		"--dir", filepath.Join(folder, "tasks"), "--serving", filepath.Join(folder, "serving"), "--start-gateway=false",
		"--metrics-listen", "", "--serve-port", "0", "--task-ports", "0",
	}, options...)...)
	agent.Env, agent.SysProcAttr = append(slices.Clip(c.environment), "WEIR_TOKEN="+token), endWithParent()
	agent.Stdout, agent.Stderr = log, log
	if err := agent.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = agent.Process.Signal(syscall.SIGTERM) // it lives until it is waited for
		if err := agent.Wait(); err != nil {
			t.Errorf("the agent of %s: %v", name, err)
		}
	})
}

// session is a file of testdata/sbatch.
type session struct {
	path string
	*txtar.Archive
}

func (s session) needs(word string) bool { return strings.Contains(string(s.Comment), word+":") }

func runSessions(t *testing.T, environment []string, record bool, chosen func(session) bool) {
	paths, _ := filepath.Glob(filepath.Join("testdata", "sbatch", "*.txt")) // fails for no valid pattern
	var alone []func()
	var together sync.WaitGroup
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
		case !chosen(s):
		case s.needs("Alone"):
			alone = append(alone, run)
		default:
			together.Go(run) // They mostly wait, so t.Parallel would start too few.
		}
	}
	together.Wait()
	for _, run := range alone {
		run()
	}
}

// run returns what the session prints on both streams, with ids, the folder and the user masked.
func (s session) run(t *testing.T, environment []string) string {
	folder, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range s.Files {
		if err := os.WriteFile(filepath.Join(folder, file.Name), file.Data, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	prelude := absPath(t, "testdata", "sbatch", "prelude.sh")
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	shell := exec.CommandContext(ctx, "bash", "-c", `. "$0" && . ./session`, prelude)
	shell.Dir, shell.Env, shell.WaitDelay = folder, append(slices.Clip(environment), "LC_ALL=C", "USER="+me.Username), time.Second
	printed, err := shell.CombinedOutput()
	if err != nil {
		t.Errorf("the session ends with: %v", err)
	}
	printed = stepWaits.ReplaceAll(printed, nil)
	names, _ := os.ReadFile(filepath.Join(folder, ".names")) // none without a job
	return maskIDs(strings.ReplaceAll(string(printed), folder, "$PWD"), strings.Fields(string(names)))
}

// stepWaits are lines that Slurm adds on a busy machine, when it has not yet noticed the end of the step before.
var stepWaits = regexp.MustCompile(`(?m)^srun: (Job \d+ step creation (temporarily|still) disabled|Step created for job).*\n`)

// idInContext finds the numbers that may be ids of jobs. Small ids look like any count, so the word before them decides.
var idInContext = regexp.MustCompile(`(?i)((?:job|id|step|ok|any)[ =:]|slurm-)(\d+)`)

// maskIDs puts the names of jobs in the place of their ids. names has id and name by turns.
func maskIDs(printed string, names []string) string {
	return idInContext.ReplaceAllStringFunc(printed, func(text string) string {
		match := idInContext.FindStringSubmatch(text)
		if at := slices.Index(names, match[2]); at >= 0 {
			return match[1] + "<" + names[at+1] + ">"
		}
		return text
	})
}

func (s session) check(t *testing.T, got string, record bool) {
	answer := &s.Files[len(s.Files)-1]
	if answer.Name != "answer" {
		t.Fatalf("the last file of %s is not the answer", s.path)
	}
	if record {
		answer.Data = []byte(got)
		if err := os.WriteFile(s.path, txtar.Format(s.Archive), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if got != string(answer.Data) {
		t.Errorf("the lines with - are recorded from Slurm, those with + were printed now:\n%s", differences(string(answer.Data), got))
	}
}

// differences lists the lines that only one text has, or all if they differ in their order alone.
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
