package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

func TestPythonIndependentScoresNeverBecomeClasses(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "torch", "transformers")
	dir, want := saveTinyBERTs(t, interpreter)
	c := newPythonCluster(t, interpreter)
	saved, table := filepath.Join(dir, "topics"), filepath.Join(dir, "test.csv")
	if err := os.WriteFile(table, []byte("text,label\nlate,x\ngood,y\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c.outputOrFail(t, "model", "push", "topics", saved, "--classes", "x,y,z", "--label", "label")
	if r := c.weir(t, "model", "evaluate", "topics", "--data", table); r.code == 0 || !strings.Contains(r.stdout+r.stderr, "multi_label_classification") {
		t.Errorf("evaluate: want an error that names the setting, got %+v", r)
	}
	if shown := c.outputOrFail(t, "model", "show", "topics@1"); !strings.Contains(shown, "order of the scores: x, y, z.") {
		t.Errorf("the labels are not listed:\n%s", shown)
	}
	best := []string{`"x"`, `"y"`, `"z"`}[slices.Index(want.Scores[0], slices.Max(want.Scores[0]))]
	if got := c.outputOrFail(t, "predict", "topics@1", reviews[0], "-o", "json"); !strings.Contains(got, "scores") || !strings.Contains(got, best) {
		t.Errorf("want the scores and the label %s:\n%s", best, got)
	}
}

func TestPythonKilledRuntimeAppearsInHistoryAndDoctor(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "torch", "transformers")
	dir, _ := saveTinyBERTs(t, interpreter)
	c := newPythonCluster(t, interpreter)
	c.outputOrFail(t, "model", "push", "topics", filepath.Join(dir, "topics"))
	c.outputOrFail(t, "deploy", "topics")
	c.deploy(t, 1)
	for pid, line := range c.processes() {
		if strings.Contains(line, "-m weir.runtime.pretrained") {
			if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, command := range [][]string{{"deployment", "show", "topics"}, {"doctor", "--cluster"}} {
		awaitSuccess(t, func() error {
			if shown := c.weir(t, command...).stdout; !strings.Contains(shown, "runtime process of version 1") || !strings.Contains(shown, "killed") {
				return fmt.Errorf("%v does not show the killed process:\n%s", command, shown)
			}
			return nil
		})
	}
	if shown := c.outputOrFail(t, "deployment", "show", "served"); strings.Contains(shown, "process lost") {
		t.Errorf("another deployment shows the loss:\n%s", shown)
	}
}
