package utilization

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/series/usage"
	"github.com/weir-ml/weir/state/taskid"
	"golang.org/x/sync/errgroup"
)

// maxConcurrentReads limits the requests to the store for one run.
const maxConcurrentReads = 16

// runProcess is a process that the run or the store knows of.
type runProcess struct {
	id   taskid.ID
	task *weirv1.Task // nil if it has been replaced
	key  string       // empty if it has no record
}

// OfRun returns the usage of up to limit processes of a run, or of one of its steps.
//
// The run has the totals of the last process in each slot. The store has the series of every process that ran for a
// few seconds, including those that have been replaced.
func OfRun(ctx context.Context, store blob.Store, run *weirv1.Run, step string, limit int) (*weirv1.GetRunUsageResponse, error) {
	processes, err := listProcesses(ctx, store, run, step)
	if err != nil {
		return nil, err
	}
	response := &weirv1.GetRunUsageResponse{Total: uint32(len(processes)), Processes: make([]*weirv1.ProcessUsage, min(len(processes), limit))}
	steps := make(map[string]*weirv1.Step, len(run.Steps))
	for _, s := range run.Steps {
		steps[s.Name] = s
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrentReads)
	for i := range response.Processes {
		group.Go(func() error {
			p, record := processes[i], new(weirv1.TaskUsageRecord)
			if p.key != "" {
				if err := read(ctx, store, p.key, usage.MaxRecordBytes, record); err != nil {
					return fmt.Errorf("read the usage of task %s: %w", p.id, err)
				}
			}
			response.Processes[i] = p.describe(record, steps[p.id.Step])
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	for _, s := range run.Steps {
		isOfStep := func(p *runProcess) bool { return p.id.Step == s.Name }
		if slices.ContainsFunc(processes[len(response.Processes):], isOfStep) {
			continue
		}
		var holdings []usage.Holding
		for i, u := range response.Processes {
			if isOfStep(processes[i]) {
				holdings = append(holdings, processes[i].holdings(u)...)
			}
		}
		if peak := usage.PeakOfSum(holdings); peak > 0 {
			response.Steps = append(response.Steps, &weirv1.StepUsage{Step: s.Name, PeakMemoryBytes: peak})
		}
	}
	return response, nil
}

// holdings returns the memory use of the process over time. If no series was recorded, the peak is assumed for the whole
// life of the process.
func (p *runProcess) holdings(u *weirv1.ProcessUsage) (holdings []usage.Holding) {
	slot := fmt.Sprint(p.id.Role, p.id.Index)
	for i, start := range u.Times {
		if size := u.MemoryBytes[i]; size > 0 { // not NaN
			holdings = append(holdings, usage.Holding{Slot: slot, Start: start, End: start + uint64(u.Interval), Bytes: uint64(size)})
		}
	}
	if holdings == nil && p.task.GetEndedAt() != nil {
		start := uint64(p.task.StartedAt.GetSeconds())
		end := uint64(p.task.EndedAt.Seconds) + 1
		return []usage.Holding{{Slot: slot, Start: start, End: end, Bytes: u.GetPeakMemoryBytes()}}
	}
	return holdings
}

// listProcesses returns the processes that have started, in the order of the response.
func listProcesses(ctx context.Context, store blob.Store, run *weirv1.Run, step string) ([]*runProcess, error) {
	var processes []*runProcess
	byID, position := make(map[string]*runProcess), make(map[string]int)
	find := func(taskID string) *runProcess {
		if byID[taskID] == nil {
			byID[taskID] = new(runProcess)
			if id, err := taskid.Parse(taskID); err == nil && (step == "" || id.Step == step) {
				byID[taskID].id, processes = id, append(processes, byID[taskID])
			}
		}
		return byID[taskID]
	}
	for i, s := range run.Steps {
		position[s.Name] = i
		for _, task := range s.Tasks {
			if task.StartedAt != nil {
				find(task.Id).task = task
			}
		}
	}
	prefix := usage.TaskPrefix + run.Id + "/"
	if step != "" {
		prefix += step + "/"
	}
	objects, err := store.List(ctx, prefix)
	if err != nil {
		return nil, fmt.Errorf("list the usage records of run %d: %w", run.Number, err)
	}
	for _, o := range objects {
		find(strings.TrimPrefix(o.Key, usage.TaskPrefix)).key = o.Key
	}
	slices.SortFunc(processes, func(p, q *runProcess) int {
		a, b := p.id, q.id
		return cmp.Or(cmp.Compare(position[a.Step], position[b.Step]), cmp.Compare(b.Attempt, a.Attempt),
			cmp.Compare(a.Role, b.Role), cmp.Compare(a.Index, b.Index), cmp.Compare(b.Incarnation, a.Incarnation))
	})
	return processes, nil
}

// describe combines the process's record, which may be empty, with its exit.
func (p *runProcess) describe(record *weirv1.TaskUsageRecord, step *weirv1.Step) *weirv1.ProcessUsage {
	u := &weirv1.ProcessUsage{
		TaskId: p.id.String(), Step: p.id.Step, Attempt: p.id.Attempt, Name: fmt.Sprintf("%s %d", taskid.RoleName(p.id.Role), p.id.Index),
		Node: cmp.Or(p.task.GetNode(), record.Node), Reserved: cmp.Or(p.task.GetResources(), record.Reserved), Seconds: record.Seconds,
	}
	incarnation := p.id.Incarnation
	if skipped := max(step.GetSkippedIncarnations(), step.GetSkippedRounds()); skipped > 0 && incarnation > skipped {
		u.Name = u.Name + ", after the restore"
		incarnation = incarnation - skipped
	}
	if incarnation > 1 {
		u.Name += fmt.Sprintf(", restart %d", incarnation-1)
	}
	usage.AddTaskCurves(u, record.Series)
	// Either source can be the larger: the record may lack the last seconds, and the exit report omits the tasks that
	// srun started.
	exit := p.task.GetExit()
	if cpu := max(record.CpuSeconds, exit.GetCpuSeconds()); cpu > 0 || record.Series != nil {
		u.CpuSeconds = new(cpu)
	}
	if peak := max(record.PeakMemoryBytes, exit.GetPeakMemoryBytes()); peak > 0 {
		u.PeakMemoryBytes = new(peak)
	}
	if exit.GetCpuSeconds() > record.CpuSeconds && p.task.EndedAt != nil {
		u.Seconds = max(u.Seconds, p.task.EndedAt.AsTime().Sub(p.task.StartedAt.AsTime()).Seconds())
	}
	return u
}
