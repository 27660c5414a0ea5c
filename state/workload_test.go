package state_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/training"
	"google.golang.org/protobuf/proto"
)

// workload generates random entries like those of a busy cluster: most advance the work, some are faults, and some are
// stale.
type workload struct {
	*log
	rand     *rand.Rand
	runs     int
	version  uint64 // of the newest checkpoint
	history  []*weirv1.Entry
	archived []*weirv1.RunRecord // archived runs
}

func newWorkload(seed uint64) *workload {
	l := &workload{log: newLog(), rand: rand.New(rand.NewPCG(seed, 0))}
	l.copies = seed%4 != 0
	return l
}

// next returns the next entry without applying it.
func (l *workload) next() *weirv1.Entry {
	entry := l.nextEntry()
	l.history = append(l.history, proto.CloneOf(entry))
	return entry
}

func (l *workload) nextEntry() *weirv1.Entry {
	if len(l.history) < 3 {
		return nodeJoined(fmt.Sprint("n", len(l.history)))
	}
	switch roll := l.rand.IntN(100); {
	case roll < 3:
		return proto.CloneOf(l.history[l.rand.IntN(len(l.history))])
	case roll < 6:
		return l.userRequest()
	case roll < 8:
		return nodeLost(fmt.Sprint("n", l.rand.IntN(3)))
	case roll < 12:
		return nodeJoined(fmt.Sprint("n", l.rand.IntN(3)))
	case roll < 15 && l.Has(rules.Archive):
		return l.archive()
	case roll < 18 && len(l.archived) > 0:
		return l.retryArchived()
	case roll >= 94 && l.Has(rules.Preempt) && len(stateview.Desired(l.Machine)) > 0:
		return l.preempt()
	}
	active := 0
	for _, run := range stateview.Runs(l.Machine, 100) {
		if run.State == weirv1.RunState_RUN_STATE_RUNNING {
			active++
		}
		for _, step := range run.Steps {
			for _, task := range step.Tasks {
				if _, err := stateview.TaskOf(l.Machine, task.Id); err != nil && task.State == weirv1.TaskState_TASK_STATE_RUNNING {
					return taskStatus(task.Id, weirv1.TaskState_TASK_STATE_ENDED, nil, nil) // It was stopped.
				}
			}
		}
	}
	if active < 3 {
		return l.submit()
	}
	gangs, _ := l.Waiting(l.now)
	if l.Has(rules.NodesReturn) {
		evacuations, _ := l.Evacuations(l.now, func(string) bool { return l.rand.IntN(2) == 0 })
		gangs = append(evacuations, gangs...)
	}
	if plan := schedule.PlaceOnFree(l.SchedulableNodes(), gangs); len(plan.Placements) > 0 {
		return placements(plan.Placements...)
	}
	specs := stateview.Desired(l.Machine)
	if len(specs) == 0 {
		return l.userRequest()
	}
	if l.rand.IntN(3) == 0 {
		if report := l.copyReport(); report != nil {
			return report
		}
	}
	for _, spec := range specs {
		hello := taskJoined(spec.TaskId, "host:"+spec.TaskId)
		if spec.Role != weirv1.Role_ROLE_COMMAND && !stateview.HasJoined(l.Machine, hello.GetTaskJoined()) && l.rand.IntN(10) > 0 {
			return hello
		}
	}
	return l.taskEvent(specs[l.rand.IntN(len(specs))])
}

// preempt preempts a random desired task, or its step.
func (l *workload) preempt() *weirv1.Entry {
	specs := stateview.Desired(l.Machine)
	task := specs[l.rand.IntN(len(specs))].TaskId
	id, _ := taskid.Parse(task) // The id comes from the state.
	p := &weirv1.Preemption{RunId: id.Run, Step: id.Step, Attempt: id.Attempt}
	if l.rand.IntN(2) == 0 {
		p.TaskId = task
	}
	return preemption(p)
}

// copyReport reports that a copy has joined or is lost. It returns nil if it finds no suitable partition.
func (l *workload) copyReport() *weirv1.Entry {
	for _, run := range stateview.Runs(l.Machine, 100) {
		for _, step := range run.Steps {
			a := step.Assignment
			if run.State != weirv1.RunState_RUN_STATE_RUNNING || len(a.GetCopies()) == 0 {
				continue
			}
			p := l.rand.IntN(len(a.Copies))
			copies := a.Copies[p]
			report := &weirv1.CopyReport{Training: a.Training, Lineage: a.Lineage, Partition: uint32(p), Fence: copies.Fence}
			switch {
			case copies.Joining != nil:
				report.TaskId = a.Servers[copies.GetJoining()].TaskId
			case len(copies.Listed) > 1 && l.rand.IntN(5) == 0:
				report.TaskId, report.Lost, report.Full = a.Servers[copies.Listed[1]].TaskId, "it is too slow", l.rand.IntN(4) == 0
			default:
				continue
			}
			return &weirv1.Entry{Command: &weirv1.Entry_Copy{Copy: report}}
		}
	}
	return nil
}

// archive archives a random set of runs, including unfinished ones, which must stay.
func (l *workload) archive() *weirv1.Entry {
	var records []*weirv1.RunRecord
	for _, run := range stateview.Runs(l.Machine, 100) {
		if l.rand.IntN(2) == 0 {
			records = append(records, &weirv1.RunRecord{Run: run, Checkpoints: l.Checkpoints(run.Id)})
		}
		if run.EndedAt != nil {
			l.archived = append(l.archived, &weirv1.RunRecord{Run: run, Checkpoints: l.Checkpoints(run.Id)})
		}
	}
	batches, _ := l.Archive()
	return archiveBatch(batches+1, records)
}

// retryArchived retries a run that may have been archived.
func (l *workload) retryArchived() *weirv1.Entry {
	record := l.archived[l.rand.IntN(len(l.archived))]
	entry := retry(record.Run.Id, "", []*weirv1.Run{record.Run})
	batches, _ := l.Archive()
	entry.Returning = []*weirv1.ReturningRun{{Record: proto.CloneOf(record), Batch: batches}}
	return entry
}

// submit submits a random run.
func (l *workload) submit() *weirv1.Entry {
	l.runs++
	training := trainStep(uint32(l.rand.IntN(8)))
	training.Config = `{"replicas": 4, "partitions": 6, "checkpoint_keep": 2}`
	training.Faults = []*weirv1.Fault{{Step: "train", Role: weirv1.Role_ROLE_WORKER, Version: 5}}
	id, first := fmt.Sprint("R", l.runs), commandStep("first")
	if l.Has(rules.Preempt) && l.runs%2 == 0 {
		training.Groups[0].Most, first.Preemptible = 4, new(true)
	}
	switch l.rand.IntN(4) {
	case 0:
		return submit(id, first, commandStep("second", "first"))
	case 1:
		return submit(id, training)
	default:
		export := exportStep()
		export.Needs = []string{"train"}
		return submit(id, training, export, deployStep())
	}
}

// userRequest returns a random user request.
func (l *workload) userRequest() *weirv1.Entry {
	id := fmt.Sprint("R", 1+l.rand.IntN(max(l.runs, 1)))
	switch l.rand.IntN(7) {
	case 0:
		return &weirv1.Entry{Command: &weirv1.Entry_Cancel{Cancel: id}}
	case 1:
		return &weirv1.Entry{Command: &weirv1.Entry_DeleteDeployment{DeleteDeployment: "d"}}
	case 2:
		return scale(id, uint32(l.rand.IntN(5)), uint32(l.rand.IntN(7)))
	case 3:
		member := &weirv1.Coordinator{Id: id, Address: id + ":1", RaftAddress: id + ":2", Voter: l.rand.IntN(2) == 0}
		return &weirv1.Entry{Command: &weirv1.Entry_Coordinators{Coordinators: &weirv1.Coordinators{Coordinators: []*weirv1.Coordinator{member}}}}
	case 4:
		return &weirv1.Entry{Command: &weirv1.Entry_RemoveCoordinator{RemoveCoordinator: id}}
	case 5:
		damage := &weirv1.CheckpointDamage{Training: id + "/train", Reason: "a bit is wrong"}
		if checkpoints := l.Checkpoints(id); len(checkpoints) > 0 {
			damage.Manifest = checkpoints[l.rand.IntN(len(checkpoints))].Manifest
		}
		return &weirv1.Entry{Command: &weirv1.Entry_Damage{Damage: damage}}
	default:
		return retry(id, []string{"", "train", "first", "export"}[l.rand.IntN(4)], stateview.Runs(l.Machine, 100))
	}
}

// taskEvent returns a random report or failure of a task.
func (l *workload) taskEvent(spec *weirv1.TaskSpec) *weirv1.Entry {
	task, err := stateview.TaskOf(l.Machine, spec.TaskId)
	switch roll := l.rand.IntN(100); {
	case err != nil:
		return l.userRequest()
	case task.Yield != nil && roll%2 == 0:
		return yieldEntry(spec.TaskId, task.Checkpoint.GetVersion()+uint64(l.rand.IntN(4)/3))
	case len(task.Assignment.GetCopies()) > 0 && roll >= 20 && roll < 70:
		return l.randomCopyReport(task.Assignment)
	case roll < 8:
		return taskStatus(spec.TaskId, weirv1.TaskState_TASK_STATE_LOST, &weirv1.Exit{Signal: "SIGKILL"}, nil)
	case roll < 10:
		failure := &weirv1.TaskFailure{Message: "bad", Permanent: roll == 9}
		return deliveryEntry(&weirv1.TaskDelivery{TaskId: spec.TaskId, Delivery: &weirv1.TaskDelivery_Failure{Failure: failure}})
	case l.desiredVersion(spec.TaskId) > 0 && roll < 14:
		return servingEntry(spec.TaskId, 0, "broken")
	case l.desiredVersion(spec.TaskId) > 0:
		return servingEntry(spec.TaskId, l.desiredVersion(spec.TaskId), "")
	case task.Assignment != nil && roll < 80:
		l.version += uint64(l.rand.IntN(10))
		return &weirv1.Entry{Command: &weirv1.Entry_Checkpoint{Checkpoint: &weirv1.Checkpoint{
			Training: task.Assignment.GetTraining(), Lineage: task.Assignment.GetLineage(), Version: l.version, Manifest: fmt.Sprint("m", l.version), Base: l.version / 20 * 20,
		}}}
	case spec.Role == weirv1.Role_ROLE_COMMAND:
		return taskStatus(spec.TaskId, weirv1.TaskState_TASK_STATE_ENDED, nil, map[string]string{"x": "1"})
	default:
		return outputs(spec.TaskId, map[string]string{"model": fmt.Sprintf(`{"name": "m", "prefix": "models/%d", "digest": "%d"}`, l.index, l.index)})
	}
}

// randomCopyReport returns a random report of a primary: a copy has joined or is lost.
func (l *workload) randomCopyReport(a *weirv1.Assignment) *weirv1.Entry {
	g := training.GangOf(a)
	p := l.rand.IntN(len(g.Partitions))
	for i := range g.Partitions {
		if joining := g.Partitions[(p+i)%len(g.Partitions)].Joining; joining != "" {
			return copyReport(g, (p+i)%len(g.Partitions), joining, []string{"", "", "", "it cannot follow"}[l.rand.IntN(4)])
		}
	}
	listed := g.Partitions[p].Listed
	return copyReport(g, p, listed[l.rand.IntN(len(listed))], "it cannot follow")
}

// settle runs all work to completion without further failures.
func (l *workload) settle(t testing.TB) {
	t.Helper()
	for i := range 3 {
		l.mustApply(t, nodeJoined(fmt.Sprint("n", i)))
	}
	for idle, round := 0, 0; idle < 3 && round < 1000; idle, round = idle+1, round+1 { // A replica joins in one round and serves in the next.
		l.now = l.now.Add(time.Minute)
		for _, run := range stateview.Runs(l.Machine, 100) {
			for _, step := range run.Steps {
				for _, task := range step.Tasks {
					if _, err := stateview.TaskOf(l.Machine, task.Id); err != nil && task.State == weirv1.TaskState_TASK_STATE_RUNNING {
						l.mustApply(t, taskStatus(task.Id, weirv1.TaskState_TASK_STATE_ENDED, nil, nil))
					}
				}
			}
		}
		l.place(t)
		for _, spec := range stateview.Desired(l.Machine) {
			task, err := stateview.TaskOf(l.Machine, spec.TaskId)
			if err != nil {
				continue // An earlier entry of this round has ended it.
			}
			if l.desiredVersion(spec.TaskId) == 0 {
				idle = 0
			}
			switch hello := taskJoined(spec.TaskId, "host:"+spec.TaskId); {
			case spec.Role == weirv1.Role_ROLE_COMMAND:
				l.mustApply(t, taskStatus(spec.TaskId, weirv1.TaskState_TASK_STATE_ENDED, nil, map[string]string{"x": "1"}))
			case !stateview.HasJoined(l.Machine, hello.GetTaskJoined()):
				l.mustApply(t, hello)
			case l.desiredVersion(spec.TaskId) > 0:
				l.mustApply(t, servingEntry(spec.TaskId, l.desiredVersion(spec.TaskId), ""))
			case spec.Operator != "train" || task.Assignment != nil:
				l.mustApply(t, outputs(spec.TaskId, map[string]string{"model": fmt.Sprintf(`{"name": "m", "prefix": "models/%d", "digest": "%d"}`, l.index, l.index)}))
			}
		}
		if gangs, nextCheck := l.Waiting(l.now); len(gangs) > 0 || !nextCheck.IsZero() {
			idle = 0
		}
	}
}

// desiredVersion returns the version that a serving process without frames must load, and 0 for any other task. Stored logs
// have the reports of such processes.
func (l *log) desiredVersion(taskID string) uint64 {
	o, err := l.FindTask(taskID)
	if err != nil || o.Deployment == nil || o.Task.Frames {
		return 0
	}
	if next := o.Deployment.Next.GetVersion(); next != nil {
		return next.Version
	}
	return o.Deployment.Version
}
