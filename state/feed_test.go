package state_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/gangplan"
	"github.com/weir-ml/weir/state/schedule"
)

// plan returns the plan that a new leader would compute, and a function that returns the wait reason of a step or
// deployment.
func (l *log) plan(now time.Time) (*schedule.Plan, func(work string) string) {
	q := schedule.New()
	update := new(state.Feed).Read(l.Machine, now, func(string) bool { return false })
	q.SetNodes(update.Nodes)
	update.Apply(q)
	plan := q.Pass(now, schedule.Full)
	return plan, func(work string) string {
		for i, w := range plan.Waiting {
			if w.Work() == work {
				return plan.Reason(&plan.Waiting[i])
			}
		}
		return ""
	}
}

// An incrementally updated Feed always agrees with a new one that reads the whole state, and both agree with the
// state's free resources.
func TestIncrementalFeedMatchesFullRead(t *testing.T) {
	hasSession := func(string) bool { return false }
	describe := func(nodes []schedule.Node, sources map[string]gangplan.Source) (lines []string) {
		for _, node := range nodes {
			lines = append(lines, fmt.Sprint(node.Name, node.Capacity))
		}
		for _, s := range sources {
			for _, g := range s.Gangs {
				lines = append(lines, fmt.Sprintf("%+v", g))
			}
			for _, h := range s.Holders {
				lines = append(lines, fmt.Sprintf("%+v", h))
			}
		}
		return slices.Sorted(slices.Values(lines))
	}
	for seed := range uint64(8) {
		l, incremental, known := newWorkload(seed), new(state.Feed), make(map[string]gangplan.Source)
		var nodes []schedule.Node
		for i := range 400 {
			l.apply(l.next())
			incremental.Note(l.Changes())
			if i%3 != 0 {
				continue
			}
			demand := incremental.Read(l.Machine, l.now, hasSession)
			for _, s := range demand.Sources {
				known[s.Name] = s
			}
			if demand.NewNodes {
				nodes = demand.Nodes
			}
			full, all, free := new(state.Feed).Read(l.Machine, l.now, hasSession), make(map[string]gangplan.Source), make(map[string]schedule.Resources)
			for _, s := range full.Sources {
				all[s.Name] = s
				for _, h := range s.Holders {
					for _, held := range h.Held {
						free[held.Node] = free[held.Node].Minus(held.Resources)
					}
				}
			}
			if got, want := describe(nodes, known), describe(full.Nodes, all); !slices.Equal(got, want) {
				t.Fatalf("seed %d, entry %d: the feed has\n%q\nand the state has\n%q", seed, i, got, want)
			}
			for _, node := range full.Nodes {
				if remaining := node.Capacity.Plus(free[node.Name]); remaining != node.Free {
					t.Fatalf("seed %d, entry %d: the holders leave %v free on %s, the state has %v", seed, i, remaining, node.Name, node.Free)
				}
			}
		}
	}
}

func TestWholeNodeStepReservesEntireNode(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	step := commandStep("x")
	step.WholeNodes = true
	l.mustApply(t, submit("A", step))
	l.mustApply(t, submit("B", commandStep("x")))
	plan, _ := l.plan(l.now)
	l.mustApply(t, placements(plan.Placements...))
	if _, reason := l.plan(l.now); len(plan.Placements) != 1 || l.SchedulableNodes()[0].Free != (schedule.Resources{}) || reason("B/x") == "" {
		t.Errorf("after %v the node has %v free", plan.Placements, l.SchedulableNodes()[0].Free)
	}
}

func TestPriorityChangeReordersQueue(t *testing.T) {
	l := newLog()
	l.mustApply(t, submit("A", commandStep("x")))
	l.mustApply(t, submit("B", commandStep("x")))
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_SetPriority{SetPriority: &weirv1.SetPriorityRequest{Run: "B", Priority: weirv1.Priority_PRIORITY_HIGH}}})
	if plan, _ := l.plan(l.now); !l.Changes().Capacity || plan.Waiting[0].Key != "B/x" {
		t.Errorf("the first in the queue is %s", plan.Waiting[0].Key)
	}
}
