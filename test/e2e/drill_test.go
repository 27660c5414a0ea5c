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

	"github.com/weir-ml/weir/internal/drill"
)

// runDrill runs a drill of one of the trainings below testdata/drill, on a cluster of its own. plan says what happens.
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
	r := runWithin(t, 5*patience, binary, environment, "drill", "run", path, "--local", "--seed", strconv.Itoa(seed), "-o", "json")
	left, err := filepath.Glob(filepath.Join(directory, "weir-*"))
	if err != nil || len(left) > 0 {
		t.Errorf("left over: %v, %v", left, err)
	}
	return r
}

// drilled returns the report of a drill that kept its promises, and what it told.
func drilled(t *testing.T, workflow string, epochs int, seed int, plan string) (report drill.Report, told string) {
	t.Helper()
	r := runDrill(t, workflow, epochs, seed, plan)
	if err := json.Unmarshal([]byte(r.stdout), &report); err != nil || r.code != 0 || report.Violations != 0 {
		t.Fatalf("the drill ended with code %d: %v\n%s%s\n%s", r.code, err, r.stdout, r.stderr, plan)
	}
	return report, r.stderr
}

// checkDrill holds what every drill promises in which a copy of each partition lives.
func checkDrill(t *testing.T, report drill.Report, faults int) {
	t.Helper()
	if report.Digest == "" || report.Digest != report.CleanDigest {
		t.Errorf("the model has the digest %s, without faults %s", report.Digest, report.CleanDigest)
	}
	if report.Faults < faults || report.Rollbacks > 0 || report.MaxStepsRepeated > 1 || report.Lost > 0 || report.Duplicated > 0 {
		t.Errorf("%+v, want at least %d faults, no way back to a checkpoint, and one step repeated at most", report, faults)
	}
}

// TestDrill lets servers and workers die, with and without rows for categories. The long suites do so at every point that there is.
func TestDrill(t *testing.T) {
	t.Parallel()
	for workflow, epochs := range map[string]int{"digits.yaml": 40, "rides.yaml": 12} {
		report, _ := drilled(t, workflow, epochs, 1, "set: {train.copies: 2}\nrandom: {faults: 4}")
		checkDrill(t, report, 3)
		t.Logf("%s: %+v", workflow, report)
	}
}

func TestDrillThatTestsNothingFails(t *testing.T) {
	t.Parallel()
	if r := runDrill(t, "digits.yaml", 2, 1, "faults: [{at: ps/5@held:10}]"); r.code != 2 || !strings.Contains(r.stderr, "nothing was tested") {
		t.Errorf("code %d:\n%s", r.code, r.stderr)
	}
}

// TestDrillEveryPoint ends one process at every point that a training reaches, and then two hundred at random.
func TestDrillEveryPoint(t *testing.T) {
	onlyInSoak(t)
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "TRAINING\tPLAN\tFAULTS\tNEXT VERSION p50\tp99\tREPEATED\tPRODUCTIVE")
	for workflow, epochs := range map[string]int{"digits.yaml": 400, "rides.yaml": 120} {
		for plan, faults := range map[string]int{"nodes: 2\neach_point: kill": 60, "random: {faults: 100}": 90} {
			report, told := drilled(t, workflow, epochs, 1, "set: {train.copies: 2}\n"+plan)
			checkDrill(t, report, faults)
			if t.Failed() {
				t.Log(told)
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

// TestDrillWithoutCommonSteps ends a hundred processes in each of the modes whose bits depend on time. Each gradient must count once.
func TestDrillWithoutCommonSteps(t *testing.T) {
	onlyInSoak(t)
	for _, mode := range []string{"train.mode: async", "train.mode: ssp, train.staleness: 3"} {
		report, told := drilled(t, "rides.yaml", 150, 1, "set: {train.copies: 2, "+mode+"}\nrandom: {faults: 100}")
		if report.Faults < 90 || report.Rollbacks > 0 || report.Lost > 0 || report.Duplicated > 0 {
			t.Errorf("%s: %+v\n%s", mode, report, told)
		}
	}
}
