package state_test

import (
	"errors"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
)

func submitApproval(t *testing.T) *weirv1.Entry {
	t.Helper()
	compiled, err := workflow.Compile("a.yaml", "{apiVersion: weir/v1, kind: Workflow, name: a, steps: {review: {operator: approve, timeout: 1h}}}", workflow.Options{})
	if err != nil {
		t.Fatal(err)
	}
	run := &weirv1.Run{Id: "a", State: weirv1.RunState_RUN_STATE_PENDING}
	compiled.Fill(run)
	return &weirv1.Entry{Command: &weirv1.Entry_Submit{Submit: run}}
}

func TestDecisionAfterTheTimeoutIsRefusedBeforeTheTick(t *testing.T) {
	l := newLog()
	l.mustApply(t, submitApproval(t))
	pending, _ := stateview.PendingApprovals(l.Machine, "", 10)
	if len(pending) != 1 || !pending[0].ExpiresAt.AsTime().Equal(l.now.Add(time.Hour)) {
		t.Fatalf("pending: %v", pending)
	}
	l.now = l.now.Add(time.Hour)
	decision := &weirv1.ApprovalDecision{RunId: "a", Step: "review", Attempt: 1, Decision: weirv1.Decision_DECISION_APPROVE}
	result := l.apply(&weirv1.Entry{Command: &weirv1.Entry_DecideApproval{DecideApproval: decision}})
	if run := l.run(t, "a"); !errors.Is(result.Err, rules.ErrInvalid) || run.State != weirv1.RunState_RUN_STATE_FAILED {
		t.Errorf("got %v, and the run is %v", result.Err, run.State)
	}
}

func TestApproveStepNeedsItsRule(t *testing.T) {
	l := newLog()
	l.format = uint32(rules.Approvals) - 1
	if result := l.apply(submitApproval(t)); !errors.Is(result.Err, rules.ErrInvalid) {
		t.Errorf("got %v, want the rejection of an earlier release", result.Err)
	}
}
