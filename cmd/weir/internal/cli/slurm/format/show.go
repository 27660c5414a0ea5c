package format

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm"
)

// Show prints blocks of Key=Value pairs like 'scontrol show'. It omits keys that do not apply to Weir, such as power or
// sockets.
type Show struct {
	View View
	// OneLine prints each block on a single line.
	OneLine bool
}

// block collects the lines of one job, node or partition.
type block []string

func (b *block) addf(format string, args ...any) {
	*b = append(*b, sanitize(fmt.Sprintf(format, args...)))
}

// addIfSet adds a line for key unless value is empty.
func (b *block) addIfSet(key, value string) {
	if value != "" {
		b.addf("%s=%s", key, value)
	}
}

func (s Show) text(b block) string {
	if s.OneLine {
		return strings.Join(b, " ") + " \n"
	}
	return strings.Join(b, "\n   ") + "\n\n"
}

// userAndUID formats a user as in "alice(1000)". Parsers expect a number, so a user without a local account gets
// Linux's overflow uid.
func (v View) userAndUID(name string) string {
	if uid := v.uid(name); isNumber(uid) {
		return fmt.Sprintf("%s(%s)", name, uid)
	}
	return name + "(65534)"
}

// Jobs prints the jobs that the filter selects.
func (s Show) Jobs(records []*weirv1.Job, filter Filter) string {
	var out strings.Builder
	for _, j := range filter.selectJobs(records, s.View) {
		out.WriteString(s.text(slices.Concat(j.stateBlock(), j.resourceBlock(), j.commandBlock())))
	}
	return out.String()
}

func (j job) stateBlock() (b block) {
	array := ""
	if j.GetArrayId() != 0 {
		array = fmt.Sprintf(" ArrayJobId=%d ArrayTaskId=%s", j.GetArrayId(), j.indices())
	}
	if j.GetArrayThrottle() > 0 {
		array += fmt.Sprint(" ArrayTaskThrottle=", j.GetArrayThrottle())
	}
	v := j.view
	b.addf("JobId=%d%s JobName=%s", j.GetId(), array, j.GetSpec().GetName())
	b.addf("UserId=%s GroupId=%s(65534) MCS_label=N/A", v.userAndUID(j.GetUser()), orNull(j.GetTeam()))
	b.addf("Priority=%d Nice=0 Account=%s QOS=%s", j.priority(), orNull(j.GetTeam()), j.qos())
	b.addf("JobState=%s Reason=%s Dependency=%s", stateName(j.GetState()), j.reason(), orNull(j.GetDependency()))
	b.addf("Requeue=%d Restarts=%d BatchFlag=%d Reboot=0 ExitCode=%s",
		boolToInt(j.isRequeueable()), j.GetRestarts(), boolToInt(j.isBatch()), exitCode(j.scriptExit()))
	b.addf("RunTime=%s TimeLimit=%s TimeMin=N/A", slurm.FormatDuration(j.elapsed()), j.limitAs(slurm.FormatDuration(j.limit())))
	b.addf("SubmitTime=%s EligibleTime=%s", v.formatTime(timeOf(j.GetSubmittedAt()), "Unknown"), v.formatTime(timeOf(j.GetEligibleAt()), "Unknown"))
	b.addf("StartTime=%s EndTime=%s Deadline=N/A", v.formatTime(j.start(), "Unknown"), v.formatTime(j.end(), "Unknown"))
	b.addf("SuspendTime=%s", v.formatTime(timeOf(j.GetSuspendedAt()), "None"))
	return b
}

func (j job) resourceBlock() (b block) {
	spec, unit := j.GetSpec(), "Node"
	if spec.GetMemoryPerCpu() > 0 {
		unit = "CPU"
	}
	b.addf("Partition=%s AllocNode:Sid=%s:0", j.partition(), orNull(spec.GetSubmitHost()))
	b.addf("ReqNodeList=%s ExcNodeList=%s", orNull(hostList(spec.GetRequiredNodes())), orNull(hostList(spec.GetExcludedNodes())))
	b.addf("NodeList=%s", j.nodeList())
	b.addIfSet("BatchHost", j.firstNode())
	b.addf("NumNodes=%d NumCPUs=%d NumTasks=%d CPUs/Task=%d ReqB:S:C:T=0:0:*:*", j.GetNodeCount(), j.GetCpus(), j.GetTasks(), j.cpusPerTask())
	b.addf("TRES=%s", j.resources())
	b.addf("Socks/Node=* NtasksPerN:B:S:C=%d:0:*:* CoreSpec=*", spec.GetTasksPerNode())
	b.addf("MinCPUsNode=%d MinMemory%s=%s MinTmpDiskNode=0", j.minCPUs(), unit, slurm.FormatSize(j.minMemory()))
	b.addf("Features=%s DelayBoot=00:00:00", orNull(spec.GetConstraint()))
	b.addf("OverSubscribe=%s Contiguous=0 Licenses=(null) Network=(null)", j.oversubscribe())
	return b
}

func (j job) commandBlock() (b block) {
	spec := j.GetSpec()
	b.addf("Command=%s", orNull(j.command()))
	b.addf("WorkDir=%s", orNull(spec.GetDirectory()))
	b.addIfSet("SystemComment", strings.TrimSpace(j.GetDetail()+" "+j.GetNote()))
	b.addIfSet("Comment", spec.GetComment())
	if j.isBatch() {
		b.addf("StdErr=%s", j.stderr())
		b.addf("StdIn=%s", j.stdin())
		b.addf("StdOut=%s", j.GetOutput())
	}
	b.addIfSet("TresPerJob", devices("gres:gpu:", spec.GetGpus()))
	b.addIfSet("TresPerNode", devices("gres:", spec.GetGres()))
	b.addIfSet("TresPerTask", devices("gres:gpu:", spec.GetGpusPerTask()))
	return b
}

// Steps prints the running steps that the filter selects.
func (s Show) Steps(records []*weirv1.Job, filter Filter) string {
	var out strings.Builder
	for _, step := range runningSteps(filter.selectJobs(records, s.View), filter) {
		var b block
		b.addf("StepId=%s UserId=%s StartTime=%s TimeLimit=UNLIMITED",
			step.name(), s.View.uid(step.job.GetUser()), s.View.formatTime(timeOf(step.GetStartedAt()), "Unknown"))
		b.addf("State=%s Partition=%s NodeList=%s", stateName(step.GetState()), step.job.partition(), hostList(step.GetNodes()))
		b.addf("Nodes=%d CPUs=%d Tasks=%d Name=%s Network=(null)", step.nodeCount(), step.GetCpus(), step.GetTasks(), step.title())
		out.WriteString(s.text(b))
	}
	return out.String()
}

// Nodes prints the requested nodes, or all if requested is empty. It also returns the names that were not found.
func (s Show) Nodes(records []*weirv1.Node, requested []string) (output string, missing []string) {
	nodes := nodesOf(records)
	return showEach(names(nodes), requested, func(idx int) string { return s.text(s.nodeBlock(nodes[idx])) })
}

// Partitions is like Nodes for partitions.
func (s Show) Partitions(records []*weirv1.Node, requested []string) (output string, missing []string) {
	nodes := nodesOf(records)
	partitions := partitionsOf(nodes)
	return showEach(partitions, requested, func(idx int) string { return s.text(partitionBlock(partitions[idx], nodes)) })
}

func showEach(all, requested []string, show func(idx int) string) (output string, missing []string) {
	if len(requested) == 0 {
		requested = all
	}
	indexes := make(map[string]int, len(all))
	for idx, name := range all {
		indexes[name] = idx
	}
	var out strings.Builder
	for _, name := range requested {
		if idx, ok := indexes[name]; ok {
			out.WriteString(show(idx))
		} else {
			missing = append(missing, name)
		}
	}
	return out.String(), missing
}

func (s Show) nodeBlock(n node) (b block) {
	b.addf("NodeName=%s CoresPerSocket=1", n.GetName())
	b.addf("CPUAlloc=%d CPUEfctv=%d CPUTot=%[2]d CPULoad=N/A", n.usedCPUs(), n.cpus())
	b.addf("AvailableFeatures=%s", orNull(n.features()))
	b.addf("ActiveFeatures=%s", orNull(n.features()))
	b.addf("Gres=%s", orNull(n.gres(n.GetCapacity())))
	b.addf("NodeAddr=%s NodeHostName=%s Version=%s", n.GetHost(), n.GetName(), n.GetVersion())
	b.addf("RealMemory=%d AllocMem=%d FreeMem=%d Sockets=%d Boards=1", n.megabytes(), n.usedMegabytes(), n.megabytes()-n.usedMegabytes(), n.cpus())
	b.addf("State=%s ThreadsPerCore=1 TmpDisk=0 Weight=1 Owner=N/A MCS_label=N/A", n.completeState())
	b.addf("Partitions=%s", strings.Join(n.partitions(), ","))
	b.addf("SlurmdStartTime=%s", s.View.formatTime(timeOf(n.GetConnectedAt()), "None"))
	b.addf("CfgTRES=%s", n.resources())
	b.addf("AllocTRES=%s", n.usedResources())
	if reason, since, user := n.reason(); reason != "" {
		b.addf("Reason=%s [%s@%s]", reason, user, s.View.formatTime(since, "Unknown"))
	}
	return b
}

func (n node) resources() string {
	return fmt.Sprintf("cpu=%d,mem=%s,billing=%[1]d%[3]s", n.cpus(), slurm.FormatSize(uint64(n.megabytes())<<20), gpuItem(n.GetCapacity().GetGpus()))
}

func (n node) usedResources() string {
	if !n.isBusy() {
		return ""
	}
	return fmt.Sprintf("cpu=%d,mem=%s%s", n.usedCPUs(), slurm.FormatSize(uint64(n.usedMegabytes())<<20), gpuItem(n.GetUsed().GetGpus()))
}

// gpuItem returns the GPU suffix of a TRES list, or "" if count is 0.
func gpuItem(count uint32) string {
	if count == 0 {
		return ""
	}
	return fmt.Sprint(",gres/gpu=", count)
}

func partitionBlock(name string, all []node) (b block) {
	nodes := slices.DeleteFunc(slices.Clone(all), func(n node) bool { return !slices.Contains(n.partitions(), name) })
	var cpus, megabytes int64
	var gpus uint32
	for _, n := range nodes {
		cpus, megabytes, gpus = cpus+n.cpus(), megabytes+n.megabytes(), gpus+n.GetCapacity().GetGpus()
	}
	b.addf("PartitionName=%s", name)
	b.addf("AllowGroups=ALL AllowAccounts=ALL AllowQos=ALL")
	b.addf("AllocNodes=ALL Default=%s QoS=N/A", [...]string{"NO", "YES"}[boolToInt(name == slurm.DefaultPartition)])
	b.addf("DefaultTime=NONE DisableRootJobs=NO ExclusiveUser=NO GraceTime=0 Hidden=NO")
	b.addf("MaxNodes=UNLIMITED MaxTime=UNLIMITED MinNodes=0 LLN=NO MaxCPUsPerNode=UNLIMITED")
	b.addf("Nodes=%s", orNull(hostList(names(nodes))))
	b.addf("PriorityJobFactor=1 PriorityTier=1 RootOnly=NO ReqResv=NO OverSubscribe=NO")
	b.addf("OverTimeLimit=NONE PreemptMode=REQUEUE")
	b.addf("State=UP TotalCPUs=%d TotalNodes=%d SelectTypeParameters=NONE", cpus, len(nodes))
	b.addf("MaxMemPerNode=UNLIMITED")
	b.addf("TRES=cpu=%d,mem=%s,node=%d,billing=%[1]d%[4]s", cpus, slurm.FormatSize(uint64(megabytes)<<20), len(nodes), gpuItem(gpus))
	return b
}

// Config prints the Slurm configuration keys that tools query, with Weir's values.
func (s Show) Config(cluster *weirv1.GetClusterResponse) string {
	var out strings.Builder
	fmt.Fprintf(&out, "Configuration data as of %s\n", s.View.formatTime(s.View.Now, ""))
	for _, setting := range [][2]string{
		{"AccountingStorageType", "accounting_storage/slurmdbd"},
		{"ClusterName", slurm.ClusterName},
		{"JobRequeue", "1"},
		{"MaxArraySize", fmt.Sprint(slurm.MaxIndices)},
		{"MinJobAge", fmt.Sprint(MinJobAge.Seconds(), " sec")},
		{"MpiDefault", "none"},
		{"PreemptMode", "REQUEUE"},
		{"SchedulerType", "sched/backfill"},
		{"SelectType", "select/cons_tres"},
		{"SelectTypeParameters", "CR_CPU_MEMORY"},
		{"SLURM_VERSION", slurm.Release},
		{"WEIR_VERSION", cluster.GetVersion()},
	} {
		fmt.Fprintf(&out, "%-23s = %s\n", setting[0], setting[1])
	}
	return out.String() + "\n" + Ping(cluster)
}

// Ping prints one line per coordinator, with the leader as the primary.
func Ping(cluster *weirv1.GetClusterResponse) string {
	var out strings.Builder
	leaderFirst := func(a, b *weirv1.Coordinator) int {
		return cmp.Compare(boolToInt(b.GetLeader()), boolToInt(a.GetLeader()))
	}
	for i, c := range slices.SortedStableFunc(slices.Values(cluster.GetCoordinators()), leaderFirst) {
		role := "primary"
		if i > 0 {
			role = fmt.Sprint("backup", i)
		}
		fmt.Fprintf(&out, "Slurmctld(%s) at %s is %s\n", role, c.GetAddress(), [...]string{"UP", "DOWN"}[boolToInt(c.GetSilent())])
	}
	return out.String()
}
