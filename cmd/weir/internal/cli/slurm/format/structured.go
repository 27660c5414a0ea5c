package format

import (
	"cmp"
	"encoding/json"
	"strings"
	"time"

	"github.com/goccy/go-yaml"

	"github.com/weir-ml/weir/slurm"
)

// object is a JSON object in the output of --json and --yaml. Its keys are the subset of Slurm's OpenAPI v0.0.38 for
// which Weir has values.
type object = map[string]any

func wantsStructured(line slurm.Line) bool { return line.Has("json") || line.Has("yaml") }

func printStructured[R any](line slurm.Line, key string, rows []R, dataOf func(R) object) (string, error) {
	list := make([]object, len(rows))
	for i, row := range rows {
		list[i] = dataOf(row)
	}
	content, err := json.MarshalIndent(object{
		"meta":   object{"plugin": object{"type": "openapi/v0.0.38", "name": "Slurm OpenAPI v0.0.38"}, "Slurm": object{"release": slurm.Release}},
		"errors": []string{},
		key:      list,
	}, "", "  ")
	if err == nil && line.Has("yaml") {
		content, err = yaml.JSONToYAML(content)
	}
	var out strings.Builder
	for line := range strings.SplitSeq(strings.TrimSpace(string(content)), "\n") {
		out.WriteString(sanitize(line) + "\n") // The YAML encoder does not escape control characters.
	}
	return out.String(), err
}

// unixSeconds returns t in Unix seconds, or 0 for the zero time.
func unixSeconds(t time.Time) int64 { return max(t.Unix(), 0) }

// orNil converts a zero value to JSON null.
func orNil[V comparable](value V) any {
	if value == *new(V) {
		return nil
	}
	return value
}

// arrayData returns the index of a single array task, or the formatted indices of several pending ones.
func (j job) arrayData() (index any, indexRange string) {
	if len(j.GetArrayIndices()) == 1 {
		return j.GetArrayIndices()[0], ""
	}
	return nil, j.indices()
}

func queuedData(j job) object {
	spec := j.GetSpec()
	index, several := j.arrayData()
	return object{
		"job_id": j.GetId(), "name": spec.GetName(), "comment": spec.GetComment(), "cluster": slurm.ClusterName, "batch_flag": j.isBatch(),
		"array_job_id": j.GetArrayId(), "array_task_id": index, "array_task_string": several, "array_max_tasks": j.GetArrayThrottle(),
		"user_name": j.GetUser(), "account": j.GetTeam(), "partition": j.partition(), "qos": j.qos(), "priority": j.priority(),
		"job_state": stateName(j.GetState()), "state_reason": j.reason(), "state_description": j.GetDetail(), "dependency": j.GetDependency(),
		"exit_code": j.waitStatus(), "requeue": j.isRequeueable(), "restart_cnt": j.GetRestarts(),
		"submit_time": unixSeconds(timeOf(j.GetSubmittedAt())), "eligible_time": unixSeconds(timeOf(j.GetEligibleAt())), "start_time": unixSeconds(j.start()),
		"end_time": unixSeconds(j.end()), "suspend_time": unixSeconds(timeOf(j.GetSuspendedAt())), "time_limit": orNil(j.limitMinutes()),
		"nodes": j.nodeList(), "batch_host": j.firstNode(), "node_count": j.GetNodeCount(), "tasks": j.GetTasks(), "cpus": j.GetCpus(),
		"cpus_per_task": orNil(spec.GetCpusPerTask()), "tasks_per_node": spec.GetTasksPerNode(), "features": spec.GetConstraint(),
		"memory_per_node": orNil(spec.GetMemoryPerNode() >> 20), "memory_per_cpu": orNil(spec.GetMemoryPerCpu() >> 20),
		"required_nodes": hostList(spec.GetRequiredNodes()), "excluded_nodes": hostList(spec.GetExcludedNodes()),
		"tres_req_str": j.resources(), "tres_alloc_str": strings.Repeat(j.resources(), boolToInt(!j.isPending())),
		"tres_per_node": devices("gres:", spec.GetGres()),
		"command":       j.command(), "current_working_directory": spec.GetDirectory(),
		"standard_input": j.stdin(), "standard_output": j.GetOutput(), "standard_error": j.stderr(),
	}
}

func accountedData(j job) object {
	index, several := j.arrayData()
	steps := []object{}
	for _, record := range j.GetSteps() {
		steps = append(steps, stepData(step{record, j}))
	}
	requested, allocated := []object{
		{"type": "cpu", "name": nil, "count": j.GetCpus()},
		{"type": "mem", "name": nil, "count": j.GetMemoryBytes() >> 20},
		{"type": "node", "name": nil, "count": j.GetNodeCount()},
	}, []object{}
	if j.GetGpus() > 0 {
		requested = append(requested, object{"type": "gres", "name": "gpu", "count": j.GetGpus()})
	}
	if j.GetStartedAt() != nil {
		allocated = requested
	}
	return object{
		"job_id": j.GetId(), "name": j.GetSpec().GetName(), "cluster": slurm.ClusterName, "user": j.GetUser(), "account": j.GetTeam(),
		"array":     object{"job_id": j.GetArrayId(), "task_id": index, "task": orNil(several)},
		"comment":   object{"job": orNil(j.GetSpec().GetComment()), "system": orNil(j.GetDetail())},
		"partition": j.partition(), "qos": j.qos(), "priority": j.priority(), "constraints": j.GetSpec().GetConstraint(),
		"state":     object{"current": j.outcome(), "reason": j.reason()},
		"exit_code": exitData(j.GetExitCode(), j.GetSignal()), "derived_exit_code": exitData(j.derivedExit()),
		"kill_request_user": orNil(j.GetCancelledBy()), "working_directory": j.GetSpec().GetDirectory(),
		"time": object{
			"submission": unixSeconds(timeOf(j.GetSubmittedAt())), "eligible": unixSeconds(timeOf(j.GetEligibleAt())),
			"start": unixSeconds(timeOf(j.GetStartedAt())), "end": unixSeconds(timeOf(j.GetEndedAt())), "elapsed": j.elapsed() / time.Second,
			"suspended": j.suspendedTime() / time.Second, "limit": orNil(j.limitMinutes()), "total": cpuData(j.GetCpuSeconds()),
		},
		"nodes": cmp.Or(j.nodeList(), "None assigned"), "allocation_nodes": len(j.GetNodes()),
		"required": object{"CPUs": j.GetCpus(), "memory": j.minMemory() >> 20},
		"tres":     object{"requested": requested, "allocated": allocated},
		"steps":    steps,
	}
}

func stepData(s step) object {
	var id any = s.GetNumber()
	if s.GetBatch() {
		id = "batch"
	}
	return object{
		"step":  object{"job_id": s.job.GetId(), "id": id, "name": s.title()},
		"state": stateName(s.GetState()), "exit_code": exitData(s.GetExitCode(), s.GetSignal()),
		"nodes": object{"list": s.GetNodes(), "count": s.nodeCount(), "range": hostList(s.GetNodes())},
		"tasks": object{"count": s.GetTasks()},
		"time": object{
			"start": unixSeconds(timeOf(s.GetStartedAt())), "end": unixSeconds(timeOf(s.GetEndedAt())),
			"elapsed": s.elapsed() / time.Second, "total": cpuData(s.GetCpuSeconds()),
		},
	}
}

func exitData(code, signal int32) object {
	switch {
	case signal != 0:
		return object{"status": "SIGNALED", "return_code": nil, "signal": object{"signal_id": signal}}
	case code != 0:
		return object{"status": "ERROR", "return_code": code}
	}
	return object{"status": "SUCCESS", "return_code": 0}
}

func cpuData(count float64) object {
	d := seconds(count)
	return object{"seconds": d / time.Second, "microseconds": d.Microseconds() % 1e6}
}

func nodeData(n node) object {
	reason, since, user := n.reason()
	return object{
		"name": n.GetName(), "hostname": n.GetName(), "address": n.GetHost(), "partitions": n.partitions(), "slurmd_version": n.GetVersion(),
		"state": n.baseState(), "state_flags": n.flags(), "reason": reason, "reason_changed_at": unixSeconds(since), "reason_set_by_user": orNil(user),
		"cpus": n.cpus(), "alloc_cpus": n.usedCPUs(), "idle_cpus": n.cpus() - n.usedCPUs(), "sockets": n.cpus(), "cores": 1, "threads": 1,
		"real_memory": n.megabytes(), "alloc_memory": n.usedMegabytes(), "free_memory": n.megabytes() - n.usedMegabytes(),
		"features": n.features(), "active_features": n.features(), "gres": n.gres(n.GetCapacity()), "gres_used": n.gres(n.GetUsed()),
		"tres": n.resources(), "tres_used": orNil(n.usedResources()),
	}
}
