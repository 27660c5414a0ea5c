// Package stacks diagnoses a stalled command by comparing the stacks of its ranks.
package stacks

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
)

const (
	// DefaultStall is how long a gang without the setting "stall" is idle before that is reported.
	DefaultStall = 10 * time.Minute
	// MaxStepNotes limits Step.notes.
	MaxStepNotes = 8
	// A note describes at most maxStackGroups stacks, each with at most maxListedRanks ranks.
	maxStackGroups, maxListedRanks = 3, 4
)

// Request replaces the request for the stacks of a command, and discards the responses to the previous one.
func Request(step *weirv1.Step, number uint64) {
	for _, task := range step.Tasks {
		if task.Idle != nil {
			task.Idle = new(weirv1.Idle)
		}
		task.StackRequest = 0
		if proc.IsLive(task) {
			task.StackRequest = number
		}
	}
}

// FormatDuration formats a duration without trailing zero units: 10m instead of 10m0s.
func FormatDuration(d time.Duration) string {
	return strings.Replace(strings.Replace(d.String(), "m0s", "m", 1), "h0m", "h", 1)
}

// Group is a set of ranks that are blocked in the same place. stack and Task belong to the first of them.
type Group struct {
	stack *weirv1.RankStack
	Task  *weirv1.Task
	ranks []uint32
}

// suspicion orders groups by how likely they are to block the others: stopped ranks, then ranks that are not in a
// collective operation, and among equals the smaller group.
func suspicion(a, b Group) int {
	class := func(s *weirv1.RankStack) int {
		switch {
		case s.GetStopped():
			return 0
		case !s.GetInCollective():
			return 1
		}
		return 2
	}
	return cmp.Or(cmp.Compare(class(a.stack), class(b.stack)), cmp.Compare(len(a.ranks), len(b.ranks)))
}

// GroupsOf groups the ranks of idle tasks by stack, the most suspicious first.
func GroupsOf(tasks []*weirv1.Task) (groups []Group) {
	indexes := make(map[string]int)
	for _, task := range tasks {
		stacks := task.Idle.GetStacks()
		if len(stacks) == 0 {
			stacks = []*weirv1.RankStack{{Rank: task.Index}}
		}
		for _, stack := range stacks {
			key := fmt.Sprint(stack.GetStopped(), stack.GetFrames(), stack.GetState())
			if _, known := indexes[key]; !known {
				indexes[key], groups = len(groups), append(groups, Group{stack: stack, Task: task})
			}
			g := &groups[indexes[key]]
			g.ranks = append(g.ranks, stack.GetRank())
		}
	}
	slices.SortStableFunc(groups, suspicion)
	return groups
}

// Describe describes sorted groups. It singles out the first only if it is more suspicious than all others.
func Describe(groups []Group) string {
	var parts []string
	for i, g := range groups[:min(len(groups), maxStackGroups)] {
		subject := fmt.Sprintf("rank %d on %s", g.ranks[0], g.Task.Node)
		verb := "is"
		differs := "differs"
		if len(g.ranks) > 1 {
			subject, verb, differs = "ranks "+listRanks(g.ranks), "are", "differ"
		}
		if i == 0 && len(groups) > 1 && !g.stack.GetStopped() && suspicion(g, groups[1]) < 0 {
			subject += " " + differs + " from the others and"
		}
		if g.stack.GetStopped() {
			verb += " stopped"
		}
		switch {
		case g.stack.GetFrames() != "":
			verb += " in " + g.stack.GetFrames()
		case g.stack.GetState() != "":
			verb += " without a Python stack (" + g.stack.GetState() + ")"
		default:
			verb += " without a known stack"
		}
		parts = append(parts, subject+" "+verb)
	}
	if len(groups) > maxStackGroups {
		parts = append(parts, "the log has the other stacks")
	}
	return strings.Join(parts, "; ")
}

func listRanks(ranks []uint32) string {
	var names []string
	for _, rank := range slices.Sorted(slices.Values(ranks))[:min(len(ranks), maxListedRanks)] {
		names = append(names, strconv.FormatUint(uint64(rank), 10))
	}
	if len(ranks) > maxListedRanks {
		return fmt.Sprintf("%s and %d more", strings.Join(names, ", "), len(ranks)-maxListedRanks)
	}
	return strings.Join(names, ", ")
}
