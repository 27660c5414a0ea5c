package liveness

import (
	"maps"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/stateview"
)

// maxWaitAge is the age up to which a report of a wait counts as current. Processes send one every second.
const maxWaitAge = 3 * time.Second

// reportedWait is a process's latest report of what it is waiting for.
type reportedWait struct {
	cause weirv1.ProcessWait_Cause
	at    time.Time
	// blockedSince is when the process began to report, without interruption, that it is only waiting for its peers. It
	// is zero if the last report was of another kind.
	blockedSince time.Time
}

// next returns the state after a further report. A gap breaks the series, because the process may have been paused.
func (w reportedWait) next(report *weirv1.ProcessWait, now time.Time) reportedWait {
	next := reportedWait{cause: report.GetCause(), at: now}
	switch {
	case !report.GetUnchanged() || !next.isForPeers():
	case w.blockedSince.IsZero() || !w.isCurrent(now):
		next.blockedSince = now
	default:
		next.blockedSince = w.blockedSince
	}
	return next
}

func (w reportedWait) isCurrent(now time.Time) bool {
	_, isKnown := waitCauses[w.cause]
	return isKnown && now.Sub(w.at) <= maxWaitAge
}

// isForPeers reports whether only another process of the job can end the wait.
func (w reportedWait) isForPeers() bool { return waitCauses[w.cause].isForPeers }

var waitCauses = map[weirv1.ProcessWait_Cause]struct {
	text       string
	isForPeers bool
}{
	weirv1.ProcessWait_CAUSE_FAULT:       {"held up by an injected fault", false},
	weirv1.ProcessWait_CAUSE_COMPUTATION: {"computing", false},
	weirv1.ProcessWait_CAUSE_TRANSFER:    {"transferring data", false},
	weirv1.ProcessWait_CAUSE_LEADER:      {"waiting for the leader", false},
	weirv1.ProcessWait_CAUSE_STORE:       {"waiting for the blob store", false},
	weirv1.ProcessWait_CAUSE_DATA:        {"waiting for data", false},
	weirv1.ProcessWait_CAUSE_SHARDS:      {"waiting for the activations of other shards", true},
	weirv1.ProcessWait_CAUSE_SERVERS:     {"waiting for the parameter servers", true},
	weirv1.ProcessWait_CAUSE_CHECKPOINT:  {"waiting for a checkpoint", true},
	weirv1.ProcessWait_CAUSE_ASSIGNMENT:  {"waiting for an assignment", true},
	weirv1.ProcessWait_CAUSE_LEAD_WORKER: {"waiting for the lead worker to finish", true},
	weirv1.ProcessWait_CAUSE_WORKERS:     {"waiting for the workers", true},
}

// RecordWait records what a task waits for. report may be nil.
func (p *Prober) RecordWait(task string, report *weirv1.ProcessWait) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.streams[task] != nil {
		p.log.waits[task] = p.log.waits[task].next(report, time.Now())
	}
}

// waitsOf returns the current waits of a job's processes.
func (p *Prober) waitsOf(status stateview.TrainingStatus, now time.Time) map[string]reportedWait {
	p.mu.Lock()
	defer p.mu.Unlock()
	waits := make(map[string]reportedWait)
	for _, task := range status.Tasks {
		if w := p.log.waits[task.ID]; w.isCurrent(now) {
			waits[task.ID] = w
		}
	}
	return waits
}

// describeWaits groups the processes by what they are waiting for. The processes that block the others come first.
func (f stallFacts) describeWaits() string {
	var clauses []string
	add := func(cause weirv1.ProcessWait_Cause, text string) {
		switch names := f.names(func(t stateview.TrainingTask) bool { return f.waits[t.ID].cause == cause }); {
		case len(names) == 1:
			clauses = append(clauses, names[0]+" is "+text)
		case len(names) > 1:
			clauses = append(clauses, listSome(names)+" are "+text)
		}
	}
	add(weirv1.ProcessWait_CAUSE_UNSPECIFIED, "starting, or not reporting")
	for _, cause := range slices.Sorted(maps.Keys(waitCauses)) {
		add(cause, waitCauses[cause].text)
	}
	return strings.Join(clauses, "; ")
}
