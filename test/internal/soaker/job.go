package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/test/soak"
)

const (
	// maxUsualTime bounds the time that a job takes on two idle cores.
	maxUsualTime = 8 * time.Minute
	// jobTimeout is the default time limit of a job. It detects a hang, so it allows for other jobs and for a slower machine.
	jobTimeout = 3 * maxUsualTime
	// stackTime is left at the end of the limit, for a hanging test to print its stacks.
	stackTime = 20 * time.Second
	// setupTimeout bounds the compiling and installing before a job, which is slow only the first time.
	setupTimeout = 20 * time.Minute

	pythonDir     = ".tools/test-python"
	kubernetesDir = ".tools/kubernetes"

	// compile compiles the packages that follow it, with their tests. Unlike 'go test', it does not link.
	compile = "go list -export -test -f '' "

	raceEnvironment = "CGO_ENABLED=1 GOGC=400 CI=true "
	// skippedUnderRace matches the tests that need Python, and one whose parsing takes minutes under the race detector.
	// Other tests of its package estimate sizes too.
	skippedUnderRace = "^TestPython|^TestSizesAreEstimatedFromFiles$"
)

// job is a part of the soak. It has exactly one of tests, race and command.
type job struct {
	name string
	// minutes is the usual time on two idle cores, rounded up.
	minutes  int
	contents string
	// exclusive keeps other jobs from running beside this one. It is for a job that measures time, needs the whole machine or
	// an idle disk, or checks as many cases as fit into a fixed time.
	exclusive bool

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

// setupScript returns the shell commands that compile and install what the job needs.
func (j job) setupScript() string {
	switch {
	case j.command != "":
		return cmp.Or(j.setup, "make build")
	case j.race != "":
		return raceEnvironment + compile + "-race " + j.racePackages()
	}
	commands := []string{"make build", "go test -vet=off -c " + j.testPackages()}
	if j.needsPython() {
		_, install := j.python()
		commands = append(commands, install)
	}
	if j.needsKubernetes() {
		commands = append(commands, `test/kubernetes/install "$PWD/`+kubernetesDir+`"`)
	}
	if j.setup != "" {
		commands = append(commands, j.setup)
	}
	if j.setupTest != "" {
		commands = append(commands, j.testEnvironment()+"go test -vet=off -count 1 -timeout 0 -run '^"+j.setupTest+"$' "+j.testPackages())
	}
	return strings.Join(commands, " && ")
}

// script returns the shell commands that run the job within a time limit.
func (j job) script(limit time.Duration) string {
	goTest := fmt.Sprintf("go test -vet=off -count 1 -timeout %v ", limit-stackTime)
	switch {
	case j.command != "":
		return "set -x; " + j.command // The trace logs a seed that the shell computes.
	case j.race != "":
		return raceEnvironment + goTest + `-race -exec "'$PWD/test/race-exec'" -short -skip '` + skippedUnderRace + "' " + j.racePackages()
	}
	return j.testEnvironment() + goTest + "-v -run '^(" + strings.Join(j.testNames(), "|") + ")$' " + j.testPackages()
}

// racePackages returns a shell word for the concurrent packages among j.race. A package that imports nothing from sync, even in
// its tests, is taken to be sequential. So are the state machine and the simulator. The benchmarks' tests are too slow under the
// race detector.
func (j job) racePackages() string {
	return `$(go list -f '{{.ImportPath}} {{.Imports}} {{.TestImports}} {{.XTestImports}}' ` + j.race +
		` | grep -E '[[ /]sync[]/ ]' | cut -d ' ' -f 1 | grep -vE '/(state|test/sim|cmd/weir/internal/bench)$')`
}

// testPackages returns the arguments of 'go test' that select the job's packages. With -o, Go keeps the test binaries, and later
// jobs need not link them again.
func (j job) testPackages() string {
	packages := "./" + strings.Join(slices.Sorted(maps.Keys(j.tests)), " ./")
	if j.tags != "" {
		return "-o " + resultsDir + "/tests-" + j.tags + "/ -tags " + j.tags + " " + packages
	}
	return "-o " + resultsDir + "/tests/ " + packages
}

// testEnvironment returns the assignments that precede 'go test'.
func (j job) testEnvironment() string {
	environment := soak.Variable + `=1 WEIR_TEST_BINARY="$PWD/bin/weir" `
	if j.needsPython() {
		dir, _ := j.python()
		environment += `WEIR_TEST_PYTHON=1 WEIR_PYTHON="$PWD/` + dir + `/bin/python" `
	}
	if j.needsKubernetes() {
		environment += `WEIR_TEST_KUBERNETES="$PWD/` + kubernetesDir + `" `
	}
	return environment
}

func (j job) needsPython() bool {
	return slices.ContainsFunc(j.testNames(), func(name string) bool { return strings.HasPrefix(name, "TestPython") })
}

func (j job) needsKubernetes() bool { return j.tests["test/kubernetes"] != "" }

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
