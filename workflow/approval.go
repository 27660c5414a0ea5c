package workflow

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

const (
	// maxApprovalMessage is the length in bytes at which the message of an approve step is truncated.
	maxApprovalMessage = 2000
	// MaxApprovalComment limits the comment of a decision, in bytes.
	MaxApprovalComment = 1000
)

// processFields are the fields of a step that have no meaning without a process.
var processFields = []string{"resources", "secrets", "python", "image", "where", "retries", "restarts", "grace", "preemptible"}

// checkProcessless reports the mistakes in a step that the coordinators perform themselves.
func (c *compiler) checkProcessless(op *Operator, f syntax.Field) {
	if !op.Processless() {
		return
	}
	for _, name := range processFields {
		if n := f.Value.Get(name); n != nil {
			c.Report(n.At, "%s does not support '%s', because it runs no process; remove it", op.Name, name)
		}
	}
	if n := f.Value.Get("with").Get("model"); n != nil && op.MovesAlias && c.isTrained(n) {
		c.Report(n.At, "model: only a registered version can have an alias; reference the output of an export step")
	}
}

// AwaitsApproval reports whether a step is waiting for a user's decision.
func AwaitsApproval(step *weirv1.Step) bool {
	return step.GetApproval() != nil && step.State == weirv1.StepState_STEP_STATE_RUNNING
}

// RequestApproval starts a queued approve step. authors are the users whose approval would be a self-approval.
func RequestApproval(run *weirv1.Run, step *weirv1.Step, authors []string, now time.Time) error {
	var config struct {
		Message      any
		Role         string
		SelfApproval bool `json:"self_approval"`
	}
	if err := json.Unmarshal([]byte(step.Config), &config); err != nil {
		return fmt.Errorf("settings: %w", err)
	}
	message, isText := config.Message.(string)
	if (config.Message != nil && !isText) || IsStored(message) {
		return fmt.Errorf("message: a referenced value is too large; output a summary of at most %d bytes", maxApprovalMessage)
	}
	if err := StartStep(run, step.Name, now); err != nil {
		return err
	}
	step.Approval = &weirv1.Approval{Message: humanize.Excerpt(plainText(message), maxApprovalMessage), Role: config.Role}
	if !config.SelfApproval {
		step.Approval.ForbidsSelfApproval = true
		step.Approval.ExcludedUsers = authors
	}
	return nil
}

// Decide ends a step that awaits approval: it succeeds if it is approved, and fails otherwise. The caller must call Proceed
// afterward.
func Decide(run *weirv1.Run, step *weirv1.Step, d *weirv1.ApprovalDecision, now time.Time) error {
	a := step.Approval
	a.Decision, a.User, a.Comment, a.DecidedAt = d.Decision, plainText(d.User), plainText(d.Comment), timestamppb.New(now)
	if d.Decision == weirv1.Decision_DECISION_APPROVE {
		return SucceedStep(run, step.Name, map[string]string{
			"user":    syntax.EncodeJSON(a.User),
			"time":    syntax.EncodeJSON(now.UTC().Format(time.RFC3339)),
			"comment": syntax.EncodeJSON(a.Comment),
		}, now)
	}
	message := "rejected"
	if a.User != "" {
		message += " by " + a.User
	}
	if a.Comment != "" {
		message += ": " + strings.Join(strings.Fields(a.Comment), " ")
	}
	return FailStep(run, step.Name, &weirv1.Failure{Step: step.Name, Attempt: step.Attempt, Message: message}, now)
}

// ApprovalExpiry returns when a pending approval expires through the timeout of its step or run, or the zero time.
func ApprovalExpiry(run *weirv1.Run, step *weirv1.Step) time.Time {
	end := deadline(step)
	if runEnd := runDeadline(run); !step.OutlivesFailure && !runEnd.IsZero() && (end.IsZero() || runEnd.Before(end)) {
		return runEnd
	}
	return end
}

// plainText removes the control characters with which a text could change what an approver's terminal displays.
func plainText(text string) string {
	return strings.TrimSpace(strings.Map(func(r rune) rune {
		if (r != '\n' && r != '\t' && unicode.IsControl(r)) || unicode.Is(unicode.Bidi_Control, r) {
			return -1
		}
		return r
	}, text))
}

// NeedsApproval reports whether any of the steps is an approve step or has one in its child runs.
func NeedsApproval(steps []*weirv1.Step) bool {
	return slices.ContainsFunc(steps, (*weirv1.Step).GetNeedsApproval)
}

// SkippedApproval reports whether a step has ended without asking for one of its approvals.
func SkippedApproval(step *weirv1.Step) bool {
	isSkipped := step.NeedsApproval && step.State == weirv1.StepState_STEP_STATE_SKIPPED
	return isSkipped || (step.SkippedApproval && step.State == weirv1.StepState_STEP_STATE_SUCCEEDED)
}

// approvalsGuarding returns the other steps with an approval on which the named steps depend, directly or not. Failure
// handlers run with or without an approval, so they do not count. steps must be in topological order.
func approvalsGuarding(steps []*weirv1.Step, names []string) (approvals []string) {
	needed := make(map[string]bool)
	for _, step := range slices.Backward(steps) {
		named := slices.Contains(names, step.Name)
		if needed[step.Name] && step.NeedsApproval && !named {
			approvals = append(approvals, step.Name)
		}
		if (named || needed[step.Name]) && !step.OutlivesFailure {
			for _, dep := range step.Needs {
				needed[dep] = true
			}
		}
	}
	return approvals
}

// queueIfApproved queues step i once all approvals that guard it have been granted (AP4). Checking only its direct
// dependencies would miss a skipped, pending or rejected approval behind a skipped dependency, and an approval that
// a child run skipped.
func (p *planner) queueIfApproved(i int) bool {
	granted := true
	for _, name := range approvalsGuarding(p.run.Steps, []string{p.run.Steps[i].Name}) {
		switch state := p.states[p.index(name)]; {
		case state == weirv1.StepState_STEP_STATE_SKIPPED:
			return p.skip(i, fmt.Sprintf("it needs the approval in step %s, which was skipped", name))
		case state == weirv1.StepState_STEP_STATE_SUCCEEDED && p.run.Steps[p.index(name)].SkippedApproval:
			return p.skip(i, fmt.Sprintf("it needs an approval inside step %s, which was skipped", name))
		case state == weirv1.StepState_STEP_STATE_SUCCEEDED:
		case StepEnded(state):
			return p.cancel(i, fmt.Sprintf("it needs the approval in step %s, which was not granted", name))
		default:
			granted = false
		}
	}
	return granted && p.queue(i, false)
}

// renewApprovals resets each approval that a reproduction reused from the original run, if the approval guards a step
// that runs again (AP3). submitted holds the steps as they were before any was reused.
func renewApprovals(run *weirv1.Run, submitted []*weirv1.Step) {
	var executed []string
	for _, step := range run.Steps {
		if step.ReusedFrom == "" {
			executed = append(executed, step.Name)
		}
	}
	guards := approvalsGuarding(submitted, executed)
	for i, step := range submitted {
		if slices.Contains(guards, step.Name) {
			run.Steps[i] = step
		}
	}
}

// withApprovals returns names, the steps that a retry was asked to repeat, plus the approvals that guard those steps or
// their dependents (AP3).
func withApprovals(steps []*weirv1.Step, names []string) []string {
	if !NeedsApproval(steps) {
		return names
	}
	for {
		repeated := slices.Clone(names)
		for _, step := range steps {
			if slices.ContainsFunc(step.Needs, func(dep string) bool { return slices.Contains(repeated, dep) }) {
				repeated = append(repeated, step.Name)
			}
		}
		guards := approvalsGuarding(steps, repeated)
		if len(guards) == 0 {
			break
		}
		names = append(names, guards...)
	}
	return names
}
