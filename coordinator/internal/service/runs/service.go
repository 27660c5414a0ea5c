// Package runs serves the API methods that inspect and control existing runs: lists, logs, metrics, output files,
// explanations and comparisons; canceling, scaling, labeling and removing; and the change feed and MLflow endpoints.
// Package workflows creates runs.
//
// Handler implements the gRPC methods. Service holds their state for one leader term. Each method starts with newCall,
// whose leader.Term shows only the caller's teams.
package runs

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/broker"
	"github.com/weir-ml/weir/coordinator/internal/core/changefeed"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/core/progress"
	"github.com/weir-ml/weir/coordinator/internal/dismissal"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/internal/profiler"
	"github.com/weir-ml/weir/coordinator/internal/retention"
	"github.com/weir-ml/weir/coordinator/internal/tracking"
	"github.com/weir-ml/weir/coordinator/mlflow"
	"github.com/weir-ml/weir/coordinator/runlog"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/host/software"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/job/ledger"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/explain/timeline"
	"github.com/weir-ml/weir/state/gangplan"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/runs/summary"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Handler implements this package's methods of weirv1.ControlServer.
type Handler struct {
	// ServiceOf returns the Service of the term in which a call was admitted.
	ServiceOf func(context.Context) *Service
}

// Service holds the dependencies and in-memory state of the handlers for one term.
type Service struct {
	finder     *lookup.Finder
	progress   *progress.Tracker
	profiler   *profiler.Profiler
	feed       *changefeed.Feed
	tracker    *tracking.Tracker
	retention  *retention.Manager
	faults     *broker.FaultInjector
	logs       *runlog.Logs
	dismissals *dismissal.Store
	statusOf   func(context.Context, error) error

	explanations explanationCache
}

// New returns the service for a term.
func New(
	finder *lookup.Finder, jobProgress *progress.Tracker, profiles *profiler.Profiler, feed *changefeed.Feed, tracker *tracking.Tracker,
	retentionManager *retention.Manager, faults *broker.FaultInjector, logs *runlog.Logs, dismissals *dismissal.Store,
	statusOf func(context.Context, error) error,
) *Service {
	return &Service{
		finder: finder, progress: jobProgress, feed: feed, tracker: tracker, retention: retentionManager, faults: faults, logs: logs,
		profiler: profiles, dismissals: dismissals, statusOf: statusOf,
	}
}

// call is the Service bound to one caller's team-scoped term.
type call struct {
	*leader.Term
	*Service
}

func (h Handler) newCall(ctx context.Context) *call {
	return &call{auth.CallOf(ctx).Term, h.ServiceOf(ctx)}
}

func (c *call) runs() lookup.View { return c.finder.For(c.Term) }

func (h Handler) GetRun(ctx context.Context, request *weirv1.GetRunRequest) (*weirv1.GetRunResponse, error) {
	c := h.newCall(ctx)
	run, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	if run.Parent != "" {
		root, err := c.runs().Root(run)
		if err != nil {
			return nil, err
		}
		fillSpec(run, root)
	}
	response := &weirv1.GetRunResponse{Run: run, Progress: c.progress.Reports(run.Id)}
	c.addTimeBreakdowns(ctx, run, response.Progress)
	c.addPackages(ctx, run)
	_ = c.runs().AddHyperparameters(ctx, run) // A run must be visible during an outage of the store. The digest remains.
	return response, c.addLoggedFiles(ctx, response)
}

// progressInterval rate-limits progress updates to a watcher. State changes are sent immediately.
const progressInterval = 100 * time.Millisecond

func (h Handler) WatchRun(request *weirv1.WatchRunRequest, stream weirv1.Control_WatchRunServer) error {
	ctx := stream.Context()
	c := h.newCall(ctx)
	run, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return err
	}
	id := run.Id
	for {
		reports, progressChanged := c.progress.Watch(id) // Subscribe before reading, so that no change is missed.
		changed := c.Watch(fsm.RunTopic(id), func(m *state.Machine) { run, err = c.runs().WithReasons(m, id) })
		if errors.Is(err, rules.ErrNotFound) { // It was archived.
			run, err = c.runs().Load(ctx, id)
		}
		if err == nil {
			err = c.runs().AddLatestMetrics(ctx, run)
		}
		if err != nil {
			return err
		}
		if err := stream.Send(&weirv1.WatchRunResponse{Run: run, Progress: reports}); err != nil {
			return err
		}
		if workflow.RunEnded(run.State) {
			return nil
		}
		paceLargeLoops(ctx, run)
		if err := awaitUpdate(ctx, changed, progressChanged); err != nil {
			return err
		}
	}
}

// awaitUpdate returns when the run changes, or when there is progress and progressInterval has passed.
func awaitUpdate(ctx context.Context, changed, progressed <-chan struct{}) error {
	if wait.Until(ctx, changed, time.Now().Add(progressInterval)) {
		select {
		case <-changed:
		case <-progressed:
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

func (h Handler) CancelRun(ctx context.Context, request *weirv1.CancelRunRequest) (*weirv1.CancelRunResponse, error) {
	c := h.newCall(ctx)
	run, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	if workflow.RunEnded(run.State) && !run.Unlearned {
		return &weirv1.CancelRunResponse{Run: run}, nil // Canceling is idempotent.
	}
	entry := &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_Cancel{Cancel: run.Id}}
	if err := c.Commit(ctx, entry); err != nil {
		return nil, err
	}
	run, err = c.runs().Reload(run.Id)
	return &weirv1.CancelRunResponse{Run: run}, err
}

// ShowTimes returns the timeline of a run.
func (h Handler) ShowTimes(ctx context.Context, request *weirv1.ShowTimesRequest) (*weirv1.ShowTimesResponse, error) {
	run, err := h.newCall(ctx).runs().Find(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	return timeline.Of(run, time.Now()), nil
}

// ScaleRun changes the number of workers or parameter servers of a training job.
func (h Handler) ScaleRun(ctx context.Context, request *weirv1.ScaleRunRequest) (*weirv1.ScaleRunResponse, error) {
	c := h.newCall(ctx)
	run, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	if step := commandToScale(run, request.GetStep()); step != nil {
		return nil, status.Errorf(codes.InvalidArgument, "step %s: a command has no workers or servers to scale; "+
			"start it with another size with 'weir submit --from-run %d --set %[1]s.processes=N'", step.Name, run.Number)
	}
	scale := &weirv1.RunScale{RunId: run.Id, Step: request.GetStep(), Workers: request.GetWorkers(), Servers: request.GetServers()}
	if others := slices.DeleteFunc(slices.Clone(run.Steps), workflow.IsRefit); scale.Step == "" && len(others) < len(run.Steps) {
		if step, err := gangplan.TrainingToScale(&weirv1.Run{Steps: others}, ""); err == nil {
			scale.Step = step.Name
		}
	}
	scale.MostWorkers = request.GetMostWorkers()
	if _, err := c.runs().Change(ctx, run.Id, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_Scale{Scale: scale}}); err != nil {
		return nil, err
	}
	run, err = c.runs().Find(ctx, run.Id)
	return &weirv1.ScaleRunResponse{Run: run}, err
}

// commandToScale returns the unfinished command that a request to scale refers to, unless it may refer to a training job.
func commandToScale(run *weirv1.Run, name string) (command *weirv1.Step) {
	for _, step := range run.Steps {
		switch traits := workflow.TraitsOf(step.Operator); {
		case step.Children != nil, name != "" && step.Name != name:
		case traits.Trains:
			return nil
		case traits.RunsCommand && step.Job == nil && command == nil && !workflow.StepEnded(step.State):
			command = step
		}
	}
	return command
}

// LabelRun changes the tags and the note of a run.
func (h Handler) LabelRun(ctx context.Context, request *weirv1.LabelRunRequest) (*weirv1.LabelRunResponse, error) {
	c := h.newCall(ctx)
	run, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	labels := &weirv1.RunLabels{RunId: run.Id, Tags: request.GetTags(), Note: request.Note}
	if _, err := c.runs().Change(ctx, run.Id, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_Labels{Labels: labels}}); err != nil {
		return nil, err
	}
	run, err = c.runs().Reload(run.Id)
	return &weirv1.LabelRunResponse{Run: summary.Of(run)}, err
}

// addTimeBreakdowns adds the goodput ledger of each training job, from its latest progress report or else from the
// store.
func (c *call) addTimeBreakdowns(ctx context.Context, run *weirv1.Run, reports []*weirv1.Progress) {
	for _, step := range run.GetSteps() {
		if !workflow.TraitsOf(step.GetOperator()).Trains || step.GetStartedAt() == nil || step.GetReusedFrom() != "" {
			continue
		}
		for _, p := range reports {
			if p.GetStep() == step.GetName() && (step.GetEndedAt() == nil || p.GetVersion() == p.GetTotalVersions()) {
				step.Ledger = p.GetLedger()
			}
		}
		if step.Ledger == nil {
			content, err := series.Ledger(ctx, c.Blobs(), run.GetId(), step.GetName())
			if err == nil && content != nil {
				var stored *ledger.Ledger
				if stored, err = ledger.Decode(content); err == nil && stored.Furthest > 0 {
					step.Ledger = stored.Report()
				}
			}
			if err != nil && ctx.Err() == nil {
				c.Logger().Warn("cannot read the time breakdown of a training job", "run", run.GetNumber(), "step", step.GetName(), "error", err)
			}
		}
		if step.Ledger != nil {
			if err := c.addProfile(ctx, run, step); err != nil && ctx.Err() == nil {
				c.Logger().Warn("cannot read the profile of a training job", "run", run.GetNumber(), "step", step.GetName(), "error", err)
			}
			if stall := step.TrainingStall; stall != nil {
				ledger.AddStall(step.Ledger, time.Since(stall.Since.AsTime()))
				step.Verdict = nil // It describes the steps before the stall.
			}
			ledger.Explain(step.Ledger, run.GetEvents())
		}
	}
}

// packagesTimeout bounds how long an unresponsive blob store can delay a response.
const packagesTimeout = 2 * time.Second

// addPackages fills in the package versions of the steps of runs, which must be copies. A list that cannot be read is
// left out; Software.package_count still shows that there was one.
func (c *call) addPackages(ctx context.Context, runs ...*weirv1.Run) {
	ctx, cancel := context.WithTimeout(ctx, packagesTimeout)
	defer cancel()
	loaded := make(map[string]map[string]string)
	for _, run := range runs {
		for _, step := range run.GetSteps() {
			s := step.GetSoftware()
			if s.GetPackageCount() == 0 {
				continue
			}
			if _, known := loaded[s.Digest]; !known {
				record, _ := software.Load(ctx, cas.New(c.Blobs()), s.Digest) // best effort
				loaded[s.Digest] = record.Packages
			}
			s.Packages = loaded[s.Digest]
		}
	}
}

// maxListedFiles limits the logged files in a GetRun response.
const maxListedFiles = 1000

// addLoggedFiles lists the artifacts that were logged to a run.
func (c *call) addLoggedFiles(ctx context.Context, response *weirv1.GetRunResponse) error {
	if response.Run.GetLogged() == nil || c.Blobs().Store == nil {
		return nil
	}
	files, err := mlflow.Files(ctx, c.Blobs(), response.Run.Id, "")
	for _, f := range files[:min(len(files), maxListedFiles)] {
		response.Files = append(response.Files, &weirv1.LoggedFile{Path: f.Path, Bytes: uint64(f.Bytes)})
	}
	response.TotalFiles = uint64(len(files))
	return err
}

// fillSpec sets a child run's spec to the file that defines the child's workflow. The file comes from the top-level run.
func fillSpec(run, root *weirv1.Run) {
	run.Spec = root.Spec
	if run.Body != "" && !strings.HasPrefix(run.Body, "#") {
		file, _, _ := strings.Cut(run.Body, "#")
		run.Spec = root.Workflows[file]
	}
	run.SpecSha256 = cas.Digest([]byte(run.Spec))
}

// PlanFaults injects faults into the processes of a running training job.
func (h Handler) PlanFaults(ctx context.Context, request *weirv1.PlanFaultsRequest) (*weirv1.PlanFaultsResponse, error) {
	c := h.newCall(ctx)
	run, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	response := new(weirv1.PlanFaultsResponse)
	planned := make([]string, len(request.GetFaults()))
	for i, f := range request.GetFaults() {
		parsed, err := stateview.PlannedFault(f)
		if err != nil {
			return nil, status.Error(codes.InvalidArgument, err.Error())
		}
		planned[i] = parsed.String()
		taskID := targetTask(run, f)
		if taskID == "" {
			return nil, status.Errorf(codes.FailedPrecondition, "run %d has no running task %s/%d", run.Number, taskid.RoleName(f.GetRole()), f.GetIndex())
		}
		response.TaskIds = append(response.TaskIds, taskID)
	}
	for i, taskID := range response.TaskIds {
		if request.Faults[i].GetRole() == weirv1.Role_ROLE_COMMAND {
			err = c.injectCommand(run, taskID, planned[i])
		} else {
			err = c.faults.Inject(taskID, planned[i])
		}
		if err != nil {
			return nil, err
		}
	}
	return response, nil
}

// injectCommand sends a fault to the agent of a command. Unlike other tasks, a command must be running already.
func (c *call) injectCommand(run *weirv1.Run, taskID, planned string) error {
	for _, step := range run.Steps {
		for _, task := range step.Tasks {
			if task.Id == taskID && task.State == weirv1.TaskState_TASK_STATE_RUNNING {
				return c.faults.InjectCommand(task.Node, taskID, planned)
			}
		}
	}
	return status.Errorf(codes.FailedPrecondition, "task %s is not running", taskID)
}

// targetTask returns the id of the current or future task that a fault targets, or "" if there is no such slot.
func targetTask(run *weirv1.Run, f *weirv1.Fault) string {
	for _, step := range run.Steps {
		if f.GetStep() != "" && step.Name != f.GetStep() {
			continue
		}
		for _, task := range step.Tasks {
			if task.Role != f.GetRole() || task.Index != f.GetIndex() {
				continue
			}
			if f.GetProcess() == 0 {
				return task.Id
			}
			return taskid.ID{Run: run.Id, Step: step.Name, Attempt: step.Attempt, Role: task.Role, Index: task.Index, Incarnation: f.GetProcess()}.String()
		}
	}
	return ""
}

// Track handles a request of the MLflow client.
func (h Handler) Track(ctx context.Context, request *weirv1.TrackRequest) (*weirv1.TrackResponse, error) {
	c := h.newCall(ctx)
	return c.tracker.Serve(ctx, request)
}

func (h Handler) ListCheckpoints(ctx context.Context, request *weirv1.ListCheckpointsRequest) (*weirv1.ListCheckpointsResponse, error) {
	c := h.newCall(ctx)
	id := ""
	if request.GetRun() != "" {
		run, err := c.runs().Find(ctx, request.GetRun())
		if err != nil {
			return nil, err
		}
		id = run.Id
	}
	checkpoints, err := c.runs().Checkpoints(ctx, id)
	return &weirv1.ListCheckpointsResponse{Checkpoints: checkpoints}, err
}
