package stateview

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/batchjob"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/gangplan"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// PendingApprovals returns up to limit pending approvals by run number, and their total. Unless runID is empty, it
// considers only that run and its descendants.
func PendingApprovals(m *state.Machine, runID string, limit int) (pending []*weirv1.StepApproval, total uint64) {
	for run := range m.UnfinishedRuns() {
		for _, step := range run.Steps {
			if !workflow.AwaitsApproval(step) || (runID != "" && !IsPartOf(m, run.Id, runID)) {
				continue
			}
			total++
			if len(pending) < limit {
				pending = append(pending, m.DescribeApproval(run, step))
			}
		}
	}
	return pending, total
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
func childApprovalReason(m *state.Machine, step *weirv1.Step) string {
	if !step.NeedsApproval || !proc.IsActive(step) {
		return ""
	}
	for _, child := range step.Children.GetList() {
		if child.State != weirv1.RunState_RUN_STATE_RUNNING {
			continue
		}
		run := m.RunByID(child.RunId)
		for _, inner := range run.GetSteps() {
			if workflow.AwaitsApproval(inner) {
				return approvalReason(run, inner)
			}
			if reason := childApprovalReason(m, inner); reason != "" {
				return reason
			}
		}
	}
	return ""
}

// WaitReasons holds the leader's knowledge of why work is blocked. It is not replicated (QU8).
type WaitReasons struct {
	// Capacity returns why the step, deployment or pool with the given key is not placed, or "" if it is not waiting
	// for a node. It may be nil.
	Capacity func(work string) string
	// Tasks maps the id of a running task to what it is waiting for.
	Tasks map[string]string
	// Store is the reason why the leader cannot write to the blob store, which blocks all checkpoint commits.
	Store string
	// Stalls holds the stalled training jobs, by id. The values must not be modified.
	Stalls map[string]Stall
}

// Stall describes a training job whose next training step is overdue.
type Stall struct {
	Since  time.Time
	Reason string
	// IsGuess is set if the leader has found no cause, so any reason from a task or the scheduler takes precedence.
	IsGuess bool
}

// withReason returns the stall for a step that also has the given wait reason, which may be empty.
func (s Stall) withReason(reason string) *weirv1.TrainingStall {
	switch {
	case reason == "":
		reason = s.Reason
	case !s.IsGuess:
		reason = s.Reason + "; " + reason
	}
	return &weirv1.TrainingStall{Since: timestamppb.New(s.Since), Reason: reason}
}

// Explain sets the Reason of each blocked step of run. The run must be a copy, such as Machine.FindRun returns.
func Explain(m *state.Machine, run *weirv1.Run, o WaitReasons) {
	if workflow.RunEnded(run.State) {
		return
	}
	for _, step := range run.Steps {
		if _, message := batchjob.WithheldReason(run); message != "" && !proc.HasLiveTasks(run) && !workflow.StepEnded(step.State) {
			step.Reason = message
			continue
		}
		if run.AwaitsTurn && !workflow.StepEnded(step.State) {
			step.Reason = TurnReason(m, run)
		}
		if !proc.IsActive(step) {
			continue
		}
		if workflow.AwaitsApproval(step) {
			step.Reason = approvalReason(run, step)
			continue
		}
		if step.Children != nil {
			step.Reason = cmp.Or(childApprovalReason(m, step), childrenReason(m, step.Children, o), step.Reason)
			continue
		}
		gang := run.Id + "/" + step.Name
		if config, err := deploy.ConfigOf(step); proc.IsDeploy(step) && err == nil {
			gang = servingGang(config.Name, m.DeploymentByName(config.Name))
		}
		step.Reason = cmp.Or(o.capacityReason(gang), firstReason(o.Tasks, run.Id+"/"+step.Name), firstReason(o.Tasks, gang), step.Reason)
		if step.Yield != nil {
			step.Reason = cmp.Or(o.Store, "committing a checkpoint before preemption")
		}
		if proc.IsTraining(step) && step.State == weirv1.StepState_STEP_STATE_RUNNING {
			step.Reason = cmp.Or(step.Reason, o.Store)
			if stall, ok := o.Stalls[gang]; ok {
				step.TrainingStall = stall.withReason(step.Reason)
			}
		}
	}
}

// servingGang returns the key of the processes that serve a deployment. d is nil if the deployment does not exist yet.
func servingGang(name string, d *weirv1.Deployment) string {
	if d.GetPool() != "" && !d.Next.GetIsolated() {
		return taskid.PoolOwner + "/" + d.Pool
	}
	return taskid.DeploymentOwner + "/" + name
}

// ExplainDeployment returns why a deployment's pending version is not loaded yet, or "" if none is pending or the
// reason is unknown.
func ExplainDeployment(d *weirv1.Deployment, o WaitReasons) string {
	if !deploy.IsLoading(d) {
		return ""
	}
	gang := servingGang(d.Name, d)
	return cmp.Or(o.capacityReason(gang), firstReason(o.Tasks, gang))
}

func (o WaitReasons) capacityReason(work string) string {
	if o.Capacity == nil {
		return ""
	}
	return o.Capacity(work)
}

// childrenReason returns why none of a step's child runs is progressing, or "" if one is.
func childrenReason(m *state.Machine, children *weirv1.Children, o WaitReasons) string {
	reason := ""
	for _, child := range children.List {
		if child.State != weirv1.RunState_RUN_STATE_RUNNING {
			continue
		}
		for _, step := range m.RunByID(child.RunId).GetSteps() {
			if step.State == weirv1.StepState_STEP_STATE_RUNNING {
				return ""
			}
			if reason != "" {
				continue
			}
			if childReason := o.capacityReason(child.RunId + "/" + step.Name); childReason != "" {
				reason = fmt.Sprintf("run %d: %s", child.Number, childReason)
			}
		}
	}
	return reason
}

// firstReason returns the reason for the key gang or, failing that, for the first key below it.
func firstReason(reasons map[string]string, gang string) string {
	if reason := reasons[gang]; reason != "" {
		return reason
	}
	first := ""
	for key := range reasons {
		if strings.HasPrefix(key, gang+"/") && (first == "" || key < first) {
			first = key
		}
	}
	return reasons[first]
}

// IsServing reports whether a gang key or task id belongs to a deployment or pool rather than a run.
func IsServing(name string) bool {
	return strings.HasPrefix(name, taskid.DeploymentOwner+"/") || strings.HasPrefix(name, taskid.PoolOwner+"/")
}

// Queue returns up to limit items of blocked work with their reasons: first the work that needs nodes, in plan order,
// then tasks that wait for something else. total counts all items. last maps the name of each item to the index of its
// last gang in the plan.
func Queue(m *state.Machine, plan *schedule.Plan, o WaitReasons, limit int) (queue []*weirv1.WaitingWork, total int, last map[string]int) {
	last = make(map[string]int)
	known := make(map[string]*weirv1.WaitingWork)
	add := func(w *weirv1.WaitingWork) *weirv1.WaitingWork {
		if known[w.Name] != nil {
			return known[w.Name]
		}
		total++
		if len(queue) < limit {
			queue, known[w.Name] = append(queue, w), w
		}
		return w
	}
	for i := range plan.Waiting {
		gang := &plan.Waiting[i]
		var w *weirv1.WaitingWork
		switch {
		case gang.Cause == weirv1.WaitCause_WAIT_CAUSE_PAUSE:
			continue
		case gang.Team != "" && !m.Sees(gang.Team):
			w = add(&weirv1.WaitingWork{Name: schedule.OthersWork, Since: timestamppb.New(gang.Since)})
		case len(queue) == limit && known[gang.Name] == nil:
			total++
			continue
		default:
			w = waitingWork(m, gang.Key)
			if w == nil {
				continue
			}
			w = add(w)
			if w.Reason == "" {
				w.Reason = o.capacityReason(gang.Work())
			}
		}
		w.Processes += uint32(len(gang.Tasks))
		w.Needs = schedule.FromProto(w.Needs).Plus(gang.Needs()).Proto()
		last[w.Name] = i
	}
	for _, id := range slices.Sorted(maps.Keys(o.Tasks)) {
		if w := waitingWork(m, id); w != nil {
			w.Reason = o.Tasks[id]
			add(w)
		}
	}
	return queue, total, last
}

// QueuedGang describes a waiting gang of a plan, without the fields that the caller computes from the plan. It returns
// nil if the gang's run or deployment no longer exists.
func QueuedGang(m *state.Machine, w *schedule.Waiting) *weirv1.QueuedGang {
	work := waitingWork(m, w.Key)
	if work == nil {
		return nil
	}
	run, _, _ := strings.Cut(w.Key, "/")
	gang := &weirv1.QueuedGang{
		Name: work.Name, Run: work.Run, Step: work.Step, Deployment: work.Deployment, Workflow: m.RunByID(run).GetWorkflow(), Since: work.Since,
		Team: w.Team, Person: w.User, Priority: w.Priority, Processes: uint32(len(w.Tasks)), Needs: w.Needs().Proto(), Cause: w.Cause,
	}
	if r := w.Reservation; r != nil && r.For == w.Gang {
		gang.Reserved = r.Nodes
	}
	return gang
}

// IsPartOf reports whether the gang with the given key belongs to a run or to one of its descendants.
func IsPartOf(m *state.Machine, key, runID string) bool {
	for key != "" {
		id, _, _ := strings.Cut(key, "/")
		if id == runID {
			return true
		}
		key = m.RunByID(id).GetParent()
	}
	return false
}

// waitingWork identifies the step or deployment of a gang key or task id. It returns nil if that no longer exists.
func waitingWork(m *state.Machine, key string) *weirv1.WaitingWork {
	first, rest, _ := strings.Cut(key, "/")
	second, _, _ := strings.Cut(rest, "/")
	switch first {
	case taskid.DeploymentOwner:
		d := m.DeploymentByName(second)
		if d == nil {
			return nil
		}
		since := d.UpdatedAt
		if d.Next.GetStartedAt() != nil {
			since = d.Next.StartedAt
		}
		return &weirv1.WaitingWork{Name: "deployment " + second, Deployment: second, Since: since, Team: access.TeamName(d.Team)}
	case taskid.PoolOwner:
		pool := m.PoolByName(second)
		if pool == nil {
			return nil
		}
		return &weirv1.WaitingWork{Name: deploy.PoolTitle(pool), Since: pool.UpdatedAt}
	}
	run := m.RunByID(first)
	step := proc.FindStep(run, second)
	if step == nil {
		return nil
	}
	since := timestamppb.New(cmp.Or(step.QueuedAt, run.SubmittedAt).AsTime())
	return &weirv1.WaitingWork{Name: gangplan.WorkName(run, second), Run: run.Number, Step: second, Since: since, Team: access.TeamName(run.Team)}
}
