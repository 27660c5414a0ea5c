package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

// editedScript is a working copy of testdata/revision. Its runs save every five steps.
type editedScript struct {
	*cluster
	t                      *testing.T
	python, dir, framework string
}

func newEditedScript(t *testing.T, framework string, modules ...string) editedScript {
	t.Helper()
	s := editedScript{t: t, python: python.With(t, append(modules, "torch")...), dir: t.TempDir(), framework: framework}
	s.cluster = newPythonCluster(t, s.python)
	if err := os.CopyFS(s.dir, os.DirFS("testdata/revision")); err != nil {
		t.Fatal(err)
	}
	s.edit("")
	return s
}

func (s editedScript) edit(name string) {
	s.t.Helper()
	if err := os.WriteFile(filepath.Join(s.dir, "edits.py"), fmt.Appendf(nil, "EDIT = %q\n", name), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

// expect runs a command, checks its exit code and that it prints some texts, and returns all that it printed.
func (s editedScript) expect(code int, command string, texts ...string) string {
	s.t.Helper()
	r := s.weir(s.t, strings.Fields(command)...)
	printed := r.stdout + r.stderr
	s.t.Logf("weir %s\n%s", command, printed)
	if r.code != code {
		s.t.Fatalf("weir %s: got the exit code %d, want %d", command, r.code, code)
	}
	for _, text := range texts {
		if !strings.Contains(strings.Join(strings.Fields(printed), " "), text) {
			s.t.Errorf("weir %s: want %q", command, text)
		}
	}
	return printed
}

func (s editedScript) submit(epochs int, flags string) string {
	return fmt.Sprintf(`submit %s/train.py --reproducible --watch --set train.environment={"WEIR_CHECKPOINT_EVERY":"5"} %s -- %s %d`,
		s.dir, flags, s.framework, epochs)
}

// files returns the log and the weights of the last run.
func (s editedScript) files() (content string) {
	s.t.Helper()
	dir := filepath.Join(s.t.TempDir(), "files")
	s.outputOrFail(s.t, "run", "fetch", "last", "train.files", dir)
	for _, name := range []string{"log.txt", "weights.txt"} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			s.t.Fatal(err)
		}
		content += string(text)
	}
	return content
}

func (s editedScript) wantFiles(want string) {
	s.t.Helper()
	if got := s.files(); got != want {
		s.t.Errorf("got the files\n%s\nwant\n%s", got, want)
	}
}

// checkFixes follows the advice after each kind of bug.
func (s editedScript) checkFixes(flags, verdict string) {
	s.expect(0, s.submit(3, flags))
	fresh := s.files()
	for _, bug := range []string{"bug in the evaluation", "bug after the loop"} {
		s.edit(bug)
		printed := s.expect(1, s.submit(3, flags))
		advice := regexp.MustCompile(`weir (run fork \d+ --code) \.`).FindStringSubmatch(printed)
		if advice == nil || strings.Contains(printed, "incomplete restore") {
			s.t.Fatalf("a %s must lead to a fork, and cast no doubt on the checkpoint", bug)
		}
		s.edit("")
		s.expect(0, advice[1]+" "+s.dir+" --watch", verdict)
		s.wantFiles(fresh)
	}
}

func TestPythonForkFixesAPlainLoop(t *testing.T) {
	soak.Only(t)
	newEditedScript(t, "plain").checkFixes("", "verified for steps 16 to 18")
}

func TestPythonForkFixesAGang(t *testing.T) {
	soak.Only(t)
	s := newEditedScript(t, "gang")
	s.checkFixes("--processes 2 --set train.restarts=0 --set train.resources.cpu=0.5 --set train.resources.memory=1GiB", "verified for steps 16 to 18")
	s.edit("rate")
	s.expect(1, "run fork 1 --watch --code "+s.dir, "lr is 0.01 instead of 0.1")
	s.expect(0, "run fork --accept-changes --watch -- gang 4", "at step 18, from its checkpoint")
}

func TestPythonForkFixesATrainer(t *testing.T) {
	soak.Only(t)
	newEditedScript(t, "trainer", "transformers").checkFixes("--set train.restarts=0", "verified for step 18")
}

func TestPythonForkFixesLightning(t *testing.T) {
	soak.Only(t)
	newEditedScript(t, "lightning", "lightning").checkFixes("--set train.restarts=0", "verified for step 18")
}

func TestPythonForkTrainsAScriptLonger(t *testing.T) {
	t.Parallel()
	s := newEditedScript(t, "plain")
	s.expect(0, s.submit(3, "--set train.cache=true"))
	s.edit("a comment")
	s.runPython(t, s.python, s.dir, "-c", `import weir; weir.Cluster().run(1).fork(code=".", arguments=["plain", 5]).wait()`)
	s.expect(0, "run show 2", "verified for steps 16 to 18: repeating them gave the same trained weights", "epochs (from 3 to 5)", "EDIT",
		"steps 1 to 15: the arguments and code of run 1", "from step 16: the arguments and code of run 2")
	continued := s.files()

	s.expect(0, s.submit(5, "--set train.cache=true --from-run 2"), "step train starts over")
	s.expect(0, "run show 3 -o json", `"reused_from": ""`)
	s.wantFiles(continued)
}

func TestPythonForkReportsWhatNewCodeChanges(t *testing.T) {
	soak.Only(t)
	s := newEditedScript(t, "plain")
	s.expect(0, s.submit(3, ""))
	for _, c := range []struct{ edit, report string }{
		{"shape", "net.weight (from shape (1, 3) to shape (2, 3))"},
		{"name", "loses the state of scores (removed or renamed)"},
		{"rate", "lr is 0.01 instead of 0.1"},
		{"loss", "train failed: the fork cannot reach step 18 of run 1, because the script differs from step 16 on, as seen on rank 0; " +
			"likely cause: the new code"},
	} {
		s.edit(c.edit)
		printed := s.expect(1, "run fork 1 --watch --code "+s.dir+" -- plain 5", c.report)
		if strings.Contains(printed, "--accept-changes") != (c.edit != "shape") {
			t.Errorf("a changed %s gets the wrong advice", c.edit)
		}
	}
	s.expect(2, "run retry 5", "its code did not repeat the steps of run 1")
	s.expect(0, "run fork 5 --accept-changes --watch", "at step 18, from its checkpoint")
	continued := s.files()
	s.expect(0, "run reproduce 6", "checkpoint of step 18")
	s.wantFiles(continued)
	printed := s.expect(0, "run fork 6 --at 19 --watch", "verified for step 19") // It restores the checkpoint of run 1 too.
	if strings.Contains(printed, "--publish") {
		t.Error("the fork of a fork suggests --publish, although the workflow has nothing to publish")
	}
	s.wantFiles(continued)
	s.expect(0, "submit --from-run 6 --watch", "cached from run 6")
	s.expect(2, "run fork last --at 19", "has reused the result of run 6")
	s.expect(0, "run reproduce last")
	s.wantFiles(continued)
	s.expect(1, "run fork 6 --at 3 --watch", "run 6 has its first 18 steps from the code and arguments of run 1", "likely cause: the new code")
	s.expect(0, "run fork last --accept-changes --watch", "at step 0")
	s.expect(0, s.submit(5, "--from-run 6"))
	if s.files() == continued {
		t.Error("a fresh run of the new loss has the result of the continued one")
	}
}

func TestPythonForkKeepsTheOutputsOfEarlierSteps(t *testing.T) {
	soak.Only(t)
	s := newEditedScript(t, "plain")
	writeTestFile(t, filepath.Join(s.dir, "w.yaml"), fmt.Sprintf(`{apiVersion: weir/v1, kind: Workflow, name: w, steps: {
  prepare: {operator: command, with: {command: [cp, source, out], files: {out: out}}},
  train: {operator: command, with: {command: [%q, train.py, plain, "3"], reproducible: true,
    environment: {WEIR_CHECKPOINT_EVERY: "5", INPUT: "${steps.prepare.out}"}}}}}`, s.python))
	writeTestFile(t, filepath.Join(s.dir, "source"), "first")
	s.expect(0, "submit --watch "+s.dir+"/w.yaml")
	writeTestFile(t, filepath.Join(s.dir, "source"), "second")
	s.expect(0, "run fork 1 --watch --code "+s.dir, "the outputs of prepare stay those of the old code")
	s.expect(0, "run reproduce 2")
	s.expect(0, "run fetch 3 prepare.out -", "first")
	s.expect(0, "checkpoint rm 1")
	if r := s.weir(t, "run", "reproduce", "2"); !strings.Contains(r.stderr, "no longer available") {
		t.Errorf("no warning: %v", r)
	}
}
