package client

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// prepareScript prepares a workflow of one command with the given settings, and returns the run that it would start.
func prepareScript(t *testing.T, dir, settings string, baseRun *weirv1.Run) (run *weirv1.Run, warnings string) {
	t.Helper()
	spec := fmt.Sprintf("{apiVersion: weir/v1, kind: Workflow, name: train, steps: {train: {operator: command, with: {%s}}}}", settings)
	submission, err := PrepareWith(t.Context(), filepath.Join(dir, "train.weir.yaml"), Overrides{Spec: spec, FromRun: baseRun})
	if err != nil {
		t.Fatal(err)
	}
	return &weirv1.Run{Number: 7, Spec: spec, Steps: submission.Workflow.Steps()}, strings.Join(submission.Warnings(), "\n")
}

func TestFromRunWarnsOfDroppedFlags(t *testing.T) {
	dir := t.TempDir()
	writeTree(t, dir, map[string]string{"train.py": ""})
	const plain = "command: [python3, train.py]"
	for _, c := range []struct{ earlier, current, want string }{
		{plain, plain, ""},
		{"command: [python3, train.py, a]", "command: [python3, train.py, b]", ""},
		{"command: [python3, train.py, --lr, a b], reproducible: true", plain, "--reproducible -- --lr 'a b'"},
		{"command: [python3, -m, weir, --repository, -m, lab.train], processes: 2", plain, "-m lab.train --processes 2"},
		{"command: [python3, -m, weir, --repository, train.py], links: {data: /data}", plain, "--code DIR --data data"},
		{"command: [python3, train.py, --shift, '-1', lr=1]", "command: [python3, train.py, lr=2, --shift, '-2']", ""},
		{"command: [python3, train.py, --lr, '1', --fast]", "command: [python3, train.py, --lr, '1', --slow]", "-- --lr 1 --fast"},
		{"command: [python3, train.py, a, b]", "command: [python3, train.py, a]", "-- a b"},
		{plain + ", environment: {A: b}", plain, `--set 'train.environment={"A":"b"}'`},
		{"command: [make, all], processes: 2", "command: [make]", ""},
	} {
		earlier, _ := prepareScript(t, dir, c.earlier, nil)
		_, warnings := prepareScript(t, dir, c.current, earlier)
		if _, got, _ := strings.Cut(warnings, "run 7 had: "); got != c.want {
			t.Errorf("{%s} after {%s}: got %q, want %q", c.current, c.earlier, warnings, c.want)
		}
	}
}

func TestNewCodeWarnsOfAMissingScript(t *testing.T) {
	root := t.TempDir()
	writeTree(t, root, map[string]string{"project/lab/train.py": ""})
	project := filepath.Join(root, "project")
	run, _ := prepareScript(t, project, "command: [python3, ./lab/train.py]", nil)
	for dir, isMissing := range map[string]bool{project: false, root: true, filepath.Join(project, "lab"): true} {
		submission, err := PrepareCode(t.Context(), dir, run)
		if err != nil {
			t.Fatal(err)
		}
		if warnings := fmt.Sprint(submission.Warnings()); strings.Contains(warnings, "has no ./lab/train.py") != isMissing {
			t.Errorf("%s: got the warnings %s", dir, warnings)
		}
	}
}
