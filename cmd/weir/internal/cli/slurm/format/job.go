package format

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm"
)

// stateCodes maps all of Slurm's job states to their short forms. Filters may name states that Weir never uses.
var stateCodes = map[string]string{
	"PENDING": "PD", "RUNNING": "R", "SUSPENDED": "S", "COMPLETING": "CG", "COMPLETED": "CD", "FAILED": "F", "CANCELLED": "CA",
	"TIMEOUT": "TO", "NODE_FAIL": "NF", "OUT_OF_MEMORY": "OOM", "PREEMPTED": "PR", "BOOT_FAIL": "BF", "DEADLINE": "DL",
	"CONFIGURING": "CF", "RESIZING": "RS", "RESV_DEL_HOLD": "RD", "REQUEUED": "RQ", "REQUEUE_FED": "RF", "REQUEUE_HOLD": "RH",
	"REVOKED": "RV", "SIGNALING": "SI", "SPECIAL_EXIT": "SE", "STAGE_OUT": "SO", "STOPPED": "ST",
}

func stateName(state weirv1.JobState) string { return strings.TrimPrefix(state.String(), "JOB_STATE_") }

// job wraps a job record with the values that the commands derive from it.
type job struct {
	*weirv1.Job
	view View
}

// name returns the displayed job id: 17, 17_3, or 17_[4-9%2] for several pending array tasks.
func (j job) name() string {
	switch {
	case j.GetArrayId() == 0:
		return fmt.Sprint(j.GetId())
	case len(j.GetArrayIndices()) == 1:
		return fmt.Sprintf("%d_%s", j.GetArrayId(), j.indices())
	}
	return fmt.Sprintf("%d_[%s]", j.GetArrayId(), j.indices())
}

// indices formats the job's array indices. It returns "" if the job is not part of an array.
func (j job) indices() string {
	if len(j.GetArrayIndices()) == 1 {
		return fmt.Sprint(j.GetArrayIndices()[0])
	}
	return slurm.FormatIndices(j.GetArrayIndices(), j.GetArrayThrottle())
}

// baseID returns the id of the job's array, or else the job's own id.
func (j job) baseID() uint64 { return cmp.Or(j.GetArrayId(), j.GetId()) }

// rank is a sort key that orders jobs by baseID and then by array index.
func (j job) rank() int64 {
	if len(j.GetArrayIndices()) == 0 {
		return int64(j.baseID()) << 24
	}
	return int64(j.baseID())<<24 + int64(min(j.GetArrayIndices()[0], 1<<24-1))
}

// withIndices returns the record restricted to a subset of its indices.
func (j job) withIndices(indices []uint32) job {
	if len(indices) != len(j.GetArrayIndices()) {
		j.Job = proto.CloneOf(j.Job)
		j.ArrayIndices = indices
	}
	return j
}

// expandArray returns one job per array task in the record.
func (j job) expandArray() []job {
	if len(j.GetArrayIndices()) < 2 {
		return []job{j}
	}
	template := j.withIndices(nil) // Drop the indices first, so that each clone is small.
	tasks := make([]job, len(j.GetArrayIndices()))
	for i, index := range j.GetArrayIndices() {
		tasks[i] = template.withIndices([]uint32{index})
	}
	return tasks
}

// byPartition returns one copy of the job for each partition in which it may run.
func (j job) byPartition() (parts []job) {
	if !strings.Contains(j.partition(), ",") {
		return []job{j}
	}
	for name := range strings.SplitSeq(j.partition(), ",") {
		part := job{proto.CloneOf(j.Job), j.view}
		part.Spec.Partition = name
		parts = append(parts, part)
	}
	return parts
}

func (j job) isPending() bool { return j.GetState() == weirv1.JobState_JOB_STATE_PENDING }

// isActive reports whether the job is unfinished, which squeue lists by default.
func (j job) isActive() bool {
	return slices.Contains([]string{"PENDING", "RUNNING", "SUSPENDED", "COMPLETING"}, stateName(j.GetState()))
}

// outcome returns the state that sacct shows.
func (j job) outcome() string { return stateName(cmp.Or(j.GetOutcome(), j.GetState())) }

func (j job) partition() string { return cmp.Or(j.GetSpec().GetPartition(), slurm.DefaultPartition) }

func (j job) reason() string { return cmp.Or(j.GetReason(), "None") }

func (j job) qos() string { return cmp.Or(j.GetPriority(), "normal") }

// priority returns a number that decreases with the queue position. As in Slurm, it is 0 for a held job.
func (j job) priority() uint32 {
	const basePriority = 1_000_000
	switch {
	case j.GetHeld():
		return 0
	case j.GetPosition() == 0 || j.GetPosition() >= basePriority:
		return 1
	}
	return basePriority + 1 - j.GetPosition()
}

// limit returns the time limit, or 0 for none.
func (j job) limit() time.Duration {
	return time.Duration(j.GetSpec().GetTimeLimitMs()) * time.Millisecond
}

func (j job) elapsed() time.Duration {
	return (time.Duration(j.GetElapsedMs()) * time.Millisecond).Truncate(time.Second)
}

// start returns the actual or expected start time.
func (j job) start() time.Time {
	if !j.isPending() {
		return timeOf(j.GetStartedAt())
	}
	if j.GetExpectedAt() == nil && j.GetReason() == "BeginTime" {
		return timeOf(j.GetEligibleAt())
	}
	return timeOf(j.GetExpectedAt())
}

// end returns the end time, or the time at which the job will reach its limit.
func (j job) end() time.Time {
	switch {
	case j.GetEndedAt() != nil:
		return timeOf(j.GetEndedAt())
	case j.limit() == 0 || j.start().IsZero():
		return time.Time{}
	}
	return j.start().Add(j.limit())
}

// waitTime returns how long the job has waited since the given time. The wait ends when the job starts or is canceled.
func (j job) waitTime(since time.Time) time.Duration {
	if since.IsZero() {
		return 0
	}
	return max(cmp.Or(timeOf(j.GetStartedAt()), timeOf(j.GetEndedAt()), j.view.Now).Sub(since), 0)
}

func (j job) nodeList() string { return hostList(j.GetNodes()) }

func hostList(names []string) string {
	return slurm.CompressHosts(slices.SortedFunc(slices.Values(names), slurm.CompareHosts))
}

func (j job) firstNode() string {
	if len(j.GetNodes()) == 0 {
		return ""
	}
	return j.GetNodes()[0]
}

func (j job) cpusPerTask() uint32 { return max(j.GetSpec().GetCpusPerTask(), 1) }

func (j job) minCPUs() uint32 { return j.cpusPerTask() * max(j.GetSpec().GetTasksPerNode(), 1) }

// minMemory returns the memory per CPU if the job requested that, and otherwise the memory per node.
func (j job) minMemory() uint64 {
	return cmp.Or(j.GetSpec().GetMemoryPerCpu(), j.GetMemoryBytes()/uint64(max(j.GetNodeCount(), 1)))
}

func (j job) isBatch() bool { return j.GetSpec().GetKind() == weirv1.JobKind_JOB_KIND_BATCH }

func (j job) isRequeueable() bool {
	return j.isBatch() && (j.GetSpec().Requeue == nil || j.GetSpec().GetRequeue())
}

func (j job) command() string { return strings.Join(j.GetSpec().GetCommand(), " ") }

func (j job) stdin() string { return cmp.Or(j.GetInput(), "/dev/null") }

func (j job) stderr() string { return cmp.Or(j.GetError(), j.GetOutput()) }

func (j job) oversubscribe() string {
	if j.GetSpec().GetExclusive() {
		return "NO"
	}
	return "OK"
}

// waitStatus encodes the exit code and signal as wait(2) does.
func (j job) waitStatus() int32 { return j.GetExitCode()<<8 | j.GetSignal() }

// scriptExit returns the exit status of the batch script. For a job that was canceled or timed out, scontrol shows this
// while sacct shows 0:0.
func (j job) scriptExit() (code, signal int32) {
	if steps := j.GetSteps(); len(steps) > 0 && steps[0].GetBatch() && (j.outcome() == "TIMEOUT" || j.outcome() == "CANCELLED") {
		return steps[0].GetExitCode(), steps[0].GetSignal()
	}
	return j.GetExitCode(), j.GetSignal()
}

// derivedExit returns the highest exit code and signal of the job's srun steps.
func (j job) derivedExit() (code, signal int32) {
	for _, step := range j.GetSteps() {
		if !step.GetBatch() {
			code, signal = max(code, step.GetExitCode()), max(signal, step.GetSignal())
		}
	}
	return code, signal
}

// resources formats the job's TRES list in the order of squeue and scontrol.
func (j job) resources() string {
	return fmt.Sprintf("cpu=%d,mem=%s,node=%d,billing=%[1]d%[4]s", j.GetCpus(), slurm.FormatSize(j.GetMemoryBytes()), j.GetNodeCount(), gpuItem(j.GetGpus()))
}

// devices formats a request such as "gpu:2,fpga:1" as Slurm does, with a prefix before each item.
func devices(prefix, list string) string {
	if list == "" {
		return ""
	}
	return prefix + strings.ReplaceAll(list, ",", ","+prefix)
}

// step is a job step: one invocation of srun, or the batch script.
type step struct {
	*weirv1.JobStep
	job job
}

func (s step) suffix() string {
	if s.GetBatch() {
		return "batch"
	}
	return fmt.Sprint(s.GetNumber())
}

func (s step) name() string { return s.job.name() + "." + s.suffix() }

func (s step) title() string { return cmp.Or(s.GetName(), s.suffix()) }

func (s step) elapsed() time.Duration {
	if s.GetStartedAt() == nil {
		return 0
	}
	end := s.job.view.Now
	if s.GetEndedAt() != nil {
		end = s.GetEndedAt().AsTime()
	}
	return max(end.Sub(s.GetStartedAt().AsTime()), 0).Truncate(time.Second)
}
