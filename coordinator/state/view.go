package state

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// The caller owns the results of the functions in this file, unless they are documented otherwise.

// FindRun returns the run that name refers to: an id, a unique id prefix, a run number or "last".
func (m *Machine) FindRun(name string) (*weirv1.Run, error) {
	if name == "" {
		return nil, fmt.Errorf("%w: run %q", ErrNotFound, name)
	}
	if name == "last" {
		for _, run := range slices.Backward(m.visibleRuns()) {
			if run.Parent == "" {
				return proto.CloneOf(run), nil
			}
		}
	}
	if run := m.run(name); run != nil {
		return proto.CloneOf(run), nil
	}
	if number, err := strconv.ParseUint(name, 10, 64); err == nil {
		if i, found := m.runIndex(number); found && m.isRunVisible(m.state.Runs[i]) {
			return proto.CloneOf(m.state.Runs[i]), nil
		}
	}
	var match *weirv1.Run
	for _, run := range m.visibleRuns() {
		if strings.HasPrefix(run.Id, strings.ToUpper(name)) {
			if match != nil {
				return nil, fmt.Errorf("%w: run %q: the id prefix is ambiguous", ErrNotFound, name)
			}
			match = run
		}
	}
	if match == nil {
		return nil, fmt.Errorf("%w: run %q", ErrNotFound, name)
	}
	return proto.CloneOf(match), nil
}

// Runs returns the newest runs, newest first, without specs and events.
func (m *Machine) Runs(limit int) []*weirv1.Run {
	var runs []*weirv1.Run
	for _, run := range slices.Backward(m.visibleRuns()) {
		if len(runs) == limit {
			break
		}
		runs = append(runs, summaryOf(run))
	}
	return runs
}

// summaryOf returns a copy of a run without its spec and events, which are large.
func summaryOf(run *weirv1.Run) *weirv1.Run {
	summary := new(weirv1.Run)
	run.ProtoReflect().Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		if name := field.Name(); name != "spec" && name != "events" {
			summary.ProtoReflect().Set(field, value)
		}
		return true
	})
	return proto.CloneOf(summary)
}

// TopRuns returns up to limit of the runs with the given ids, without specs and events: top-level runs first, and
// newest first.
func (m *Machine) TopRuns(ids map[string]bool, limit int) []*weirv1.Run {
	var found []*weirv1.Run
	for id := range ids {
		if run := m.run(id); run != nil {
			found = append(found, run)
		}
	}
	slices.SortFunc(found, func(a, b *weirv1.Run) int {
		if (a.Parent == "") != (b.Parent == "") {
			return cmp.Compare(a.Parent, b.Parent)
		}
		return cmp.Compare(b.Number, a.Number)
	})
	found = found[:min(len(found), limit)]
	for i, run := range found {
		found[i] = summaryOf(run)
	}
	return found
}

// RunNumber returns the number of a run, or 0 if it does not exist.
func (m *Machine) RunNumber(id string) uint64 { return m.run(id).GetNumber() }

// Revision returns the index of the last entry that changed a run, or 0 if it does not exist.
func (m *Machine) Revision(runID string) uint64 {
	if m.teams != nil && m.run(runID) == nil {
		return 0
	}
	return m.revisions[runID]
}

// Deployments returns the named deployment, or all deployments if name is empty.
func (m *Machine) Deployments(name string) []*weirv1.Deployment {
	if d := m.deployment(name); d != nil {
		return []*weirv1.Deployment{proto.CloneOf(d)}
	}
	return cloneMatching(m.visibleDeployments(), func(d *weirv1.Deployment) bool { return name == "" })
}

// maxListed is how many deployments fit into one response.
const maxListed = 5000

// ListDeployments returns one page of the deployments that match a request, sorted by name, and the total number of
// matches.
func (m *Machine) ListDeployments(request *weirv1.ListDeploymentsRequest) (found []*weirv1.Deployment, total uint64) {
	all := m.visibleDeployments()
	if name := request.GetName(); name != "" {
		all = nil
		if o := m.deploymentRecord(name); o != nil {
			all = []*weirv1.Deployment{o.deployment}
		}
	}
	pageSize := maxListed
	if limit := int(request.GetLimit()); limit > 0 {
		pageSize = min(pageSize, limit)
	}
	for _, d := range all {
		if request.GetChange() != 0 && !slices.ContainsFunc(d.Notes, func(n *weirv1.DeploymentNote) bool {
			return n.Change == request.Change && (request.What == "" || n.What == request.What)
		}) {
			continue
		}
		if total++; d.Name > request.GetAfter() && len(found) < pageSize {
			found = append(found, proto.CloneOf(d))
		}
	}
	return found, total
}

// Gateways returns the addresses of up to limit connected gateways. Each of them serves all deployments.
func (m *Machine) Gateways(limit int) (addresses []string) {
	for _, node := range m.state.Nodes {
		if node.Gateway != "" && node.Connected && len(addresses) < limit {
			addresses = append(addresses, node.Gateway)
		}
	}
	return addresses
}

// FindDeployment returns the named deployment. If it does not exist, the error suggests alternatives.
func (m *Machine) FindDeployment(name string) (*weirv1.Deployment, error) {
	if o := m.deploymentRecord(name); o != nil {
		return proto.CloneOf(o.deployment), nil
	}
	return nil, fmt.Errorf("%w: there is no deployment %q%s", ErrNotFound, name, suggest(name, m.DeploymentNames()))
}

// Checkpoints returns the checkpoints of a run, or of all runs if runID is empty, in commit order.
func (m *Machine) Checkpoints(runID string) []*weirv1.Checkpoint {
	return cloneMatching(m.state.Checkpoints, func(c *weirv1.Checkpoint) bool {
		run, _, _ := strings.Cut(c.Training, "/")
		return (runID == "" || run == runID) && (m.teams == nil || m.run(run) != nil)
	})
}

// cloneMatching returns copies of the elements of list for which match returns true.
func cloneMatching[M proto.Message](list []M, match func(M) bool) []M {
	var found []M
	for _, element := range list {
		if match(element) {
			found = append(found, proto.CloneOf(element))
		}
	}
	return found
}

// Desired returns the specs of all processes that should be running. The specs do not include tokens.
func (m *Machine) Desired() []*weirv1.TaskSpec {
	var specs []*weirv1.TaskSpec
	for _, o := range m.currentIndex().unfinished {
		for task := range o.desired(o.run.Steps) {
			specs = append(specs, task.spec())
		}
	}
	for _, o := range m.currentIndex().servers {
		for _, task := range o.deployment.Tasks {
			if isLive(task) {
				specs = append(specs, taskRef{task: task, deployment: o.deployment}.spec())
			}
		}
	}
	return specs
}

// desired yields the tasks of steps that should be running.
func (o *owner) desired(steps []*weirv1.Step) iter.Seq[taskRef] {
	return func(yield func(taskRef) bool) {
		for _, step := range steps {
			for _, task := range step.Tasks {
				id, err := ParseTaskID(task.Id)
				if t := (taskRef{id: id, task: task, run: o.run, step: step}); err == nil && t.isCurrent() && !yield(t) {
					return
				}
			}
		}
	}
}

// DesiredTaskIDs returns the ids of the tasks that should be running on a node, in a deterministic order.
func (m *Machine) DesiredTaskIDs(node string) (ids []string) {
	runs, deployments := m.currentIndex().ownersOn(node)
	for _, o := range append(runs, deployments...) {
		for _, task := range o.usageByNode[node].tasks {
			if t, err := m.findTask(task.Id); err == nil && t.isCurrent() && (o.run == nil || o.unfinished) {
				ids = append(ids, task.Id)
			}
		}
	}
	return ids
}

// spec returns the specification from which an agent starts the task.
func (o taskRef) spec() *weirv1.TaskSpec {
	spec := &weirv1.TaskSpec{
		TaskId: o.task.Id, Role: o.task.Role, Resources: proto.CloneOf(o.task.Resources), Node: o.task.Node,
	}
	if o.deployment != nil {
		spec.Operator = "deploy"
		return spec
	}
	for _, group := range o.step.Groups { // A task that holds a whole node has only the resources that are reserved.
		if limit := group.Resources.GetDiskBytes(); group.Role == o.task.Role && limit > 0 {
			spec.Resources.DiskBytes = limit
		}
	}
	spec.MemoryGrows = groupOf(o.step, o.task.Role).GetMemoryGrows()
	spec.Operator, spec.Config = o.step.Operator, o.step.Config
	spec.Seed, spec.Numerics, spec.Edition = o.run.Seed, o.run.Numerics, o.run.Edition
	spec.StepStartedAt, spec.GraceMs, spec.Fraction = o.step.StartedAt, o.step.GraceMs, workflow.FractionOfStep(o.run, o.step)
	for _, file := range o.run.Files {
		spec.Files = append(spec.Files, proto.CloneOf(file))
	}
	if o.run.Packs {
		spec.Packs, spec.FileList, spec.WholeOutputs = true, proto.CloneOf(o.run.FileList), workflow.LookedAt(o.run)
	}
	spec.Fault, spec.Preemptions = o.faults(), o.step.Preemptions
	if code, runs := workflow.CodeOf(o.step); runs && o.run.Packs {
		spec.Folder = workDirOf(o.run, workflow.CodeFolder(o.run.Body, code))
	}
	if o.id.Role != weirv1.Role_ROLE_PS {
		spec.PythonLock, spec.Image = proto.CloneOf(workflow.LockOf(o.run, o.step)), o.step.Image
	}
	if o.id.Role == weirv1.Role_ROLE_COMMAND {
		var config workflow.CommandConfig
		// Invalid settings yield an empty command, which the agent rejects with a message.
		if json.Unmarshal([]byte(o.step.Config), &config) == nil {
			spec.Command, spec.Environment = config.Command, config.Environment
		}
		if o.run.Packs {
			spec.InputPaths = inputPaths(o.run)
		}
	}
	if traits := workflow.TraitsOf(o.step.Operator); traits.RunsCommand || traits.CustomLoop {
		spec.Environment = workflow.WithTimeVariables(spec.Environment, o.run, o.step)
	}
	return spec
}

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
	// Deployment is set for a process that can serve only one deployment, like those of the first release. Other
	// processes get their models through routes; see Served.
	Deployment *weirv1.Deployment
	// Secrets lists the secrets of Team that the task passes to user code.
	Secrets []*weirv1.SecretUse
	Team    string
}

// currentTask returns the task with the given id, or an error if it is no longer needed.
func (m *Machine) currentTask(taskID string) (taskRef, error) {
	o, err := m.findTask(taskID)
	if err == nil && !o.isCurrent() {
		err = fmt.Errorf("%w: task %s is no longer needed", ErrStale, taskID)
	}
	return o, err
}

// Task returns the configuration of the task with the given id, or an error if the task is no longer needed.
func (m *Machine) Task(taskID string) (Task, error) {
	o, err := m.currentTask(taskID)
	if err != nil {
		return Task{}, err
	}
	task := m.updatesOf(o)
	task.Spec, task.Node = o.spec(), o.task.Node
	task.Spec.RequiresHealthyNode = m.requiresHealth(o.task.Node)
	if o.step != nil {
		task.Spec.Gang, task.Spec.Job = m.gangPosition(o.step, o.id), jobInfo(o)
		task.Spec.SoftwareCheck, task.Spec.StallCheck = o.softwareCheck(), m.stallCheck(o.step)
		task.Spec.ReportsTiming = isTraining(o.step) && m.Has(RuleStragglers)
		if o.run.Packs && o.run.Parent != "" {
			task.Spec.WholeOutputs = m.inlineOutputs(o.run)
		}
	}
	if o.run != nil && m.Has(RuleTrials) { // Earlier formats do not delete the files that a task writes when these are set.
		task.Spec.RunNumber, task.Spec.Workflow = o.run.Number, o.run.Workflow
	}
	if o.deployment != nil {
		return task, nil
	}
	if o.id.Role != weirv1.Role_ROLE_PS {
		task.Secrets, task.Team = o.step.Secrets, teamName(o.run.Team)
	}
	if o.id.Role == weirv1.Role_ROLE_COMMAND {
		for _, saved := range slices.Backward(m.checkpointsFor(o.run.Id + "/" + o.step.Name)) {
			if o.step.Gang != nil && saved.Version > o.step.Gang.Saved {
				continue // Process 0 saved it after this round started.
			}
			task.Spec.Saved = append(task.Spec.Saved, proto.CloneOf(saved))
		}
		task.Spec.SkippedCheckpoint = o.step.CommandProgress.GetSkipped()
	}
	return task, nil
}

// TaskUpdates is like Task, but omits Spec, Secrets and Team, which a process receives only once. Its cost does not
// depend on the size of the task's job.
func (m *Machine) TaskUpdates(taskID string) (Task, error) {
	o, err := m.currentTask(taskID)
	if err != nil {
		return Task{}, err
	}
	return m.updatesOf(o), nil
}

func (m *Machine) updatesOf(o taskRef) (task Task) {
	switch {
	case o.deployment != nil:
		if !o.task.Frames {
			task.Deployment = legacyDeployment(o.deployment)
		}
	case o.id.Role != weirv1.Role_ROLE_COMMAND:
		task.Assignment, task.Checkpoint = m.assignmentOf(o), proto.CloneOf(o.step.Checkpoint)
		if o.id.Role == weirv1.Role_ROLE_WORKER {
			task.Yield, task.Stream = proto.CloneOf(o.step.Yield), proto.CloneOf(o.step.Stream)
		}
	}
	return task
}

func isMember(assignment *weirv1.Assignment, taskID string) bool {
	isTask := func(m *weirv1.Member) bool { return m.TaskId == taskID }
	return slices.ContainsFunc(assignment.Workers, isTask) || slices.ContainsFunc(assignment.Servers, isTask)
}

// Joined reports whether the state already records the contents of a task's hello.
func (m *Machine) Joined(hello *weirv1.TaskHello) bool {
	o, err := m.findTask(hello.GetTaskId())
	return err == nil && o.task.State == weirv1.TaskState_TASK_STATE_RUNNING && o.task.CpuClass != "" &&
		o.task.Address == hello.Address && o.task.Pid == hello.Pid && (o.task.Frames == hello.Frames || !m.Has(RulePools))
}

// Observed reports whether applying a status would have no effect, because it is already recorded or the task was
// replaced.
func (m *Machine) Observed(status *weirv1.TaskStatus) bool {
	o, err := m.findTask(status.GetTaskId())
	if err != nil {
		return errors.Is(err, ErrStale)
	}
	return !isLive(o.task) || status.State == weirv1.TaskState_TASK_STATE_RUNNING && o.task.State == status.State && !isNewReport(o, status.Job) &&
		!(isNewCheckpoint(o, status.Saved) && m.Has(RuleSaved)) && !m.reportsNewSoftware(o, status.Software) && !m.reportsNewIdleness(o, status.Idle)
}

// Running returns the ids of the tasks that were last reported as running on a node.
func (m *Machine) Running(node string) []string {
	var ids []string
	runs, deployments := m.currentIndex().ownersOn(node)
	for _, o := range append(runs, deployments...) {
		for _, task := range o.usageByNode[node].tasks {
			if task.State == weirv1.TaskState_TASK_STATE_RUNNING {
				ids = append(ids, task.Id)
			}
		}
	}
	return ids
}

// Busy reports whether a run has tasks whose processes may still be alive.
func (m *Machine) Busy(runID string) bool {
	run := m.run(runID)
	return run != nil && hasLiveTasks(run)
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
func (m *Machine) SessionTasks() map[string]SessionTask {
	tasks := make(map[string]SessionTask)
	for _, o := range m.currentIndex().servers {
		for _, task := range o.deployment.Tasks {
			if task.State == weirv1.TaskState_TASK_STATE_RUNNING {
				tasks[task.Id] = SessionTask{Started: task.StartedAt.AsTime(), Joined: task.CpuClass != "", Node: task.Node}
			}
		}
	}
	for _, o := range m.currentIndex().unfinished {
		if len(o.usageByNode) == 0 {
			continue
		}
		for t := range o.desired(o.run.Steps) {
			if t.task.Role == weirv1.Role_ROLE_COMMAND || t.task.State != weirv1.TaskState_TASK_STATE_RUNNING {
				continue
			}
			tasks[t.task.Id] = SessionTask{
				Step: o.run.Id + "/" + t.step.Name, Started: t.task.StartedAt.AsTime(), Joined: t.task.CpuClass != "", Node: t.task.Node,
			}
		}
	}
	return tasks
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
