package runs

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const maxListedApprovals = 1000

// ListApprovals returns the pending approvals, and whether the caller may decide each.
func (h Handler) ListApprovals(ctx context.Context, request *weirv1.ListApprovalsRequest) (*weirv1.ListApprovalsResponse, error) {
	c := h.newCall(ctx)
	id := ""
	if request.GetRun() != "" {
		run, err := c.runs().Find(ctx, request.GetRun())
		if err != nil {
			return nil, err
		}
		id = run.Id
	}
	response := new(weirv1.ListApprovalsResponse)
	if err := c.Read(ctx, func(m *state.Machine) {
		response.Approvals, response.Total = stateview.PendingApprovals(m, id, maxListedApprovals)
	}); err != nil {
		return nil, err
	}
	for _, a := range response.Approvals {
		a.CannotApprove = refusal(auth.CallOf(ctx), a, weirv1.Decision_DECISION_APPROVE)
		a.CannotReject = refusal(auth.CallOf(ctx), a, weirv1.Decision_DECISION_REJECT)
	}
	return response, nil
}

// DecideApproval approves or rejects a pending approval of a run or of one of its child runs.
func (h Handler) DecideApproval(ctx context.Context, request *weirv1.DecideApprovalRequest) (*weirv1.DecideApprovalResponse, error) {
	c, caller := h.newCall(ctx), auth.CallOf(ctx)
	run, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	if d := request.GetDecision(); d != weirv1.Decision_DECISION_APPROVE && d != weirv1.Decision_DECISION_REJECT {
		return nil, status.Error(codes.InvalidArgument, "decision: missing or unknown; use approve or reject")
	}
	if n := len(request.GetComment()); n > workflow.MaxApprovalComment {
		return nil, status.Errorf(codes.InvalidArgument, "comment: %d bytes exceed the limit of %d; shorten it", n, workflow.MaxApprovalComment)
	}
	requestID := cmp.Or(request.GetRequestId(), rand.Text())
	response := new(weirv1.DecideApprovalResponse)
	var pending []*weirv1.StepApproval
	c.View(func(m *state.Machine) {
		response.Approval = m.DecidedBy(requestID)
		pending, _ = stateview.PendingApprovals(m, run.Id, maxListedApprovals)
	})
	if response.Approval == nil { // Otherwise the client is repeating a request that was committed.
		target, err := selectApproval(run, request.GetStep(), pending)
		if err != nil {
			return nil, err
		}
		if reason := refusal(caller, target, request.Decision); reason != "" {
			return nil, status.Errorf(codes.PermissionDenied, "step %s of run %d: %s", target.Step, target.Run, reason)
		}
		decision := &weirv1.ApprovalDecision{
			RunId: target.RunId, Step: target.Step, Attempt: cmp.Or(request.GetAttempt(), target.Attempt),
			Decision: request.Decision, User: caller.User, Comment: request.GetComment(),
		}
		// The step's role replaces the rule that a submitter may change only their own runs.
		entry := &weirv1.Entry{RequestId: requestID, Command: &weirv1.Entry_DecideApproval{DecideApproval: decision}}
		if err := c.For(caller.Caller, rbac.Viewer).Commit(ctx, entry); err != nil {
			return nil, leader.UserError(err)
		}
		c.View(func(m *state.Machine) { response.Approval = m.DecidedBy(requestID) })
	}
	if response.Approval.GetApproval().GetDecision() != request.Decision {
		return nil, status.Error(codes.AlreadyExists, "request_id: it was already used for another request; use a new one")
	}
	return response, nil
}

// selectApproval returns the one pending approval that a request identifies. A step of the run itself takes precedence over
// steps with the same name in its child runs.
func selectApproval(run *weirv1.Run, step string, pending []*weirv1.StepApproval) (*weirv1.StepApproval, error) {
	isNamed := func(s *weirv1.Step) bool { return s.Name == step || step == "" }
	isOwn := slices.ContainsFunc(run.Steps, func(s *weirv1.Step) bool { return s.Name == step && workflow.TraitsOf(s.Operator).Approves })
	pending = slices.DeleteFunc(pending, func(a *weirv1.StepApproval) bool {
		return step != "" && (a.Step != step || (isOwn && a.RunId != run.Id))
	})
	if len(pending) == 1 {
		return pending[0], nil
	}
	if len(pending) > 1 {
		var choices []string
		for _, a := range pending[:min(len(pending), 3)] {
			choices = append(choices, fmt.Sprintf("%d --step %s", a.Run, a.Step))
		}
		return nil, status.Errorf(codes.FailedPrecondition,
			"run %d: several approvals are pending; specify one, such as %s, or list them with 'weir run approvals %[1]d'",
			run.Number, strings.Join(choices, " or "))
	}
	for _, s := range slices.Backward(run.Steps) {
		if isNamed(s) && s.Approval != nil {
			return nil, status.Error(codes.FailedPrecondition, state.NotPending(run, s))
		}
	}
	subject := fmt.Sprintf("run %d", run.Number)
	if step != "" {
		subject = fmt.Sprintf("step %q of %s", step, subject)
	}
	return nil, status.Errorf(codes.FailedPrecondition, "%s: not waiting for approval; list the pending approvals with 'weir run approvals'", subject)
}

// refusal returns why a caller may not make a decision, or "" (AP2).
func refusal(caller auth.Call, a *weirv1.StepApproval, decision weirv1.Decision) string {
	role, err := rbac.ParseRole(a.Approval.Role)
	if err == nil {
		err = caller.Caller.Require(role, a.Team)
	}
	switch {
	case err != nil:
		return err.Error()
	case decision == weirv1.Decision_DECISION_REJECT || !a.Approval.ForbidsSelfApproval:
		return ""
	case caller.HasClusterSecret:
		return "self-approval is forbidden, and the cluster secret does not identify a user; approve with a personal token from 'weir token create'"
	case slices.Contains(a.Approval.ExcludedUsers, caller.User):
		return fmt.Sprintf("self-approval is forbidden, and %s submitted, triggered or changed the run; ask another user with the role %s", caller.User, role)
	}
	return ""
}
