package state

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/batchjob"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/gangplan"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/taskid"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// The caller owns the results of the functions in this file, unless they are documented otherwise.

// FindRun returns the run that name refers to: an id, a unique id prefix, a run number or "last".
func (m *Machine) FindRun(name string) (*weirv1.Run, error) {
	if name == "" {
		return nil, fmt.Errorf("%w: run %q", rules.ErrNotFound, name)
	}
	if name == "last" {
		for _, run := range slices.Backward(m.VisibleRuns()) {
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
	for _, run := range m.VisibleRuns() {
		if strings.HasPrefix(run.Id, strings.ToUpper(name)) {
			if match != nil {
				return nil, fmt.Errorf("%w: run %q: the id prefix is ambiguous", rules.ErrNotFound, name)
			}
			match = run
		}
	}
	if match == nil {
		return nil, fmt.Errorf("%w: run %q", rules.ErrNotFound, name)
	}
	return proto.CloneOf(match), nil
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

// Gateways yields the name and the gateway address of each connected node that has one. Every gateway serves all
// deployments.
func (m *Machine) Gateways() iter.Seq2[string, string] {
	return func(yield func(node, address string) bool) {
		for _, node := range m.state.Nodes {
			if node.Gateway == "" || !node.Connected {
				continue
			}
			if !yield(node.Name, node.Gateway) {
				return
			}
		}
	}
}

// ServeURL returns the URL that operators have set for the first connected gateway that has one, or "".
func (m *Machine) ServeURL() string {
	for _, node := range m.state.Nodes {
		if url := node.Labels[edition.ServeURLLabel]; url != "" && node.Gateway != "" && node.Connected {
			return url
		}
	}
	return ""
}

// Checkpoints returns the checkpoints of a run, or of all runs if runID is empty, in commit order.
func (m *Machine) Checkpoints(runID string) []*weirv1.Checkpoint {
	return rules.CloneMatching(m.state.Checkpoints, func(c *weirv1.Checkpoint) bool {
		run, _, _ := strings.Cut(c.Training, "/")
		return (runID == "" || run == runID) && (m.teams == nil || m.run(run) != nil)
	})
}

// DesiredTaskIDs returns the ids of the tasks that should be running on a node, in a deterministic order.
func (m *Machine) DesiredTaskIDs(node string) (ids []string) {
	runs, deployments := m.currentIndex().ownersOn(node)
	for _, o := range append(runs, deployments...) {
		for _, task := range o.usageByNode[node].tasks {
			if t, err := m.FindTask(task.Id); err == nil && t.IsCurrent() && (o.run == nil || o.unfinished) {
				ids = append(ids, task.Id)
			}
		}
	}
	return ids
}

// CurrentTask returns the task with the given id, or an error if it is no longer needed.
func (m *Machine) CurrentTask(taskID string) (proc.Ref, error) {
	o, err := m.FindTask(taskID)
	if err == nil && !o.IsCurrent() {
		err = fmt.Errorf("%w: task %s is no longer needed", rules.ErrStale, taskID)
	}
	return o, err
}

// Observed reports whether applying a status would have no effect, because it is already recorded or the task was
// replaced.
func (m *Machine) Observed(status *weirv1.TaskStatus) bool {
	o, err := m.FindTask(status.GetTaskId())
	if err != nil {
		return errors.Is(err, rules.ErrStale)
	}
	if !proc.IsLive(o.Task) {
		return true
	}
	isStillRunning := status.State == weirv1.TaskState_TASK_STATE_RUNNING && o.Task.State == status.State
	hasProgress := batchjob.IsNewReport(o, status.Job) || (proc.IsNewCheckpoint(o, status.Saved) && m.Has(rules.Saved)) || len(m.newFindings(o, status)) > 0
	hasNewCode := m.reportsNewSoftware(o, status.Software) || len(m.newWorkingCopies(o, status)) > 0 || m.reportsNewHyperparameters(o, status)
	return isStillRunning && !hasProgress && !hasNewCode && !m.reportsNewIdleness(o, status.Idle)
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

// versionsOf returns the registered versions that a deployment needs: current, pending and candidate.
func versionsOf(d *weirv1.Deployment) (versions []modelNumber) {
	if d.Version != 0 && d.Point == "" {
		versions = append(versions, modelNumber{d.Model, d.Version})
	}
	for _, v := range []*weirv1.ServedVersion{d.Next.GetVersion(), d.Trial.GetVersion()} {
		if v != nil && v.Point == "" {
			versions = append(versions, modelNumber{v.Model, v.Version})
		}
	}
	return versions
}

// Loading returns the sorted names of the deployments that are waiting for processes to load a version.
func (m *Machine) Loading() []string {
	var names []string
	for o := range m.currentIndex().loading {
		if o.visibleTo(m) {
			names = append(names, o.deployment.Name)
		}
	}
	slices.Sort(names)
	return names
}

// ModelNames returns the sorted names of all models that have versions.
func (m *Machine) ModelNames() []string {
	return slices.Sorted(slices.Values(m.names(access.KindModel)))
}

// MinSharedPoolSize returns the most processes that any deployment needs from the shared pool, or 0 if none uses it.
func (m *Machine) MinSharedPoolSize() int {
	size := uint32(0)
	for processes := range m.currentIndex().sharedPoolDemand {
		size = max(size, processes)
	}
	return int(size)
}

// scaleDeployments changes the replica counts of deployments. A missing deployment is an error only if it is the sole
// target.
func (c change) scaleDeployments(scales []*weirv1.DeploymentScale) error {
	for _, scale := range scales {
		d := c.deployment(scale.GetDeployment())
		if d == nil {
			if len(scales) == 1 {
				return fmt.Errorf("%w: deployment %q", rules.ErrNotFound, scale.GetDeployment())
			}
			continue
		}
		lo, hi := d.LeastReplicas, d.MostReplicas
		if scale.Range != nil {
			lo, hi = scale.Range.Least, scale.Range.Most
		}
		if lo > hi || max(scale.Replicas, hi) > deploy.MaxReplicas {
			return fmt.Errorf("%w: deployment %s cannot have %d replicas, from %d to %d", rules.ErrInvalid, d.Name, scale.Replicas, lo, hi)
		}
		d.Replicas, d.LeastReplicas, d.MostReplicas = scale.Replicas, lo, hi
		if hi > 0 {
			d.Replicas = min(max(d.Replicas, lo), hi)
		}
		if d.Next != nil {
			d.Next.Replicas = d.Replicas
			d.Next.LeastReplicas = lo
			d.Next.MostReplicas = hi
		}
		d.UpdatedAt = timestamppb.New(c.now)
		deploy.SetReplicas(d, d.Tasks)
	}
	return nil
}

// ServingSizes returns the resources of the serving tasks on a node, by task id.
func (m *Machine) ServingSizes(node string) map[string]*weirv1.Resources {
	sizes := make(map[string]*weirv1.Resources)
	_, deployments := m.currentIndex().ownersOn(node)
	for _, o := range deployments {
		for _, task := range o.usageByNode[node].tasks {
			sizes[task.Id] = task.Resources
		}
	}
	return sizes
}

// Work returns the resources that each step and deployment holds on a node, largest first.
func (m *Machine) Work(node string) (work []*weirv1.WorkShare) {
	runs, deployments := m.currentIndex().ownersOn(node)
	var others *weirv1.WorkShare // the total of all hidden teams
	for _, o := range append(runs, deployments...) {
		byName := make(map[string]*weirv1.WorkShare)
		if !o.visibleTo(m) {
			byName[schedule.OthersWork] = others
		}
		for _, task := range o.usageByNode[node].tasks {
			share := o.share(task)
			if !o.visibleTo(m) {
				share = &weirv1.WorkShare{Name: schedule.OthersWork}
			}
			if known := byName[share.Name]; known != nil {
				share = known
			} else {
				share.Kept = &weirv1.Resources{}
				byName[share.Name] = share
				work = append(work, share)
			}
			share.Processes++
			share.Kept = schedule.FromProto(share.Kept).Plus(schedule.FromProto(task.GetResources())).Proto()
		}
		others = cmp.Or(others, byName[schedule.OthersWork])
	}
	slices.SortStableFunc(work, func(a, b *weirv1.WorkShare) int {
		return cmp.Or(cmp.Compare(b.Kept.CpuMillis, a.Kept.CpuMillis), cmp.Compare(b.Kept.MemoryBytes, a.Kept.MemoryBytes), cmp.Compare(a.Name, b.Name))
	})
	return work
}

// share returns an empty WorkShare that identifies the step or deployment of a task.
func (o *owner) share(task *weirv1.Task) *weirv1.WorkShare {
	switch {
	case o.run != nil:
		id, err := taskid.Parse(task.Id)
		if err != nil {
			return &weirv1.WorkShare{Name: fmt.Sprintf("run %d", o.run.Number), Run: o.run.Number, Team: access.TeamName(o.run.Team)}
		}
		return &weirv1.WorkShare{Name: gangplan.WorkName(o.run, id.Step), Run: o.run.Number, Step: id.Step, Team: access.TeamName(o.run.Team)}
	case deploy.IsPool(o.deployment):
		return &weirv1.WorkShare{Name: deploy.PoolTitle(o.deployment)}
	}
	return &weirv1.WorkShare{Name: "deployment " + o.deployment.Name, Deployment: o.deployment.Name, Team: access.TeamName(o.deployment.Team)}
}
