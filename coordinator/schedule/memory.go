package schedule

import (
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// What a queue has learned over time does not follow from what waits and runs. The leader records it for the next one.

// Usage returns past use and the ages of lines, as of the last pass.
func (q *Queue) Usage() *weirv1.Usage {
	usage := &weirv1.Usage{Time: timestamppb.New(q.accrued)}
	for _, m := range q.sortedMembers() {
		if m.lately >= forgotten {
			usage.People = append(usage.People, &weirv1.PersonUsage{Team: m.team.name, Person: m.person.name, Part: m.lately})
		}
		for priority := low; priority <= high; priority++ {
			if l := &m.lines[priority]; l.front != nil && l.front.line == l {
				usage.Fronts = append(usage.Fronts, &weirv1.Front{Gang: l.front.Key, Since: timestamppb.New(l.frontSince)})
			}
		}
	}
	return usage
}

// Heads returns the waiting gangs for which room has been kept, in the order in which that began.
func (q *Queue) Heads() *weirv1.Heads {
	heads := new(weirv1.Heads)
	for _, e := range q.firm {
		if e.line != nil && e.cause != weirv1.WaitCause_WAIT_CAUSE_PREEMPTION {
			heads.Gangs = append(heads.Gangs, e.Key)
		}
	}
	return heads
}

// Recall gives a new queue what another one has recorded, once it knows the gangs. It knows of no use since then. Both may be nil.
func (q *Queue) Recall(usage *weirv1.Usage, heads *weirv1.Heads) {
	for _, u := range usage.GetPeople() {
		if u.GetPart() > 0 && u.GetPart() <= 1 {
			q.memberOf(u.Team, u.Person, &q.settings).lately, q.accrued = u.Part, usage.Time.AsTime()
		}
	}
	if len(usage.GetFronts())+len(heads.GetGangs()) == 0 {
		return
	}
	byKey := make(map[string]*entry, q.waiting)
	for _, s := range q.sources {
		for _, e := range s.entries {
			if e.Kind == Start && e.member != nil {
				byKey[e.Key] = e
			}
		}
	}
	for _, front := range usage.GetFronts() {
		if e := byKey[front.GetGang()]; e != nil && !front.GetSince().AsTime().Before(e.Since) { // It has not run in between.
			e.line.front, e.line.frontSince = e, front.Since.AsTime()
		}
	}
	for _, key := range heads.GetGangs() {
		if e := byKey[key]; e != nil && !slices.Contains(q.firm, e) {
			e.firm, q.firm = true, append(q.firm, e)
		}
	}
}
