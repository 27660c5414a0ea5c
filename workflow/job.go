package workflow

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/slurm/batch"
)

const (
	// JobStepName is that of the one step of a batch job or an allocation.
	JobStepName = "job"
	// jobGrace is the time between SIGTERM and SIGKILL that scripts know from Slurm.
	jobGrace = 30 * time.Second
)

// IsJob reports whether a run is a batch job, an array of them or an allocation. Then it has exactly one step.
func IsJob(run *weirv1.Run) bool {
	return run.GetJob() != nil && run.Job.Kind != weirv1.JobKind_JOB_KIND_WORKFLOW
}

// Withheld reports whether a run is held, or waits for other jobs.
func Withheld(run *weirv1.Run) bool {
	return run.GetJob().GetHeld() || len(run.GetJob().GetDependencies()) > 0
}

// begin returns the time before which a workflow does not begin, or zero. A batch job waits for its time in the queue: see Step.not_before.
func begin(run *weirv1.Run) time.Time {
	if job := run.GetJob(); job.GetKind() == weirv1.JobKind_JOB_KIND_WORKFLOW && job.Begin != nil {
		return job.Begin.AsTime()
	}
	return time.Time{}
}

// JobStep returns the step that runs a job: one process on each of its nodes.
func JobStep(spec *weirv1.JobSpec, shape batch.Shape, where []*weirv1.Where) *weirv1.Step {
	step := &weirv1.Step{
		Name: JobStepName, Operator: "command", Config: encode(map[string]any{"command": slices.Concat([]string{}, spec.Command)}),
		State: weirv1.StepState_STEP_STATE_WAITING, MaxAttempts: 1,
	}
	shapeAsJob(step, spec, shape, where)
	return step
}

// shapeAsJob gives a step of a command what a job asks for.
func shapeAsJob(step *weirv1.Step, spec *weirv1.JobSpec, shape batch.Shape, where []*weirv1.Where) {
	step.Job, step.Where, step.Gang = spec, where, new(weirv1.CommandGang)
	step.Groups = []*weirv1.TaskGroup{{Role: weirv1.Role_ROLE_COMMAND, Count: shape.Nodes, Resources: shape.Each}}
	step.TimeoutMs, step.GraceMs, step.WholeNodes = spec.TimeLimitMs, uint64(jobGrace.Milliseconds()), spec.Exclusive
	if shape.Nodes > 1 {
		step.PerNode = 1
	}
	if spec.GetRequeue() {
		step.Preemptible = proto.Bool(true)
	}
}

// FreshJobStep returns the step of a job as it was before it was queued.
func FreshJobStep(step *weirv1.Step) *weirv1.Step {
	group := step.Groups[0]
	return JobStep(proto.CloneOf(step.Job), batch.Shape{Nodes: group.Count, Each: proto.CloneOf(group.Resources)}, step.Where)
}
