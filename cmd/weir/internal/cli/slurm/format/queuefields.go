package format

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weir-ml/weir/slurm"
)

// jobFields returns squeue's fields for jobs.
func jobFields(noConvert bool) fields[job] {
	size := func(bytes uint64) cell {
		if noConvert {
			return cell{text: slurm.FormatSizeIn(bytes, 'M'), rank: int64(bytes)}
		}
		return cell{text: slurm.FormatSize(bytes), rank: int64(bytes)}
	}
	null := constantField[job]("(null)")
	absent := constantField[job]("N/A")
	zero := constantField[job]("0")
	wildcard := constantField[job]("*")
	return fields[job]{
		{'i', "jobarrayid", "JOBID", func(j job) cell { return cell{text: j.name(), rank: j.rank()} }},
		{'A', "jobid", "JOBID", func(j job) cell { return numberCell(j.GetId()) }},
		{'F', "arrayjobid", "ARRAY_JOB_ID", func(j job) cell { return numberCell(j.baseID()) }},
		{'K', "arraytaskid", "ARRAY_TASK_ID", func(j job) cell { return text(cmp.Or(j.indices(), "N/A")) }},
		{'j', "name", "NAME", func(j job) cell { return text(j.GetSpec().GetName()) }},
		{'k', "comment", "COMMENT", func(j job) cell { return text(orNull(j.GetSpec().GetComment())) }},
		{'u', "username", "USER", func(j job) cell { return text(j.GetUser()) }},
		{'U', "userid", "UID", func(j job) cell { return text(j.view.uid(j.GetUser())) }},
		{'a', "account", "ACCOUNT", func(j job) cell { return text(orNull(j.GetTeam())) }},
		{'g', "groupname", "GROUP", func(j job) cell { return text(orNull(j.GetTeam())) }},
		{'P', "partition", "PARTITION", func(j job) cell { return text(j.partition()) }},
		{'q', "qos", "QOS", func(j job) cell { return text(j.qos()) }},
		{'Q', "prioritylong", "PRIORITY", func(j job) cell { return numberCell(j.priority()) }},
		{'p', "priority", "PRIORITY", func(j job) cell {
			return cell{text: fmt.Sprintf("%.14f", float64(j.priority())/(1<<32-1)), rank: int64(j.priority())}
		}},

		{'t', "statecompact", "ST", func(j job) cell { return text(stateCodes[stateName(j.GetState())]) }},
		{'T', "state", "STATE", func(j job) cell { return text(stateName(j.GetState())) }},
		{'r', "reason", "REASON", func(j job) cell { return text(j.reason()) }},
		{'R', "reasonlist", "NODELIST(REASON)", func(j job) cell {
			if slices.Contains([]string{"PENDING", "FAILED", "TIMEOUT", "OUT_OF_MEMORY"}, stateName(j.GetState())) {
				return text("(" + j.reason() + ")")
			}
			return text(j.nodeList())
		}},
		{'E', "dependency", "DEPENDENCY", func(j job) cell { return text(orNull(j.GetDependency())) }},
		{0, "exit_code", "EXIT_CODE", func(j job) cell { return numberCell(j.waitStatus()) }},
		{0, "derivedec", "DERIVED_EC", func(j job) cell { code, signal := j.derivedExit(); return numberCell(code<<8 | signal) }},
		{0, "requeue", "REQUEUE", func(j job) cell { return numberCell(boolToInt(j.isRequeueable())) }},
		{0, "restartcnt", "RESTART_COUNT", func(j job) cell { return numberCell(j.GetRestarts()) }},
		{0, "system_comment", "SYSTEM_COMMENT", func(j job) cell { return text(orNull(j.GetDetail())) }},

		{'V', "submittime", "SUBMIT_TIME", func(j job) cell { return j.view.timeCell(timeOf(j.GetSubmittedAt())) }},
		{0, "eligibletime", "ELIGIBLE_TIME", func(j job) cell { return j.view.timeCell(timeOf(j.GetEligibleAt())) }},
		{0, "accruetime", "ACCRUE_TIME", func(j job) cell { return j.view.timeCell(timeOf(j.GetEligibleAt())) }},
		{'S', "starttime", "START_TIME", func(j job) cell { return j.view.timeCell(j.start()) }},
		{'e', "endtime", "END_TIME", func(j job) cell { return j.view.timeCell(j.end()) }},
		{'M', "timeused", "TIME", func(j job) cell { return durationCell(j.elapsed()) }},
		{'l', "timelimit", "TIME_LIMIT", func(j job) cell { return j.timeLeft(0) }},
		{'L', "timeleft", "TIME_LEFT", func(j job) cell { return j.timeLeft(j.elapsed()) }},
		{0, "pendingtime", "PENDING_TIME", func(j job) cell { return numberCell(int64(j.waitTime(timeOf(j.GetSubmittedAt())) / time.Second)) }},

		{'D', "numnodes", "NODES", func(j job) cell { return numberCell(j.GetNodeCount()) }},
		{0, "maxnodes", "MAX_NODES", func(j job) cell { return numberCell(j.GetNodeCount()) }},
		{'C', "numcpus", "CPUS", func(j job) cell { return numberCell(j.GetCpus()) }},
		{0, "maxcpus", "MAX_CPUS", func(j job) cell { return numberCell(j.GetCpus()) }},
		{'c', "mincpus", "MIN_CPUS", func(j job) cell { return numberCell(j.minCPUs()) }},
		{0, "numtasks", "TASKS", func(j job) cell { return numberCell(j.GetTasks()) }},
		{0, "cpus-per-task cpuspertask", "CPUS_PER_TASK", func(j job) cell { return numberCell(j.cpusPerTask()) }},
		{0, "ntpernode", "NTASKS_PER_NODE", func(j job) cell { return numberCell(j.GetSpec().GetTasksPerNode()) }},
		{'m', "minmemory", "MIN_MEMORY", func(j job) cell { return size(j.minMemory()) }},
		{0, "tres-alloc tres", "TRES_ALLOC", func(j job) cell { return text(j.resources()) }},
		{'b', "tres-per-node gres", "TRES_PER_NODE", func(j job) cell { return text(cmp.Or(devices("gres:", j.GetSpec().GetGres()), "N/A")) }},
		{0, "tres-per-job", "TRES_PER_JOB", func(j job) cell { return text(cmp.Or(devices("gres:gpu:", j.GetSpec().GetGpus()), "N/A")) }},
		{0, "tres-per-task", "TRES_PER_TASK", func(j job) cell { return text(cmp.Or(devices("gres:gpu:", j.GetSpec().GetGpusPerTask()), "N/A")) }},
		{'f', "feature", "FEATURES", func(j job) cell { return text(orNull(j.GetSpec().GetConstraint())) }},
		{'h', "oversubscribe", "OVER_SUBSCRIBE", func(j job) cell { return text(j.oversubscribe()) }},
		{'N', "nodelist", "NODELIST", func(j job) cell { return text(j.nodeList()) }},
		{'B', "batchhost", "EXEC_HOST", func(j job) cell { return text(cmp.Or(j.firstNode(), "n/a")) }},
		{'n', "reqnodes", "REQ_NODES", func(j job) cell { return text(hostList(j.GetSpec().GetRequiredNodes())) }},
		{'x', "excnodes", "EXC_NODES", func(j job) cell { return text(hostList(j.GetSpec().GetExcludedNodes())) }},

		{'o', "command", "COMMAND", func(j job) cell { return text(orNull(j.command())) }},
		{'Z', "workdir", "WORK_DIR", func(j job) cell { return text(orNull(j.GetSpec().GetDirectory())) }},
		{0, "stdin", "STDIN", func(j job) cell { return text(j.stdin()) }},
		{0, "stdout", "STDOUT", func(j job) cell { return text(j.GetOutput()) }},
		{0, "stderr", "STDERR", func(j job) cell { return text(j.stderr()) }},
		{0, "batchflag", "BATCH_FLAG", func(j job) cell { return numberCell(boolToInt(j.isBatch())) }},
		{0, "allocnodes", "ALLOC_NODES", func(j job) cell { return text(orNull(j.GetSpec().GetSubmitHost())) }},
		{0, "cluster", "CLUSTER", constantField[job](slurm.ClusterName)},

		{'d', "mintmpdisk", "MIN_TMP_DISK", zero},
		{'G', "groupid", "GROUP", absent},
		{'H', "sockets", "SOCKETS_PER_NODE", wildcard},
		{'I', "cores", "CORES_PER_SOCKET", wildcard},
		{'J', "threads", "THREADS_PER_CORE", wildcard},
		{'O', "contiguous", "CONTIGUOUS", zero},
		{'s', "selectjobinfo", "", constantField[job]("")},
		{'v', "reservation", "RESERVATION", null},
		{'w', "wckey", "WCKEY", null},
		{'W', "licenses", "LICENSES", null},
		{'X', "corespec", "CORE_SPEC", absent},
		{'y', "nice", "NICE", zero},
		{'Y', "schednodes", "SCHEDNODES", null},
		{'z', "sct", "S:C:T", constantField[job]("*:*:*")},
		{0, "admin_comment", "ADMIN_COMMENT", null},
		{0, "deadline", "DEADLINE", absent},
		{0, "preempttime", "PREEMPT_TIME", absent},
		{0, "hetjobid", "HET_JOB_ID", absent},
		{0, "hetjoboffset", "HET_JOB_OFFSET", absent},
		{0, "tres-per-socket", "TRES_PER_SOCKET", absent},
	}
}

// stepFields lists squeue's fields for job steps.
var stepFields = fields[step]{
	{'i', "stepid", "STEPID", func(s step) cell { return cell{text: s.name(), rank: s.job.rank()} }},
	{0, "jobid", "JOBID", func(s step) cell { return numberCell(s.job.GetId()) }},
	{'j', "stepname name", "NAME", func(s step) cell { return text(s.title()) }},
	{0, "stepstate", "STATE", func(s step) cell { return text(stateName(s.GetState())) }},
	{'u', "username", "USER", func(s step) cell { return text(s.job.GetUser()) }},
	{'U', "userid", "UID", func(s step) cell { return text(s.job.view.uid(s.job.GetUser())) }},
	{'P', "partition", "PARTITION", func(s step) cell { return text(s.job.partition()) }},
	{'A', "numtasks", "TASKS", func(s step) cell { return numberCell(s.GetTasks()) }},
	{0, "numcpus", "CPUS", func(s step) cell { return numberCell(s.GetCpus()) }},
	{'N', "nodes", "NODELIST", func(s step) cell { return text(hostList(s.GetNodes())) }},
	{'S', "starttime", "START_TIME", func(s step) cell { return s.job.view.timeCell(timeOf(s.GetStartedAt())) }},
	{'M', "timeused", "TIME", func(s step) cell { return durationCell(s.elapsed()) }},
	{'l', "timelimit", "TIME_LIMIT", constantField[step]("UNLIMITED")},
}

// timeCell returns the cell for a timestamp.
func (v View) timeCell(t time.Time) cell {
	if t.IsZero() {
		return emptyCell("N/A")
	}
	return cell{text: v.formatTime(t, ""), rank: t.Unix()}
}

// timeLeft returns the cell for the time limit minus used.
func (j job) timeLeft(used time.Duration) cell {
	if j.limit() == 0 {
		return emptyCell("UNLIMITED")
	}
	return durationCell(j.limit() - used)
}
