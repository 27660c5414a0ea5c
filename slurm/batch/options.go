package batch

import (
	"slices"

	"github.com/weir-ml/weir/slurm"
)

// commonOptions are accepted by sbatch, srun and salloc. Variable omits the command's prefix.
var commonOptions = slurm.Options{
	{Long: "job-name", Short: 'J', Value: "NAME", Variable: "JOB_NAME", Help: "name of the job"},
	{Long: "time", Short: 't', Value: "TIME", Variable: "TIMELIMIT", Help: "time limit: M, M:S, H:M:S, D-H or D-H:M:S"},
	{Long: "nodes", Short: 'N', Value: "N", Help: "number of nodes; for a range, the minimum is used"},
	{Long: "ntasks", Short: 'n', Value: "N", Help: "number of tasks"},
	{Long: "ntasks-per-node", Value: "N", Aliases: []string{"tasks-per-node"}, Help: "number of tasks per node"},
	{Long: "cpus-per-task", Short: 'c', Value: "N", Help: "number of CPUs per task"},
	{Long: "mincpus", Value: "N", Help: "minimum number of CPUs per node"},
	{Long: "overcommit", Short: 'O', Variable: "OVERCOMMIT", Help: "let the tasks of a node share a CPU"},
	{Long: "mem", Value: "SIZE", Variable: "MEM_PER_NODE", Help: "memory per node, such as 500M or 4G; 0 requests all of the node's memory"},
	{Long: "mem-per-cpu", Value: "SIZE", Variable: "MEM_PER_CPU", Help: "memory per CPU (default: the node's memory divided by its CPUs)"},
	{Long: "mem-per-gpu", Value: "SIZE", Variable: "MEM_PER_GPU", Help: "memory per GPU"},
	{Long: "gres", Value: "LIST", Variable: "GRES", Help: "devices per node, such as gpu:2 or gpu:h100:2,fpga:1"},
	{Long: "gpus", Short: 'G', Value: "[TYPE:]N", Variable: "GPUS", Help: "total number of GPUs"},
	{Long: "gpus-per-node", Value: "[TYPE:]N", Variable: "GPUS_PER_NODE", Help: "number of GPUs per node"},
	{Long: "gpus-per-task", Value: "[TYPE:]N", Variable: "GPUS_PER_TASK", Help: "number of GPUs per task"},
	{Long: "cpus-per-gpu", Value: "N", Variable: "CPUS_PER_GPU", Help: "number of CPUs per GPU"},
	{Long: "exclusive", Value: "user", Optional: true, Variable: "EXCLUSIVE", Help: "do not share the nodes with other jobs"},
	{Long: "partition", Short: 'p', Value: "LIST", Variable: "PARTITION", Help: "run on nodes whose partition label has one of these values"},
	{Long: "constraint", Short: 'C', Value: "LIST", Variable: "CONSTRAINT", Help: "required node labels, such as h100|a100 or h100&zone=a"},
	{Long: "nodelist", Short: 'w', Value: "HOSTS", Help: "run on these nodes"},
	{Long: "exclude", Short: 'x', Value: "HOSTS", Help: "do not run on these nodes"},
	{Long: "account", Short: 'A', Value: "TEAM", Variable: "ACCOUNT", Help: "team that owns the job"},
	{Long: "qos", Short: 'q', Value: "NAME", Variable: "QOS", Help: "priority: low, normal or high"},
	{Long: "nice", Value: "N", Optional: true, Help: "a positive value selects low priority, a negative value high priority"},
	{Long: "dependency", Short: 'd', Value: "LIST", Help: "wait for other jobs: after, afterok, afternotok, afterany, aftercorr, singleton"},
	{Long: "begin", Short: 'b', Value: "TIME", Help: "earliest start time, such as 16:00 or now+1hour"},
	{Long: "hold", Short: 'H', Help: "hold the job until 'scontrol release'"},
	{Long: "signal", Value: "[B:]SIG[@SECONDS]", Variable: "SIGNAL", Help: "send a signal on preemption and before the time limit (by default 60 seconds before); the prefix B: sends it to the batch shell"},
	{Long: "chdir", Short: 'D', Value: "DIR", Aliases: []string{"workdir"}, Help: "working directory"},
	{Long: "comment", Value: "TEXT", Help: "comment to attach to the job"},
	{Long: "distribution", Short: 'm', Value: "HOW", Variable: "DISTRIBUTION"},
	{Long: "quiet", Short: 'Q', Help: "print only errors"},
	{Long: "verbose", Short: 'v', Help: "print the job's resources, team and priority"},
	// This is always Weir's behavior.
	{Long: "use-min-nodes"},
}

// ioOptions are the options of sbatch and srun for files and environment variables.
var ioOptions = slurm.Options{
	{Long: "output", Short: 'o', Value: "FILE", Variable: "OUTPUT", Help: "file for standard output; may contain %j %A %a %x %N %u %t %s"},
	{Long: "error", Short: 'e', Value: "FILE", Variable: "ERROR", Help: "file for standard error (default: the output file)"},
	{Long: "input", Short: 'i', Value: "FILE", Variable: "INPUT", Help: "file for standard input"},
	{Long: "open-mode", Value: "append|truncate", Variable: "OPEN_MODE", Help: "append to or truncate the output and error files"},
	{Long: "export", Value: "ALL|NONE|LIST", Variable: "EXPORT", Help: "environment variables to pass to the job, such as ALL,RATE=0.1"},
	{Long: "test-only", Help: "validate the job without submitting it"},
}

// ignoredOptions are accepted with a note that describes what Weir does instead, because a job can run without them.
var ignoredOptions = []struct {
	alternative string
	options     slurm.Options
}{
	{"Weir does not send email", slurm.Options{{Long: "mail-type", Value: "TYPE"}, {Long: "mail-user", Value: "USER"}}},
	{"Weir allocates CPUs by count and does not bind tasks to them", slurm.Options{
		{Long: "hint", Value: "HINT"},
		{Long: "threads-per-core", Value: "N"},
		{Long: "ntasks-per-core", Value: "N"},
		{Long: "ntasks-per-socket", Value: "N"},
		{Long: "sockets-per-node", Value: "N"},
		{Long: "cores-per-socket", Value: "N"},
		{Long: "extra-node-info", Short: 'B', Value: "S:C:T"},
		{Long: "cpu-bind", Value: "HOW", Aliases: []string{"cpu_bind"}},
		{Long: "mem-bind", Value: "HOW"},
		{Long: "gpu-bind", Value: "HOW"},
		{Long: "accel-bind", Value: "HOW"},
		{Long: "gres-flags", Value: "FLAGS"},
		{Long: "core-spec", Short: 'S', Value: "N"},
		{Long: "thread-spec", Value: "N"},
	}},
	{"Weir does not change node settings", slurm.Options{
		{Long: "cpu-freq", Value: "HOW"},
		{Long: "gpu-freq", Value: "HOW"},
		{Long: "power", Value: "FLAGS"},
		{Long: "network", Value: "TYPE"},
		{Long: "delay-boot", Value: "MINUTES"},
		{Long: "propagate", Value: "LIMITS", Optional: true},
	}},
	{"nodes are selected by free resources and labels", slurm.Options{
		{Long: "switches", Value: "N"}, {Long: "contiguous"}, {Long: "spread-job"}, {Long: "tmp", Value: "SIZE"}, {Long: "prefer", Value: "LIST"},
	}},
	{"jobs never share CPUs", slurm.Options{{Long: "oversubscribe", Short: 's'}}},
	{"the limit from --time always applies", slurm.Options{{Long: "time-min", Value: "TIME"}}},
	{"a job stops if any of its nodes fails", slurm.Options{{Long: "no-kill", Short: 'k', Value: "off", Optional: true}}},
	{"Weir records the same accounting data for every job", slurm.Options{
		{Long: "profile", Value: "WHAT"}, {Long: "acctg-freq", Value: "SECONDS"}, {Long: "wckey", Value: "KEY"},
	}},
	{"no login shell is run; pass variables with --export", slurm.Options{{Long: "get-user-env", Value: "HOW", Optional: true}}},
}

// unsupportedOptions are rejected with a suggestion, because ignoring them would change the job's behavior.
var unsupportedOptions = []struct {
	alternative string
	options     slurm.Options
}{
	{"label the nodes and select them with --constraint", slurm.Options{{Long: "reservation", Value: "NAME"}}},
	{"declare the licenses as devices of a node and request them with --gres", slurm.Options{{Long: "licenses", Short: 'L', Value: "LIST"}}},
	{"switch clusters with 'weir login'", slurm.Options{{Long: "clusters", Short: 'M', Value: "LIST"}, {Long: "cluster-constraint", Value: "LIST"}}},
	{"use --qos with low, normal or high", slurm.Options{{Long: "priority", Value: "N"}}},
	{"use --nodelist", slurm.Options{{Long: "nodefile", Short: 'F', Value: "FILE"}}},
	{"use --export", slurm.Options{{Long: "export-file", Value: "FILE"}}},
	{"use --gpus-per-node or --gpus-per-task", slurm.Options{{Long: "gpus-per-socket", Value: "N"}, {Long: "ntasks-per-gpu", Value: "N"}}},
	{"use --time, and cancel jobs that have not started in time with scancel", slurm.Options{{Long: "deadline", Value: "TIME"}}},
	{"the node's agent determines the user that jobs run as", slurm.Options{{Long: "uid", Value: "USER"}, {Long: "gid", Value: "GROUP"}, {Long: "mcs-label", Value: "LABEL"}}},
	{"set this up in the batch script instead", slurm.Options{
		{Long: "container", Value: "PATH"},
		{Long: "bb", Value: "SPEC"},
		{Long: "bbf", Value: "FILE"},
		{Long: "reboot"},
		{Long: "multi-prog"},
		{Long: "bcast", Value: "PATH", Optional: true},
		{Long: "prolog", Value: "PROGRAM"},
		{Long: "epilog", Value: "PROGRAM"},
		{Long: "task-prolog", Value: "PROGRAM"},
		{Long: "task-epilog", Value: "PROGRAM"},
	}},
	{"hold the nodes with a batch job that sleeps, and use 'srun --jobid'", slurm.Options{{Long: "no-shell"}}},
	{"connect to the node with ssh -X", slurm.Options{{Long: "x11", Value: "WHERE", Optional: true}}},
}

// The options of the three commands.
var (
	SbatchOptions = optionsOf("SBATCH_", nil, commonOptions, ioOptions, slurm.Options{
		{Long: "array", Short: 'a', Value: "INDICES", Variable: "ARRAY_INX", Help: "submit a job array with these indices, such as 0-99:2%4"},
		{Long: "wrap", Value: "COMMAND", Help: "run this shell command instead of a script"},
		{Long: "parsable", Help: "print only the job ID"},
		{Long: "wait", Short: 'W', Variable: "WAIT", Help: "wait for the job to finish and exit with its exit code"},
		{Long: "requeue", Variable: "REQUEUE", Help: "allow higher-priority work to preempt and requeue the job"},
		{Long: "no-requeue", Variable: "NO_REQUEUE", Help: "never requeue the job, even after a node failure"},
		{Long: "kill-on-invalid-dep", Value: "yes|no", Help: "cancel the job if its dependency can never be satisfied"},
		{Long: "ignore-pbs"},
		{Long: "wait-all-nodes", Value: "0|1"},
	})
	SrunOptions = optionsOf("SLURM_", map[string]string{
		"nodes": "SLURM_JOB_NUM_NODES", "ntasks": "SLURM_NTASKS", "ntasks-per-node": "SLURM_NTASKS_PER_NODE", "cpus-per-task": "SRUN_CPUS_PER_TASK",
		"export": "SLURM_EXPORT_ENV", "output": "SRUN_OUTPUT", "error": "SRUN_ERROR", "input": "SRUN_INPUT", "job-name": "", "gpus": "",
		"gpus-per-node": "",
	}, commonOptions, ioOptions, slurm.Options{
		{Long: "label", Short: 'l', Variable: "LABELIO", Help: "prefix each output line with the task's rank"},
		{Long: "pty", Help: "run task 0 in a pseudo-terminal"},
		{Long: "jobid", Value: "ID", Variable: "JOB_ID", Help: "run on the nodes of this job"},
		{Long: "overlap", Variable: "OVERLAP", Help: "share the job's CPUs with its other steps"},
		{Long: "kill-on-bad-exit", Short: 'K', Value: "0|1", Optional: true, Variable: "KILL_BAD_EXIT", Help: "terminate all tasks if one fails"},
		{Long: "wait", Short: 'W', Value: "SECONDS", Help: "terminate all tasks this many seconds after the first one exits"},
		{Long: "relative", Short: 'r', Value: "N", Help: "start at this node of the allocation, counting from 0"},
		{Long: "immediate", Short: 'I', Value: "SECONDS", Optional: true, Help: "exit if resources are not available within this many seconds"},
		{Long: "unbuffered", Short: 'u', Help: "do not line-buffer the output"},
		{Long: "quit-on-interrupt", Help: "cancel on the first Ctrl-C"},
		{Long: "mpi", Value: "TYPE"},
		{Long: "exact"},
		{Long: "whole"},
		{Long: "preserve-env", Short: 'E'},
	})
	SallocOptions = optionsOf("SALLOC_", nil, commonOptions, slurm.Options{
		{Long: "immediate", Short: 'I', Value: "SECONDS", Optional: true, Help: "exit if resources are not available within this many seconds"},
		{Long: "no-bell"},
		{Long: "wait-all-nodes", Value: "0|1"},
	})
)

// optionsOf concatenates lists of options with the ignored and unsupported ones. It adds prefix to each environment
// variable, unless variables overrides its name.
func optionsOf(prefix string, variables map[string]string, lists ...slurm.Options) slurm.Options {
	for _, group := range slices.Concat(ignoredOptions, unsupportedOptions) {
		lists = append(lists, group.options)
	}
	options := slices.Concat(lists...)
	for i, option := range options {
		if other, ok := variables[option.Long]; ok {
			options[i].Variable = other
		} else if option.Variable != "" {
			options[i].Variable = prefix + option.Variable
		}
	}
	return options
}
