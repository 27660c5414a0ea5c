package state_test

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/state/stateview"
)

// A blocked step's reason names the work that holds the capacity, or what its tasks are waiting for. A deploy step gets
// the reason of its deployment.
func TestExplainSetsWaitReasons(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", trainStep(5)))
	l.mustApply(t, submit("B", trainStep(5)))
	l.start(t) // A and B have two cores each
	l.mustApply(t, submit("C", commandStep("x")))
	reason := func(o stateview.WaitReasons, run string) string {
		_, o.Capacity = l.plan(l.now.Add(time.Minute)) // after any backoff
		shown := l.run(t, run)
		stateview.Explain(l.Machine, shown, o)
		return shown.Steps[len(shown.Steps)-1].Reason
	}
	if got := reason(stateview.WaitReasons{}, "C"); !strings.Contains(got, "2 CPU by run 1 train, 2 CPU by run 2 train") {
		t.Errorf("reason without capacity: %q", got)
	}
	full := stateview.WaitReasons{Tasks: map[string]string{"B/train/1/ps/1/1": "the store is full"}}
	if a, b := reason(full, "A"), reason(full, "B"); a != "" || b != "the store is full" {
		t.Errorf("with a full store for a server of B, the reasons are %q for A and %q for B", a, b)
	}

	deploying := newLog()
	l = deploying
	l.mustApply(t, nodeJoined("n1"))
	l.export(t, "D")
	l.mustApply(t, nodeLost("n1"))
	if got := reason(stateview.WaitReasons{}, "D"); got != "no node is connected, or all are drained" {
		t.Errorf("a deployment without a node: %q", got)
	}
}
