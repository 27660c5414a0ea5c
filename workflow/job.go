package workflow

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm/batch"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

const (
	// JobStepName is the name of the only step of a Slurm batch job or allocation.
	JobStepName = "job"
	// jobGrace is the time between SIGTERM and SIGKILL, as in Slurm.
	jobGrace = 30 * time.Second
)

// IsJob reports whether a run is a batch job, a job array or an allocation. Such a run has exactly one step.
func IsJob(run *weirv1.Run) bool {
	return run.GetJob() != nil && run.Job.Kind != weirv1.JobKind_JOB_KIND_WORKFLOW
}

// Withheld reports whether a run is held or waits for other jobs.
func Withheld(run *weirv1.Run) bool {
	return run.GetJob().GetHeld() || len(run.GetJob().GetDependencies()) > 0
}

// notBefore returns the earliest start of a workflow that was submitted with sbatch --begin, or the zero time. A batch
// job waits in the queue instead; see Step.not_before.
func notBefore(run *weirv1.Run) time.Time {
	if job := run.GetJob(); job.GetKind() == weirv1.JobKind_JOB_KIND_WORKFLOW && job.Begin != nil {
		return job.Begin.AsTime()
	}
	return time.Time{}
}

// JobStep returns the step that runs a job, with one process on each of its nodes.
func JobStep(spec *weirv1.JobSpec, shape batch.Shape, where []*weirv1.Where) *weirv1.Step {
	step := &weirv1.Step{
		Name: JobStepName, Operator: "command", Config: syntax.EncodeJSON(map[string]any{"command": slices.Concat([]string{}, spec.Command)}),
		State: weirv1.StepState_STEP_STATE_WAITING, MaxAttempts: 1,
	}
	shapeAsJob(step, spec, shape, where)
	return step
}

// shapeAsJob applies the resources, time limit and placement of a job to a command step.
func shapeAsJob(step *weirv1.Step, spec *weirv1.JobSpec, shape batch.Shape, where []*weirv1.Where) {
	step.Job, step.Where, step.Gang = spec, where, new(weirv1.CommandGang)
	step.Groups = []*weirv1.TaskGroup{{Role: weirv1.Role_ROLE_COMMAND, Count: shape.Nodes, Resources: shape.Each}}
	step.TimeoutMs, step.GraceMs, step.WholeNodes = spec.TimeLimitMs, uint64(jobGrace.Milliseconds()), spec.Exclusive
	if shape.Nodes > 1 {
		step.PerNode = 1
	}
	if spec.GetRequeue() {
		step.Preemptible = new(true)
	}
}

// FreshJobStep returns the step of a job as it was before it was queued.
func FreshJobStep(step *weirv1.Step) *weirv1.Step {
	group := step.Groups[0]
	return JobStep(proto.CloneOf(step.Job), batch.Shape{Nodes: group.Count, Each: proto.CloneOf(group.Resources)}, step.Where)
}
