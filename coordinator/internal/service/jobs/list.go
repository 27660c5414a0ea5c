package jobs

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/slurm/batch"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/batchjob"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/runs"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	// maxJobUsers limits the users in a request.
	maxJobUsers = 1000
	// maxListedJobs limits the job ids in a request. It exceeds what fits into a command-line argument.
	maxListedJobs = 100_000
)

// jobPage accumulates one page of ListJobs.
type jobPage struct {
	*weirv1.ListJobsRequest
	now time.Time
	// byRun holds the jobs of each run, by run number.
	byRun map[uint64][]*weirv1.Job
	// completeUpTo is the run number up to which the page has no gaps.
	completeUpTo uint64
}

func (p *jobPage) add(m *state.Machine, run *weirv1.Run) {
	if _, known := p.byRun[run.Number]; !known && p.allows(run) {
		p.byRun[run.Number] = stateview.JobsOf(m, run, p.now, p.GetSteps())
	}
}

func (p *jobPage) allows(run *weirv1.Run) bool {
	return run.Number > p.GetAfter() && (len(p.GetUsers()) == 0 || slices.Contains(p.Users, run.User)) &&
		(p.GetSubmittedUntil() == nil || !run.SubmittedAt.AsTime().After(p.SubmittedUntil.AsTime()))
}

// ListJobs lists runs as Slurm jobs.
func (h Handler) ListJobs(ctx context.Context, request *weirv1.ListJobsRequest) (*weirv1.ListJobsResponse, error) {
	c := h.newCall(ctx)
	if len(request.GetUsers()) > maxJobUsers {
		return nil, status.Errorf(codes.InvalidArgument, "at most %d users can be specified per request", maxJobUsers)
	}
	if len(request.GetJobs()) > maxListedJobs {
		return nil, status.Errorf(codes.InvalidArgument, "at most %d job ids can be specified per request; split the request", maxListedJobs)
	}
	if err := c.Read(ctx, func(*state.Machine) {}); err != nil {
		return nil, err
	}
	page := &jobPage{ListJobsRequest: request, now: time.Now(), byRun: make(map[uint64][]*weirv1.Job), completeUpTo: math.MaxUint64}
	collect := c.collectJobs
	if len(request.GetJobs()) > 0 {
		collect = c.collectNamedJobs
	}
	if err := collect(ctx, page); err != nil {
		return nil, err
	}
	response := new(weirv1.ListJobsResponse)
	if page.completeUpTo != math.MaxUint64 {
		response.Next = page.completeUpTo
	}
	bytes := 0
	for _, number := range slices.Sorted(maps.Keys(page.byRun)) {
		if number > page.completeUpTo {
			break
		}
		if bytes > lookup.PageBytes {
			response.Next = number - 1
			break
		}
		for _, job := range page.byRun[number] {
			if err := c.withScript(ctx, job.Spec, request.GetScripts()); err != nil {
				return nil, err
			}
			response.Jobs, bytes = append(response.Jobs, job), bytes+proto.Size(job)
		}
	}
	h.addQueueStatus(ctx, response.Jobs)
	return response, nil
}

// withScript loads the script into spec if include is set, and removes it otherwise.
func (c *call) withScript(ctx context.Context, spec *weirv1.JobSpec, include bool) (err error) {
	if !include {
		spec.Script = nil
	} else if spec.ScriptDigest != "" {
		if spec.Script, err = cas.New(c.Blobs()).Get(ctx, spec.ScriptDigest, batch.MaxScriptBytes); err != nil {
			return fmt.Errorf("read the script of job %s: %w", spec.Name, err)
		}
	}
	return nil
}

// collectJobs adds the unfinished runs, and those that finished in the requested period.
func (c *call) collectJobs(ctx context.Context, page *jobPage) error {
	since := page.GetEndedSince()
	var head runs.Head
	c.View(func(m *state.Machine) {
		head = lookup.ArchiveHead(m)
		m.EachRun(page.GetAfter(), func(run *weirv1.Run) bool {
			if !batchjob.IsDone(run) || (since != nil && !run.EndedAt.AsTime().Before(since.AsTime())) {
				page.add(m, run)
			}
			if len(page.byRun) == lookup.VisitBatch {
				page.completeUpTo = run.Number
			}
			return len(page.byRun) < lookup.VisitBatch
		})
	})
	if since == nil {
		for number, jobs := range page.byRun { // Canceled array tasks count as finished.
			page.byRun[number] = slices.DeleteFunc(jobs, func(job *weirv1.Job) bool { return job.State == weirv1.JobState_JOB_STATE_CANCELLED })
		}
	}
	if since == nil || head.Number == 0 {
		return nil
	}
	if err := c.runs().AwaitIndex(ctx, head); err != nil {
		return err
	}
	window := runs.Window{After: page.GetAfter(), EndedSince: since.AsTime(), SubmittedUntil: page.now, Users: page.GetUsers()}
	if until := page.GetSubmittedUntil(); until != nil {
		window.SubmittedUntil = until.AsTime()
	}
	ids, err := c.Archive().Within(ctx, window, lookup.VisitBatch)
	if err != nil {
		return err
	}
	return c.runs().Visit(ctx, ids, func(m *state.Machine, run *weirv1.Run) {
		page.add(m, run)
		if len(ids) == lookup.VisitBatch && run.Id == ids[len(ids)-1] {
			page.completeUpTo = min(page.completeUpTo, run.Number)
		}
	})
}

// collectNamedJobs adds the jobs that the request lists, with the tasks of arrays.
func (c *call) collectNamedJobs(ctx context.Context, page *jobPage) error {
	requested := make(map[uint64][]uint32) // empty for all tasks
	for _, id := range page.Jobs {
		prev, seen := requested[id.GetId()]
		requested[id.GetId()] = nil
		if len(id.GetIndices()) > 0 && (!seen || len(prev) > 0) {
			requested[id.Id] = append(prev, id.Indices...)
		}
	}
	var tasks []string
	for number, indices := range requested {
		slices.Sort(indices)
		isExcluded := func(index uint32) bool {
			_, seen := slices.BinarySearch(indices, index)
			return len(indices) > 0 && !seen
		}
		if _, err := c.runs().VisitNumber(ctx, number, func(m *state.Machine, run *weirv1.Run) {
			array := run.Job.GetArray()
			if array == nil && len(indices) > 0 {
				return
			}
			page.add(m, run)
			if array == nil {
				return
			}
			page.byRun[number] = slices.DeleteFunc(page.byRun[number], func(job *weirv1.Job) bool {
				job.ArrayIndices = slices.DeleteFunc(job.ArrayIndices, isExcluded)
				return len(job.ArrayIndices) == 0
			})
			for _, set := range []batch.Indices{array.Going, array.Succeeded, array.Failed} {
				for index := range set.All() {
					if !isExcluded(index) {
						tasks = append(tasks, batchjob.ArrayTaskID(run.Id, index))
					}
				}
			}
		}); err != nil {
			return err
		}
	}
	return c.runs().Visit(ctx, tasks, page.add)
}

// waitReasons maps wait causes to Slurm's reason codes.
var waitReasons = map[weirv1.WaitCause]string{
	weirv1.WaitCause_WAIT_CAUSE_RESERVATION: "Resources", weirv1.WaitCause_WAIT_CAUSE_PREEMPTION: "Resources",
	weirv1.WaitCause_WAIT_CAUSE_ROOM: "Priority", weirv1.WaitCause_WAIT_CAUSE_TURN: "Priority",
	weirv1.WaitCause_WAIT_CAUSE_PERSON_LIMIT: "AssocMaxJobsLimit", weirv1.WaitCause_WAIT_CAUSE_TEAM_LIMIT: "AssocGrpJobsLimit",
	weirv1.WaitCause_WAIT_CAUSE_QUOTA: "QOSResourceLimit", weirv1.WaitCause_WAIT_CAUSE_NODES: "ReqNodeNotAvail",
	weirv1.WaitCause_WAIT_CAUSE_PAUSE: "BeginTime",
}

// queueDepth is how many gangs at the front of the queue get a specific reason. The rest are reported as "Priority".
const queueDepth = 5000

// addQueueStatus fills in the reason, position and expected start of queued jobs.
func (h Handler) addQueueStatus(ctx context.Context, jobs []*weirv1.Job) {
	queued := make(map[uint64]*weirv1.Job)
	h.newCall(ctx).View(func(m *state.Machine) {
		for _, job := range jobs {
			if job.State == weirv1.JobState_JOB_STATE_PENDING && job.Reason == batchjob.NoReason {
				queued[cmp.Or(m.RunNumber(job.RunId), job.Id)] = job
			}
		}
	})
	if len(queued) == 0 {
		return
	}
	queue, _ := h.ListQueue(ctx, &weirv1.ListQueueRequest{Limit: queueDepth}) // On an error, the jobs get no reasons.
	for _, gang := range queue.GetGangs() {
		if job := queued[gang.Run]; job != nil {
			job.Reason, job.Detail, job.ExpectedAt, job.Position = cmp.Or(waitReasons[gang.Cause], job.Reason), gang.Reason, gang.Expected, gang.Position
			delete(queued, gang.Run)
		}
	}
	for _, job := range queued {
		if int(queue.GetMatching()) > len(queue.GetGangs()) {
			job.Reason = "Priority"
		}
	}
}

// WatchJob streams a job's state changes. The job's owner also gets the address and key to reach its nodes.
func (h Handler) WatchJob(request *weirv1.WatchJobRequest, stream weirv1.Control_WatchJobServer) error {
	ctx := stream.Context()
	c := h.newCall(ctx)
	if err := c.Read(ctx, func(*state.Machine) {}); err != nil {
		return err
	}
	var id string
	if found, err := c.runs().VisitNumber(ctx, request.GetId(), func(_ *state.Machine, run *weirv1.Run) { id = run.Id }); err != nil || !found {
		return cmp.Or(err, status.Error(codes.NotFound, refusalMessages[weirv1.JobRefusal_CAUSE_UNKNOWN_JOB]))
	}
	for sent := new(weirv1.WatchJobResponse); ; {
		var current *weirv1.WatchJobResponse
		done, task := false, ""
		changed := c.Watch(fsm.RunTopic(id), func(*state.Machine) {})
		if err := c.runs().Visit(ctx, []string{id}, func(_ *state.Machine, run *weirv1.Run) {
			current, done = &weirv1.WatchJobResponse{Job: wholeJob(run)}, batchjob.IsDone(run)
			if caller := auth.CallOf(ctx); (caller.HasClusterSecret || caller.User == run.User) && caller.Caller.CanModify(run.Team, run.User) {
				task, current.Address = stateview.JobEndpoint(run)
			}
		}); err != nil || current == nil {
			return cmp.Or(err, fmt.Errorf("%w: job %d", rules.ErrNotFound, request.GetId()))
		}
		if current.Address != "" {
			key, err := c.Keyring().JobsKey(c.ViewAll)
			if err != nil {
				return err
			}
			current.Key = keyring.StepKey(key, task)
		}
		if current.Job.State != sent.Job.GetState() || current.Job.Reason != sent.Job.GetReason() || current.Address != sent.Address {
			if err := stream.Send(current); err != nil {
				return err
			}
		}
		sent = current
		if done {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
