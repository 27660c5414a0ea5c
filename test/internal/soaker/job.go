package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/test/soak"
)

const (
	// jobTimeout is the default time limit of a job.
	jobTimeout = 8 * time.Minute
	// stackTime is left at the end of the limit, for a hanging test to print its stacks.
	stackTime = 20 * time.Second
	// setupTimeout bounds the compiling and installing before a job, which is slow only the first time.
	setupTimeout = 20 * time.Minute

	pythonDir     = ".tools/test-python"
	kubernetesDir = ".tools/kubernetes"

	// compile compiles the packages that follow it, with their tests. Unlike 'go test', it does not link.
	compile = "go list -export -test -f '' "
)

// job is a part of the soak. It has exactly one of tests, race and command.
type job struct {
	name string
	// minutes is the usual time on two idle cores, rounded up.
	minutes  int
	contents string

	// tests holds the names of tests, separated by spaces, by package directory. They run with the long sizes.
	tests map[string]string
	// setupTest is one of the tests. It fills a cache for the others, and so runs during the setup too.
	setupTest string
	// pythonVersions, if set, is the argument of test/python/install-versions, whose Python replaces the usual one.
	pythonVersions string
	// tags are the build tags of the tests. bin/weir is built without them.
	tags string
	// race holds the patterns, separated by spaces, of packages whose short tests run under the race detector.
	race string
	// command is a shell command.
	command string
	// setup is a shell command that prepares the job. For a command, it replaces the build of bin/weir.
	setup string
}

func (j job) usualTime() time.Duration { return time.Duration(j.minutes) * time.Minute }

func (j job) isCore() bool { return slices.Contains(core, j.name) }

func (j job) testNames() (names []string) {
	for _, list := range j.tests {
		names = append(names, strings.Fields(list)...)
	}
	slices.Sort(names)
	return names
}

// python returns the directory of the job's Python environment, and the shell command that installs it.
func (j job) python() (dir, install string) {
	if j.pythonVersions == "" {
		return pythonDir, `test/python/install "$PWD/` + pythonDir + `"`
	}
	dir = ".tools/python-versions/" + j.pythonVersions
	return dir, `test/python/install-versions "$PWD/` + dir + `" ` + j.pythonVersions
}

// scripts returns the shell commands that prepare the job, and those that run it within a time limit.
func (j job) scripts(limit time.Duration) (setup, run string) {
	goTest := fmt.Sprintf("go test -vet=off -count 1 -timeout %v ", limit-stackTime)
	switch {
	case j.command != "":
		return cmp.Or(j.setup, "make build"), "set -x; " + j.command // The trace logs a seed that the shell computes.
	case j.race != "":
		// A package that imports nothing from sync, even in its tests, is taken to be sequential. So are the state machine and
		// the simulator. The benchmarks' tests are too slow under the race detector.
		packages := `$(go list -f '{{.ImportPath}} {{.Imports}} {{.TestImports}} {{.XTestImports}}' ` + j.race +
			` | grep -E '[[ /]sync[]/ ]' | cut -d ' ' -f 1 | grep -vE '/(internal/state|training/sim|cmd/weir/internal/bench)$')`
		const environment = "CGO_ENABLED=1 GOGC=400 CI=true "
		return environment + compile + "-race " + packages, environment + goTest + `-race -exec "'$PWD/test/race-exec'" -short -skip ^TestPython ` + packages
	}
	packages := "./" + strings.Join(slices.Sorted(maps.Keys(j.tests)), " ./")
	if j.tags != "" {
		packages = "-tags " + j.tags + " " + packages
	}
	setup, environment := "make build && "+compile+packages, soak.Variable+`=1 WEIR_TEST_BINARY="$PWD/bin/weir" `
	if slices.ContainsFunc(j.testNames(), func(name string) bool { return strings.HasPrefix(name, "TestPython") }) {
		dir, install := j.python()
		setup += " && " + install
		environment += `WEIR_TEST_PYTHON=1 WEIR_PYTHON="$PWD/` + dir + `/bin/python" `
	}
	if j.tests["test/kubernetes"] != "" {
		setup += ` && test/kubernetes/install "$PWD/` + kubernetesDir + `"`
		environment += `WEIR_TEST_KUBERNETES="$PWD/` + kubernetesDir + `" `
	}
	if j.setup != "" {
		setup += " && " + j.setup
	}
	if j.setupTest != "" {
		setup += " && " + environment + "go test -vet=off -count 1 -timeout 0 -run '^" + j.setupTest + "$' " + packages
	}
	return setup, environment + goTest + "-v -run '^(" + strings.Join(j.testNames(), "|") + ")$' " + packages
}

// runJob runs a job, prints its progress and writes its log. The failure of a job is a result, not an error.
func runJob(ctx context.Context, j job, limit time.Duration) (result, error) {
	path := filepath.Join(resultsDir, j.name+".log")
	log, err := os.Create(path)
	if err != nil {
		return result{}, err
	}
	defer log.Close()
	r := result{Job: j.name, Commit: commit(), Start: time.Now()}
	fmt.Printf("%-18s about %d min  ", j.name, j.minutes)
	setup, script := j.scripts(limit)
	runErr := runScript(ctx, "export GOGC=400; "+setup, setupTimeout, log) // Only for the builds: some jobs measure memory.
	if runErr != nil {
		runErr = fmt.Errorf("setup: %w", runErr)
	}
	cpuBefore := childrenCPUTime()
	if runErr == nil {
		r.Start = time.Now()
		runErr = runScript(ctx, script, limit, log)
	}
	if ctx.Err() != nil {
		fmt.Println()
		return result{}, errors.New("interrupted")
	}
	output, err := os.ReadFile(path)
	if err != nil {
		return result{}, err
	}
	r.Seconds = int(time.Since(r.Start).Round(time.Second).Seconds())
	r.Outcome, r.Reason = j.judge(string(output), runErr)
	fmt.Printf("%s in %v, with %v of CPU time\n", r.Outcome, r.elapsed(), (childrenCPUTime() - cpuBefore).Round(time.Second))
	if r.Outcome != outcomePassed {
		fmt.Printf("    %s; see %s\n", r.Reason, path)
		for _, line := range failureLine.FindAllString(string(output), 20) {
			fmt.Println("   ", strings.TrimSpace(line))
		}
	}
	return r, nil
}

// failureLine matches the lines of a log that name what failed.
var failureLine = regexp.MustCompile(`(?m)^( *--- FAIL|panic:|WARNING: DATA RACE|to reproduce|.* (was|were) violated).*`)

// testTimeoutLine starts the panic of a test binary at its time limit.
const testTimeoutLine = "panic: test timed out"

// skipLine also matches a subtest, whose parent is reported as passed.
var skipLine = regexp.MustCompile(`(?m)^ *--- SKIP: (\S+) `)

// judge derives the outcome from the output and the error of the job's script. A job passes only if each of its tests
// has reported that it passed.
func (j job) judge(output string, err error) (_ outcome, reason string) {
	ranOutOfTime := errors.Is(err, errTimedOut) || (err != nil && strings.Contains(output, "\n"+testTimeoutLine))
	if ranOutOfTime && !failureLine.MatchString(strings.ReplaceAll(output, testTimeoutLine, "")) {
		return outcomeUnfinished, "it hangs, or needs a higher --limit on this machine; a failed subtest may not be reported yet"
	}
	if err != nil {
		return outcomeFailed, err.Error()
	}
	var skipped []string
	for _, match := range skipLine.FindAllStringSubmatch(output, -1) {
		skipped = append(skipped, match[1])
	}
	for _, name := range j.testNames() {
		if !slices.Contains(skipped, name) && !strings.Contains(output, "--- PASS: "+name+" ") {
			return outcomeFailed, name + " did not run"
		}
	}
	if len(skipped) > 0 {
		return outcomeSkipped, strings.Join(skipped, ", ") + " cannot run on this machine"
	}
	return outcomePassed, ""
}
