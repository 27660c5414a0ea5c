package explain

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestLauncherIsNotBlamedForItsRanks(t *testing.T) {
	traceback := func(prefix, file, exception string) string {
		return prefix + tracebackHeader + "\n" + prefix + `  File "` + file + `", line 7, in f` + "\n" + prefix + exception + "\n"
	}
	report := func(rank, code string) string {
		return traceback("", "/venv/bin/torchrun", launcherError+" ") + "======\nRoot Cause (first observed failure):\n[0]:\n  rank      : " +
			rank + " (local_rank: 0)\n  exitcode  : " + code + "\n======\n"
	}
	bug, peer := traceback("[rank2]: ", "train.py", "ValueError: bad"), traceback("[rank0]: ", "peer.py", "RuntimeError: closed")
	for _, c := range []struct{ name, log, message, location string }{
		{"exception", bug + peer + report("2", "1"), "[rank2]: ValueError: bad", "train.py:7"},
		{"a peer exits first", bug + peer + report("0", "1"), "[rank2]: ValueError: bad", "train.py:7"},
		{"before the process group", traceback("", "train.py", "KeyError: 1") + report("0", "1"), "KeyError: 1", "train.py:7"},
		{"killed", peer + report("1", "-9 (pid: 5)  (SIGKILL)"), "a rank exited with code -9 (pid: 5) (SIGKILL)", ""},
		{"silent", report("1", "3 (pid: 5) "), "a rank exited with code 3 (pid: 5)", ""},
		{"later error", bug + report("2", "1") + traceback("", "next.py", "OSError: full"), "OSError: full", "next.py:7"},
	} {
		var lines []Line
		for text := range strings.SplitSeq(c.log, "\n") {
			lines = append(lines, Line{Text: text, Stderr: true})
		}
		e := FindError(lines, "======", 12)
		if got := describeErrorLine(lines[e.Lines[e.ErrorLine]].Text); got != c.message || e.Location != c.location {
			t.Errorf("%s: got %q at %q, want %q at %q", c.name, got, e.Location, c.message, c.location)
		}
	}
}

func TestStallKeepsItsDiagnosis(t *testing.T) {
	const stalled = "stalled: no metric, log line or checkpoint for 30s"
	const diagnosis = stalled + "; rank 1 on b3 differs from the others and is in read (train.py:27)"
	step := &weirv1.Step{Name: "train", Operator: "command", Notes: []string{stalled + "; earlier", diagnosis}}
	lines, errorLine := logEndingWith("starts at 0")
	run := failedRun(step, &weirv1.Failure{Attempt: 1, Task: task("train/1/command/0/1", 9, &weirv1.Exit{Message: stalled})})
	r := Explain(Facts{Run: run, Lines: lines, ErrorLine: errorLine, Location: "other.py:1"})
	if r.Sentence != "train failed: "+diagnosis || r.Cause.Process != "rank 1" || r.Cause.Guilty != -1 || !strings.HasPrefix(r.Advice[1].Text, "Fix what blocks rank 1") {
		t.Errorf("got %v", r)
	}
}

func TestFailureSaysThatRestartsRanOut(t *testing.T) {
	for _, c := range []struct {
		used      uint32
		permanent bool
		want      string
	}{{3, false, "; no restarts are left (restarts: 3)"}, {2, false, ""}, {3, true, ""}} {
		failure := &weirv1.Failure{Attempt: 1, Task: task("train/1/command/2/4", 9, &weirv1.Exit{Code: 1, Message: "no", Permanent: c.permanent})}
		run := failedRun(&weirv1.Step{Name: "train", Restarts: c.used, MaxRestarts: 3}, failure)
		if got := Explain(Facts{Run: run, ErrorLine: -1}).Sentence; got != "train failed: no"+c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
