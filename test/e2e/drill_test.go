package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"

	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
)

// runDrill runs a drill of a workflow in testdata/drill on a local cluster. plan is the YAML that specifies the faults.
func runDrill(t *testing.T, workflow string, epochs int, seed int, plan string) result {
	t.Helper()
	binary := weirBinary(t)
	workflow = absPath(t, "testdata", "drill", workflow)
	directory := t.TempDir()
	path := filepath.Join(directory, "plan.yaml")
	plan = fmt.Sprintf("apiVersion: weir/v1\nkind: Drill\nworkflow: %s\nwith: {epochs: %d}\nexpect: {next_step: 30s}\n%s\n", strconv.Quote(workflow), epochs, plan)
	if err := os.WriteFile(path, []byte(plan), 0o600); err != nil {
		t.Fatal(err)
	}
	environment := baseEnvironment(directory, "TMPDIR="+directory, "WEIR_CONTEXT="+filepath.Join(directory, "context.json"))
	r := runWithin(t, 2*hang.Timeout, binary, environment, "drill", "run", path, "--local", "--seed", strconv.Itoa(seed), "-o", "json")
	leftover, err := filepath.Glob(filepath.Join(directory, "weir-*"))
	if err != nil || len(leftover) > 0 {
		t.Errorf("leaked files: %v, %v", leftover, err)
	}
	return r
}

// drillReport is the output of 'weir drill run --json'.
type drillReport struct {
	Violations, Faults, Rollbacks, Lost, Duplicated int
	Digest                                          string
	ETTR                                            float64

	CleanDigest        string  `json:"clean_digest"`
	MaxStepsRepeated   int     `json:"max_steps_repeated"`
	RecoveryP50Seconds float64 `json:"recovery_p50_seconds"`
	RecoveryP99Seconds float64 `json:"recovery_p99_seconds"`
}

// mustPassDrill runs a drill that must report no violations, and returns its report and standard error.
func mustPassDrill(t *testing.T, workflow string, epochs int, seed int, plan string) (report drillReport, stderr string) {
	t.Helper()
	r := runDrill(t, workflow, epochs, seed, plan)
	if err := json.Unmarshal([]byte(r.stdout), &report); err != nil || r.code != 0 || report.Violations != 0 {
		t.Fatalf("the drill exited with code %d: %v\n%s%s\n%s", r.code, err, r.stdout, r.stderr, plan)
	}
	return report, r.stderr
}

// checkDrill checks the guarantees that hold whenever a copy of each partition survives.
func checkDrill(t *testing.T, report drillReport, faults int) {
	t.Helper()
	if report.Digest == "" || report.Digest != report.CleanDigest {
		t.Errorf("digest = %s, want %s as without faults", report.Digest, report.CleanDigest)
	}
	if report.Faults < faults || report.Rollbacks > 0 || report.MaxStepsRepeated > 1 || report.Lost > 0 || report.Duplicated > 0 {
		t.Errorf("%+v, want at least %d faults, no rollback, and at most one repeated step", report, faults)
	}
}

// TestDrill kills servers and workers in jobs with and without embedding tables. TestDrillEveryPoint covers every fault
// point.
func TestDrill(t *testing.T) {
	// Not parallel: on an overloaded machine, a slow process is bypassed and misses its fault points.
	for workflow, epochs := range map[string]int{"digits.yaml": 40, "rides.yaml": 12} {
		report, _ := mustPassDrill(t, workflow, epochs, 1, "set: {train.copies: 2}\nrandom: {faults: 4}")
		checkDrill(t, report, 3)
		t.Logf("%s: %+v", workflow, report)
	}
}

func TestDrillFailsIfNoFaultIsInjected(t *testing.T) {
	t.Parallel()
	if r := runDrill(t, "digits.yaml", 2, 1, "faults: [{at: ps/5@held:10}]"); r.code != 2 || !strings.Contains(r.stderr, "nothing was tested") {
		t.Errorf("code %d:\n%s", r.code, r.stderr)
	}
}

// TestDrillEveryPoint kills a process at every fault point that a job reaches, and then 80 processes at random.
func TestDrillEveryPoint(t *testing.T) {
	soak.Only(t)
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "TRAINING\tPLAN\tFAULTS\tNEXT VERSION p50\tp99\tREPEATED\tPRODUCTIVE")
	for workflow, epochs := range map[string]int{"digits.yaml": 200, "rides.yaml": 60} {
		for plan, faults := range map[string]int{"nodes: 2\neach_point: kill": 60, "random: {faults: 40}": 36} {
			report, stderr := mustPassDrill(t, workflow, epochs, 1, "set: {train.copies: 2}\n"+plan)
			checkDrill(t, report, faults)
			if t.Failed() {
				t.Log(stderr)
			}
			fmt.Fprintf(table, "%s\t%s\t%d\t%.3f s\t%.3f s\t%d\t%.3f\n", workflow, strings.ReplaceAll(plan, "\n", ", "), report.Faults,
				report.RecoveryP50Seconds, report.RecoveryP99Seconds, report.MaxStepsRepeated, report.ETTR)
		}
	}
	if err := table.Flush(); err != nil {
		t.Error(err)
	}
	t.Logf("\n%s", &text)
}

// TestDrillAsyncModes kills 40 processes in each nondeterministic mode. Each gradient must be applied exactly once.
func TestDrillAsyncModes(t *testing.T) {
	soak.Only(t)
	for _, mode := range []string{"train.mode: async", "train.mode: ssp, train.staleness: 3"} {
		report, stderr := mustPassDrill(t, "rides.yaml", 60, 1, "set: {train.copies: 2, "+mode+"}\nrandom: {faults: 40}")
		if report.Faults < 36 || report.Rollbacks > 0 || report.Lost > 0 || report.Duplicated > 0 {
			t.Errorf("%s: %+v\n%s", mode, report, stderr)
		}
	}
}

// The workflow sets no number of processes, so on one node it is hosted, and only a fault of a server separates it.
func TestDrillTestsTheHostedJob(t *testing.T) {
	t.Parallel()
	const hosted = "the job runs as one process"
	report, stderr := mustPassDrill(t, "hosted.yaml", 10, 1, "random: {faults: 2, points: [published, computed]}")
	if !strings.Contains(stderr, hosted) || report.Faults != 2 || report.Rollbacks != 2 || report.Digest != report.CleanDigest {
		t.Errorf("%+v, want two kills of the only process:\n%s", report, stderr)
	}
	separate, stderr := mustPassDrill(t, "hosted.yaml", 10, 1, `faults: [{at: "ps/0@published:20"}]`)
	if strings.Contains(stderr, hosted) || separate.Faults != 1 || separate.Digest != report.Digest {
		t.Errorf("%+v, want a kill of a server, and the digest %s:\n%s", separate, report.Digest, stderr)
	}
}
