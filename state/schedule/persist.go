package schedule

import (
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Past usage, ages and heads cannot be derived from the current gangs and allocations, so the leader replicates them
// for its successor (QU7).

// Usage returns past usage and the age of each line, as of the last pass.
func (q *Queue) Usage() *weirv1.Usage {
	usage := &weirv1.Usage{Time: timestamppb.New(q.accruedAt)}
	for _, m := range q.sortedMembers() {
		if m.recent >= minUsage {
			usage.People = append(usage.People, &weirv1.PersonUsage{Team: m.team.name, Person: m.user.name, Part: m.recent})
		}
		for priority := low; priority <= high; priority++ {
			if l := &m.queues[priority]; l.front != nil && l.front.queue == l {
				usage.Fronts = append(usage.Fronts, &weirv1.Front{Gang: l.front.Key, Since: timestamppb.New(l.frontSince)})
			}
		}
	}
	return usage
}

// Heads returns the waiting gangs for which capacity has been held, in the order in which they were pinned.
func (q *Queue) Heads() *weirv1.Heads {
	heads := new(weirv1.Heads)
	for _, e := range q.pinned {
		if e.queue != nil && e.cause != weirv1.WaitCause_WAIT_CAUSE_PREEMPTION {
			heads.Gangs = append(heads.Gangs, e.Key)
		}
	}
	return heads
}

// Restore loads the usage and heads that another queue recorded. It must be called after the gangs have been added. No
// usage is charged for the time since the recording. Either argument may be nil.
func (q *Queue) Restore(usage *weirv1.Usage, heads *weirv1.Heads) {
	for _, u := range usage.GetPeople() {
		if u.GetPart() > 0 && u.GetPart() <= 1 {
			q.memberOf(u.Team, u.Person, &q.settings).recent, q.accruedAt = u.Part, usage.Time.AsTime()
		}
	}
	if len(usage.GetFronts())+len(heads.GetGangs()) == 0 {
		return
	}
	byKey := make(map[string]*entry, q.numWaiting)
	for _, s := range q.sources {
		for _, e := range s.entries {
			if e.Kind == Start && e.member != nil {
				byKey[e.Key] = e
			}
		}
	}
	for _, front := range usage.GetFronts() {
		if e := byKey[front.GetGang()]; e != nil && !front.GetSince().AsTime().Before(e.Since) { // The gang has not run since the recording.
			e.queue.front, e.queue.frontSince = e, front.Since.AsTime()
		}
	}
	for _, key := range heads.GetGangs() {
		if e := byKey[key]; e != nil && !slices.Contains(q.pinned, e) {
			e.pinned, q.pinned = true, append(q.pinned, e)
		}
	}
}
