package linkfail

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func at(second int) time.Time { return time.Unix(int64(second), 0) }

// job parses processes such as "s0@n1" or "w1@n2". The suffix "!" marks a last copy, and "?" an unresponsive process.
func job(text string) (processes []Process) {
	for word := range strings.FieldsSeq(text) {
		id, node, _ := strings.Cut(strings.TrimRight(word, "!?"), "@")
		processes = append(processes, Process{
			ID: id, Node: node, Server: id[0] == 's',
			LastCopy: strings.Contains(word, "!"), Responsive: !strings.Contains(word, "?"),
		})
	}
	return withRedundancy(processes)
}

func withRedundancy(processes []Process) []Process {
	for i, p := range processes {
		processes[i].Redundant = slices.ContainsFunc(processes, func(other Process) bool {
			return other.ID != p.ID && other.Server == p.Server && !other.SetAside
		})
	}
	return processes
}

// report sends the reports, such as "w0>s1", once a second from one time to another.
func report(tracker *Tracker, links string, from, to int) {
	for second := from; second <= to; second++ {
		for l := range strings.FieldsSeq(links) {
			reporter, peer, _ := strings.Cut(l, ">")
			tracker.Report(reporter, peer, "timeout", at(second))
		}
	}
}

func TestVerdicts(t *testing.T) {
	for _, test := range []struct{ name, processes, links, want string }{
		{"the reported end is set aside in a tie", "w0@a w1@a s0@b s1@c", "w0>s1", "s1"},
		{"mutual reports set aside one end", "w0@a s0@b s1@c s2@d", "s0>s1 s1>s0", "s1"},
		{"a process that reaches no peer is set aside", "w0@a w1@b s0@c s1@d", "w0>s0 w0>s1", "w0"},
		{"a process that no peer reaches is set aside", "w0@a w1@a s0@b s1@c", "w0>s1 w1>s1 s1>s0", "s1"},
		{"a last copy stays", "w0@a s0@b s1@c!", "s0>s1", "s0"},
		{"workers are chosen instead of a last copy", "w0@a w1@a s0@b!", "w0>s0 w1>s0", "w0 replace:w1"},
		{"servers are chosen instead of the only worker", "w0@a s0@b s1@c s2@d", "w0>s0 w0>s1", "s0 s1"},
		{"two last copies wait", "w0@a s0@b! s1@c!", "s0>s1 s1>s0", "wait"},
		{"a frozen server causes no verdict", "w0@a w1@a s0@b!?", "w0>s0 w1>s0", ""},
		{"one side of a partition is set aside", "w0@a s0@a w1@b s1@b s2@c", "w0>s1 w1>s0 s0>s1 s1>s0", "s1 w1"},
		{"a report about a former member is dropped", "w0@a w1@a s0@b", "w0>s7", ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			var tracker Tracker
			processes := job(test.processes)
			report(&tracker, test.links, 0, 2)
			if v := tracker.Decide(processes, at(2)); v.Action != None {
				t.Fatalf("verdict before the timeout: %+v", v)
			}
			report(&tracker, test.links, 3, 3)
			var got []string
			for v := tracker.Decide(processes, at(3)); v.Action != None; v = tracker.Decide(processes, at(3)) {
				if v.Action == Wait {
					got = append(got, "wait")
					break
				}
				got = append(got, map[Action]string{Replace: "replace:"}[v.Action]+v.Process.ID)
				tracker.Applied(v, at(3))
				processes[slices.Index(processes, v.Process)].SetAside = true
				processes = withRedundancy(processes)
			}
			if strings.Join(got, " ") != test.want {
				t.Errorf("got %q, want %q", got, test.want)
			}
		})
	}
}

func TestOldReportsEvictNoProcess(t *testing.T) {
	processes := job("w0@a w1@a s0@b s1@c")
	var progressed, isolated, healed Tracker
	report(&progressed, "w0>s0", 0, 2)
	progressed.Progress(at(2))
	report(&progressed, "w0>s0", 30, 30)
	report(&isolated, "w0>s0", 0, 0)
	report(&isolated, "w0>s0", 30, 30)
	report(&healed, "w0>s0", 20, 25)
	for name, tracker := range map[string]*Tracker{"progressed": &progressed, "isolated": &isolated, "healed": &healed} {
		if v := tracker.Decide(processes, at(30)); v.Action == SetAside {
			t.Errorf("%s: %+v", name, v)
		}
	}
}

func TestPenaltyDoublesWhileTheLinkStaysDown(t *testing.T) {
	var tracker Tracker
	v := Verdict{Action: SetAside, Process: Process{ID: "s0"}, Peer: Process{Node: "b"}}
	now := 0
	for _, step := range []struct{ healthySeconds, stalledSeconds, want int }{{0, 0, 5}, {6, 6, 10}, {0, 60, 20}, {6, 18, 40}, {6, 6, 80}, {6, 6, 80}, {60, 6, 5}} {
		tracker.Progress(at(now + step.healthySeconds))
		now += step.healthySeconds + step.stalledSeconds
		tracker.Applied(v, at(now))
		now += step.want
		node, penalizedBefore := tracker.Penalized("s0", at(now-1))
		if _, penalizedAfter := tracker.Penalized("s0", at(now)); !penalizedBefore || penalizedAfter || node != "b" {
			t.Fatalf("at second %d: the penalty is not %d s", now, step.want)
		}
	}
}

// A node has a worker and a server, and the job continues only while both are set aside.
func TestProcessesBehindOneLinkReturnTogether(t *testing.T) {
	var tracker Tracker
	setAside := func(id string, now int) {
		tracker.Applied(Verdict{Action: SetAside, Process: Process{ID: id}, Peer: Process{Node: "a"}}, at(now))
	}
	setAside("s1", 0)
	report(&tracker, "w1>s0", 3, 6)
	if _, penalized := tracker.Penalized("s1", at(6)); !penalized {
		t.Error("the server returns while the worker's failure is being detected")
	}
	setAside("w1", 6)
	tracker.Progress(at(6))
	for now, want := range map[int]bool{10: true, 11: false} {
		if _, penalized := tracker.Penalized("s1", at(now)); penalized != want {
			t.Errorf("at second %d the server is penalized: %v, want %v", now, penalized, want)
		}
	}
}

func TestUselessReplacementsBackOff(t *testing.T) {
	var tracker Tracker
	now := 0
	for i, want := range []int{3, 6, 12} {
		worker := "w" + string(rune('0'+i))
		processes := job(worker + "@a s0@b!")
		report(&tracker, worker+">s0", now, now+want-1)
		if v := tracker.Decide(processes, at(now+want-1)); v.Action == Replace {
			t.Fatalf("%s is replaced before %d s", worker, want)
		}
		now += want
		report(&tracker, worker+">s0", now, now)
		v := tracker.Decide(processes, at(now))
		if v.Action != Replace {
			t.Fatalf("%s is not replaced after %d s: %+v", worker, want, v)
		}
		tracker.Applied(v, at(now))
	}
}

func TestSlackAndCostDelayTheVerdict(t *testing.T) {
	tracker, processes := Tracker{Slack: time.Second, Cost: time.Second}, job("w0@a s0@b!")
	for second, want := range []Action{None, None, None, None, None, Replace} {
		report(&tracker, "w0>s0", second, second)
		if got := tracker.Decide(processes, at(second)).Action; got != want {
			t.Errorf("action %v after %d seconds, want %v", got, second, want)
		}
	}
}

// On a congested link, a connection may stall several times in one long training step.
func TestSeparateSilencesDoNotAddUp(t *testing.T) {
	var tracker Tracker
	for second := 0; second < 60; second += 4 {
		report(&tracker, "w0>s0", second, second+1)
		if v := tracker.Decide(job("w0@a w1@a s0@b s1@c"), at(second+1)); v.Action != None {
			t.Fatalf("verdict after %d seconds: %+v", second+1, v)
		}
	}
}

func TestSilence(t *testing.T) {
	for _, test := range []struct {
		name        string
		perInterval Activity
		wantReports int
	}{
		{"a download of one byte at a time", Activity{Received: 1}, 0},
		{"an upload of one packet at a time", Activity{Delivered: 536}, 0},
		{"only pings are delivered", Activity{Delivered: 200}, 8},
		{"nothing", Activity{}, 8},
	} {
		var s Silence
		var total Activity
		reports := 0
		for range 10 * time.Second / Interval {
			total.Received += test.perInterval.Received
			total.Delivered += test.perInterval.Delivered
			if _, report := s.Observe(total); report {
				reports++
			}
		}
		if reports != test.wantReports {
			t.Errorf("%s: %d reports in ten seconds, want %d", test.name, reports, test.wantReports)
		}
	}
}
