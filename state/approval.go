package state

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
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
	authors := slices.Concat([]string{run.User}, c.RootRun(run).GetEditors())
	if user := c.RootRun(run).GetTriggeredBy(); user != "" {
		authors = append(authors, user)
	}
	if err := workflow.RequestApproval(run, step, authors, c.now); err != nil {
		return err
	}
	c.notifyApproval(run, step)
	c.touchAncestors(run)
	return nil
}

// touchAncestors wakes the watchers of a child run's ancestors, because their wait reasons name the child's pending
// approvals.
func (c change) touchAncestors(run *weirv1.Run) {
	for {
		id, _, _ := strings.Cut(run.Parent, "/")
		run = c.run(id)
		if run == nil {
			return
		}
		c.touch(run)
	}
}

// recordEditor notes that a user has changed the inputs or settings of a run, and so counts as one of its authors.
func (c change) recordEditor(run *weirv1.Run, user string) {
	if c.Has(rules.Approvals) && user != "" && user != run.User && !slices.Contains(run.Editors, user) && workflow.NeedsApproval(run.Steps) {
		run.Editors = append(run.Editors, user)
	}
}

// decideApproval ends a pending approval. The leader has checked the user's role.
func (c change) decideApproval(d *weirv1.ApprovalDecision, requestID string) error {
	run := c.run(d.GetRunId())
	step := proc.FindStep(run, d.GetStep())
	approves := d.GetDecision() == weirv1.Decision_DECISION_APPROVE
	switch {
	case step == nil:
		return fmt.Errorf("%w: step %q of run %s", rules.ErrNotFound, d.GetStep(), d.GetRunId())
	case !approves && d.Decision != weirv1.Decision_DECISION_REJECT, len(d.Comment) > workflow.MaxApprovalComment:
		return fmt.Errorf("%w: the decision is unknown, or its comment is too long", rules.ErrInvalid)
	}
	// A time limit may have expired before its tick was committed.
	if err := c.update(run, func() error { return nil }); err != nil {
		return err
	}
	switch {
	case !workflow.AwaitsApproval(step) || step.Attempt != d.Attempt:
		return fmt.Errorf("%w: %s", rules.ErrInvalid, NotPending(run, step))
	case approves && slices.Contains(step.Approval.ExcludedUsers, d.User):
		return fmt.Errorf("%w: step %s forbids self-approval", rules.ErrInvalid, step.Name)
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

// DecidedBy returns the approval that the request with this id has decided, or nil.
func (m *Machine) DecidedBy(requestID string) *weirv1.StepApproval {
	run := m.run(m.lookup.receipts[requestID].GetRunId())
	for _, step := range run.GetSteps() {
		if step.Approval.GetRequestId() == requestID {
			return m.DescribeApproval(run, step)
		}
	}
	return nil
}

// DescribeApproval returns the approval of a step as the API reports it.
func (m *Machine) DescribeApproval(run *weirv1.Run, step *weirv1.Step) *weirv1.StepApproval {
	a := &weirv1.StepApproval{
		RunId: run.Id, Run: run.Number, Workflow: run.Workflow, Step: step.Name, Attempt: step.Attempt, Approval: proto.CloneOf(step.Approval),
		Submitter: run.User, Team: access.TeamName(run.Team), RequestedAt: proto.CloneOf(step.StartedAt),
	}
	if end := workflow.ApprovalExpiry(run, step); !end.IsZero() && workflow.AwaitsApproval(step) {
		a.ExpiresAt = timestamppb.New(end)
	}
	if run.Parent != "" {
		a.RootRun = m.RootRun(run).GetNumber()
	}
	return a
}

// runAliasStep moves the alias of a queued alias step and completes the step. If it returns an error, the step fails with
// that error.
func (c change) runAliasStep(run *weirv1.Run, step *weirv1.Step) error {
	var config struct {
		Model, Data json.RawMessage
		Alias       string
	}
	if err := json.Unmarshal([]byte(step.Config), &config); err != nil {
		return fmt.Errorf("settings: %w", err)
	}
	if problem := workflow.CheckAlias(config.Alias); problem != "" {
		return errors.New(problem)
	}
	team := access.TeamName(run.Team)
	visible := c.For(rbac.Teams{team})
	target, err := visible.modelTarget(config.Model)
	if config.Model == nil {
		target, err = visible.dataTarget(string(config.Data), slices.Concat(run.Names, c.RootRun(run).GetNames()))
	}
	if err != nil {
		return err
	}
	if owner := c.Owner(access.Object{Kind: target.Kind, Name: target.Name}, nil).Team; owner != team {
		return fmt.Errorf("%s belongs to team %s, which shares it read-only; only that team can move its aliases", target.Name, owner)
	}
	previous := c.NameRecord(target.Kind, target.Name).GetAliases()[config.Alias]
	if target.Kind != access.KindModel {
		c.moveAlias(target.Kind, target.Name, config.Alias, target.Version, run)
	} else if blocked := c.moveAliasOfRun(run, config.Alias, c.ModelVersion(target.Name, target.Version)); blocked != nil {
		if blocked.isExpected {
			return workflow.SkipStep(step, blocked.cause.Error(), c.now)
		}
		return blocked
	}
	return workflow.SucceedStep(run, step.Name, map[string]string{
		"name":     strconv.Quote(target.Name),
		"version":  strconv.FormatUint(target.Version, 10),
		"previous": strconv.FormatUint(previous, 10),
	}, c.now)
}

// modelTarget returns the registered version that the setting "model" holds.
func (m *Machine) modelTarget(value json.RawMessage) (*weirv1.NameUse, error) {
	var exported model.Exported
	if json.Unmarshal(value, &exported) != nil || exported.Version == 0 {
		return nil, errors.New("model: only a registered version can have an alias; reference the output of an export step")
	}
	if v := m.ModelVersion(exported.Name, exported.Version); v == nil || v.Prefix != exported.Prefix {
		return nil, fmt.Errorf("model: %s@%d does not exist; list the versions with 'weir model ls'", exported.Name, exported.Version)
	}
	return &weirv1.NameUse{Kind: access.KindModel, Name: exported.Name, Version: exported.Version}, nil
}

// dataTarget returns the dataset version that the setting "data" holds. If the dataset's name was known at submission, it
// has already been replaced with the content, and the version is looked up in names. A name that comes from a step's
// output is resolved now.
func (m *Machine) dataTarget(value string, names []*weirv1.NameUse) (*weirv1.NameUse, error) {
	var found *weirv1.NameUse
	for _, use := range names {
		if use.Kind != access.KindData || !IsInput(use, map[string]string{"data": value}) || !m.hasVersion(access.KindData, use.Name, use.Version) {
			continue
		}
		if found != nil && (found.Name != use.Name || found.Version != use.Version) {
			return nil, fmt.Errorf("data: the run uses %s@%d and %s@%d, which have the same content; reference only one of them",
				found.Name, found.Version, use.Name, use.Version)
		}
		found = use
	}
	if found != nil {
		return found, nil
	}
	var text string
	_ = json.Unmarshal([]byte(value), &text) // Any other value is not a name.
	name, ok := workflow.ParseName(text)
	if !ok || name.OrNone {
		return nil, errors.New("data: only a registered version can have an alias; register the file with 'weir data add', and pass NAME@VERSION")
	}
	found, err := m.Find(access.KindData, name)
	if err != nil {
		return nil, errors.New("data: " + strings.TrimPrefix(err.Error(), rules.ErrNotFound.Error()+": "))
	}
	return found, nil
}
