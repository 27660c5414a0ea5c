package state

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/workflow"
)

// Approve and alias steps have no processes. The entry that queues such a step also performs it: an alias step succeeds at
// once, and an approve step runs until an ApprovalDecision or a time limit ends it (AP1).

// startProcessless performs the queued approve and alias steps of a run, and reports whether there were any.
func (c change) startProcessless(run *weirv1.Run) (started bool) {
	for _, step := range run.Steps {
		if step.State != weirv1.StepState_STEP_STATE_QUEUED || len(step.Groups) > 0 {
			continue
		}
		var err error
		switch traits := workflow.TraitsOf(step.Operator); {
		case traits.Approves:
			err = c.requestApproval(run, step)
		case traits.MovesAlias:
			err = c.runAliasStep(run, step)
		default:
			continue
		}
		if err != nil && c.failPermanently(run, step, err.Error()) != nil {
			continue
		}
		started = true
		workflow.Proceed(run, c.now)
	}
	return started
}

func (c change) requestApproval(run *weirv1.Run, step *weirv1.Step) error {
	authors := slices.Concat([]string{run.User}, c.rootRun(run).GetEditors())
	if user := c.rootRun(run).GetTriggeredBy(); user != "" {
		authors = append(authors, user)
	}
	if err := workflow.RequestApproval(run, step, authors, c.now); err != nil {
		return err
	}
	c.notifyApproval(run, step)
	c.touchAncestors(run)
	return nil
}

// touchAncestors wakes the watchers of the runs above a child run, whose wait reasons name its pending approvals.
func (c change) touchAncestors(run *weirv1.Run) {
	for {
		id, _, _ := strings.Cut(run.Parent, "/")
		if run = c.run(id); run == nil {
			return
		}
		c.touch(run)
	}
}

// recordEditor notes that a user has changed the inputs or settings of a run, and so counts as one of its authors.
func (c change) recordEditor(run *weirv1.Run, user string) {
	if c.Has(RuleApprovals) && user != "" && user != run.User && !slices.Contains(run.Editors, user) && workflow.NeedsApproval(run.Steps) {
		run.Editors = append(run.Editors, user)
	}
}

// decideApproval ends a pending approval. The leader has checked the user's role.
func (c change) decideApproval(d *weirv1.ApprovalDecision, requestID string) error {
	run := c.run(d.GetRunId())
	step := findStep(run, d.GetStep())
	approves := d.GetDecision() == weirv1.Decision_DECISION_APPROVE
	switch {
	case step == nil:
		return fmt.Errorf("%w: step %q of run %s", ErrNotFound, d.GetStep(), d.GetRunId())
	case !approves && d.Decision != weirv1.Decision_DECISION_REJECT, len(d.Comment) > workflow.MaxApprovalComment:
		return fmt.Errorf("%w: the decision is unknown, or its comment is too long", ErrInvalid)
	}
	// A time limit may have expired before its tick was committed.
	if err := c.update(run, func() error { return nil }); err != nil {
		return err
	}
	switch {
	case !workflow.AwaitsApproval(step) || step.Attempt != d.Attempt:
		return fmt.Errorf("%w: %s", ErrInvalid, NotPending(run, step))
	case approves && slices.Contains(step.Approval.ExcludedUsers, d.User):
		return fmt.Errorf("%w: step %s forbids self-approval", ErrInvalid, step.Name)
	}
	step.Approval.RequestId = requestID
	c.touchAncestors(run)
	return c.update(run, func() error { return workflow.Decide(run, step, d, c.now) })
}

// NotPending explains why a decision about a step comes too early or too late.
func NotPending(run *weirv1.Run, step *weirv1.Step) string {
	subject := fmt.Sprintf("step %s of run %d", step.Name, run.Number)
	switch a := step.Approval; {
	case workflow.AwaitsApproval(step):
		return fmt.Sprintf("%s: it has made a new request in attempt %d; review it with 'weir run show %d'", subject, step.Attempt, run.Number)
	case a.GetDecision() == weirv1.Decision_DECISION_APPROVE:
		return fmt.Sprintf("%s: already approved by %s", subject, a.User)
	case workflow.StepEnded(step.State) && step.Reason != "":
		return fmt.Sprintf("%s: no longer waiting for approval (%s)", subject, step.Reason)
	}
	return subject + ": not waiting for approval; list the pending approvals with 'weir run approvals'"
}

// PendingApprovals returns up to limit pending approvals by run number, and their total. Unless runID is empty, they are
// those of that run and its descendants.
func (m *Machine) PendingApprovals(runID string, limit int) (pending []*weirv1.StepApproval, total uint64) {
	for _, o := range m.currentIndex().unfinished {
		for _, step := range o.run.Steps {
			if !workflow.AwaitsApproval(step) || !m.isRunVisible(o.run) || runID != "" && !m.IsPartOf(o.run.Id, runID) {
				continue
			}
			if total++; len(pending) < limit {
				pending = append(pending, m.describeApproval(o.run, step))
			}
		}
	}
	return pending, total
}

// DecidedBy returns the approval that the request with this id has decided, or nil.
func (m *Machine) DecidedBy(requestID string) *weirv1.StepApproval {
	run := m.run(m.lookup.receipts[requestID].GetRunId())
	for _, step := range run.GetSteps() {
		if step.Approval.GetRequestId() == requestID {
			return m.describeApproval(run, step)
		}
	}
	return nil
}

func (m *Machine) describeApproval(run *weirv1.Run, step *weirv1.Step) *weirv1.StepApproval {
	a := &weirv1.StepApproval{
		RunId: run.Id, Run: run.Number, Workflow: run.Workflow, Step: step.Name, Attempt: step.Attempt, Approval: proto.CloneOf(step.Approval),
		Submitter: run.User, Team: teamName(run.Team), RequestedAt: proto.CloneOf(step.StartedAt),
	}
	if end := workflow.ApprovalExpiry(run, step); !end.IsZero() && workflow.AwaitsApproval(step) {
		a.ExpiresAt = timestamppb.New(end)
	}
	if run.Parent != "" {
		a.RootRun = m.rootRun(run).GetNumber()
	}
	return a
}

// approvalReason returns the wait reason of a step that awaits approval. The command precedes the message, so that it
// remains visible on a narrow terminal.
func approvalReason(run *weirv1.Run, step *weirv1.Step) string {
	reason := fmt.Sprintf("needs approval ('weir run approve %d --step %s')", run.Number, step.Name)
	if message := step.Approval.Message; message != "" {
		reason += ": " + humanize.Excerpt(strings.Join(strings.Fields(message), " "), 200)
	}
	return reason
}

// childApprovalReason returns the wait reason of the first pending approval in the child runs of a step, or "".
func (m *Machine) childApprovalReason(step *weirv1.Step) string {
	if !step.NeedsApproval || !isActive(step) {
		return ""
	}
	for _, child := range step.Children.GetList() {
		if child.State != weirv1.RunState_RUN_STATE_RUNNING {
			continue
		}
		run := m.run(child.RunId)
		for _, inner := range run.GetSteps() {
			if workflow.AwaitsApproval(inner) {
				return approvalReason(run, inner)
			}
			if reason := m.childApprovalReason(inner); reason != "" {
				return reason
			}
		}
	}
	return ""
}
