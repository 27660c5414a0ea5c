package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/slurm"
	"github.com/weir-ml/weir/slurm/batch"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/batchjob"
	"github.com/weir-ml/weir/state/loggedrun"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// maxTargetsPerEntry limits the jobs that one log entry changes.
	maxTargetsPerEntry = 500
	// maxChangedJobs limits the job ids in a request.
	maxChangedJobs = 1000
)

// refusalMessages match Slurm's error messages.
var refusalMessages = map[weirv1.JobRefusal_Cause]string{
	weirv1.JobRefusal_CAUSE_UNKNOWN_JOB:   "Invalid job id specified",
	weirv1.JobRefusal_CAUSE_DENIED:        "Access/permission denied",
	weirv1.JobRefusal_CAUSE_ENDED:         "Job has already finished",
	weirv1.JobRefusal_CAUSE_PENDING:       "Job is pending execution",
	weirv1.JobRefusal_CAUSE_NOT_PENDING:   "Job is no longer pending execution",
	weirv1.JobRefusal_CAUSE_NOT_SUSPENDED: "Job is not suspended",
	weirv1.JobRefusal_CAUSE_SUSPENDED:     "Job is current suspended, requested operation disabled",
	weirv1.JobRefusal_CAUSE_DISABLED:      "Requested operation is presently disabled",
	weirv1.JobRefusal_CAUSE_DEPENDENCY:    batch.BadDependency,
}

// jobChanges resolves a request into the jobs to change and the refusals.
type jobChanges struct {
	*call
	change *weirv1.JobChange
	// targets are grouped by team, because each entry applies to one team.
	targets  map[string][]*weirv1.JobTarget
	refusals []*weirv1.JobRefusal
}

// ChangeJobs applies a change to each job that permits it, and returns a refusal for each of the others.
func (h Handler) ChangeJobs(ctx context.Context, request *weirv1.ChangeJobsRequest) (*weirv1.ChangeJobsResponse, error) {
	refusals, err := h.newCall(ctx).changeJobs(ctx, request)
	return &weirv1.ChangeJobsResponse{Refusals: refusals}, err
}

func (c *call) changeJobs(ctx context.Context, request *weirv1.ChangeJobsRequest) ([]*weirv1.JobRefusal, error) {
	if err := checkJobChange(request.GetChange()); err != nil {
		return nil, rejectionError(err)
	}
	if len(request.GetJobs()) > maxChangedJobs {
		return nil, status.Errorf(codes.InvalidArgument, "at most %d jobs can be changed per request; split the request", maxChangedJobs)
	}
	if err := c.Read(ctx, func(*state.Machine) {}); err != nil {
		return nil, err
	}
	changes := &jobChanges{call: c, change: request.Change, targets: make(map[string][]*weirv1.JobTarget)}
	resolved := make(map[uint64]bool) // An id without indexes may cover many array tasks, so it is resolved only once.
	for _, id := range request.GetJobs() {
		if resolved[id.GetId()] {
			continue
		}
		resolved[id.GetId()] = len(id.GetIndices()) == 0
		if err := changes.resolve(ctx, id); err != nil {
			return nil, err
		}
	}
	for team, targets := range changes.targets {
		entry := &weirv1.JobsChange{Change: changes.change, User: auth.CallOf(ctx).User}
		var err error
		if entry.Dependencies, entry.AnyDependency, err = c.readDependency(ctx, changes.change.GetDependency(), team); err != nil {
			return nil, err
		}
		for i, chunk := range slices.Collect(slices.Chunk(targets, maxTargetsPerEntry)) {
			requestID := ""
			entry.Targets = chunk
			if request.GetRequestId() != "" {
				requestID = fmt.Sprintf("%s/%s/%d", request.RequestId, chunk[0].RunId, i) // One array may start several chunks, hence the index.
			}
			if err := c.commitJobs(ctx, requestID, entry); err != nil {
				return nil, err
			}
		}
	}
	return changes.refusals, nil
}

func checkJobChange(change *weirv1.JobChange) error {
	switch limit := maxJobTime.Milliseconds(); {
	case weirv1.JobChange_Verb_name[int32(change.GetVerb())] == "" || change.GetVerb() == 0:
		return errors.New("the 'verb' field of the job change is missing or invalid")
	case change.Verb == weirv1.JobChange_VERB_SIGNAL && slurm.SignalNumber(change.Signal.GetName()) == 0:
		return fmt.Errorf("invalid signal %q; use a name such as SIGUSR1", change.Signal.GetName())
	case change.GetTimeLimitMs() > uint64(limit) || change.MoreTimeMs > limit || change.MoreTimeMs < -limit:
		return errors.New("the time limit must be at most 100 years")
	case change.Name != nil && (*change.Name == "" || len(*change.Name) > maxJobNameBytes):
		return fmt.Errorf("the job name must be 1 to %d bytes long", maxJobNameBytes)
	case change.Begin != nil && !change.Begin.IsValid():
		return errors.New("the begin time is out of range")
	case change.Priority != nil:
		if _, err := workflow.ParsePriority(*change.Priority); err != nil {
			return batch.Rejection{Reason: batch.BadQOS, Detail: err.Error()}
		}
	}
	return loggedrun.CheckLabels(nil, change.GetComment())
}

func (c *jobChanges) refuse(id *weirv1.JobID, cause weirv1.JobRefusal_Cause) {
	c.refusals = append(c.refusals, &weirv1.JobRefusal{Job: id, Cause: cause, Message: refusalMessages[cause]})
}

func (c *jobChanges) isRequeue() bool {
	return c.change.Verb == weirv1.JobChange_VERB_REQUEUE || c.change.Verb == weirv1.JobChange_VERB_REQUEUE_HOLD
}

// resolve adds the targets and refusals for one job id.
func (c *jobChanges) resolve(ctx context.Context, id *weirv1.JobID) error {
	var arrayID, team string
	var indices []uint32 // array tasks to change individually
	var waiting batch.Indices
	found, err := c.runs().VisitNumber(ctx, id.GetId(), func(m *state.Machine, run *weirv1.Run) {
		array := run.Job.GetArray()
		if array == nil && len(id.Indices) > 0 {
			c.refuse(id, weirv1.JobRefusal_CAUSE_UNKNOWN_JOB)
			return
		}
		isSingleTarget := array == nil || (len(id.Indices) == 0 && !c.isRequeue())
		if isSingleTarget || !c.Caller().CanModify(run.Team, run.User) || batchjob.CheckChange(run, c.change) == weirv1.JobRefusal_CAUSE_DISABLED {
			c.addTarget(m, id, run)
			return
		}
		arrayID, team, waiting = run.Id, access.TeamName(run.Team), slices.Clone(array.Waiting)
		indices = slices.DeleteFunc(slices.Clone(id.Indices), func(index uint32) bool { return !batch.HasTask(array, index) })
		if len(id.Indices) == 0 {
			indices = slices.DeleteFunc(batch.TasksOf(array), func(index uint32) bool { return waiting.Has(index) || batch.Indices(array.Queued).Has(index) })
		} else if len(indices) == 0 {
			c.refuse(id, weirv1.JobRefusal_CAUSE_UNKNOWN_JOB)
		}
	})
	if !found && err == nil {
		c.refuse(id, weirv1.JobRefusal_CAUSE_UNKNOWN_JOB)
	}
	if err != nil || len(indices) == 0 {
		return err
	}
	return c.resolveTasks(ctx, id.Id, arrayID, team, indices, waiting)
}

// resolveTasks is resolve for individual tasks of an array. Tasks that have no run are changed through the array's run.
func (c *jobChanges) resolveTasks(ctx context.Context, number uint64, arrayID, team string, indices []uint32, waiting batch.Indices) error {
	var ids []string
	for _, index := range indices {
		if !waiting.Has(index) {
			ids = append(ids, batchjob.ArrayTaskID(arrayID, index))
		}
	}
	var withRun batch.Indices
	if err := c.runs().Visit(ctx, ids, func(m *state.Machine, run *weirv1.Run) {
		index := run.Job.GetTask().GetIndex()
		withRun = withRun.With(index)
		c.addTarget(m, &weirv1.JobID{Id: number, Indices: []uint32{index}}, run)
	}); err != nil {
		return err
	}
	var withoutRun []uint32
	verb := c.change.Verb
	needsProcess := verb == weirv1.JobChange_VERB_SIGNAL || verb == weirv1.JobChange_VERB_SUSPEND || verb == weirv1.JobChange_VERB_RESUME
	for _, index := range slices.DeleteFunc(indices, withRun.Has) {
		id := &weirv1.JobID{Id: number, Indices: []uint32{index}}
		switch {
		case !waiting.Has(index) && verb != weirv1.JobChange_VERB_REQUEUE:
			c.refuse(id, weirv1.JobRefusal_CAUSE_ENDED)
		case waiting.Has(index) && (c.isRequeue() || needsProcess):
			c.refuse(id, weirv1.JobRefusal_CAUSE_PENDING)
		default:
			withoutRun = append(withoutRun, index)
		}
	}
	if len(withoutRun) > 0 {
		c.targets[team] = append(c.targets[team], &weirv1.JobTarget{RunId: arrayID, Indices: withoutRun})
	}
	return nil
}

// addTarget adds a run to the targets, or records why it is refused.
func (c *jobChanges) addTarget(m *state.Machine, id *weirv1.JobID, run *weirv1.Run) {
	cause := batchjob.CheckChange(run, c.change)
	dependencies, _, _ := batch.ParseDependency(c.change.GetDependency()) // A syntax error fails the whole call later.
	switch {
	case !c.Caller().CanModify(run.Team, run.User) || (cause == 0 && delaysOthers(run, c.change) && !c.Caller().HasRole(rbac.Operator, run.Team)):
		c.refuse(id, weirv1.JobRefusal_CAUSE_DENIED)
	case cause == weirv1.JobRefusal_CAUSE_PENDING && c.change.Verb == weirv1.JobChange_VERB_REQUEUE && batchjob.IsRequeuing(run):
		// Already done. A preempted job requeues itself from its signal handler, and must not see that as a failure.
	case cause != 0:
		c.refuse(id, cause)
	case m.WaitsFor(dependencies, run.Number):
		c.refuse(id, weirv1.JobRefusal_CAUSE_DEPENDENCY)
	default:
		team := access.TeamName(run.Team)
		c.targets[team] = append(c.targets[team], &weirv1.JobTarget{RunId: run.Id})
	}
}

// delaysOthers reports whether a change lets a job hold its nodes longer than the scheduler planned. As in Slurm, that
// requires the operator role.
func delaysOthers(run *weirv1.Run, change *weirv1.JobChange) bool {
	oldLimit := batchjob.TimeLimit(run)
	newLimit := batchjob.LimitAfter(run, change)
	isExtended := oldLimit > 0 && (newLimit == 0 || newLimit > oldLimit)
	disablesRequeue := change.Requeue != nil && !*change.Requeue && slices.ContainsFunc(run.Steps, (*weirv1.Step).GetPreemptible)
	changesSuspension := change.Verb == weirv1.JobChange_VERB_SUSPEND || change.Verb == weirv1.JobChange_VERB_RESUME
	return changesSuspension || (batchjob.HasStarted(run) && (isExtended || disablesRequeue))
}

// commitJobs commits a change. For a requeue, it restores archived jobs and their arrays to the state.
func (c *call) commitJobs(ctx context.Context, requestID string, change *weirv1.JobsChange) error {
	entry := &weirv1.Entry{RequestId: requestID, Command: &weirv1.Entry_ChangeJobs{ChangeJobs: change}}
	if verb := change.Change.Verb; verb != weirv1.JobChange_VERB_REQUEUE && verb != weirv1.JobChange_VERB_REQUEUE_HOLD {
		return c.Commit(ctx, entry)
	}
	ids := make([]string, len(change.Targets))
	for i, target := range change.Targets {
		ids[i] = target.RunId
	}
	_, err := c.runs().ChangeAll(ctx, ids, entry, true)
	return err
}

// RetryJob implements RetryRun for a batch job by requeueing it. For an array, it requeues the tasks that have not
// succeeded.
func (h Handler) RetryJob(ctx context.Context, run *weirv1.Run, request *weirv1.RetryRunRequest) (*weirv1.RetryRunResponse, error) {
	c := h.newCall(ctx)
	id, array := &weirv1.JobID{Id: run.Number}, run.Job.Array
	switch {
	case len(request.GetInputs())+len(request.GetSettings()) > 0:
		return nil, status.Errorf(codes.InvalidArgument, "run %d is a batch job, which has no inputs or settings; resubmit its script", run.Number)
	case !workflow.RunEnded(run.State):
		return nil, status.Errorf(codes.InvalidArgument, "run %d has not finished; restart it with 'scontrol requeue %[1]d'", run.Number)
	case run.State == weirv1.RunState_RUN_STATE_SUCCEEDED && request.GetStep() == "":
		return nil, status.Errorf(codes.InvalidArgument, "run %d has succeeded; run it again with 'scontrol requeue %[1]d'", run.Number)
	case array != nil && request.GetStep() == "":
		id.Indices = slices.DeleteFunc(batch.TasksOf(array), batch.Indices(array.Succeeded).Has)
	}
	refusals, err := c.changeJobs(ctx, &weirv1.ChangeJobsRequest{
		RequestId: request.GetRequestId(), Jobs: []*weirv1.JobID{id}, Change: &weirv1.JobChange{Verb: weirv1.JobChange_VERB_REQUEUE},
	})
	switch {
	case err != nil:
		return nil, err
	case len(refusals) > 0 && refusals[0].Cause == weirv1.JobRefusal_CAUSE_DENIED:
		return nil, status.Errorf(codes.PermissionDenied, "this run belongs to %s; changing it requires the operator role in its team",
			cmp.Or(run.User, "another user"))
	case len(refusals) > 0:
		return nil, status.Errorf(codes.FailedPrecondition,
			"run %d cannot be requeued: it was started by srun or salloc, or submitted with --no-requeue", run.Number)
	}
	run, err = c.runs().Reload(run.Id)
	return &weirv1.RetryRunResponse{Run: run}, err
}
