package schedule

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
)

// Wait reasons are computed on demand from the plan's snapshot of the cluster (QU7). Unless the plan is unredacted,
// they name only work of the gang's own team.

// Unredacted returns a copy of the plan whose reasons name the work of all teams.
func (p *Plan) Unredacted() *Plan {
	open := *p
	open.unredacted = true
	return &open
}

// viewer returns the team whose work may be named in explanations about w.
func (p *Plan) viewer(w *Waiting) string {
	if p.unredacted {
		return Wildcard
	}
	return w.Team
}

// cause explains why w waits. Unlike Plan.Reason, it does not mention node faults.
func (p *Plan) cause(w *Waiting) string {
	shortage := func() string {
		return cmp.Or(p.reader().explain(w.shape, w.nodes, w.Gang, p.viewer(w)), "the free resources are reserved for work ahead of it in the queue")
	}
	switch w.Cause {
	case weirv1.WaitCause_WAIT_CAUSE_PAUSE:
		return "not eligible to start before " + w.NotBefore.UTC().Format(time.DateTime) + " UTC"
	case weirv1.WaitCause_WAIT_CAUSE_RESERVATION:
		return fmt.Sprintf("%s; it is next in the queue, and %s reserved for it", shortage(), nodesAre(w.Reservation.Nodes))
	case weirv1.WaitCause_WAIT_CAUSE_PREEMPTION:
		return fmt.Sprintf("next in the queue; %s being freed for it by preemption", nodesAre(w.Reservation.Nodes))
	case weirv1.WaitCause_WAIT_CAUSE_TURN:
		first := w.Reservation.For
		return fmt.Sprintf("the resources that it could use are reserved for %s, which is ahead of it in the queue",
			nameFor(p.viewer(w), first.Name, first.Team))
	case weirv1.WaitCause_WAIT_CAUSE_PERSON_LIMIT:
		return w.limitReason(cmp.Or(w.User, "its owner"))
	case weirv1.WaitCause_WAIT_CAUSE_TEAM_LIMIT:
		return w.limitReason("team " + w.Team)
	case weirv1.WaitCause_WAIT_CAUSE_QUOTA:
		bound := w.violation.measure.format(w.violation.bound)
		if w.violation.permanent {
			return fmt.Sprintf("it is not preemptible and needs more than %s; the rest is guaranteed to other teams", bound)
		}
		return fmt.Sprintf("it is not preemptible, and the %s not guaranteed to other teams are in use", bound)
	}
	return shortage()
}

func (w *Waiting) limitReason(subject string) string {
	limit := w.violation.measure.format(w.violation.bound)
	if w.violation.permanent {
		return fmt.Sprintf("the request exceeds the limit of %s (%s)", subject, limit)
	}
	return fmt.Sprintf("%s has a limit of %s, which is used up by work that is running or ahead in the queue", subject, limit)
}

// ExplainPosition explains the queue position of p.Waiting[index]. shares is the result of Queue.Shares.
func (p *Plan) ExplainPosition(index int, shares []*weirv1.Share) (lines []string) {
	w := &p.Waiting[index]
	addf := func(format string, values ...any) { lines = append(lines, fmt.Sprintf(format, values...)) }
	switch w.Tier {
	case Urgent:
		addf("It serves a model or replaces a task of a running step, so it is scheduled ahead of all new work.")
		return lines
	case Guaranteed:
		addf("It is within the quota of team %s, so it is scheduled ahead of all work outside a quota.", w.Team)
	case Overdue:
		addf("It has waited longer than the queue's max_wait, so it is scheduled ahead of all priorities.")
	}
	if levelOf(w.Priority) < levelOf(w.Gang.Priority) {
		addf("It requests priority %s, but is limited to %s.", priorityName(w.Gang.Priority), priorityName(w.Priority))
	}
	if w.deniedVictims {
		addf("It is not allowed to preempt other teams' work. An admin can allow this by setting highest_priority for its team or user.")
	}
	if w.Pinned {
		addf("It holds a reservation, so fair share cannot move other work ahead of it.")
	}
	var counts [numPrecedences]int
	for i := range p.Waiting[:index] {
		counts[precedence(&p.Waiting[i], w)]++
	}
	var ahead []string
	for reason, count := range counts {
		if count > 0 {
			ahead = append(ahead, humanize.Count(count)+" "+precedences[reason])
		}
	}
	if index == 0 {
		addf("It is first in the queue, with priority %s.", priorityName(w.Priority))
	} else {
		addf("It has priority %s. Ahead of it: %s.", priorityName(w.Priority), strings.Join(ahead, "; "))
	}
	for _, s := range shares {
		if s.Team == w.Team && (s.Person == "" || s.Person == cmp.Or(w.User, Unknown)) {
			addf("%s uses %.0f%% of the cluster now and used %.1f%% recently. With weight %g, the "+
				"fair-share score is %.4f; the lowest score goes first.",
				cmp.Or(s.Person, "Team "+s.Team), 100*s.Now, 100*s.Lately, s.Allowance.GetWeight(), s.Score)
		}
	}
	return lines
}

// The reasons for which one gang is ahead of another.
const (
	forUrgency = iota
	forQuota
	forAge
	forPriority
	forReservation
	forOwnOrder
	forShare
	numPrecedences
)

var precedences = [numPrecedences]string{
	forUrgency:     "for serving or for running steps",
	forQuota:       "within a team's quota",
	forAge:         "overdue",
	forPriority:    "with a higher priority",
	forReservation: "with a reservation",
	forOwnOrder:    "from the same user, submitted earlier",
	forShare:       "from other users, by fair share and submission order",
}

func precedence(first, second *Waiting) int {
	switch {
	case first.Tier < second.Tier || first.Tier == Overdue:
		return [...]int{Urgent: forUrgency, Guaranteed: forQuota, Overdue: forAge}[first.Tier]
	case first.Priority > second.Priority:
		return forPriority
	case first.Team == second.Team && first.User == second.User:
		return forOwnOrder
	case first.Pinned:
		return forReservation
	}
	return forShare
}

// Advice suggests how a gang could start sooner.
func (p *Plan) Advice(w *Waiting) (advice []string) {
	const preemptible = "With 'preemptible: true' (sbatch --requeue), it could use those resources now and would restart if preempted."
	switch w.Cause {
	case weirv1.WaitCause_WAIT_CAUSE_TURN:
		if r := w.Reservation; !w.Preemptible && !r.Imminent {
			if remaining := r.Start.Sub(p.now); !r.Start.IsZero() && remaining > time.Minute {
				advice = append(advice, fmt.Sprintf("With a timeout (sbatch --time) below %s, it could start now as backfill.", humanize.Duration(remaining)))
			}
			advice = append(advice, preemptible)
		}
	case weirv1.WaitCause_WAIT_CAUSE_QUOTA:
		advice = append(advice, preemptible)
	case weirv1.WaitCause_WAIT_CAUSE_PERSON_LIMIT, weirv1.WaitCause_WAIT_CAUSE_TEAM_LIMIT:
		advice = append(advice, "'weir queue shares' shows limits and usage. An admin can change limits with 'weir queue set'.")
	case weirv1.WaitCause_WAIT_CAUSE_NODES:
		advice = append(advice, "It would not fit even on an idle cluster. Request fewer resources, or check 'weir "+
			"node ls' for drained, quarantined or disconnected nodes. It does not block other work.")
	case weirv1.WaitCause_WAIT_CAUSE_RESERVATION:
		if w.Reservation.Start.IsZero() {
			advice = append(advice, "It is waiting for work that it cannot preempt and that has no timeout: "+p.unlimitedBlockers(w)+".")
		}
	}
	return advice
}

// unlimitedBlockers lists the allocations without a time limit on the nodes reserved for a gang.
func (p *Plan) unlimitedBlockers(w *Waiting) string {
	var names []string
	for _, n := range w.nodes {
		if _, reserved := slices.BinarySearch(w.Reservation.Nodes, p.cluster.nodes[n].Name); !reserved {
			continue
		}
		for _, a := range p.cluster.allocsByNode[n] {
			keepsNode := a.Preemptibility == UntilEnd || (a.Preemptibility == UntilPreempted && !slices.Contains(a.BackfilledFor, w.Mark()))
			if a.Ends.IsZero() && keepsNode {
				names = append(names, nameFor(p.viewer(w), a.Name, a.Team))
			}
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	if len(names) > maxNamedAllocs {
		names = append(names[:maxNamedAllocs], fmt.Sprintf("%d more", len(names)-maxNamedAllocs))
	}
	return humanize.List(names, "and")
}

// Reason explains the preemption to the victim's team. It completes a sentence such as "run 3 train is preempted …".
func (p Preemption) Reason() string {
	name := nameFor(p.Victim.Team, p.For.Name, p.For.Team)
	switch p.Why {
	case WhyBackfilled:
		return fmt.Sprintf("for %s, which was ahead of it in the queue", name)
	case WhyQuota:
		return fmt.Sprintf("for %s, which is within its team's quota", name)
	case WhyPriority:
		return fmt.Sprintf("for %s, which has a higher priority", name)
	case WhyGrows:
		return "to use free capacity"
	case WhyStalled:
		return "because it cannot continue without a task for which there is no capacity"
	}
	return fmt.Sprintf("for %s, which needs the resources", name)
}

func priorityName(p weirv1.Priority) string {
	return [...]string{low: "low", normal: "normal", high: "high"}[levelOf(p)]
}
