// Package lab takes one reproducible script along its whole path, so that every engine is tested with the same job: a
// repository with ignored data, saves in the background, restarts, the verdict, a fork and the outputs.
//
// Start with New. The script has two ranks and 440 steps, and saves after every 100.
package lab

import (
	"embed"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

//go:embed testdata/repository
var files embed.FS

// Shell runs Bash scripts as a user of the cluster, and returns their output.
type Shell interface {
	// Sh fails the test if the script fails.
	Sh(script string) string
	// Await repeats the script until it succeeds.
	Await(script string) string
}

// Lab is a checkout of the repository. Its methods refer to the user's last run.
type Lab struct {
	t     *testing.T
	shell Shell
	dir   string
	// undisturbed has the digests of the files of a run without faults.
	undisturbed string
}

// New creates the repository, and runs the script without faults.
func New(t *testing.T, shell Shell) *Lab {
	t.Helper()
	l := &Lab{t: t, shell: shell, dir: t.TempDir()}
	repository, err := fs.Sub(files, "testdata/repository")
	if err == nil {
		err = os.CopyFS(l.dir, repository)
	}
	if err != nil {
		t.Fatal(err)
	}
	l.sh("git init -q; echo data > .gitignore; mkdir data; echo 0.5 > data/scale.txt")
	l.submit(`{"STEP_SECONDS": "0", "WEIR_CHECKPOINT_EVERY": "1h"}`)
	l.undisturbed = l.digests()
	return l
}

func (l *Lab) sh(script string) string {
	l.t.Helper()
	return l.shell.Sh("cd " + l.dir + "\n" + script)
}

func (l *Lab) submit(environment string) {
	l.t.Helper()
	l.sh(`weir submit -m lab.train --data data --reproducible --processes 2 --set train.rank_files=keep \
		--set train.resources.cpu=0.6 --set train.resources.memory=1280MiB --set 'train.environment=` + environment + "'")
}

// digests waits for the run to succeed.
func (l *Lab) digests() string {
	l.t.Helper()
	return l.sh("cd " + l.t.TempDir() + `
		weir run watch last >&2
		weir run fetch last train.files result >&2
		for name in model.pt history-rank{0,1}.txt; do sha256sum "$(find result -name $name)"; done`)
}

// Start submits a run that is slow enough to be disturbed.
func (l *Lab) Start() {
	l.t.Helper()
	l.submit(`{"STEP_SECONDS": "0.2", "WEIR_CHECKPOINT_EVERY": "100"}`)
}

// Step is a step that rank 1 has finished.
type Step struct {
	// Start counts the starts of the gang from 1.
	Start, Number, PID int
	At                 time.Time
}

// AwaitStep returns the first step that has at least the given start and number.
func (l *Lab) AwaitStep(start, number int) (s Step) {
	l.t.Helper()
	line := l.shell.Await(fmt.Sprintf(`weir run logs last | grep -o 'start [0-9]* rank 1 .*' | awk '$2 >= %d && $6 >= %d' | grep . ||
		{ sleep 0.5; weir run show last; weir run show last | grep -qE '  run [0-9]+  failed'; }`, start, number))
	var seconds int64
	if _, err := fmt.Sscanf(line, "start %d rank 1 step %d pid %d at %d", &s.Start, &s.Number, &s.PID, &seconds); err != nil {
		l.t.Fatalf("start %d did not reach step %d:\n%s", start, number, line)
	}
	s.At = time.Unix(seconds, 0)
	return s
}

// RequireSaveOnNotice calls stop between two regular checkpoints, and fails unless the restart continues from there.
func (l *Lab) RequireSaveOnNotice(step int, stop func()) {
	l.t.Helper()
	before := l.AwaitStep(1, step)
	stop()
	if first := l.AwaitStep(before.Start+1, 1); first.Number <= step || first.Number%100 == 1 {
		l.t.Errorf("the script was stopped after step %d, and began again with step %d", step, first.Number)
	}
}

// RequireExact waits for the run, which must have the undisturbed files, and a number of verified restarts.
func (l *Lab) RequireExact(restarts int) {
	l.t.Helper()
	if got := l.digests(); got != l.undisturbed {
		l.t.Errorf("the files are\n%s\nand without faults\n%s", got, l.undisturbed)
	}
	shown := l.sh("weir run show last")
	l.t.Log(shown)
	verdicts := make(map[string]bool)
	for _, verdict := range regexp.MustCompile(`verified for steps? \d+`).FindAllString(l.sh("weir run show last -o json"), -1) {
		verdicts[verdict] = true
	}
	if len(verdicts) != restarts || strings.Contains(shown, "not exact") {
		l.t.Errorf("want %d verified restarts, got %v", restarts, verdicts)
	}
}

// RequireFork continues the finished run with new code after the loop.
func (l *Lab) RequireFork() {
	l.t.Helper()
	l.sh(`echo 'print("the new code has run")' >> lab/train.py; weir run fork last --code .`)
	l.RequireExact(1)
	if log := l.sh("weir run logs last"); !strings.Contains(log, "the new code has run") || !strings.Contains(log, "resumed after step") {
		l.t.Errorf("the fork did not resume with the new code:\n%s", log)
	}
}
