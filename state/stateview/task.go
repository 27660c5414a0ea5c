package stateview

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/state/topology"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/code"
	"google.golang.org/protobuf/proto"
)

// Task is the current configuration of a task, as the leader sends it.
type Task struct {
	Spec *weirv1.TaskSpec
	Node string // set with Spec
	// Assignment and Checkpoint belong to the task's training job. Either may be nil. Assignment is shared, and must
	// not be modified.
	Assignment *weirv1.Assignment
	Checkpoint *weirv1.Checkpoint
	// Yield is set for the workers of a training job that is being preempted.
	Yield *weirv1.Yield
	// Stream is set for the workers of a streaming training job.
	Stream *weirv1.Stream
	// Secrets lists the secrets of Team that the task passes to user code.
	Secrets []*weirv1.SecretUse
	Team    string
}

// TaskOf returns the configuration of the task with the given id, or an error if the task is no longer needed.
func TaskOf(m *state.Machine, taskID string) (Task, error) {
	o, err := m.CurrentTask(taskID)
	if err != nil {
		return Task{}, err
	}
	task := updatesOf(m, o)
	task.Spec, task.Node = specOf(o), o.Task.Node
	if folder := task.Spec.Folder; folder != nil {
		folder.Ignored = ignoredPaths(m, o)
	}
	task.Spec.RequiresHealthyNode = m.RequiresHealth(o.Task.Node)
	if o.Step != nil {
		task.Spec.Gang, task.Spec.Job = gangPosition(m, o.Run, o.Step, o.ID), jobInfo(o)
		task.Spec.SoftwareCheck, task.Spec.StallCheck = softwareCheck(o), m.StallCheck(o.Step)
		task.Spec.ReportsGpuFailures = o.Task.Resources.GetGpus() > 0
		task.Spec.ExcludedGpus = proc.ExcludedGPUs(o.Run, o.Task.Node)
		if proc.IsTraining(o.Step) {
			task.Spec.ReportsTiming, task.Spec.ReportsFootprint, task.Spec.ReportsSpikes, task.Spec.ReportsWarnings = true, true, true, true
		}
		task.Spec.Replay = replayPlan(o)
		if o.ID.Role == weirv1.Role_ROLE_WORKER {
			task.Spec.Precedents, task.Spec.Period = m.Precedents(o.Run, o.Step), m.Period(o.Run, o.Step)
		}
		if o.Run.Packs && o.Run.Parent != "" {
			task.Spec.WholeOutputs = inlineOutputs(m, o.Run)
		}
	}
	if o.Run != nil {
		task.Spec.RunNumber, task.Spec.Workflow = o.Run.Number, o.Run.Workflow
	}
	if o.Deployment != nil {
		return task, nil
	}
	if o.ID.Role != weirv1.Role_ROLE_PS {
		task.Secrets, task.Team = o.Step.Secrets, access.TeamName(o.Run.Team)
	}
	if o.ID.Role == weirv1.Role_ROLE_COMMAND {
		for _, saved := range slices.Backward(m.CheckpointsFor(o.Run.Id + "/" + o.Step.Name)) {
			if o.Step.Gang != nil && saved.Version > o.Step.Gang.Saved {
				continue // Process 0 saved it after this round started.
			}
			task.Spec.Saved = append(task.Spec.Saved, proto.CloneOf(saved))
		}
		if inherited := proc.InheritedByCommand(o.Run, o.Step); inherited != nil {
			task.Spec.Saved = []*weirv1.Checkpoint{proto.CloneOf(inherited)}
		}
		task.Spec.SkippedCheckpoint = o.Step.CommandProgress.GetSkipped()
	}
	return task, nil
}

// TaskUpdates is like TaskOf, but omits Spec, Secrets and Team, which a process receives only once. Its cost does not
// depend on the size of the task's job.
func TaskUpdates(m *state.Machine, taskID string) (Task, error) {
	o, err := m.CurrentTask(taskID)
	if err != nil {
		return Task{}, err
	}
	return updatesOf(m, o), nil
}

func updatesOf(m *state.Machine, o proc.Ref) (task Task) {
	if o.Deployment == nil && o.ID.Role != weirv1.Role_ROLE_COMMAND {
		task.Assignment, task.Checkpoint = m.AssignmentOf(o), proto.CloneOf(o.Step.Checkpoint)
		if o.ID.Role == weirv1.Role_ROLE_WORKER {
			task.Yield, task.Stream = proto.CloneOf(o.Step.Yield), proto.CloneOf(o.Step.Stream)
		}
	}
	return task
}

// Desired returns the specs of all processes that should be running. The specs do not include tokens.
func Desired(m *state.Machine) []*weirv1.TaskSpec {
	var specs []*weirv1.TaskSpec
	for run := range m.UnfinishedRuns() {
		for task := range proc.DesiredTasks(run) {
			specs = append(specs, specOf(task))
		}
	}
	for deployment := range m.Servers() {
		for _, task := range deployment.Tasks {
			if proc.IsLive(task) {
				specs = append(specs, specOf(proc.Ref{Task: task, Deployment: deployment}))
			}
		}
	}
	return specs
}

// specOf returns the specification from which an agent starts the task.
func specOf(o proc.Ref) *weirv1.TaskSpec {
	spec := &weirv1.TaskSpec{
		TaskId: o.Task.Id, Role: o.Task.Role, Resources: proto.CloneOf(o.Task.Resources), Node: o.Task.Node,
	}
	if o.Deployment != nil {
		spec.Operator, spec.Image = "deploy", deploy.GenerationOf(o.Deployment, o.Task.Id).Image
		return spec
	}
	for _, group := range o.Step.Groups { // A task that holds a whole node has only the resources that are reserved.
		if limit := group.Resources.GetDiskBytes(); group.Role == o.Task.Role && limit > 0 {
			spec.Resources.DiskBytes = limit
		}
	}
	spec.MemoryGrows = proc.GroupOf(o.Step, o.Task.Role).GetMemoryGrows()
	spec.CpuGrows = proc.GroupOf(o.Step, o.Task.Role).GetCpuGrows() && topology.DescendsBuiltIn(o.Step)
	spec.Hosting = proto.CloneOf(o.Task.Hosting)
	spec.Operator, spec.Config = o.Step.Operator, o.Step.Config
	spec.Seed = o.Run.Seed
	spec.Numerics = o.Run.Numerics
	spec.Edition = o.Run.Edition
	spec.StepStartedAt, spec.GraceMs, spec.Fraction = o.Step.StartedAt, o.Step.GraceMs, workflow.FractionOfStep(o.Run, o.Step)
	for _, file := range o.Run.Files {
		spec.Files = append(spec.Files, proto.CloneOf(file))
	}
	if o.Run.Packs {
		spec.Packs, spec.FileList, spec.WholeOutputs = true, proto.CloneOf(o.Run.FileList), workflow.LookedAt(o.Run)
	}
	spec.Fault, spec.Preemptions = plannedFaults(o), o.Step.Preemptions
	if code, runs := workflow.CodeOf(o.Step); runs && o.Run.Packs {
		spec.Folder = workDirOf(o.Run, workflow.CodeFolder(o.Run.Body, code))
	}
	if o.ID.Role != weirv1.Role_ROLE_PS {
		spec.PythonLock = proto.CloneOf(workflow.LockOf(o.Run, o.Step))
		spec.Image = o.Step.Image
	}
	if o.ID.Role == weirv1.Role_ROLE_COMMAND {
		var config workflow.CommandConfig
		// Invalid settings yield an empty command, which the agent rejects with a message.
		if json.Unmarshal([]byte(o.Step.Config), &config) == nil {
			spec.Command, spec.Environment = config.Command, config.Environment
		}
		if o.Run.Packs {
			spec.InputPaths = inputPaths(o.Run)
		}
	}
	if o.Run.Fork.GetStep() == o.Step.Name {
		spec.InheritedBest = proto.CloneOf(o.Run.Fork.Best)
		if rules.Rule(o.Run.LogFormat) >= rules.ForkReplays {
			spec.InheritedStep = o.Run.Fork.GetCheckpoint().GetVersion()
		}
	}
	if traits := workflow.TraitsOf(o.Step.Operator); traits.RunsCommand || traits.CustomLoop {
		spec.Environment = workflow.WithTimeVariables(spec.Environment, o.Run, o.Step)
	}
	return spec
}

// replayPlan returns the records against which a task compares the training steps that it repeats, or nil if it makes no
// comparison. In a run from an earlier log format, a retry may have changed the settings without recording the change.
func replayPlan(o proc.Ref) *weirv1.ReplayPlan {
	if (!proc.IsTraining(o.Step) && !o.Step.Reproducible) || rules.Rule(o.Run.LogFormat) < rules.VerifiedReplays {
		return nil
	}
	if proc.IsTraining(o.Step) && edition.Edition(o.Run.Edition) < edition.Released { // Other rules may have computed its records.
		return nil
	}
	plan := &weirv1.ReplayPlan{FirstLineage: o.Step.Replay.GetFirstLineage()}
	if o.Run.Fork.GetStep() == o.Step.Name && plan.FirstLineage == 0 {
		plan.Parent = proto.CloneOf(o.Run.Fork.Record)
	}
	if o.Step.Reproducible {
		plan.StartOver = proto.CloneOf(o.Step.Replay.GetStartOver())
		plan.NotExact = o.Step.NotExact != nil || o.Step.Replay.GetDifference() != nil
		plan.Cautious = o.Step.CommandProgress.GetResumption().GetCautious()
		plan.ReportsFaults = rules.Rule(o.Run.LogFormat) >= rules.UnfiredFaults
	}
	return plan
}

// StepSpec returns the spec of the first process of a step, whether or not it is running. Its secrets have no values.
// The step must have processes.
func StepSpec(run *weirv1.Run, step *weirv1.Step) *weirv1.TaskSpec {
	role := step.Groups[0].Role
	task := &weirv1.Task{Id: run.Id + "/" + step.Name, Role: role, Resources: new(weirv1.Resources)}
	spec := specOf(proc.Ref{Run: run, Step: step, Task: task, ID: taskid.ID{Role: role}})
	spec.Fault, spec.RunNumber = "", run.Number
	for _, use := range step.Secrets {
		spec.Secrets = append(spec.Secrets, &weirv1.TaskSecret{Variable: use.Variable})
	}
	if step.Gang != nil {
		spec.Gang = &weirv1.GangPlace{Size: step.Groups[0].Count}
	}
	if step.Checkpoint != nil {
		spec.Saved = []*weirv1.Checkpoint{step.Checkpoint}
	}
	return spec
}

// gangPosition returns the rank of a process within its command gang and node, or nil for other steps.
func gangPosition(m *state.Machine, run *weirv1.Run, step *weirv1.Step, id taskid.ID) *weirv1.GangPlace {
	if step.Gang == nil {
		return nil
	}
	position := &weirv1.GangPlace{Rank: id.Index, Size: uint32(len(step.Tasks)), MergesOutputs: state.MergesOutputs(run, step)}
	self := step.Tasks[slices.IndexFunc(step.Tasks, func(t *weirv1.Task) bool { return t.Index == id.Index })].Node
	if m.Node(self).GetEngine() != "" { // The engine decides later which processes share a machine.
		position.LocalSize = 1
		position.NodeRank = position.Rank
		position.Nodes = position.Size
		return position
	}
	var nodes []string // in rank order
	for _, task := range step.Tasks {
		if !slices.Contains(nodes, task.Node) {
			nodes = append(nodes, task.Node)
		}
		if task.Node == self {
			position.LocalSize++
			if task.Index < id.Index {
				position.LocalRank++
			}
		}
	}
	position.NodeRank = uint32(slices.Index(nodes, self))
	position.Nodes = uint32(len(nodes))
	return position
}

// workDirOf returns the work directory of a command, or nil if it runs in its agent's directory. code names the code
// bundle to unpack there; see workflow.CodeFolder. A registered workflow includes its code regardless of who submits
// the run.
func workDirOf(run *weirv1.Run, code string) *weirv1.TaskFolder {
	i := slices.IndexFunc(run.Code, func(c *weirv1.CodeFolder) bool { return c.Name == code })
	if i < 0 && !run.OwnFolders {
		return nil
	}
	if i < 0 {
		return new(weirv1.TaskFolder)
	}
	return &weirv1.TaskFolder{Code: proto.CloneOf(run.Code[i].Content)}
}

// ignoredPaths returns TaskFolder.ignored. Only a top-level run lists what its upload has left out.
func ignoredPaths(m *state.Machine, o proc.Ref) []string {
	setting, _ := workflow.CodeOf(o.Step)
	for _, folder := range m.RootRun(o.Run).GetCode() {
		if folder.Name == workflow.CodeFolder(o.Run.Body, setting) && edition.Edition(o.Run.Edition).Has(edition.RefusedOmissions) {
			return code.IgnoredPaths(folder.Origin)
		}
	}
	return nil
}

// inputPaths returns, sorted, the inputs of a run that may be absolute paths of the submitter's files.
func inputPaths(run *weirv1.Run) []string {
	var paths []string
	for _, value := range run.Inputs {
		var path string
		if json.Unmarshal([]byte(value), &path) == nil && strings.HasPrefix(path, "/") {
			paths = append(paths, path)
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// softwareCheck returns what the agent of a task has to inspect, or nil.
func softwareCheck(o proc.Ref) *weirv1.SoftwareCheck {
	if o.Step == nil || o.ID.Role == weirv1.Role_ROLE_PS || !workflow.RecordsSoftware(o.Step) {
		return nil
	}
	// Only the first node of a job runs its script, and a worker needs a directory for the user's code.
	if (o.Step.Job != nil && (o.ID.Index > 0 || !o.Step.Reuse)) || (o.ID.Role == weirv1.Role_ROLE_WORKER && !o.Run.OwnFolders) {
		return nil
	}
	check := &weirv1.SoftwareCheck{Cacheable: o.Step.Reuse}
	for _, cached := range o.Step.Cached {
		if o.ID.Index == 0 {
			check.Cached = append(check.Cached, cached.Software)
		}
	}
	return check
}

// inlineOutputs returns the outputs of a run that must be stored inline in the state, because loops or conditions of
// the run or its ancestors read them.
func inlineOutputs(m *state.Machine, run *weirv1.Run) []string {
	names := workflow.LookedAt(run)
	id, _, _ := strings.Cut(run.Parent, "/")
	if parent := m.RunByID(id); parent != nil {
		names = append(names, workflow.LookedAtThrough(run, inlineOutputs(m, parent))...)
		slices.Sort(names)
	}
	return slices.Compact(names)
}

// PlannedFault validates an injected fault and converts it to the form that package fault uses.
func PlannedFault(f *weirv1.Fault) (fault.Fault, error) {
	planned := fault.Fault{
		Kind: cmp.Or(fault.Kind(f.GetKind()), fault.Kill), Point: cmp.Or(fault.Point(f.GetPoint()), fault.Published),
		Version: f.GetVersion(), For: time.Duration(f.GetForMs()) * time.Millisecond, Peer: f.GetPeer(),
	}
	const maxDuration = time.Hour
	if f.GetForMs() > uint64(maxDuration/time.Millisecond) {
		return planned, fmt.Errorf("%w: the fault duration is too long: got %d ms, the limit is one hour", rules.ErrInvalid, f.GetForMs())
	}
	role := fault.Role(taskid.RoleName(f.GetRole()))
	if slot, known := fault.Find(planned.Point); !known || !slot.HasRole(role) {
		return planned, fmt.Errorf("%w: role %s has no fault point %q; 'weir drill points' lists them", rules.ErrInvalid, role, planned.Point)
	}
	if role == fault.Command && planned.Kind != fault.Kill && planned.Kind != fault.Stop && planned.Kind != fault.GPUError {
		return planned, fmt.Errorf("%w: a command does not support faults of kind %s; use kill, stop or gpu-error", rules.ErrInvalid, planned.Kind)
	}
	if read, err := fault.Parse(planned.String()); err != nil || len(read) != 1 {
		return planned, fmt.Errorf("%w: %w", rules.ErrInvalid, err)
	}
	return planned, nil
}

// plannedFaults returns the encoded faults to inject into a task's process. Except for fault.Trace, they apply only to
// the first attempt, so that a retry succeeds. A fault that names no process applies to the first process that is not
// requeued.
func plannedFaults(o proc.Ref) string {
	var values []string
	for _, f := range o.Step.Faults {
		planned, err := PlannedFault(f)
		if err == nil && f.Role == o.ID.Role && (proc.IsTargetOf(o, f) || planned.Kind == fault.Trace) {
			values = append(values, planned.String())
		}
	}
	return strings.Join(values, ",")
}

// StackRequests returns a request for each desired task on a node that has stall detection. Its number is 0 unless the
// task's stacks are needed.
func StackRequests(m *state.Machine, node string, now time.Time) (requests []*weirv1.StackRequest) {
	for o := range m.CommandsOn(node) {
		if !o.IsCurrent() || m.StallCheck(o.Step) == nil {
			continue
		}
		request := &weirv1.StackRequest{TaskId: o.Task.Id, Number: o.Task.StackRequest}
		for _, peer := range o.Step.Tasks {
			// An exit counts as activity, because a silent rank may outlive the rank that logs.
			if request.Number != 0 && peer.EndedAt != nil {
				due := peer.EndedAt.AsTime().Add(rules.Milliseconds(m.StallCheck(o.Step).AfterMs))
				request.DelayMs = max(request.DelayMs, uint64(max(due.Sub(now).Milliseconds(), 0)))
			}
		}
		requests = append(requests, request)
	}
	return requests
}

// LoggingCaller returns the identity with which a live task logs to its run, and the id of that run.
func LoggingCaller(m *state.Machine, taskID string) (caller rbac.Caller, run string, ok bool) {
	o, err := m.FindTask(taskID)
	if err != nil || o.Run == nil || !proc.IsLive(o.Task) {
		return caller, "", false
	}
	return rbac.Caller{Name: o.Run.User, Roles: map[string]rbac.Role{access.TeamName(o.Run.Team): rbac.Submitter}}, o.Run.Id, true
}

// HasJoined reports whether the state already records the contents of a task's hello.
func HasJoined(m *state.Machine, hello *weirv1.TaskHello) bool {
	o, err := m.FindTask(hello.GetTaskId())
	return err == nil && o.Task.State == weirv1.TaskState_TASK_STATE_RUNNING && o.Task.CpuClass != "" &&
		o.Task.Address == hello.Address && o.Task.Pid == hello.Pid && o.Task.Frames == hello.Frames
}

// SessionTask is a task that is expected to keep a session with the leader.
type SessionTask struct {
	// Step is "<run>/<step>", or empty for a serving replica.
	Step string
	// Started is when the process was first seen. Joined is set if it has ever connected.
	Started time.Time
	Joined  bool
	Node    string
}

// SessionTasks returns all running, desired tasks except commands, by id.
func SessionTasks(m *state.Machine) map[string]SessionTask {
	tasks := make(map[string]SessionTask)
	for deployment := range m.Servers() {
		for _, task := range deployment.Tasks {
			if task.State == weirv1.TaskState_TASK_STATE_RUNNING {
				tasks[task.Id] = SessionTask{Started: task.StartedAt.AsTime(), Joined: task.CpuClass != "", Node: task.Node}
			}
		}
	}
	for run := range m.UnfinishedRuns() {
		for t := range proc.DesiredTasks(run) {
			if t.Task.Role == weirv1.Role_ROLE_COMMAND || t.Task.State != weirv1.TaskState_TASK_STATE_RUNNING {
				continue
			}
			tasks[t.Task.Id] = SessionTask{
				Step: run.Id + "/" + t.Step.Name, Started: t.Task.StartedAt.AsTime(), Joined: t.Task.CpuClass != "", Node: t.Task.Node,
			}
		}
	}
	return tasks
}
