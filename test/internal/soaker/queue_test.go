package main

import (
	"runtime"
	"strings"
	"testing"
	"time"
)

// testJobs returns a job of five minutes for each name. One whose name starts with "timed" is exclusive, and "short" takes a minute.
func testJobs(names string) (all []job) {
	for name := range strings.FieldsSeq(names) {
		j := job{name: name, minutes: 5, exclusive: strings.HasPrefix(name, "timed")}
		if name == "short" {
			j.minutes = 1
		}
		all = append(all, j)
	}
	return all
}

func TestNextJob(t *testing.T) {
	for _, test := range []struct {
		name, running, waiting string
		idleCPUs               float64
		elapsed                time.Duration
		want                   string
	}{
		{name: "the first job starts on a busy machine too", waiting: "a b", want: "a"},
		{name: "idle capacity admits another job", running: "a", waiting: "b c", idleCPUs: 1, want: "b"},
		{name: "busy CPUs admit none", running: "a", waiting: "b", idleCPUs: 0.1},
		{name: "two jobs need twice the idle capacity", running: "a b", waiting: "c", idleCPUs: 0.4},
		{name: "the number of jobs is bounded", running: "a b c", waiting: "d", idleCPUs: 2},
		{name: "an exclusive job starts alone", waiting: "timed a", want: "timed"},
		{name: "an exclusive job stays alone", running: "timed", waiting: "a", idleCPUs: 2},
		{name: "an exclusive job joins no other", running: "a", waiting: "timed b", idleCPUs: 2, want: "b"},
		{name: "a job may end with the budget", waiting: "a short", elapsed: 55 * time.Minute, want: "a"},
		{name: "a shorter job fills the rest of the budget", waiting: "a short", elapsed: 56 * time.Minute, want: "short"},
		{name: "no job starts after the budget", waiting: "short", elapsed: time.Hour},
	} {
		q := queue{waiting: testJobs(test.waiting), running: testJobs(test.running), parallel: 3, budget: time.Hour}
		if j, ok := q.next(test.elapsed, test.idleCPUs); j.name != test.want || ok != (test.want != "") {
			t.Errorf("%s: got %q, want %q", test.name, j.name, test.want)
		}
	}
}

func TestEveryJobStartsOnce(t *testing.T) {
	q := queue{waiting: testJobs("a timed1 b c timed2 d"), parallel: 2}
	var started []string
	for {
		if j, ok := q.next(0, 2); ok {
			started = append(started, j.name)
		} else if len(q.running) > 0 {
			q.finish(q.running[0].name)
		} else {
			break
		}
	}
	if got, want := strings.Join(started, " "), "a b c d timed1 timed2"; got != want {
		t.Errorf("started %q, want %q", got, want)
	}
}

func TestIdleCPUs(t *testing.T) {
	earlier := parseCPUTicks("cpu  100 0 50 800 50 0 0 0 0 0\ncpu0 1 2 3 4 5 6 7 8 9 10\n")
	later := parseCPUTicks("cpu  200 10 100 900 150 10 10 20 0 0\ncpu0 1 2 3 4 5 6 7 8 9 10\n")
	if got, want := later.idleCPUsSince(earlier), float64(runtime.NumCPU())/4; got != want {
		t.Errorf("%v CPUs are idle, want %v", got, want)
	}
	if got := parseCPUTicks("").idleCPUsSince(cpuTicks{}); got != 0 {
		t.Errorf("without /proc, %v CPUs are idle", got)
	}
}
