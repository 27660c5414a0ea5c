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

// Sentences are made when somebody asks, from the floor as the pass has left it. They name work of the gang's own team alone, unless the plan is
// unveiled.

// Unveiled returns the plan for somebody who may know the work of all teams.
func (p *Plan) Unveiled() *Plan {
	open := *p
	open.unveiled = true
	return &open
}

// viewer returns the team whose work the sentences about a gang may name.
func (p *Plan) viewer(w *Waiting) string {
	if p.unveiled {
		return Everybody
	}
	return w.Team
}

// cause is Reason without regard to node faults.
func (p *Plan) cause(w *Waiting) string {
	shortage := func() string {
		return cmp.Or(p.reader().explain(w.shape, w.nodes, w.Gang, p.viewer(w)), "the free resources are reserved for work ahead of it in the queue")
	}
	switch w.Cause {
	case weirv1.WaitCause_WAIT_CAUSE_PAUSE:
		return "not eligible to start before " + w.NotBefore.UTC().Format(time.DateTime) + " UTC"
	case weirv1.WaitCause_WAIT_CAUSE_RESERVATION:
		return fmt.Sprintf("%s; it is next in the queue, and %s reserved for it", shortage(), describeNodes(w.Reservation.Nodes))
	case weirv1.WaitCause_WAIT_CAUSE_PREEMPTION:
		return fmt.Sprintf("next in the queue; %s being freed for it by preemption", describeNodes(w.Reservation.Nodes))
	case weirv1.WaitCause_WAIT_CAUSE_TURN:
		first := w.Reservation.For
		return fmt.Sprintf("the resources that it could use are reserved for %s, which is ahead of it in the queue", nameFor(p.viewer(w), first.Name, first.Team))
	case weirv1.WaitCause_WAIT_CAUSE_PERSON_LIMIT:
		return w.limitReason(cmp.Or(w.Person, "its owner"))
	case weirv1.WaitCause_WAIT_CAUSE_TEAM_LIMIT:
		return w.limitReason("team " + w.Team)
	case weirv1.WaitCause_WAIT_CAUSE_QUOTA:
		bound := w.bar.measure.format(w.bar.bound)
		if w.bar.forGood {
			return fmt.Sprintf("it is not preemptible and needs more than %s; the rest is guaranteed to other teams", bound)
		}
		return fmt.Sprintf("it is not preemptible, and the %s not guaranteed to other teams are in use", bound)
	}
	return shortage()
}

func (w *Waiting) limitReason(who string) string {
	limit := w.bar.measure.format(w.bar.bound)
	if w.bar.forGood {
		return fmt.Sprintf("the request exceeds the limit of %s (%s)", who, limit)
	}
	return fmt.Sprintf("%s has a limit of %s, which is used up by work that is running or ahead in the queue", who, limit)
}

// Grounds says why the gang with this index stands where it does. shares are those of Queue.Shares.
func (p *Plan) Grounds(index int, shares []*weirv1.Share) (grounds []string) {
	w := &p.Waiting[index]
	say := func(format string, values ...any) { grounds = append(grounds, fmt.Sprintf(format, values...)) }
	switch w.Standing {
	case Urgent:
		say("It serves a model or replaces a task of a running step, so it is scheduled ahead of all new work.")
		return grounds
	case Guaranteed:
		say("It is within the quota of team %s, so it is scheduled ahead of all work outside a quota.", w.Team)
	case Overdue:
		say("It has waited longer than the queue's max_wait, so it is scheduled ahead of all priorities.")
	}
	if levelOf(w.Priority) < levelOf(w.Gang.Priority) {
		say("It requests priority %s, but is limited to %s.", priorityName(w.Gang.Priority), priorityName(w.Priority))
	}
	if w.sparesOthers {
		say("It is not allowed to preempt other teams' work. An admin can allow this by setting highest_priority for its team or user.")
	}
	if w.Firm {
		say("It holds a reservation, so fair share cannot move other work ahead of it.")
	}
	var counts [numPrecedences]int
	for i := range p.Waiting[:index] {
		counts[precedence(&p.Waiting[i], w)]++
	}
	var before []string
	for why, count := range counts {
		if count > 0 {
			before = append(before, humanize.Count(count)+" "+precedences[why])
		}
	}
	if index == 0 {
		say("It is first in the queue, with priority %s.", priorityName(w.Priority))
	} else {
		say("It has priority %s. Ahead of it: %s.", priorityName(w.Priority), strings.Join(before, "; "))
	}
	for _, s := range shares {
		if s.Team == w.Team && (s.Person == "" || s.Person == cmp.Or(w.Person, Unknown)) {
			say("%s uses %.0f%% of the cluster now and used %.1f%% recently. With weight %g, the "+
				"fair-share score is %.4f; the lowest score goes first.",
				cmp.Or(s.Person, "Team "+s.Team), 100*s.Now, 100*s.Lately, s.Allowance.GetWeight(), s.Score)
		}
	}
	return grounds
}

// Why one gang is before another.
const (
	forUrgency = iota
	forQuota
	forAge
	forPriority
	forRoomKept
	forOwnOrder
	forShare
	numPrecedences
)

var precedences = [numPrecedences]string{
	forUrgency:  "for serving or for running steps",
	forQuota:    "within a team's quota",
	forAge:      "overdue",
	forPriority: "with a higher priority",
	forRoomKept: "with a reservation",
	forOwnOrder: "from the same user, submitted earlier",
	forShare:    "from other users, by fair share and submission order",
}

func precedence(first, second *Waiting) int {
	switch {
	case first.Standing < second.Standing || first.Standing == Overdue:
		return [...]int{Urgent: forUrgency, Guaranteed: forQuota, Overdue: forAge}[first.Standing]
	case first.Priority > second.Priority:
		return forPriority
	case first.Team == second.Team && first.Person == second.Person:
		return forOwnOrder
	case first.Firm:
		return forRoomKept
	}
	return forShare
}

// Advice says what would let a gang start sooner.
func (p *Plan) Advice(w *Waiting) (advice []string) {
	const preemptible = "With 'preemptible: true' (sbatch --requeue), it could use those resources now and would restart if preempted."
	switch w.Cause {
	case weirv1.WaitCause_WAIT_CAUSE_TURN:
		if r := w.Reservation; !w.Preemptible && !r.Imminent {
			if left := r.Start.Sub(p.now); !r.Start.IsZero() && left > time.Minute {
				advice = append(advice, fmt.Sprintf("With a timeout (sbatch --time) below %s, it could start now as backfill.", humanize.Duration(left)))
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
			advice = append(advice, "It is waiting for work that it cannot preempt and that has no timeout: "+p.endless(w)+".")
		}
	}
	return advice
}

// endless names holders without a time limit on the nodes that are reserved for a gang.
func (p *Plan) endless(w *Waiting) string {
	var names []string
	for _, n := range w.nodes {
		if _, reserved := slices.BinarySearch(w.Reservation.Nodes, p.floor.nodes[n].Name); !reserved {
			continue
		}
		for _, t := range p.floor.held[n] {
			if t.Ends.IsZero() && (t.Tenure == UntilEnd || t.Tenure == UntilPreempted && !slices.Contains(t.BackfilledFor, w.Mark())) {
				names = append(names, nameFor(p.viewer(w), t.Name, t.Team))
			}
		}
	}
	slices.Sort(names)
	if names = slices.Compact(names); len(names) > maxHolders {
		names = append(names[:maxHolders], fmt.Sprintf("%d more", len(names)-maxHolders))
	}
	return enumerate(names)
}

// Reason continues a sentence about the holder, for its team: "run 3 train is preempted …".
func (p Preemption) Reason() string {
	name := nameFor(p.Holder.Team, p.For.Name, p.For.Team)
	switch p.Why {
	case WhyBackfilled:
		return fmt.Sprintf("for %s, which was ahead of it in the queue", name)
	case WhyQuota:
		return fmt.Sprintf("for %s, which is within its team's quota", name)
	case WhyPriority:
		return fmt.Sprintf("for %s, which has a higher priority", name)
	case WhyStalled:
		return "because it cannot continue without a task for which there is no capacity"
	}
	return fmt.Sprintf("for %s, which needs the resources", name)
}

func priorityName(p weirv1.Priority) string {
	return [...]string{low: "low", normal: "normal", high: "high"}[levelOf(p)]
}
