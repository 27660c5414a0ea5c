package batch

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm"
)

// Environment is a set of environment variables.
type Environment map[string]string

// ParseEnvironment parses "NAME=value" entries. The last entry for a name wins.
func ParseEnvironment[T string | []byte](variables []T) Environment {
	e := make(Environment, len(variables))
	for _, variable := range variables {
		if name, value, ok := strings.Cut(string(variable), "="); ok && name != "" && !strings.Contains(string(variable), "\x00") {
			e[name] = value
		}
	}
	return e
}

// List returns the "NAME=value" entries, sorted by name.
func (e Environment) List() []string {
	list := sortedKeys(e)
	for i, name := range list {
		list[i] += "=" + e[name]
	}
	return list
}

// Bytes is like List but returns byte slices for protobuf messages, because a value need not be valid UTF-8.
func (e Environment) Bytes() (list [][]byte) {
	for _, variable := range e.List() {
		list = append(list, []byte(variable))
	}
	return list
}

func sortedKeys[M ~map[string]V, V any](m M) []string { return slices.Sorted(maps.Keys(m)) }

// setNonZero sets the named variables, unless value is empty or 0.
func (e Environment) setNonZero(value any, names ...string) {
	if text := fmt.Sprint(value); text != "" && text != "0" {
		e.set(text, names...)
	}
}

func (e Environment) set(value any, names ...string) {
	for _, name := range names {
		e[name] = fmt.Sprint(value)
	}
}

// Export returns the variables that an --export option selects: ALL, NONE, or a list of NAME and NAME=value items, with
// or without ALL.
func (e Environment) Export(option string) Environment {
	exported := make(Environment)
	items := splitExport(cmp.Or(option, "ALL"))
	if slices.ContainsFunc(items, func(item string) bool { return strings.EqualFold(item, "ALL") }) {
		exported = maps.Clone(e)
	}
	for _, item := range items {
		if name, value, hasValue := strings.Cut(item, "="); hasValue && name != "" {
			exported[name] = value
		} else if value, ok := e[item]; ok {
			exported[item] = value
		}
	}
	return exported
}

// WithoutValues strips the values from an --export argument. They may be secret, and are stored with the job's
// encrypted environment instead.
func WithoutValues(option string) string {
	items := splitExport(option)
	for i, item := range items {
		items[i], _, _ = strings.Cut(item, "=")
	}
	return strings.Join(items, ",")
}

// splitExport splits at commas outside quotes.
func splitExport(text string) (items []string) {
	var quote rune
	start := 0
	for i, c := range text {
		switch {
		case c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
		case quote == 0 && c == ',':
			items, start = append(items, text[start:i]), i+1
		}
	}
	return append(items, text[start:])
}

// ThreadsVariable records the thread count that Weir has set for a job's numerical libraries.
const ThreadsVariable = "WEIR_JOB_THREADS"

// WithoutThreadDefaults returns a copy without the thread counts that Weir has set, so that another job or step gets
// its own.
func (e Environment) WithoutThreadDefaults() Environment {
	filtered := maps.Clone(e)
	maps.DeleteFunc(filtered, func(name, value string) bool {
		return value == e[ThreadsVariable] && (strings.HasSuffix(name, "_NUM_THREADS") || name == "VECLIB_MAXIMUM_THREADS")
	})
	return filtered
}

// Portable returns a copy without the variables that must not leak into another job: Weir's own, which include tokens,
// and those that describe the caller's job or devices.
func (e Environment) Portable() Environment {
	portable := e.WithoutThreadDefaults()
	maps.DeleteFunc(portable, func(name, _ string) bool {
		return strings.HasPrefix(name, "WEIR_") || strings.HasPrefix(name, "SLURMD_") || name == "SLURM_JWT" ||
			(e["SLURM_JOB_ID"] != "" && (strings.HasPrefix(name, "SLURM_") || strings.HasSuffix(name, "_VISIBLE_DEVICES")))
	})
	return portable
}

// Variables returns the SLURM_* variables that describe a job. memory is its memory per node, in bytes.
func Variables(job *weirv1.JobPlace, memory uint64) Environment {
	e, spec, layout := make(Environment), job.GetSpec(), job.GetLayout()
	e.set(job.GetId(), "SLURM_JOB_ID", "SLURM_JOBID")
	e.set(slurm.CompressHosts(layout.GetNodes()), "SLURM_JOB_NODELIST", "SLURM_NODELIST")
	e.set(len(layout.GetNodes()), "SLURM_JOB_NUM_NODES", "SLURM_NNODES")
	e.set(Counts(layout.GetCpus()), "SLURM_JOB_CPUS_PER_NODE")
	e.set(Counts(layout.GetTasks()), "SLURM_TASKS_PER_NODE")
	e.set(slurm.ClusterName, "SLURM_CLUSTER_NAME")
	e.set(cmp.Or(spec.GetPartition(), slurm.DefaultPartition), "SLURM_JOB_PARTITION")
	e.setNonZero(spec.GetName(), "SLURM_JOB_NAME")
	e.setNonZero(job.GetTeam(), "SLURM_JOB_ACCOUNT")
	e.setNonZero(job.GetPriority(), "SLURM_JOB_QOS")
	e.setNonZero(job.GetUser(), "SLURM_JOB_USER")
	e.setNonZero(spec.GetSubmitDirectory(), "SLURM_SUBMIT_DIR")
	e.setNonZero(spec.GetSubmitHost(), "SLURM_SUBMIT_HOST")
	e.setNonZero(job.GetRestarts(), "SLURM_RESTART_COUNT")
	if tasks := Tasks(spec, uint32(len(layout.GetNodes()))); spec.GetTasks()+spec.GetTasksPerNode() > 0 || int(tasks) > len(layout.GetNodes()) {
		e.set(tasks, "SLURM_NTASKS", "SLURM_NPROCS")
	}
	e.setNonZero(spec.GetTasksPerNode(), "SLURM_NTASKS_PER_NODE")
	e.setNonZero(spec.GetCpusPerTask(), "SLURM_CPUS_PER_TASK")
	e.setNonZero(spec.GetCpusPerGpu(), "SLURM_CPUS_PER_GPU")
	e.setNonZero(spec.GetGpus(), "SLURM_GPUS")
	e.setNonZero(spec.GetGpusPerTask(), "SLURM_GPUS_PER_TASK")
	e.setNonZero(spec.GetMemoryPerCpu()/mebibyte, "SLURM_MEM_PER_CPU")
	e.setNonZero(spec.GetMemoryPerGpu()/mebibyte, "SLURM_MEM_PER_GPU")
	if spec.GetMemoryPerCpu()+spec.GetMemoryPerGpu() == 0 {
		e.setNonZero(cmp.Or(spec.GetMemoryPerNode(), memory)/mebibyte, "SLURM_MEM_PER_NODE")
	}
	if spec.GetOvercommit() {
		e.set(1, "SLURM_OVERCOMMIT")
	}
	if task := job.GetTask(); task != nil {
		e.set(task.Job, "SLURM_ARRAY_JOB_ID")
		e.set(task.Index, "SLURM_ARRAY_TASK_ID")
		e.set(task.Count, "SLURM_ARRAY_TASK_COUNT")
		e.set(task.Min, "SLURM_ARRAY_TASK_MIN")
		e.set(task.Max, "SLURM_ARRAY_TASK_MAX")
		e.set(task.Stride, "SLURM_ARRAY_TASK_STEP")
	}
	return e
}

// NodeVariables returns the variables that describe the node on which a job's process runs.
func NodeVariables(job *weirv1.JobPlace) Environment {
	e, layout := make(Environment), job.GetLayout()
	e.set(layout.Nodes[job.GetNode()], "SLURMD_NODENAME", "SLURM_TOPOLOGY_ADDR")
	e.set(layout.Cpus[job.GetNode()], "SLURM_CPUS_ON_NODE")
	e.setNonZero(layout.GpusPerNode, "SLURM_GPUS_ON_NODE")
	return e
}

// ScriptVariables returns the additional variables of a batch script.
func ScriptVariables(spec *weirv1.JobSpec) Environment {
	e := Environment{"ENVIRONMENT": "BATCH"}
	e.set(0, "SLURM_PROCID", "SLURM_LOCALID", "SLURM_NODEID", "SLURM_GTIDS")
	if option := spec.GetExport(); option != "" && !strings.EqualFold(option, "ALL") {
		e["SLURM_EXPORT_ENV"] = option
	}
	if spec.GetAppend() { // srun reads it, so that the files of tasks survive a requeue too.
		e["SLURM_OPEN_MODE"] = "a"
	}
	return e
}

// TaskVariables returns the variables of one task, given the index of its node in the step and its local rank.
func TaskVariables(step *weirv1.StepGrant, node, local int) Environment {
	e := make(Environment)
	var names []string
	var tasks []uint32
	total := 0
	for _, n := range step.GetNodes() {
		names = append(names, n.Name)
		tasks = append(tasks, uint32(len(n.Ranks)))
		total = total + len(n.Ranks)
	}
	ranks := step.Nodes[node].Ranks
	e.set(step.Number, "SLURM_STEP_ID", "SLURM_STEPID")
	e.set(slurm.CompressHosts(names), "SLURM_STEP_NODELIST")
	e.set(len(names), "SLURM_STEP_NUM_NODES", "SLURM_NNODES")
	e.set(total, "SLURM_STEP_NUM_TASKS", "SLURM_NTASKS", "SLURM_NPROCS")
	e.set(Counts(tasks), "SLURM_STEP_TASKS_PER_NODE", "SLURM_TASKS_PER_NODE")
	e.set(strings.ReplaceAll(strings.Trim(fmt.Sprint(ranks), "[]"), " ", ","), "SLURM_GTIDS")
	e.set(ranks[local], "SLURM_PROCID")
	e.set(local, "SLURM_LOCALID")
	e.set(node, "SLURM_NODEID")
	return e
}

// Counts formats per-node counts in Slurm's run-length notation, as in "4(x2),1".
func Counts(counts []uint32) string {
	var parts []string
	for i := 0; i < len(counts); {
		runLength := 1
		for i+runLength < len(counts) && counts[i+runLength] == counts[i] {
			runLength++
		}
		part := strconv.FormatUint(uint64(counts[i]), 10)
		if runLength > 1 {
			part += fmt.Sprintf("(x%d)", runLength)
		}
		parts, i = append(parts, part), i+runLength
	}
	return strings.Join(parts, ",")
}
