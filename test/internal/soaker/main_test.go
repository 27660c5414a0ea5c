package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// The test binary stands in for the program: runScript starts it as a supervisor, and a test as a runner to kill.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == supervisorArgument {
		os.Exit(supervise(os.Args[2:]))
	}
	os.Exit(m.Run())
}

func TestSelectJobs(t *testing.T) {
	all := []job{{name: "recent", minutes: 1}, {name: "old", minutes: 5}, {name: "oldest", minutes: 3}, {name: "new", minutes: 4}}
	path := filepath.Join(t.TempDir(), "results.jsonl")
	for day, name := range []string{"recent", "oldest", "old", "recent"} {
		if err := appendResult(path, result{Job: name, Start: time.Date(2026, 1, 1+day, 0, 0, 0, 0, time.UTC)}); err != nil {
			t.Fatal(err)
		}
	}
	results, err := readResults(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		name, names string
		budget      time.Duration
		want        string
	}{
		{"all by default", "", 0, "recent old oldest new"},
		{"in the order named", "new old", 0, "new old"},
		{"longest wait first", "", time.Hour, "new oldest old recent"},
		{"a job that does not fit is passed over", "", 4 * time.Minute, "new oldest recent"},
		{"each job once", "new old new", 0, "new old"},
		{"nothing fits", "", time.Second, "no job fits into 1s; 'test/soak --list' shows their times"},
		{"unknown name", "new odd", 0, `unknown job "odd"; 'test/soak --list' shows the names`},
		{"names and a budget", "recent new", time.Hour, "new recent"},
	} {
		selected, err := selectJobs(all, strings.Fields(test.names), test.budget, latestByJob(results))
		var got []string
		for _, j := range selected {
			got = append(got, j.name)
		}
		if err != nil {
			got = append(got, err.Error())
		}
		if strings.Join(got, " ") != test.want {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}

func TestJobPassesOnlyIfEachTestPassed(t *testing.T) {
	j := job{tests: e2e("TestA TestB")}
	for _, test := range []struct {
		output string
		err    error
		want   outcome
	}{
		{"--- PASS: TestA (1s)\n--- PASS: TestB (1s)\n    --- SKIP: TestB/avx512 (0s)\n", nil, outcomeSkipped},
		{"--- PASS: TestA (1s)\n--- PASS: TestB (1s)\n", nil, outcomePassed},
		{"--- PASS: TestA (1s)\n--- PASS: TestB (1s)\n", errors.New("processes outlived the job"), outcomeFailed},
		{"--- PASS: TestA (1s)\n", errTimedOut, outcomeUnfinished},
		{"--- PASS: TestA (1s)\npanic: test timed out after 7m40s\n", errors.New("exit status 1"), outcomeUnfinished},
		{"--- FAIL: TestA (1s)\npanic: test timed out after 7m40s\n", errors.New("exit status 1"), outcomeFailed},
		{"--- PASS: TestA (1s)\n--- SKIP: TestB (0s)\n", nil, outcomeSkipped},
		{"--- PASS: TestA (1s)\n--- PASS: TestBigger (1s)\n", nil, outcomeFailed},
	} {
		if got, reason := j.judge(test.output, test.err); got != test.want {
			t.Errorf("%q, %v: %s (%s), want %s", test.output, test.err, got, reason, test.want)
		}
	}
}
