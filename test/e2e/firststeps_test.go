package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/test/tutorial"
)

// readmeBlock returns the rest of the README's code block that starts with a line.
func readmeBlock(t *testing.T, firstLine string) string {
	t.Helper()
	return readmeAfter(t, firstLine+"\n")
}

// readmeAfter returns the rest of a code block of the README, after a prefix that starts a line.
func readmeAfter(t *testing.T, prefix string) string {
	t.Helper()
	page, err := os.ReadFile(absPath(t, "..", "..", "README.md"))
	_, block, isShown := strings.Cut(string(page), "\n"+prefix)
	if !isShown {
		t.Fatalf("the README has no line %q: %v", prefix, err)
	}
	block, _, _ = strings.Cut(block, "```")
	return block
}

// readmeClicks returns the README's commands for click logs, with what they must print.
func readmeClicks(t *testing.T) tutorial.Step {
	t.Helper()
	return tutorial.Step{Text: "weir data synth" + readmeAfter(t, "weir data synth"), Output: []string{
		"...ps 0 on ... was killed by SIGKILL; other servers have copies of its partitions",
		"Succeeded with auc 0.7...; registered clicks@1, deployed as clicks",
		"served by version 1 of clicks",
		"Succeeded with auc 0.7...; registered clicks@2, deployed as clicks",
		"Succeeded with auc 0.7..., the same as run ...",
	}}
}

func TestReadmeTrainsAndServesTwoDaysOfClicks(t *testing.T) {
	t.Parallel()
	c, dir, step := newCluster(t), t.TempDir(), readmeClicks(t)
	writeTestFile(t, filepath.Join(dir, "clicks.yaml"), readmeBlock(t, "# clicks.yaml"))
	if err := os.Symlink(c.binary, filepath.Join(dir, "weir")); err != nil {
		t.Fatal(err)
	}
	environment := append(slices.Clone(c.environment), "PATH="+dir+string(os.PathListSeparator)+os.Getenv("PATH"))
	r := run(t, "sh", environment, "-ec", "exec 2>&1; cd \"$0\"\n"+step.Text, dir)
	if err := step.Check(r.stdout); err != nil || r.code != 0 {
		t.Fatalf("exit code %d, %v\n%s", r.code, err, r.stdout)
	}
	c.mustPrint(t, "run fork last --at 30 --watch", "the fork omits export, deploy; 'weir submit --from-run 4'")

	// A rejected model must not become the start of the next day.
	badDay := "weir data synth day-3.csv --records 100000 --offset 600000\n" +
		"weir submit clicks.yaml -p day=day-3.csv --set train.optimizer.learning_rate=1000 --watch"
	r = run(t, "sh", environment, "-ec", "exec 2>&1; cd \"$0\"\n"+badDay, dir)
	if r.code != 0 || !strings.Contains(r.stdout, "> 0.6 is false") || strings.Contains(r.stdout, "clicks@3") {
		t.Errorf("exit code %d; want no version of a bad model:\n%s", r.code, r.stdout)
	}
}

func TestQuickstartPrintsWhatTheReadmeShows(t *testing.T) {
	t.Parallel()
	checkQuickstart(t, weirBinary(t))
}

// checkQuickstart runs the demo, and compares its output with the README.
func checkQuickstart(t *testing.T, binary string) {
	t.Helper()
	r := run(t, binary, baseEnvironment(t.TempDir()), "quickstart")
	if r.code != 0 {
		t.Fatalf("exit code %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	shown, rest := readmeBlock(t, "$ make quickstart"), r.stdout
	for _, part := range strings.FieldsFunc(shown, func(c rune) bool { return c == '\n' || c == '…' }) {
		var isPrinted bool
		if _, rest, isPrinted = strings.Cut(rest, strings.TrimSpace(part)); !isPrinted {
			t.Fatalf("the README shows %q, but the output is\n%s", part, r.stdout)
		}
	}
}

func TestQuickstartReportsTheTimeOfItsFailover(t *testing.T) {
	t.Parallel()
	r := run(t, weirBinary(t), baseEnvironment(t.TempDir()), "quickstart", "-o", "json")
	var result struct {
		RecoverySeconds float64 `json:"recovery_seconds"`
	}
	err := json.Unmarshal([]byte(r.stdout), &result)
	if err != nil || result.RecoverySeconds <= 0 {
		t.Errorf("%v: %+v", err, r)
	}
}

func TestVersionIsSemantic(t *testing.T) {
	t.Parallel()
	want, err := os.ReadFile(absPath(t, "..", "..", "cmd", "weir", "VERSION"))
	if err != nil {
		t.Fatal(err)
	}
	var info struct{ Version string }
	if err := json.Unmarshal([]byte(run(t, weirBinary(t), baseEnvironment(t.TempDir()), "version", "-o", "json").stdout), &info); err != nil {
		t.Fatal(err)
	}
	if version, _, _ := strings.Cut(info.Version, "+"); version+"\n" != string(want) {
		t.Errorf("the version is %s, want %s", info.Version, want)
	}
}

// A submitter can run the proposal of the CLI and of the API, and an operator can then deploy as the command advises.
func TestInitWritesWhatTheRoleCanRun(t *testing.T) {
	t.Parallel()
	c, data := newCluster(t), absPath(t, "..", "..", "examples", "tips", "rides.csv.gz")
	operator := c.addTeam(t, "olga", "fares")
	var created struct{ Token string }
	c.decode(t, &created, "token", "create", "--user", "sue", "--team", "fares", "--role", "submitter")
	submitter := teamMember{c, append(slices.Clone(c.environment), "WEIR_TOKEN="+created.Token)}

	if r := submitter.weir(t, "model", "show", "tips"); r.code != 2 {
		t.Errorf("a model in an empty registry gives exit code %d", r.code)
	}
	dir := filepath.Join(t.TempDir(), "tips")
	if printed := submitter.must(t, "init", dir, "--data", data, "--label", "tip", "--no-trial"); !strings.Contains(printed, "  weir deploy tips  ") {
		t.Errorf("the command does not say how to deploy:\n%s", printed)
	}
	spec := filepath.Join(dir, "workflow.yaml")
	submitter.must(t, "submit", spec, "--watch")
	if r := submitter.weir(t, "deploy", "tips"); r.code == 0 {
		t.Error("the submitter can deploy")
	}
	operator.must(t, "deploy", "tips")

	// Once it is enabled, the step is the one that an operator gets.
	other := filepath.Join(filepath.Dir(dir), "other", "tips")
	operator.must(t, "init", other, "--data", data, "--label", "tip", "--no-trial")
	off, _ := os.ReadFile(spec) // An empty text fails below.
	on, _ := os.ReadFile(filepath.Join(other, "workflow.yaml"))
	_, step, isCommented := strings.Cut(string(off), "  # deploy:\n")
	if !isCommented || !strings.HasSuffix(string(on), "\n\n  deploy:\n"+strings.ReplaceAll(step, "  #   ", "    ")) {
		t.Errorf("the submitter gets\n%s\nand the operator\n%s", off, on)
	}

	submitter.must(t, "data", "add", "rides", data)
	for member, want := range map[*teamMember]string{&submitter: `\n  # deploy:`, &operator: `\n  deploy:`} {
		for _, call := range [][]string{{"api", "/data/rides/profile"}, {"api", "/workflows/propose", "-d", `{"data": "rides"}`}} {
			if response := member.must(t, call...); !strings.Contains(response, want) {
				t.Errorf("%s has no %q: %s", call[1], want, response)
			}
		}
	}

	c.addTeam(t, "tom", "routes")
	c.mustPrint(t, "team add routes sue --role operator")
	if printed := submitter.must(t, "init", t.TempDir(), "--data", data, "--no-trial"); !strings.Contains(printed, "--team TEAM\n  weir deploy ") {
		t.Errorf("a member of two teams, who can deploy in only one, is told:\n%s", printed)
	}
	if printed := submitter.must(t, "init", t.TempDir(), "--data", data, "--no-trial", "--team", "routes"); !strings.HasSuffix(printed, " --team routes\n") {
		t.Errorf("with --team, the member is told:\n%s", printed)
	}
}
