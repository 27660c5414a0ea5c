// Package linkfail decides how a training job routes around a failed link: two of its processes cannot exchange
// messages, although both reach the leader. It picks one end of the link to set aside, so that the rest of the job can
// continue without losing state.
//
// The package reads no clock and takes no lock; the caller must serialize access. The leader and the simulator run the
// same code. The state machine checks each verdict again, because the job may change before the entry is committed.
//
// Start with Silence, which decides when a process reports a peer, and Tracker.
package linkfail

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

const (
	// Timeout is how long a link must be reported as failed before it is acted on.
	Timeout = 3 * time.Second
	// Detection bounds the time from the failure of a link to the verdict.
	Detection = ReportAfter + Timeout + ReportEvery

	// maxPause is the longest gap between two reports of the same silence. During a longer gap, bytes may have been
	// delivered.
	maxPause = 2 * ReportEvery
	// maxCost keeps the longest timeout below eight seconds, which is how long a worker reports a silence before it
	// reconnects.
	maxCost = 3 * time.Second
	// maxGap is the longest time between two reports of one failure, which may span several connections.
	maxGap = 15 * time.Second
	// firstPenalty is how long a process is set aside the first time. The penalty doubles, up to maxDoublings times,
	// whenever the process is chosen again while on probation. The constant probation is the minimum time on probation,
	// counted from the process's return. The first training step that finishes after that time ends it.
	firstPenalty = 5 * time.Second
	probation    = 15 * time.Second
	maxDoublings = 4
)

// Process is a worker or a parameter server that has joined the job.
type Process struct {
	ID, Node string
	Server   bool
	// SetAside is true while the process is excluded from the job and others do its work.
	SetAside bool
	// Responsive is true if the process responds to the leader. Otherwise the process itself has failed, not its links.
	Responsive bool
	// Redundant is true if other processes with the same role can do its work.
	Redundant bool
	// LastCopy is true if no other working server has a copy of one of its partitions.
	LastCopy bool
}

// Action is what to do about a failed link.
type Action int

const (
	// None means that no link has been down for long enough.
	None Action = iota
	// Wait means that neither end can be excluded at present, so the job stalls.
	Wait
	// SetAside means that the process is temporarily excluded and others do its work.
	SetAside
	// Replace means that the process, a worker that is not redundant, is restarted, on another node if possible.
	Replace
)

// Verdict is a decision about one link.
type Verdict struct {
	Action Action
	// Process is the end to act on, and Peer the other end.
	Process, Peer Process
	// Reason is the error that was reported last.
	Reason string
}

// Tracker holds the failed links of one job. The zero value is ready for use.
type Tracker struct {
	// Slack is added to Timeout while the job or the leader is overloaded: a starved process looks like a failed link.
	Slack time.Duration
	// Cost is the time that the job would need to make up for a wrong verdict. Up to maxCost of it is added to Timeout.
	Cost time.Duration

	failures  map[link]failure
	penalties map[string]penalty // by process
	// replacements counts Replace verdicts since the job last made progress.
	replacements int
}

type link struct{ reporter, peer string }

type failure struct {
	first, last time.Time
	// silentSince is when the latest silence was first reported. longest is the duration of the longest silence.
	silentSince time.Time
	longest     time.Duration
	reason      string
}

type penalty struct {
	until     time.Time
	doublings int
	peerNode  string
}

// Report records that one process gets no response from another.
func (t *Tracker) Report(reporter, peer, reason string, now time.Time) {
	if t.failures == nil {
		t.failures = make(map[link]failure)
	}
	f, known := t.failures[link{reporter, peer}]
	if !known || now.Sub(f.last) > maxGap {
		f = failure{first: now}
	}
	if now.Sub(f.last) > maxPause+t.Slack {
		f.silentSince = now
	}
	f.longest = max(f.longest, now.Sub(f.silentSince))
	f.last, f.reason = now, reason
	t.failures[link{reporter, peer}] = f
}

// extension returns the time that is added to Timeout.
func (t *Tracker) extension() time.Duration { return t.Slack + min(t.Cost, maxCost) }

// Progress records that the job has completed a training step, which shows that no reported link blocks it.
func (t *Tracker) Progress(now time.Time) {
	clear(t.failures)
	maps.DeleteFunc(t.penalties, func(_ string, p penalty) bool { return now.Sub(p.until) > probation })
	t.replacements = 0
}

// Penalized reports whether a process must stay set aside, and returns the node at the other end of its failed link. A
// penalty is extended while another failure is being detected, because the job may need both processes to be set aside.
func (t *Tracker) Penalized(process string, now time.Time) (peerNode string, ok bool) {
	p, known := t.penalties[process]
	for _, f := range t.failures {
		if known && f.first.Before(p.until) && now.Sub(f.first) < Detection+t.extension() {
			return p.peerNode, true
		}
	}
	return p.peerNode, now.Before(p.until)
}

// Decide returns at most one verdict. The caller applies it, calls Applied or Rejected, and calls Decide again with the
// updated processes. A link no longer blocks the job once either end is set aside, so the other end keeps working.
func (t *Tracker) Decide(processes []Process, now time.Time) Verdict {
	if len(t.failures) == 0 {
		return Verdict{}
	}
	g := t.graph(processes, now)
	links := slices.SortedFunc(maps.Keys(t.failures), func(a, b link) int {
		return cmp.Or(cmp.Compare(a.reporter, b.reporter), cmp.Compare(a.peer, b.peer))
	})
	var best Verdict
	for _, l := range links {
		f := t.failures[l]
		reporter := g.active[l.reporter]
		peer := g.active[l.peer]
		if f.longest < Timeout+t.extension() || !reporter.Responsive || !peer.Responsive {
			continue
		}
		// The reported end comes first, so it is chosen in a tie.
		for _, v := range []Verdict{{Process: peer, Peer: reporter}, {Process: reporter, Peer: peer}} {
			v.Action, v.Reason = t.action(v.Process, f, now), f.reason
			if slices.Compare(g.rank(v), g.rank(best)) > 0 {
				best = v
			}
		}
	}
	return best
}

// action returns what may be done to one end of a failed link.
func (t *Tracker) action(p Process, f failure, now time.Time) Action {
	switch {
	case p.LastCopy, now.Sub(f.last) >= Timeout: // Without a recent report the link may be up again.
		return Wait
	case p.Redundant:
		return SetAside
	case !p.Server && f.last.Sub(f.first) >= Timeout<<min(t.replacements, maxDoublings):
		return Replace // A worker holds no state that the servers lack.
	}
	return Wait
}

// Applied records that a verdict has taken effect.
func (t *Tracker) Applied(v Verdict, now time.Time) {
	if v.Action == Replace {
		t.replacements++
		return
	}
	if t.penalties == nil {
		t.penalties = make(map[string]penalty)
	}
	p, isRepeat := t.penalties[v.Process.ID]
	if isRepeat {
		p.doublings = min(p.doublings+1, maxDoublings)
	}
	p.until, p.peerNode = now.Add(firstPenalty<<p.doublings), v.Peer.Node
	t.penalties[v.Process.ID] = p
	for id, other := range t.penalties { // Processes on one side of a failed link return together.
		if _, penalized := t.Penalized(id, now); penalized && other.peerNode == p.peerNode && other.until.Before(p.until) {
			other.until = p.until
			t.penalties[id] = other
		}
	}
}

// Rejected records that a verdict was rejected. Its link must be reported for another Timeout before the next verdict.
func (t *Tracker) Rejected(v Verdict) {
	delete(t.failures, link{v.Process.ID, v.Peer.ID})
	delete(t.failures, link{v.Peer.ID, v.Process.ID})
}

// graph holds the active processes of a job and the failed links between them.
type graph struct {
	active map[string]Process
	// degree counts the processes with which a process cannot communicate.
	degree map[string]int
	// suspectNodes holds the nodes on which a process is set aside.
	suspectNodes map[string]bool
}

// graph builds the current graph, and drops stale failures as a side effect.
func (t *Tracker) graph(processes []Process, now time.Time) graph {
	g := graph{active: make(map[string]Process), degree: make(map[string]int), suspectNodes: make(map[string]bool)}
	for _, p := range processes {
		if p.SetAside {
			g.suspectNodes[p.Node] = true
		} else {
			g.active[p.ID] = p
		}
	}
	maps.DeleteFunc(t.failures, func(l link, f failure) bool {
		return g.active[l.reporter].ID == "" || g.active[l.peer].ID == "" || now.Sub(f.last) > maxGap
	})
	for l := range t.failures {
		if _, mutual := t.failures[link{l.peer, l.reporter}]; !mutual || l.reporter < l.peer {
			g.degree[l.reporter]++
			g.degree[l.peer]++
		}
	}
	return g
}

// rank orders verdicts; the highest is the best. A network fault usually separates two nodes, so the processes that are
// set aside should all be on one side of it: taking some from each side can leave only the last worker and a last copy.
// After that, the process with the most failed links goes first.
func (g graph) rank(v Verdict) []int {
	sameSide := 0
	if g.suspectNodes[v.Process.Node] {
		sameSide = 1
	}
	preference := [...]int{None: 0, Wait: 1, Replace: 2, SetAside: 3}
	return []int{preference[v.Action], sameSide, g.degree[v.Process.ID]}
}
