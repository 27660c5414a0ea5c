package format

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/slurm"
)

// stateCodes are all states that Slurm has, with their short forms. Filters may name those that no job of Weir is ever in.
var stateCodes = map[string]string{
	"PENDING": "PD", "RUNNING": "R", "SUSPENDED": "S", "COMPLETING": "CG", "COMPLETED": "CD", "FAILED": "F", "CANCELLED": "CA",
	"TIMEOUT": "TO", "NODE_FAIL": "NF", "OUT_OF_MEMORY": "OOM", "PREEMPTED": "PR", "BOOT_FAIL": "BF", "DEADLINE": "DL",
	"CONFIGURING": "CF", "RESIZING": "RS", "RESV_DEL_HOLD": "RD", "REQUEUED": "RQ", "REQUEUE_FED": "RF", "REQUEUE_HOLD": "RH",
	"REVOKED": "RV", "SIGNALING": "SI", "SPECIAL_EXIT": "SE", "STAGE_OUT": "SO", "STOPPED": "ST",
}

func stateName(state weirv1.JobState) string { return strings.TrimPrefix(state.String(), "JOB_STATE_") }

// job adds what all commands derive from a record.
type job struct {
	*weirv1.Job
	view View
}

// name is the id by which people know a job: 17, 17_3, or 17_[4-9%2] for tasks of an array that wait together.
func (j job) name() string {
	switch {
	case j.GetArrayId() == 0:
		return fmt.Sprint(j.GetId())
	case len(j.GetArrayIndices()) == 1:
		return fmt.Sprintf("%d_%s", j.GetArrayId(), j.indices())
	}
	return fmt.Sprintf("%d_[%s]", j.GetArrayId(), j.indices())
}

// indices returns "" for a job that is no part of an array.
func (j job) indices() string {
	if len(j.GetArrayIndices()) == 1 {
		return fmt.Sprint(j.GetArrayIndices()[0])
	}
	return slurm.FormatIndices(j.GetArrayIndices(), j.GetArrayThrottle())
}

// family is the id of its array, or its own.
func (j job) family() uint64 { return cmp.Or(j.GetArrayId(), j.GetId()) }

// rank orders jobs by family, and the tasks of an array by index.
func (j job) rank() int64 {
	if len(j.GetArrayIndices()) == 0 {
		return int64(j.family()) << 24
	}
	return int64(j.family())<<24 + int64(min(j.GetArrayIndices()[0], 1<<24-1))
}

// only returns the same record for some of its indices.
func (j job) only(indices []uint32) job {
	if len(indices) != len(j.GetArrayIndices()) {
		j.Job = proto.CloneOf(j.Job)
		j.ArrayIndices = indices
	}
	return j
}

// oneByOne returns a job for each task of an array.
func (j job) oneByOne() []job {
	if len(j.GetArrayIndices()) < 2 {
		return []job{j}
	}
	bare := j.only(nil) // so that each copy is small
	tasks := make([]job, len(j.GetArrayIndices()))
	for i, index := range j.GetArrayIndices() {
		tasks[i] = bare.only([]uint32{index})
	}
	return tasks
}

// byPartition returns a job for each partition in which it may run.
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

func (j job) waits() bool { return j.GetState() == weirv1.JobState_JOB_STATE_PENDING }

// live jobs are those that squeue lists by default.
func (j job) live() bool {
	return slices.Contains([]string{"PENDING", "RUNNING", "SUSPENDED", "COMPLETING"}, stateName(j.GetState()))
}

// outcome is the state that accounting shows.
func (j job) outcome() string { return stateName(cmp.Or(j.GetOutcome(), j.GetState())) }

func (j job) partition() string { return cmp.Or(j.GetSpec().GetPartition(), slurm.DefaultPartition) }

func (j job) reason() string { return cmp.Or(j.GetReason(), "None") }

func (j job) qos() string { return cmp.Or(j.GetPriority(), "normal") }

// priority is a number that falls with the place in the queue. Slurm marks held jobs by 0.
func (j job) priority() uint32 {
	const first = 1_000_000
	switch {
	case j.GetHeld():
		return 0
	case j.GetPosition() == 0 || j.GetPosition() >= first:
		return 1
	}
	return first + 1 - j.GetPosition()
}

// limit returns 0 for none.
func (j job) limit() time.Duration {
	return time.Duration(j.GetSpec().GetTimeLimitMs()) * time.Millisecond
}

func (j job) elapsed() time.Duration {
	return (time.Duration(j.GetElapsedMs()) * time.Millisecond).Truncate(time.Second)
}

// start is when it has begun, or is expected to.
func (j job) start() time.Time {
	if !j.waits() {
		return timeOf(j.GetStartedAt())
	}
	if j.GetExpectedAt() == nil && j.GetReason() == "BeginTime" {
		return timeOf(j.GetEligibleAt())
	}
	return timeOf(j.GetExpectedAt())
}

// end is when it has ended, or reaches its limit.
func (j job) end() time.Time {
	switch {
	case j.GetEndedAt() != nil:
		return timeOf(j.GetEndedAt())
	case j.limit() == 0 || j.start().IsZero():
		return time.Time{}
	}
	return j.start().Add(j.limit())
}

// waited is the time from a moment until the job began or was cancelled, or until now.
func (j job) waited(since time.Time) time.Duration {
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

// minMemory is that of a core if the job has asked so, and else that of a node.
func (j job) minMemory() uint64 {
	return cmp.Or(j.GetSpec().GetMemoryPerCpu(), j.GetMemoryBytes()/uint64(max(j.GetNodeCount(), 1)))
}

func (j job) isBatch() bool { return j.GetSpec().GetKind() == weirv1.JobKind_JOB_KIND_BATCH }

func (j job) requeues() bool {
	return j.isBatch() && (j.GetSpec().Requeue == nil || j.GetSpec().GetRequeue())
}

func (j job) command() string { return strings.Join(j.GetSpec().GetCommand(), " ") }

func (j job) stdin() string { return cmp.Or(j.GetInput(), "/dev/null") }

func (j job) stderr() string { return cmp.Or(j.GetError(), j.GetOutput()) }

func (j job) sharing() string {
	if j.GetSpec().GetExclusive() {
		return "NO"
	}
	return "OK"
}

// waitStatus joins exit code and signal as wait(2) does.
func (j job) waitStatus() int32 { return j.GetExitCode()<<8 | j.GetSignal() }

// scriptExit is how its script has ended. For a job that was cancelled or timed out, scontrol shows this where sacct has 0:0.
func (j job) scriptExit() (code, signal int32) {
	if steps := j.GetSteps(); len(steps) > 0 && steps[0].GetBatch() && (j.outcome() == "TIMEOUT" || j.outcome() == "CANCELLED") {
		return steps[0].GetExitCode(), steps[0].GetSignal()
	}
	return j.GetExitCode(), j.GetSignal()
}

// derivedExit is the worst end of its calls of srun.
func (j job) derivedExit() (code, signal int32) {
	for _, step := range j.GetSteps() {
		if !step.GetBatch() {
			code, signal = max(code, step.GetExitCode()), max(signal, step.GetSignal())
		}
	}
	return code, signal
}

// resources lists what it has in the order of squeue and scontrol.
func (j job) resources() string {
	return fmt.Sprintf("cpu=%d,mem=%s,node=%d,billing=%[1]d%[4]s", j.GetCpus(), slurm.FormatSize(j.GetMemoryBytes()), j.GetNodeCount(), gpuItem(j.GetGpus()))
}

// devices writes a request such as "gpu:2,fpga:1" as Slurm shows it, with a prefix for each item.
func devices(prefix, list string) string {
	if list == "" {
		return ""
	}
	return prefix + strings.ReplaceAll(list, ",", ","+prefix)
}

// step is a call of srun within a job, or its script.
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
