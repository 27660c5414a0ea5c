package batch

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/slurm"
)

// Environment is a set of variables.
type Environment map[string]string

// ParseEnvironment reads "NAME=value" entries. The last one of a name counts.
func ParseEnvironment[T string | []byte](variables []T) Environment {
	e := make(Environment, len(variables))
	for _, variable := range variables {
		if name, value, ok := strings.Cut(string(variable), "="); ok && name != "" && !strings.Contains(string(variable), "\x00") {
			e[name] = value
		}
	}
	return e
}

// List returns the entries by name.
func (e Environment) List() []string {
	list := sortedKeys(e)
	for i, name := range list {
		list[i] += "=" + e[name]
	}
	return list
}

// Bytes returns the entries by name, for messages: a value need not be UTF-8.
func (e Environment) Bytes() (list [][]byte) {
	for _, variable := range e.List() {
		list = append(list, []byte(variable))
	}
	return list
}

func sortedKeys[M ~map[string]V, V any](m M) []string { return slices.Sorted(maps.Keys(m)) }

// set gives a value to some names, unless it is empty or 0.
func (e Environment) set(value any, names ...string) {
	if text := fmt.Sprint(value); text != "" && text != "0" {
		e.always(text, names...)
	}
}

func (e Environment) always(value any, names ...string) {
	for _, name := range names {
		e[name] = fmt.Sprint(value)
	}
}

// Export returns the variables that --export hands on: ALL, NONE, or a list of names and of NAME=value, with or without ALL.
func (e Environment) Export(option string) Environment {
	exported := make(Environment)
	items := splitExport(cmp.Or(option, "ALL"))
	if slices.ContainsFunc(items, func(item string) bool { return strings.EqualFold(item, "ALL") }) {
		exported = maps.Clone(e)
	}
	for _, item := range items {
		if name, value, stated := strings.Cut(item, "="); stated && name != "" {
			exported[name] = value
		} else if value, ok := e[item]; ok {
			exported[item] = value
		}
	}
	return exported
}

// WithoutValues returns the argument of --export with its names alone. The values are among the variables of the job, and may be secret.
func WithoutValues(option string) string {
	items := splitExport(option)
	for i, item := range items {
		items[i], _, _ = strings.Cut(item, "=")
	}
	return strings.Join(items, ",")
}

// splitExport divides at commas that no quotes enclose.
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

// ThreadsVariable has the number of threads that Weir has given the libraries of a job.
const ThreadsVariable = "WEIR_JOB_THREADS"

// Chosen returns the variables without the numbers of threads that Weir has set: another job or step gets its own.
func (e Environment) Chosen() Environment {
	chosen := maps.Clone(e)
	maps.DeleteFunc(chosen, func(name, value string) bool {
		return value == e[ThreadsVariable] && (strings.HasSuffix(name, "_NUM_THREADS") || name == "VECLIB_MAXIMUM_THREADS")
	})
	return chosen
}

// Portable returns the variables without those that must not reach another job: Weir's own, among them tokens, and those that describe the
// job or the devices of the caller.
func (e Environment) Portable() Environment {
	portable := e.Chosen()
	maps.DeleteFunc(portable, func(name, _ string) bool {
		return strings.HasPrefix(name, "WEIR_") || strings.HasPrefix(name, "SLURMD_") || name == "SLURM_JWT" ||
			e["SLURM_JOB_ID"] != "" && (strings.HasPrefix(name, "SLURM_") || strings.HasSuffix(name, "_VISIBLE_DEVICES"))
	})
	return portable
}

// Variables returns what a job is told of itself. memory is what it has on each node.
func Variables(job *weirv1.JobPlace, memory uint64) Environment {
	e, spec, layout := make(Environment), job.GetSpec(), job.GetLayout()
	e.always(job.GetId(), "SLURM_JOB_ID", "SLURM_JOBID")
	e.always(slurm.CompressHosts(layout.GetNodes()), "SLURM_JOB_NODELIST", "SLURM_NODELIST")
	e.always(len(layout.GetNodes()), "SLURM_JOB_NUM_NODES", "SLURM_NNODES")
	e.always(Counts(layout.GetCpus()), "SLURM_JOB_CPUS_PER_NODE")
	e.always(Counts(layout.GetTasks()), "SLURM_TASKS_PER_NODE")
	e.always(slurm.ClusterName, "SLURM_CLUSTER_NAME")
	e.always(cmp.Or(spec.GetPartition(), slurm.DefaultPartition), "SLURM_JOB_PARTITION")
	e.set(spec.GetName(), "SLURM_JOB_NAME")
	e.set(job.GetTeam(), "SLURM_JOB_ACCOUNT")
	e.set(job.GetPriority(), "SLURM_JOB_QOS")
	e.set(job.GetUser(), "SLURM_JOB_USER")
	e.set(spec.GetSubmitDirectory(), "SLURM_SUBMIT_DIR")
	e.set(spec.GetSubmitHost(), "SLURM_SUBMIT_HOST")
	e.set(job.GetRestarts(), "SLURM_RESTART_COUNT")
	if tasks := Tasks(spec, uint32(len(layout.GetNodes()))); spec.GetTasks()+spec.GetTasksPerNode() > 0 || int(tasks) > len(layout.GetNodes()) {
		e.always(tasks, "SLURM_NTASKS", "SLURM_NPROCS")
	}
	e.set(spec.GetTasksPerNode(), "SLURM_NTASKS_PER_NODE")
	e.set(spec.GetCpusPerTask(), "SLURM_CPUS_PER_TASK")
	e.set(spec.GetCpusPerGpu(), "SLURM_CPUS_PER_GPU")
	e.set(spec.GetGpus(), "SLURM_GPUS")
	e.set(spec.GetGpusPerTask(), "SLURM_GPUS_PER_TASK")
	e.set(spec.GetMemoryPerCpu()/mebibyte, "SLURM_MEM_PER_CPU")
	e.set(spec.GetMemoryPerGpu()/mebibyte, "SLURM_MEM_PER_GPU")
	if spec.GetMemoryPerCpu()+spec.GetMemoryPerGpu() == 0 {
		e.set(cmp.Or(spec.GetMemoryPerNode(), memory)/mebibyte, "SLURM_MEM_PER_NODE")
	}
	if spec.GetOvercommit() {
		e.always(1, "SLURM_OVERCOMMIT")
	}
	if task := job.GetTask(); task != nil {
		e.always(task.Job, "SLURM_ARRAY_JOB_ID")
		e.always(task.Index, "SLURM_ARRAY_TASK_ID")
		e.always(task.Count, "SLURM_ARRAY_TASK_COUNT")
		e.always(task.Min, "SLURM_ARRAY_TASK_MIN")
		e.always(task.Max, "SLURM_ARRAY_TASK_MAX")
		e.always(task.Stride, "SLURM_ARRAY_TASK_STEP")
	}
	return e
}

// NodeVariables returns what the processes of a job are told of their node.
func NodeVariables(job *weirv1.JobPlace) Environment {
	e, layout := make(Environment), job.GetLayout()
	e.always(layout.Nodes[job.GetNode()], "SLURMD_NODENAME", "SLURM_TOPOLOGY_ADDR")
	e.always(layout.Cpus[job.GetNode()], "SLURM_CPUS_ON_NODE")
	e.set(layout.GpusPerNode, "SLURM_GPUS_ON_NODE")
	return e
}

// ScriptVariables returns what a script is told besides.
func ScriptVariables(spec *weirv1.JobSpec) Environment {
	e := Environment{"ENVIRONMENT": "BATCH"}
	e.always(0, "SLURM_PROCID", "SLURM_LOCALID", "SLURM_NODEID", "SLURM_GTIDS")
	if option := spec.GetExport(); option != "" && !strings.EqualFold(option, "ALL") {
		e["SLURM_EXPORT_ENV"] = option
	}
	if spec.GetAppend() { // srun reads it, so that the files of tasks survive a requeue too.
		e["SLURM_OPEN_MODE"] = "a"
	}
	return e
}

// TaskVariables returns what a task of a step is told: the one with a local number on one of the step's nodes.
func TaskVariables(step *weirv1.StepGrant, node, local int) Environment {
	e := make(Environment)
	var names []string
	var tasks []uint32
	total := 0
	for _, n := range step.GetNodes() {
		names, tasks, total = append(names, n.Name), append(tasks, uint32(len(n.Ranks))), total+len(n.Ranks)
	}
	ranks := step.Nodes[node].Ranks
	e.always(step.Number, "SLURM_STEP_ID", "SLURM_STEPID")
	e.always(slurm.CompressHosts(names), "SLURM_STEP_NODELIST")
	e.always(len(names), "SLURM_STEP_NUM_NODES", "SLURM_NNODES")
	e.always(total, "SLURM_STEP_NUM_TASKS", "SLURM_NTASKS", "SLURM_NPROCS")
	e.always(Counts(tasks), "SLURM_STEP_TASKS_PER_NODE", "SLURM_TASKS_PER_NODE")
	e.always(strings.ReplaceAll(strings.Trim(fmt.Sprint(ranks), "[]"), " ", ","), "SLURM_GTIDS")
	e.always(ranks[local], "SLURM_PROCID")
	e.always(local, "SLURM_LOCALID")
	e.always(node, "SLURM_NODEID")
	return e
}

// Counts writes a number for each node as Slurm does: "4(x2),1".
func Counts(counts []uint32) string {
	var parts []string
	for i := 0; i < len(counts); {
		same := 1
		for i+same < len(counts) && counts[i+same] == counts[i] {
			same++
		}
		part := strconv.FormatUint(uint64(counts[i]), 10)
		if same > 1 {
			part += fmt.Sprintf("(x%d)", same)
		}
		parts, i = append(parts, part), i+same
	}
	return strings.Join(parts, ",")
}
