package runner

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/drill"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/fault/inject"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/text/apijson"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/workflow"
)

// minReportedGap is the shortest gap between two versions that workers trace.
const minReportedGap = 5 * time.Millisecond

// roles maps the roles of package fault to those of the API.
var roles = map[fault.Role]weirv1.Role{fault.Server: weirv1.Role_ROLE_PS, fault.Worker: weirv1.Role_ROLE_WORKER}

// trainBaseline trains without faults, with every process tracing the points that it reaches.
func (r *runner) trainBaseline(ctx context.Context) (o drill.Observation, shape drill.Shape, err error) {
	var traces []*weirv1.Fault
	for _, info := range fault.AllPoints() {
		for _, role := range info.Roles {
			if r, ok := roles[role]; ok && (role != fault.Worker || info.Point != fault.Published) {
				traces = append(traces, &weirv1.Fault{Role: r, Kind: string(fault.Trace), Point: string(info.Point)})
			}
		}
	}
	job, err := r.runJob(ctx, traces, nil)
	if err != nil {
		return o, shape, err
	}
	if job.observed.Digest == "" {
		return o, shape, exitcode.Usagef("run %d: training failed even without faults: %s",
			job.run.GetNumber(), cmp.Or(job.run.GetFailure().GetMessage(), job.observed.Failure))
	}
	r.baselineGap = job.longestGap
	if n := len(job.observed.Traces); n > 0 {
		r.stepTime = job.observed.Traces[n-1].At.Sub(job.observed.Traces[0].At) / time.Duration(max(job.observed.Versions, 1))
	}
	if job.observed.CustomLoop {
		fmt.Fprintln(r.Log, "  next_step does not apply to faults of workers and agents, because recovery then restarts your script")
	}
	shape = drill.Shape{
		Versions: job.observed.Versions, Copies: job.copies(), OwnsCluster: r.cluster != nil, Nodes: r.Plan.Nodes,
		Reached: map[fault.Role]map[fault.Point]uint64{
			fault.Server: {}, fault.Worker: {fault.Published: 0}, fault.Agent: {}, fault.Coordinator: {},
		},
	}
	for _, group := range runview.Step(job.run, job.step).GetGroups() {
		switch group.GetRole() {
		case weirv1.Role_ROLE_WORKER:
			shape.Workers = int(group.GetCount())
			shape.UsesGPUs = group.GetResources().GetGpus() > 0
		case weirv1.Role_ROLE_PS:
			shape.Servers = int(group.GetCount())
		}
	}
	for _, reached := range job.reached {
		if _, known := shape.Reached[reached.role][reached.point]; !known {
			shape.Reached[reached.role][reached.point] = reached.version
		}
	}
	return job.observed, shape, nil
}

// trainWithFaults runs one job and applies as many injections as fit into it. It returns the job and the injections
// that were sent.
func (r *runner) trainWithFaults(ctx context.Context, injections []drill.Injection) (*trainingJob, []drill.Injection, error) {
	var injected []drill.Injection
	var startFaults []*weirv1.Fault
	if i := slices.IndexFunc(injections, func(injection drill.Injection) bool { return injection.AtStart }); i >= 0 {
		for _, f := range injections[i].Faults {
			startFaults = append(startFaults, faultProto(f, 0))
		}
		injected = append(injected, injections[i])
	}
	job, err := r.runJob(ctx, startFaults, slices.DeleteFunc(slices.Clone(injections), func(injection drill.Injection) bool { return injection.AtStart }))
	if err != nil {
		return nil, nil, err
	}
	return job, append(injected, job.injected...), nil
}

// faultProto converts a fault for the API. process is the incarnation to target, or 0 for the first that trains.
func faultProto(f drill.Fault, process uint32) *weirv1.Fault {
	return &weirv1.Fault{
		Role: roles[f.Role], Index: uint32(f.Index), Version: f.Version, Point: string(f.Point), Kind: string(f.Kind),
		ForMs: uint64(f.For.Milliseconds()), Process: process, Peer: f.Peer,
	}
}

// trainingJob is the state of one training job under observation.
type trainingJob struct {
	*runner
	run      *weirv1.Run
	step     string
	observed drill.Observation
	injected []drill.Injection
	pending  []drill.Injection
	// reachedAt is when the job reached the version of the last injection; zero until then.
	reachedAt       time.Time
	nextInjectionAt time.Time       // earliest time of the next injection
	victims         map[string]bool // tasks that the last injection kills
	// assignment is the latest one observed.
	assignment *weirv1.Assignment
	fullCopies int // highest replication that all partitions have reached

	version      uint64
	healthyAt    uint64        // version at which the job became healthy again; 0 while it is not
	progressedAt time.Time     // when version last changed
	longestGap   time.Duration // longest time without a new version, including the start and the end
	reached      []reachedPoint
	log          []string // log lines of the job's processes, each prefixed with its time
}

const clockTime = "15:04:05.000"

// saveLog writes the process logs, run events and assignments to a temporary file for debugging.
func (job *trainingJob) saveLog() (path string, err error) {
	lines := slices.Clone(job.log)
	for _, event := range job.run.GetEvents() {
		lines = append(lines, event.GetTime().AsTime().Format(clockTime)+"  "+event.GetMessage())
	}
	for _, gang := range job.observed.Gangs {
		lines = append(lines, fmt.Sprintf("%s  lineage %d has the copies %s", gang.At.UTC().Format(clockTime), gang.Lineage,
			strings.ReplaceAll(fmt.Sprint(gang.Copies), job.run.GetId()+"/"+job.step+"/", "")))
	}
	slices.SortStableFunc(lines, func(a, b string) int { return strings.Compare(a[:len(clockTime)], b[:len(clockTime)]) })
	file, err := os.CreateTemp("", "drill-*.log")
	if err != nil {
		return "", err
	}
	_, err = file.WriteString(strings.Join(lines, "\n") + "\n")
	return file.Name(), errors.Join(err, file.Close())
}

const (
	// stallTimeout is how much longer than expected a job may go without a new version before the drill abandons it.
	stallTimeout = 45 * time.Second
	// baselineStallLimit applies to the job without faults, whose pace is not known yet.
	baselineStallLimit = 15 * time.Minute
)

// stallLimit allows for a recovery that repeats the job's start and some steps, or that takes as long as the plan accepts.
func (r *runner) stallLimit() time.Duration {
	accepted := time.Duration(max(r.Plan.Expect.NextStepMS, r.Plan.Expect.GoBackMS)) * time.Millisecond
	if r.baselineGap == 0 {
		return max(baselineStallLimit, accepted)
	}
	return stallTimeout + max(2*r.baselineGap+10*r.stepTime, accepted)
}

func (job *trainingJob) isStalled() bool { return time.Since(job.progressedAt) > job.stallLimit() }

type reachedPoint struct {
	role    fault.Role
	point   fault.Point
	version uint64
}

// runJob runs a training job to completion, applying each injection once the job has recovered from the previous one.
func (r *runner) runJob(ctx context.Context, faults []*weirv1.Fault, injections []drill.Injection) (*trainingJob, error) {
	trace := &weirv1.Fault{Role: weirv1.Role_ROLE_WORKER, Kind: string(fault.Trace), ForMs: uint64(minReportedGap.Milliseconds())}
	run, step, err := r.submit(ctx, append(faults, trace))
	if err != nil {
		return nil, err
	}
	job := &trainingJob{runner: r, run: run, step: step, pending: injections, progressedAt: time.Now(), nextInjectionAt: time.Now().Add(r.Plan.Interval() / 2)}
	start := time.Now()
	err = r.follow(ctx, run, time.Second, func(update *weirv1.WatchRunResponse) (bool, error) {
		if update == nil {
			return !job.isStalled(), nil
		}
		job.observe(update)
		return !job.isStalled(), job.injectNext(ctx)
	})
	if err != nil {
		return nil, err
	}
	job.recordOutcome()
	if err := r.awaitFaultsEnd(ctx, start); err != nil {
		return nil, err
	}
	if err := job.readLogs(ctx); err != nil {
		return nil, err
	}
	if r.cluster != nil {
		for _, hit := range r.cluster.hits(start) {
			hit.Fault.Version = job.observed.VersionAt(hit.At) // Agents and coordinators do not track the version.
			job.observed.Hits = append(job.observed.Hits, hit)
		}
	}
	slices.SortStableFunc(job.observed.Hits, func(a, b drill.Hit) int { return a.At.Compare(b.At) })
	job.observed.Stalls = r.stalls.since(start)
	job.observed.StepTime = r.stepTime
	return job, nil
}

// observe records an update of the run.
func (job *trainingJob) observe(update *weirv1.WatchRunResponse) {
	job.run = update.GetRun()
	job.longestGap = max(job.longestGap, time.Since(job.progressedAt))
	for _, p := range update.GetProgress() {
		if p.GetStep() == job.step {
			if job.version != p.GetVersion() {
				job.version, job.progressedAt = p.GetVersion(), time.Now()
			}
			job.observed.ETTR = cmp.Or(p.GetLedger().GetEttr(), job.observed.ETTR)
		}
	}
	step := runview.Step(job.run, job.step)
	a := step.GetAssignment()
	if a == nil || proto.Equal(a, job.assignment) {
		return
	}
	at := assignedAt(job.run, a)
	if job.assignment.GetFence().GetIndex() == a.GetFence().GetIndex() { // Only the copies changed, and no event records that.
		at = time.Now()
	}
	job.assignment = a
	gang := drill.Gang{
		At: at, Lineage: a.GetLineage(), Restored: a.GetRestore().GetVersion(), Nodes: map[string]string{}, Copies: make([][]string, a.GetPartitions()),
	}
	for _, task := range step.GetTasks() {
		gang.Nodes[task.GetId()] = task.GetNode()
	}
	for i, copies := range a.GetCopies() {
		for _, server := range copies.GetListed() {
			gang.Copies[i] = append(gang.Copies[i], a.GetServers()[server].GetTaskId())
		}
	}
	if len(a.GetCopies()) == 0 {
		for _, server := range a.GetServers() {
			for _, i := range server.GetIndices() {
				gang.Copies[i] = []string{server.GetTaskId()}
			}
		}
	}
	job.observed.Gangs = append(job.observed.Gangs, gang)
	job.fullCopies = max(job.fullCopies, job.copies())
}

// assignedAt returns when an assignment was decided.
func assignedAt(run *weirv1.Run, a *weirv1.Assignment) time.Time {
	for _, event := range slices.Backward(run.GetEvents()) {
		if event.GetKind() == weirv1.EventKind_EVENT_KIND_ASSIGNED && event.GetFence().GetIndex() == a.GetFence().GetIndex() {
			return event.GetTime().AsTime()
		}
	}
	return time.Now()
}

// copies returns the smallest number of copies that any partition has.
func (job *trainingJob) copies() int {
	minCopies := 0
	if len(job.observed.Gangs) > 0 {
		for i, tasks := range job.observed.Gangs[len(job.observed.Gangs)-1].Copies {
			if i == 0 || len(tasks) < minCopies {
				minCopies = len(tasks)
			}
		}
	}
	return minCopies
}

// isHealthy reports whether every task is running and assigned, and every partition is fully replicated.
func (job *trainingJob) isHealthy() bool {
	step := runview.Step(job.run, job.step)
	a := step.GetAssignment()
	if a == nil || job.version == 0 {
		return false
	}
	assigned := map[string]bool{}
	for _, member := range append(slices.Clone(a.GetWorkers()), a.GetServers()...) {
		assigned[member.GetTaskId()] = len(member.GetIndices()) > 0 || len(a.GetCopies()) > 0
	}
	for _, task := range step.GetTasks() {
		isWorking := task.GetState() == weirv1.TaskState_TASK_STATE_RUNNING && !task.GetLeaving() && assigned[task.GetId()]
		awaitsFault := job.victims[task.GetId()] && time.Since(job.reachedAt) < missedAfter
		if !isWorking || awaitsFault {
			return false
		}
	}
	for _, copies := range a.GetCopies() {
		if copies.Joining != nil || len(copies.GetListed()) < job.fullCopies {
			return false
		}
	}
	return true
}

// missedAfter is how long a process may take to reach the point of a planned kill. The next injection waits that long,
// because the kill stays armed and could destroy the last copy later. Checkpoint points are reached at least once a
// minute.
const missedAfter = 90 * time.Second

// isReady reports whether the job has recovered from the last injection and the next one is due.
func (job *trainingJob) isReady() bool {
	if len(job.injected) > 0 && job.reachedAt.IsZero() {
		last := job.injected[len(job.injected)-1]
		if job.version < last.Version() {
			return false
		}
		job.reachedAt = time.Now()
		job.nextInjectionAt = job.reachedAt.Add(max(last.MinDuration(), job.Plan.Interval()))
	}
	if !job.isHealthy() {
		job.healthyAt = 0
		return false
	}
	job.healthyAt = cmp.Or(job.healthyAt, job.version)
	progressed := len(job.injected) == 0 || job.version > job.healthyAt // Recovery is complete once new versions appear.
	return progressed && !time.Now().Before(job.nextInjectionAt) && (job.pending[0].OnTasks() || job.version >= job.pending[0].Version())
}

// injectNext sends the next injection if the job is ready for it.
func (job *trainingJob) injectNext(ctx context.Context) error {
	if len(job.pending) == 0 || job.run.GetEndedAt() != nil || !job.isReady() {
		return nil
	}
	injection := job.pending[0]
	request := &weirv1.PlanFaultsRequest{Run: job.run.GetId()}
	victims := map[string]bool{}
	for _, f := range injection.Faults {
		if f.Role == fault.Agent || f.Role == fault.Coordinator {
			if err := job.cluster.inject(ctx, job.client, f, runview.Step(job.run, job.step)); err != nil {
				return err
			}
			continue
		}
		for _, task := range runview.Step(job.run, job.step).GetTasks() {
			if task.GetRole() != roles[f.Role] || task.GetIndex() != uint32(f.Index) {
				continue
			}
			process := task.GetIncarnation()
			if f.Process == drill.Next {
				process++
			}
			if f.Kind.IsFatal() {
				victims[fmt.Sprintf("%s/%d", path.Dir(task.GetId()), process)] = true
			}
			planned := faultProto(f, process)
			planned.Step = job.step
			if f.Process == drill.Next {
				planned.Version = 0 // The successor's starting version is not known yet.
			}
			request.Faults = append(request.Faults, planned)
		}
	}
	if len(request.GetFaults()) > 0 {
		// The job may have just finished. The injection then counts as missed and is retried in the next job.
		if _, err := job.client.PlanFaults(ctx, request); err != nil && status.Code(err) != codes.FailedPrecondition {
			return err
		}
	}
	job.pending = job.pending[1:]
	job.injected = append(job.injected, injection)
	job.reachedAt, job.victims, job.healthyAt = time.Time{}, victims, 0
	return nil
}

// recordOutcome records how the job ended.
func (job *trainingJob) recordOutcome() {
	step := runview.Step(job.run, job.step)
	var config struct{ Mode string }
	_ = json.Unmarshal([]byte(step.GetConfig()), &config) // The mode is always a string.
	for _, event := range job.run.GetEvents() {
		if event.GetKind() == weirv1.EventKind_EVENT_KIND_TASK_LOST && event.GetStep() == job.step {
			job.observed.LostTasks = append(job.observed.LostTasks,
				drill.TaskLoss{Task: event.GetTaskId(), At: event.GetTime().AsTime(), Message: event.GetMessage(), Deadlock: event.GetExit().GetDeadlock()})
		}
	}
	job.observed.CustomLoop = workflow.TraitsOf(step.GetOperator()).CustomLoop
	job.observed.Deterministic = config.Mode == "" || config.Mode == "sync" || config.Mode == "local"
	if job.run.GetEndedAt() == nil {
		job.observed.Failure = fmt.Sprintf("stalled at step %d for %v", job.version, job.stallLimit().Round(time.Second))
		return
	}
	if step.GetState() != weirv1.StepState_STEP_STATE_SUCCEEDED {
		job.observed.Failure = cmp.Or(step.GetReason(), job.run.GetFailure().GetMessage(), apijson.Enum(step.GetState().Descriptor(), step.GetState().Number()))
		return
	}
	err := errors.Join(runview.DecodeOutput(step, "digest", &job.observed.Digest), runview.DecodeOutput(step, "versions", &job.observed.Versions))
	if !job.observed.Deterministic { // Only the asynchronous modes lose updates, and a custom loop has no such output.
		err = errors.Join(err, runview.DecodeOutput(step, "lost", &job.observed.Undone))
	}
	if err != nil {
		job.observed.Failure = err.Error()
	}
}

// readLogs extracts the fault events, traces and gradient counts from the job's logs.
func (job *trainingJob) readLogs(ctx context.Context) error {
	lines, err := job.fetchLogs(ctx, job.run, job.step)
	if err != nil {
		return err
	}
	for _, line := range lines {
		job.log = append(job.log, fmt.Sprintf("%s  %s  %s", line.GetTime().AsTime().Format(clockTime), runview.TaskName(line), line.GetText()))
		if reason, failed := inject.ParseFailure(line.GetText()); failed {
			return faultError(runview.TaskName(line), reason)
		}
		if count, ok := fault.ParseCount(line.GetText()); ok {
			job.observed.Count = count
		}
		event, ok := fault.ParseEvent(line.GetText())
		if !ok {
			continue
		}
		role, index := parseTaskID(line.GetTaskId())
		switch {
		case event.Fault.Kind != fault.Trace:
			event.Fault.Version = event.Version // Record the actual version, so that users can reproduce the fault.
			job.observed.Hits = append(job.observed.Hits,
				drill.Hit{Fault: drill.Fault{Role: role, Index: index, Fault: event.Fault}, At: event.At, Task: line.GetTaskId()})
		case event.Fault.For == 0:
			job.reached = append(job.reached, reachedPoint{role, event.Fault.Point, event.Version})
		default:
			job.observed.Traces = append(job.observed.Traces, drill.Trace{Task: line.GetTaskId(), Event: event})
		}
	}
	slices.SortStableFunc(job.observed.Traces, func(a, b drill.Trace) int { return a.At.Compare(b.At) })
	return nil
}

// parseTaskID returns the role and index in a task id: "<run>/<step>/<attempt>/<role>/<index>/<incarnation>".
func parseTaskID(id string) (fault.Role, int) {
	parts := strings.Split(id, "/")
	if len(parts) < 6 {
		return "", 0
	}
	index, _ := strconv.Atoi(parts[len(parts)-2]) // Generated by the coordinators.
	return fault.Role(parts[len(parts)-3]), index
}
