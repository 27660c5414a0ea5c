package format

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/slurm"
)

// entry is a row of sacct's output: a job, or one of its steps.
type entry struct {
	job job
	// step is nil in the job's own row.
	step    *step
	command *Accounting
}

// jobOrStepField builds a field from its value for jobs and for steps. If a function is nil, the field is empty in
// those rows.
func jobOrStepField[J, S any](ofJob func(job) J, ofStep func(step) S) func(entry) string {
	return func(e entry) string {
		switch {
		case e.step == nil && ofJob != nil:
			return fmt.Sprint(ofJob(e.job))
		case e.step != nil && ofStep != nil:
			return fmt.Sprint(ofStep(*e.step))
		}
		return ""
	}
}

func jobField[V any](value func(job) V) func(entry) string {
	return jobOrStepField[V, string](value, nil)
}

func constantValue(value string) func(entry) string { return func(entry) string { return value } }

// sacctFields lists sacct's fields. An abbreviated name selects the first match, so the order matters.
var sacctFields = slices.Concat(sheet[entry]{
	{"Account", 10, func(e entry) string { return e.job.GetTeam() }},
	{"AllocCPUS", 10, entry.cpuCount},
	{"AllocNodes", 10, jobOrStepField(func(j job) int { return len(j.GetNodes()) }, step.nodeCount)},
	{"AllocTRES", 10, entry.allocatedTRES},
	{"AveCPU", 10, jobOrStepField[string](nil, func(s step) string {
		return slurm.FormatDuration(seconds(s.GetCpuSeconds() / float64(max(s.GetTasks(), 1))))
	})},
	{"Cluster", 10, constantValue(slurm.ClusterName)},
	{"Comment", 14, jobField(func(j job) string { return j.GetSpec().GetComment() })},
	{"Constraints", 19, jobField(func(j job) string { return j.GetSpec().GetConstraint() })},
	{"CPUTime", 10, func(e entry) string { return slurm.FormatDuration(e.elapsed() * time.Duration(e.cpus())) }},
	{"CPUTimeRAW", 10, func(e entry) string { return fmt.Sprint(int64(e.elapsed()/time.Second) * int64(e.cpus())) }},
	{"DerivedExitCode", 15, jobField(func(j job) string { return exitCode(j.derivedExit()) })},
	{"Elapsed", 10, func(e entry) string { return slurm.FormatDuration(e.elapsed()) }},
	{"ElapsedRaw", 10, func(e entry) string { return fmt.Sprint(int64(e.elapsed() / time.Second)) }},
	{"Eligible", 19, func(e entry) string { return e.preStartTime(timeOf(e.job.GetEligibleAt())) }},
	{"End", 19, func(e entry) string { _, end := e.times(); return e.job.view.formatTime(end, "Unknown") }},
	{"ExitCode", 8, jobOrStepField(
		func(j job) string { return exitCode(j.GetExitCode(), j.GetSignal()) },
		func(s step) string { return exitCode(s.GetExitCode(), s.GetSignal()) })},
	{"Group", 9, jobField(job.GetTeam)},
	{"JobID", -12, jobOrStepField(job.name, step.name)},
	{"JobIDRaw", -12, jobOrStepField(job.GetId, func(s step) string { return fmt.Sprint(s.job.GetId(), ".", s.suffix()) })},
	{"JobName", 10, jobOrStepField(func(j job) string { return j.GetSpec().GetName() }, step.title)},
	{"MaxRSS", 10, entry.peakMemory},
	{"NCPUS", 10, entry.cpuCount},
	{"NNodes", 8, jobOrStepField(job.GetNodeCount, step.nodeCount)},
	{"NodeList", 15, jobOrStepField(
		func(j job) string { return cmp.Or(j.nodeList(), "None assigned") },
		func(s step) string { return hostList(s.GetNodes()) })},
	{"NTasks", 8, jobOrStepField[string](nil, step.GetTasks)},
	{"Partition", 10, jobField(job.partition)},
	{"Priority", 10, jobField(job.priority)},
	{"QOS", 10, jobField(job.qos)},
	{"Reason", 22, jobField(job.reason)},
	{"ReqCPUS", 8, entry.cpuCount},
	{"ReqMem", 10, func(e entry) string { return jobField(func(j job) string { return e.size(j.GetMemoryBytes()) })(e) }},
	{"ReqNodes", 8, jobOrStepField(job.GetNodeCount, step.nodeCount)},
	{"ReqTRES", 10, func(e entry) string { return jobField(func(job) string { return e.resources() })(e) }},
	{"Reserved", 10, jobField(job.queuedTime)},
	{"Planned", 10, jobField(job.queuedTime)}, // its name in later releases
	{"Restarts", 8, jobField(job.GetRestarts)},
	{"Start", 19, entry.start},
	{"State", 10, jobOrStepField(job.accountingState, func(s step) string { return stateName(s.GetState()) })},
	{"StdErr", 20, jobField(job.stderr)},
	{"StdIn", 20, jobField(job.stdin)},
	{"StdOut", 20, jobField(job.GetOutput)},
	{"Submit", 19, func(e entry) string { return e.preStartTime(timeOf(e.job.GetSubmittedAt())) }},
	{"Suspended", 10, func(e entry) string { return slurm.FormatDuration(e.job.suspendedTime()) }},
	{"SystemComment", 15, jobField(job.GetDetail)},
	{"Timelimit", 10, jobField(func(j job) string { return j.limitAs(slurm.FormatDuration(j.limit())) })},
	{"TimelimitRaw", 10, jobField(func(j job) string { return j.limitAs(fmt.Sprint(j.limitMinutes())) })},
	{"TotalCPU", 10, jobOrStepField(
		func(j job) string { return cpuTime(j.GetCpuSeconds()) },
		func(s step) string { return cpuTime(s.GetCpuSeconds()) })},
	{"UID", 6, jobField(func(j job) string { return j.view.uid(j.GetUser()) })},
	{"User", 9, jobField(job.GetUser)},
	{"WorkDir", 20, jobField(func(j job) string { return j.GetSpec().GetDirectory() })},
}, unmeasured(`AdminComment%15 AssocID%7 AveCPUFreq%10 AveDiskRead%14 AveDiskWrite%14 AvePages%10 AveRSS%10 AveVMSize%10 BlockID%16
	ConsumedEnergy%14 ConsumedEnergyRaw%17 Container%19 DBIndex%10 Flags%19 GID%6 Layout%9 MaxDiskRead%12 MaxDiskReadNode%15
	MaxDiskReadTask%15 MaxDiskWrite%12 MaxDiskWriteNode%16 MaxDiskWriteTask%16 MaxPages%8 MaxPagesNode%12 MaxPagesTask%14 MaxRSSNode%10
	MaxRSSTask%10 MaxVMSize%10 MaxVMSizeNode%14 MaxVMSizeTask%14 McsLabel%12 MinCPU%10 MinCPUNode%10 MinCPUTask%10 QOSRAW%6 ReqCPUFreq%10
	ReqCPUFreqGov%13 ReqCPUFreqMax%13 ReqCPUFreqMin%13 Reservation%20 ReservationId%8 ResvCPU%10 ResvCPURAW%10 SubmitLine%20 SystemCPU%10
	TRESUsageInAve%14 TRESUsageInMax%14 TRESUsageInMaxNode%18 TRESUsageInMaxTask%18 TRESUsageInMin%14 TRESUsageInMinNode%18
	TRESUsageInMinTask%18 TRESUsageInTot%14 TRESUsageOutAve%15 TRESUsageOutMax%15 TRESUsageOutMaxNode%19 TRESUsageOutMaxTask%19
	TRESUsageOutMin%15 TRESUsageOutMinNode%19 TRESUsageOutMinTask%19 TRESUsageOutTot%15 UserCPU%10 WCKey%10 WCKeyID%10`))

// longSacctFormat is the format of --long, without the columns that would be empty.
const longSacctFormat = "JobID,JobIDRaw,JobName,Partition,MaxRSS,AveCPU,NTasks,AllocCPUS,Elapsed,State,ExitCode,ReqMem,ReqTRES,AllocTRES"

// unmeasured builds the fields for which Weir has no data. They are empty, as in a Slurm cluster that does not collect
// them.
func unmeasured(list string) (fields sheet[entry]) {
	for item := range strings.FieldsSeq(list) {
		name, width, _ := strings.Cut(item, "%")
		fields = append(fields, sheetField[entry]{name, parseWidth(width), constantValue("")})
	}
	return fields
}

// AccountingFields lists the names of the fields, for --helpformat.
func AccountingFields() string {
	var names []string
	for _, f := range sacctFields {
		names = append(names, pad(f.name, 20, false))
	}
	var out strings.Builder
	for line := range slices.Chunk(slices.Sorted(slices.Values(names)), 4) {
		out.WriteString(strings.Join(line, "") + "\n")
	}
	return out.String()
}

func exitCode(code, signal int32) string { return fmt.Sprintf("%d:%d", code, signal) }

func seconds(count float64) time.Duration { return time.Duration(count * float64(time.Second)) }

// cpuTime formats CPU seconds, with milliseconds if they are under an hour.
func cpuTime(count float64) string {
	d := seconds(count)
	if d == 0 || d >= time.Hour {
		return slurm.FormatDuration(d)
	}
	return fmt.Sprintf("%s.%03d", slurm.FormatDuration(d)[len("00:"):], d.Milliseconds()%1000)
}

func (s step) nodeCount() int { return len(s.GetNodes()) }

// accountingState returns the job's state, including the user who canceled it.
func (j job) accountingState() string {
	if j.outcome() == "CANCELLED" && j.GetCancelledBy() != "" {
		return "CANCELLED by " + j.view.uid(j.GetCancelledBy())
	}
	return j.outcome()
}

func (j job) queuedTime() string { return slurm.FormatDuration(j.waitTime(timeOf(j.GetEligibleAt()))) }

func (j job) suspendedTime() time.Duration {
	if j.GetStartedAt() == nil || (j.GetEndedAt() == nil && j.GetSuspendedAt() == nil) {
		return 0
	}
	end := j.view.Now
	if j.GetEndedAt() != nil {
		end = j.GetEndedAt().AsTime()
	}
	return end.Sub(j.GetStartedAt().AsTime()) - time.Duration(j.GetElapsedMs())*time.Millisecond
}

func (j job) limitMinutes() int64 { return int64((j.limit() + time.Minute - 1) / time.Minute) }

// limitAs returns text if the job has a time limit, and "UNLIMITED" otherwise.
func (j job) limitAs(text string) string {
	if j.limit() == 0 {
		return "UNLIMITED"
	}
	return text
}

// times returns the start and end times, clamped to the time range if --truncate is given.
func (e entry) times() (start, end time.Time) {
	start, end = timeOf(e.job.GetStartedAt()), timeOf(e.job.GetEndedAt())
	if e.step != nil {
		start, end = timeOf(e.step.GetStartedAt()), timeOf(e.step.GetEndedAt())
	}
	if !e.command.line.Has("truncate") || start.IsZero() {
		return start, end
	}
	clamp := func(t time.Time) time.Time {
		return time.Unix(min(max(t.Unix(), e.command.from.Unix()), e.command.until.Unix()), 0)
	}
	return clamp(start), clamp(cmp.Or(end, e.job.view.Now))
}

// start formats the start time. It is "None" for a job that ended without starting.
func (e entry) start() string {
	start, end := e.times()
	if end.IsZero() {
		return e.job.view.formatTime(start, "Unknown")
	}
	return e.job.view.formatTime(start, "None")
}

// preStartTime formats a job's submit or eligible time. For a step, it shows the step's start time instead.
func (e entry) preStartTime(t time.Time) string {
	if e.step != nil {
		t = timeOf(e.step.GetStartedAt())
	}
	return e.job.view.formatTime(t, "Unknown")
}

func (e entry) elapsed() time.Duration {
	elapsed := e.job.elapsed()
	if e.step != nil {
		elapsed = e.step.elapsed()
	}
	if start, end := e.times(); e.command.line.Has("truncate") && !start.IsZero() {
		return min(elapsed, end.Sub(start))
	}
	return elapsed
}

func (e entry) cpus() uint32 {
	if e.step != nil {
		return e.step.GetCpus()
	}
	return e.job.GetCpus()
}

func (e entry) cpuCount() string { return fmt.Sprint(e.cpus()) }

func (e entry) size(bytes uint64) string {
	if e.command.unit != 0 {
		return slurm.FormatSizeIn(bytes, e.command.unit)
	}
	return slurm.FormatSize(bytes)
}

// peakMemory formats MaxRSS, which is shown for steps. A workflow has no job steps, so it is shown in the job's row.
func (e entry) peakMemory() string {
	bytes := e.job.GetPeakMemoryBytes()
	if e.step != nil {
		bytes = e.step.GetPeakMemoryBytes()
	}
	switch {
	case e.step == nil && (len(e.job.GetSteps()) > 0 || bytes == 0), e.step != nil && e.step.GetEndedAt() == nil:
		return ""
	case e.command.line.Has("units"):
		return e.size(bytes)
	case e.command.line.Has("noconvert"):
		return fmt.Sprint(bytes)
	}
	return slurm.FormatUsage(bytes)
}

// allocatedTRES formats AllocTRES, which is empty until the job starts.
func (e entry) allocatedTRES() string {
	if e.job.GetStartedAt() == nil {
		return ""
	}
	return e.resources()
}

// resources formats a TRES list in sacct's order. A step gets the job's memory and GPUs in proportion to its nodes.
func (e entry) resources() string {
	all := uint64(max(e.job.GetNodeCount(), 1))
	list, nodes := fmt.Sprint("billing=", e.cpus(), ","), all
	if e.step != nil {
		list, nodes = "", uint64(e.step.nodeCount())
	}
	list += fmt.Sprint("cpu=", e.cpus())
	if gpus := uint64(e.job.GetGpus()) * nodes / all; gpus > 0 {
		list += fmt.Sprint(",gres/gpu=", gpus)
	}
	return fmt.Sprintf("%s,mem=%s,node=%d", list, e.size(e.job.GetMemoryBytes()*nodes/all), nodes)
}
