package e2e

import (
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

// lateData drives a cluster with the CLI, and has a directory for its files.
type lateData struct {
	*cluster
	t   *testing.T
	dir string
}

func (l lateData) file(name, content string) string {
	l.t.Helper()
	path := filepath.Join(l.dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600)); err != nil {
		l.t.Fatal(err)
	}
	return path
}

// expect runs a command line, checks its exit code, and returns all its output.
func (l lateData) expect(code int, format string, args ...any) string {
	l.t.Helper()
	line := fmt.Sprintf(format, args...)
	r := l.weir(l.t, strings.Fields(line)...)
	if r.code != code {
		l.t.Fatalf("weir %s: exit code %d, want %d\n%s%s", line, r.code, code, r.stdout, r.stderr)
	}
	return r.stdout + r.stderr
}

// advised returns the arguments of the command that a run's output advises with the given text.
func (l lateData) advised(output, text string) string {
	l.t.Helper()
	found := regexp.MustCompile(`(?m)^ +weir (.+?)  +` + text).FindStringSubmatch(output)
	if found == nil {
		l.t.Fatalf("no advice %q in:\n%s", text, output)
	}
	return found[1]
}

const salesSpec = `apiVersion: weir/v1
kind: Workflow
name: sales
start: [{cron: "0 0 1 1 *"}, {cron: "0 0 2-6 3 *"}]
inputs:
  sales: {type: file, default: sales@latest}
  least: {type: integer, default: 1}
steps:
  recent:
    operator: sql
    with:
      tables: {sales: "${inputs.sales}"}
      parameters: {first: "${run.date - 2d}", end: "${run.date}"}
      query: SELECT * FROM sales WHERE day >= :first AND day < :end
  filled:
    operator: check
    with: {data: "${steps.recent.table}", expect: ["count() >= ${inputs.least}"]}
`

func TestLateAndCorrectedFilesAreRepaired(t *testing.T) {
	t.Parallel()
	l := lateData{newCluster(t), t, t.TempDir()}
	add := func(day, amount int) string {
		return l.expect(0, "data add sales %s --append", l.file(fmt.Sprintf("day=2025-03-%02d/part.csv", day), fmt.Sprintf("amount\n%d\n", amount)))
	}
	wantOutdated := func(want string) {
		t.Helper()
		var rows []struct {
			LogicalTime struct{ Time string } `json:"logical_time"`
			Outdated    string
		}
		if err := json.Unmarshal([]byte(l.weir(t, "schedule", "runs", "sales", "--to", "2025-03-06", "-o", "json").stdout), &rows); err != nil {
			t.Fatal(err)
		}
		var got string
		for _, row := range rows {
			if row.Outdated != "" {
				got = row.LogicalTime.Time[9:10] + got
			}
		}
		if got != want {
			t.Errorf("the runs of the days %q are outdated, want %q: %+v", got, want, rows)
		}
	}
	add(1, 10)
	add(2, 20)
	l.expect(0, "schedule add %s", l.file("sales.yaml", salesSpec))
	l.expect(0, "schedule pause sales")
	l.expect(1, "schedule backfill sales --from 2025-03-02 --to 2025-03-05") // Run 4 finds neither March 3 nor 4.
	wantOutdated("")

	add(4, 40)
	wantOutdated("5")
	output := l.expect(1, "run retry 4 --step recent -p least=1 --watch") // The version stays.
	l.expect(0, "%s --watch", l.advised(output, "Retry with sales@3 instead of version 2"))
	add(5, 50)
	wantOutdated("")

	if got := add(1, 11); !strings.Contains(got, "replacing day=2025-03-01/part.csv") {
		t.Errorf("the append prints %q", got)
	}
	wantOutdated("23")
	for _, command := range []string{
		"runs sales --to 2025-03-06", "backfill sales --from 2025-03-02 --to 2025-03-05 --dry-run", "backfill sales --outdated --dry-run",
	} {
		if got := l.expect(0, "schedule %s", command); strings.Count(got, "sales@2 is now @5: day=2025-03-01/part.csv was replaced") != 2 {
			t.Errorf("weir schedule %s:\n%s", command, got)
		}
	}
	add(4, 41)
	wantOutdated("235")
	for flags, want := range map[string]string{"--limit 1": "2", "--to 2025-03-04 --limit 1": "3", "--to 2025-03-06": ""} {
		got := l.expect(0, "schedule runs sales %s", flags)
		found := regexp.MustCompile(`not shown: (\d+) outdated intervals; list all with 'weir (.+)'`).FindStringSubmatch(got)
		if (found == nil) != (want == "") || (found != nil && (found[1] != want || strings.Count(l.expect(0, "%s", found[2]), "was replaced") != 3)) {
			t.Errorf("weir schedule runs %s should count %q other outdated intervals:\n%s", flags, want, got)
		}
	}
	if got := l.expect(0, "schedule backfill sales --outdated"); !strings.Contains(got, "4/4 done (3 succeeded, 1 skipped)") {
		t.Errorf("the backfill prints:\n%s", got)
	}
	wantOutdated("")
	if got := l.expect(0, "schedule backfill sales --outdated"); got != "no interval is outdated\n" {
		t.Errorf("the second backfill prints:\n%s", got)
	}
	if got := l.expect(2, "data add sales %s --append", l.file("flat.csv", "amount\n1\n")); !strings.Contains(got, "would not be read") {
		t.Errorf("a file that hides the partitions: %s", got)
	}
}

func TestReplacedRunNamesItsCause(t *testing.T) {
	t.Parallel()
	l := lateData{newCluster(t), t, t.TempDir()}
	l.expect(0, "schedule add %s", l.file("w.yaml", `{apiVersion: weir/v1, kind: Workflow, name: slow, start: [{cron: "0 0 1 1 *"}],
		overlap: replace, steps: {s: {operator: command, resources: {cpu: 0.1}, with: {code: none, command: [sleep, "600"]}}}}`))
	l.expect(0, "schedule trigger slow --time 2025-01-01")
	l.expect(0, "schedule trigger slow --time 2024-01-01")
	l.expect(3, "run watch 1")
	shown := l.expect(0, "run show 1")
	if !strings.Contains(shown, "because a later trigger arrived and 'overlap' is 'replace'") {
		t.Errorf("the run shows no cause:\n%s", shown)
	}
	if got := l.expect(0, "%s", l.advised(shown, "Run its time again")); !strings.Contains(got, "run 3") {
		t.Errorf("the advised command prints:\n%s", got)
	}
	l.expect(0, "run retry 1")
	l.expect(0, "run cancel 1")
	if got := l.expect(0, "run show 1"); strings.Contains(got, "Run its time again") {
		t.Errorf("a user canceled the retry, but the run shows:\n%s", got)
	}
}

// A name can also reach a step through a loop, or without an input.
func TestAdviceUsesTheNewerVersionOfAnyName(t *testing.T) {
	t.Parallel()
	l := lateData{newCluster(t), t, t.TempDir()}
	const twoRecords = `{operator: check, with: {data: "%s", expect: [count() >= 2]}}`
	for i, fields := range []string{
		`inputs: {name: {type: file, default: NAME@latest}}, steps: {loop: {each: [1, 2], steps: {x: ` + fmt.Sprintf(twoRecords, "${inputs.name}") + `}}}`,
		`steps: {x: ` + fmt.Sprintf(twoRecords, "NAME@latest") + `}`,
		`inputs: {d: {type: file, default: NAME@latest}}, steps: {x: {operator: command, with: {code: none, command: [test, -d, "${inputs.d}"]}}}`,
	} {
		name := fmt.Sprint("advised-", i)
		l.expect(0, "data add %s %s", name, l.file("a.csv", "x\n1\n"))
		l.expect(1, "submit %s --watch", l.file("w.yaml", strings.ReplaceAll("{apiVersion: weir/v1, kind: Workflow, name: NAME, "+fields+"}", "NAME", name)))
		l.expect(0, "data add %s %s --append", name, l.file("b.csv", "x\n2\n"))
		shown := l.expect(0, "run show last")
		command := l.advised(shown, ".* with "+name+"@2 instead of version 1")
		if l.advised(shown, "") != command {
			t.Errorf("other advice comes first:\n%s", shown)
		}
		l.expect(0, "%s --watch", command)
	}
	// The items of a loop that have succeeded run again if a name in its body gets another version.
	l.expect(0, "submit %s --watch", l.file("w.yaml", `{apiVersion: weir/v1, kind: Workflow, name: body, steps: {
		loop: {each: [1], steps: {x: {operator: check, with: {data: advised-0@latest, expect: [count() <= 2]}}}}}}`))
	l.expect(0, "data add advised-0 %s --append", l.file("c.csv", "x\n3\n"))
	if got := l.expect(1, "run retry last --set loop/x.data=advised-0@latest --watch"); !strings.Contains(got, "count() is 3") {
		t.Errorf("the retry prints:\n%s", got)
	}
}

//go:embed testdata/programs/late_data.py
var lateDataScript string

func TestPythonRepairsLateData(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t)
	l := lateData{newCluster(t), t, t.TempDir()}
	l.file("sales.yaml", salesSpec)
	l.runPython(t, interpreter, l.dir, "-c", lateDataScript)
}
