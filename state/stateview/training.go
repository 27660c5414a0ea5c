package stateview

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/transport/linkfail"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/state/topology"
	"github.com/weir-ml/weir/training/profile"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// TrainingStatus describes a running training job for the leader's failure detection.
type TrainingStatus struct {
	Training string
	// Assigned is the log index of the current assignment.
	Assigned uint64
	// Saved is when the newest checkpoint was committed, or when the job started if it has none.
	Saved time.Time
	// Async is set if replicas do not wait for each other, so the job advances even while a worker is stalled.
	Async bool
	Tasks []TrainingTask
	// Needed holds the fewest working processes of each role with which the job can progress.
	Needed map[weirv1.Role]int
	// Awaited lists the replacement processes that have not joined yet. It is set only while the job is blocked on a
	// replacement. These processes exit with their agents.
	Awaited []TrainingTask
	// Missing lists the members of the assignment that are lost and whose work no other process has taken over. Only ID
	// and Role are set, and Node if a replacement has been placed.
	Missing []TrainingTask
	// HasOtherMembers is set if the assignment has a process that is not in Tasks, such as a process that is handing over its work.
	HasOtherMembers bool
	// AwaitsUntil is when the other workers take over the missing replicas, or zero if no such wait is in progress.
	AwaitsUntil time.Time

	// Footprint is nil until a worker has reported it. The workers of a small built-in model never report a footprint.
	Footprint *weirv1.Footprint
	// ServerBytes is a server's share of the newest checkpoint.
	ServerBytes uint64
	// RunsProgram is set if the workers run a user's program or script.
	RunsProgram bool
	// IsStream is set if the job waits for data by design.
	IsStream bool
	// IsResized is set if a process is being, or has been, replaced to get more memory than the default. IsResizing is
	// set until the replacement has joined.
	IsResized, IsResizing bool
}

// TrainingTask is a process of a training job.
type TrainingTask struct {
	ID, Node string
	Role     weirv1.Role
	Joined   time.Time
	// LateSince is zero if the process is responsive.
	LateSince time.Time
	Lapses    uint32
	// Redundant is set if other processes can do its work while it is late.
	Redundant bool
	// LastCopy is set if losing the process rolls the job back to its newest checkpoint.
	LastCopy bool
}

// TrainingStatusOf returns the status of a training job. ok is false unless the job is running and has an assignment.
func TrainingStatusOf(m *state.Machine, trainingID string) (status TrainingStatus, ok bool) {
	_, step, err := m.FindTraining(trainingID)
	if err != nil || step.State != weirv1.StepState_STEP_STATE_RUNNING || step.Assignment == nil {
		return status, false
	}
	status = TrainingStatus{Training: trainingID, Assigned: step.Assignment.Fence.GetIndex(), Saved: step.StartedAt.AsTime()}
	if config, err := topology.Of(step); err == nil {
		status.Async = config.IsAsync()
	}
	if step.Checkpoint != nil {
		status.Saved = step.Checkpoint.CommittedAt.AsTime()
		status.ServerBytes = step.Checkpoint.RawBytes / uint64(max(len(step.Assignment.Servers), 1))
	}
	if step.AwaitsReplacementUntil != nil {
		status.AwaitsUntil = step.AwaitsReplacementUntil.AsTime()
	}
	status.Footprint, status.RunsProgram, status.IsStream = proto.CloneOf(topology.FootprintOf(step)), runsProgram(step), step.Stream != nil
	if !topology.AllMembersLive(step) {
		status.Missing = missingMembers(step)
	}
	soleCopies := proc.LastCopies(step)
	responsive := make(map[weirv1.Role]int)
	isBlocked := len(step.Assignment.Copies) > 0 && !topology.AllMembersLive(step)
	for _, task := range step.Tasks {
		if asks := task.Exit.GetNeededMemoryBytes() > 0; asks || (task.Requeues > 0 && proc.GroupOf(step, task.Role).GetMemoryGrows()) {
			status.IsResized = true
			status.IsResizing = status.IsResizing || asks || task.CpuClass == ""
		}
		id, err := taskid.Parse(task.Id)
		if err != nil || !proc.IsLive(task) || !proc.IsCurrentSlot(step, id) || task.Preempted {
			continue
		}
		if task.CpuClass == "" {
			if isBlocked && m.Node(task.Node).GetEngine() == "" {
				status.Awaited = append(status.Awaited, TrainingTask{ID: task.Id, Node: task.Node, Role: task.Role})
			}
			continue
		}
		t := TrainingTask{ID: task.Id, Node: task.Node, Role: task.Role, Joined: task.StartedAt.AsTime(), Lapses: task.Lapses, LastCopy: soleCopies[task.Id]}
		if proc.IsLate(task) {
			t.LateSince = task.LateSince.AsTime()
		} else {
			responsive[task.Role]++
		}
		status.Tasks = append(status.Tasks, t)
	}
	status.HasOtherMembers = hasOtherMembers(step.Assignment, status.Tasks)
	status.Needed = map[weirv1.Role]int{weirv1.Role_ROLE_WORKER: topology.MinWorkers(step), weirv1.Role_ROLE_PS: 1}
	for i := range status.Tasks {
		t := &status.Tasks[i]
		t.Redundant = len(step.Assignment.Copies) > 0 && responsive[t.Role] > status.Needed[t.Role]
	}
	return status, true
}

func hasOtherMembers(a *weirv1.Assignment, tasks []TrainingTask) bool {
	isListed := make(map[string]bool, len(tasks))
	for _, task := range tasks {
		isListed[task.ID] = true
	}
	return slices.ContainsFunc(slices.Concat(a.Workers, a.Servers), func(m *weirv1.Member) bool { return !isListed[m.TaskId] })
}

// runsProgram reports whether the workers of a training step run a user's program or script.
func runsProgram(step *weirv1.Step) bool {
	var config struct {
		Command []string
		Model   struct {
			Class   string
			Command []string
		}
	}
	_ = json.Unmarshal([]byte(step.Config), &config) // The step was queued with valid settings.
	return len(config.Command) > 0 || config.Model.Class != "" || len(config.Model.Command) > 0
}

// missingMembers returns TrainingStatus.Missing.
func missingMembers(step *weirv1.Step) (missing []TrainingTask) {
	for _, member := range slices.Concat(step.Assignment.Workers, step.Assignment.Servers) {
		id, err := taskid.Parse(member.TaskId)
		isListed := len(missing) > 0 && missing[0].ID == member.TaskId // A hosting worker is a member twice.
		if err != nil || isListed || slices.ContainsFunc(step.Tasks, func(t *weirv1.Task) bool { return t.Id == member.TaskId && proc.IsLive(t) }) {
			continue
		}
		lost := TrainingTask{ID: member.TaskId, Role: id.Role}
		for _, task := range step.Tasks {
			if task.Role == id.Role && task.Index == id.Index && proc.IsLive(task) {
				lost.Node = task.Node
			}
		}
		missing = append(missing, lost)
	}
	return missing
}

// IsNewFootprint reports whether a task's measurement would change the footprint of its job.
func IsNewFootprint(m *state.Machine, taskID string, measured *weirv1.Footprint) bool {
	o, err := m.CurrentTask(taskID)
	if err != nil || o.Step == nil {
		return false
	}
	_, changed := topology.MergeFootprint(o.Step, measured)
	return changed
}

// CheckpointShape returns what a checkpoint of a training job must match: the number of partitions, which is 0 before the
// first assignment, and the numerics class.
func CheckpointShape(m *state.Machine, id string) (partitions uint32, numerics string) {
	run, step, err := m.FindTraining(id)
	if err != nil {
		return 0, ""
	}
	return step.Assignment.GetPartitions(), run.Numerics
}

// CheckpointSettled reports whether a checkpoint no longer needs to be committed: it or a newer one is committed, the
// job has rolled back to a new lineage, or the job is no longer active.
func CheckpointSettled(m *state.Machine, trainingID string, lineage uint32, version uint64) bool {
	_, step, err := m.FindTraining(trainingID)
	if err != nil || !proc.IsActive(step) || step.Assignment.GetLineage() > lineage {
		return true
	}
	return step.Checkpoint != nil && step.Checkpoint.Version >= version
}

// Processes returns the tasks of a job for package linkfail. responsive reports whether a task responds to the leader.
func (s TrainingStatus) Processes(responsive func(task string) bool) []linkfail.Process {
	processes := make([]linkfail.Process, len(s.Tasks))
	for i, task := range s.Tasks {
		processes[i] = linkfail.Process{
			ID: task.ID, Node: task.Node, Server: task.Role == weirv1.Role_ROLE_PS, SetAside: !task.LateSince.IsZero(),
			Responsive: responsive(task.ID), Redundant: task.Redundant, LastCopy: task.LastCopy,
		}
	}
	return processes
}

// DescribeProcess names a process as events do, such as "ps 1 on n2".
func DescribeProcess(p linkfail.Process) string {
	id, _ := taskid.Parse(p.ID) // TrainingStatusOf returns only valid ids.
	return taskid.DescribeSlot(id) + " on " + p.Node
}

// ProfileJob returns the settings of a training step that its profile depends on.
func ProfileJob(step *weirv1.Step) profile.Job {
	var config struct {
		topology.Config
		ModelParallel   model.Parallel `json:"model_parallel"` // It hides Config.Parallel.
		Accumulate      int
		CheckpointEvery int   `json:"checkpoint_every"`
		IntervalMS      int64 `json:"checkpoint_interval"`
		Rebalance       *bool
		Command         []string
		Model           struct{ Trees json.RawMessage }
		Codec           string
		Precision       string  `json:"transfer_precision"`
		ClipNorm        float64 `json:"clip_norm"`
		NonFinite       string  `json:"non_finite"`
		SpeculateAfter  any     `json:"double_after"`
	}
	_ = json.Unmarshal([]byte(step.Config), &config) // The step was queued with valid settings.
	return profile.Job{
		Replicas: int(config.Replicas), Partitions: int(config.Partitions), Copies: int(config.Copies),
		CheckpointEvery: config.CheckpointEvery, KeepsReplicas: config.Rebalance != nil && !*config.Rebalance,
		CheckpointInterval: time.Duration(config.IntervalMS) * time.Millisecond,
		IsHosted:           step.Hosting != nil,
		IsStream:           step.Stream != nil, IsScript: config.Command != nil, HasTrees: config.Model.Trees != nil,
		IsAsync: config.IsAsync(), IsModelParallel: config.ModelParallel.Shards > 1, IsLocal: config.Mode == workflow.ModeLocal,
		Codec: config.Codec, ClipsNorm: config.ClipNorm > 0, SkipsNonFinite: config.NonFinite == "skip", Speculates: config.SpeculateAfter != nil,
		TransferPrecision: config.Precision, Shards: config.ModelParallel.Shards,
		MicroBatches: cmp.Or(config.ModelParallel.MicroBatches, model.DefaultMicroBatches) * max(config.Accumulate, 1),
	}
}

// ProfileMembers returns the settings and the assigned processes of a running training job. ok is false if the job is not
// running. The job's timing is not written to the log; only the leader's decisions about stragglers are (TM6).
func ProfileMembers(m *state.Machine, trainingID string) (job profile.Job, members []profile.Member, ok bool) {
	_, step, err := m.FindTraining(trainingID)
	if err != nil || !proc.IsAssignedTraining(step) {
		return job, nil, false
	}
	tasks := make(map[string]*weirv1.Task, len(step.Tasks))
	for _, task := range step.Tasks {
		tasks[task.Id] = task
	}
	for _, assigned := range slices.Concat(step.Assignment.Workers, step.Assignment.Servers) {
		if task := tasks[assigned.TaskId]; task != nil {
			delete(tasks, task.Id) // A hosting worker is listed again as a server.
			member := profile.Member{TaskID: task.Id, Node: task.Node, Straggler: proto.CloneOf(task.Straggler)}
			member.IsServer = task.Role == weirv1.Role_ROLE_PS
			member.Index = task.Index
			if !member.IsServer {
				member.Replicas = len(assigned.Indices)
			}
			members = append(members, member)
		}
	}
	return ProfileJob(step), members, true
}
