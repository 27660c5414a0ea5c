package workflow

import (
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
)

var stepType = withFree(objectOf(
	Setting{Name: "operator", Type: Type{Kind: Text}, Doc: "Operator to run: a built-in operator, or another workflow such as ./train.yaml. Every step needs either 'operator' or 'steps'."},
	Setting{Name: "steps", Type: Type{Kind: Any}, Doc: "Inline workflow to run instead of an operator. It can reference the inputs and steps of the enclosing workflow. Its outputs are ${steps.STEP.INNER_STEP.OUTPUT}."},
	Setting{Name: "description", Type: Type{Kind: Text}, Doc: "Free-form description of the step."},
	Setting{Name: "with", Type: Type{Kind: Any}, Doc: "Settings of the operator, or inputs of the workflow that the step runs. Use ${steps.STEP.OUTPUT} to pass another step's output."},
	Setting{Name: "when", Type: Type{Kind: Any}, Doc: "Condition, such as steps.evaluate.accuracy >= 0.95. If it is false, the step and its dependents are skipped. To run the step after a failure, use the keyword 'always' or 'failed', alone or in a condition. These keywords refer to the steps listed in 'after', or to all other steps if 'after' is not set."},
	Setting{Name: "after", Type: Type{Kind: List, Items: &Type{Kind: Text}}, Doc: "Additional dependencies: steps that must succeed first, even though this step does not read their outputs. Skipped dependencies are ignored, but if all of them are skipped, this step is skipped too."},
	Setting{Name: "each", Type: Type{Kind: Any}, Doc: "Run the step once per value (a loop or hyperparameter sweep). Accepts a grid such as {lr: [0.01, 0.1], units: [16, 64]}, a list, a range such as 1..10, or a list output of another step. The current value is ${each.lr} for a grid and ${each} otherwise. The step's outputs become lists in the same order."},
	Setting{Name: "at_most", Type: Type{Kind: Integer, Range: between(1, maxEach)}, Doc: "For a loop ('each'): maximum number of concurrent runs. Default: no limit."},
	Setting{Name: "best", Type: Type{Kind: Text, Pattern: bestPattern, Form: "'highest' or 'lowest' followed by an output, such as highest evaluate.accuracy"}, Doc: "For a loop ('each'): select the best run by one of its outputs. The best run's outputs are ${steps.STEP.best.OUTPUT}, and its loop values are ${steps.STEP.best.each.NAME}. Failed runs are excluded."},
	Setting{Name: "search", Type: searchType, Doc: "For a loop ('each'): use random search or successive halving instead of a full grid search. With 'samples', a loop value can also be an interval such as 0.001..0.3, or log(0.001..0.3) for log-uniform sampling."},
	Setting{Name: "resources", Type: resourcesType, Doc: "Resources for each process of the step."},
	secretsSetting,
	Setting{Name: "where", Since: edition.Placing, Type: whereType, Doc: "Node selector: labels that a node must have to run the step, such as {gpu: h100, zone: a or b, name: not host3}. 'weir node ls' shows the labels, and 'weir node label' sets them. Default: any node with free capacity."},
	Setting{Name: "retries", Type: Type{Kind: Integer, Range: between(0, 100)}, Doc: "Number of times the whole step is retried after a failure. Default: 1, or 0 for commands."},
	Setting{Name: "restarts", Type: Type{Kind: Integer, Range: between(0, 10_000)}, Doc: "Number of times lost processes are replaced within one attempt. The count is reset whenever a training job makes new progress. A command that sets 'processes' restarts all of its processes together. Default: 10 for the train operator, 3 for commands that set 'processes', otherwise 0."},
	Setting{Name: "timeout", Type: Type{Kind: Duration, Range: atLeast(1)}, Doc: "Time limit for one attempt, such as 30m. Default: no limit."},
	Setting{Name: "cache", Type: Type{Kind: Boolean}, Doc: "Use the step cache: reuse the outputs of an earlier step that had the same settings, data and seed. Enable it for a command only if the command has no side effects. The export and deploy operators are never cached. Default: true for built-in operators without side effects; false for steps that run your code: command, replicate, and train with a custom model such as a PyTorch module."},
	Setting{Name: "grace", Type: Type{Kind: Duration, Range: between(0, 3_600_000)}, Doc: "Grace period in which processes can save their work after they are asked to stop. Default: 5s, or 30s for the final checkpoint of a preempted training job."},
	Setting{Name: "preemptible", Type: Type{Kind: Boolean}, Doc: "Allow preemption: the step releases its resources to work that takes precedence, and is requeued. A training job commits a checkpoint first and resumes from it. Other steps start over, except that a command gets back any checkpoint that it saved. Default: true for built-in operators, false for commands."},
))

const (
	// bestPattern matches a value such as "highest evaluate.accuracy".
	bestPattern = `^(highest|lowest) +[^ ]+$`

	// gangRestarts is the default of "restarts" for a command that sets "processes".
	gangRestarts = 3

	defaultCPU    = 0.25
	defaultMemory = 256 << 20
	// pythonMemory is the default memory per PyTorch process. PyTorch itself uses half of it.
	pythonMemory = 1 << 30
)

var resourcesType = objectOf(
	Setting{Name: "cpu", Default: defaultCPU, Type: Type{Kind: Number, Range: between(0.001, 1024)}, Doc: "CPU cores reserved for the process, in increments of 0.001. A deployment without this setting reserves none, because an idle model uses almost no CPU; under load, it gets the CPU share of 0.25 cores."},
	Setting{Name: "memory", Default: int64(defaultMemory), Type: Type{Kind: Size, Range: atLeast(16 << 20)}, Doc: "Memory for the process, such as 256MiB. Workers default to 1GiB for a PyTorch module, and to 1GiB per replica in a replicate step."},
	Setting{Name: "disk", Since: edition.Placing, Type: Type{Kind: Size, Range: atLeast(1 << 20)}, Doc: "Limit on the scratch disk space of each process, such as 10GiB: its work directory, the inputs copied there, and $TMPDIR. A process that uses more is killed and its step fails. The space is not reserved. No limit by default."},
	Setting{Name: "gpus", Since: edition.Placing, Type: Type{Kind: Integer, Range: between(0, 1024)}, Doc: "Number of GPUs reserved exclusively for the process. CUDA_VISIBLE_DEVICES and similar variables expose only these GPUs. Without this setting, no GPUs are visible. As an exception, if a command sets 'processes' with one GPU each, every process sees all GPUs of its gang on the node and must select one by LOCAL_RANK. Parameter servers get no GPUs."},
	Setting{Name: "devices", Since: edition.Placing, Type: Type{Kind: Map, Items: &Type{Kind: Integer, Range: between(0, 1024)}, AtMost: 20}, Doc: "Custom devices, by the names that agents advertise, such as {fpga: 1}. $WEIR_DEVICES_FPGA then lists the indexes of the assigned devices."},
)

// compileStep compiles one step. It returns nil after reporting a problem.
func (c *compiler) compileStep(f field) *weirv1.Step {
	if !compiledPattern(stepPattern).MatchString(f.name) {
		c.report(f.at, "a step name must be %s, got %q", stepForm, f.name)
	}
	u := c.signatures[f.name]
	if u.hasChildRuns() {
		return c.compileChildRuns(f, u)
	}
	p := location{path: "steps." + f.name, at: f.at, early: true}
	c.hasPlaceholder = false
	value, ok := c.checker.check(stepType, f.value, p)
	if ok && f.value.get("operator") == nil {
		c.report(f.at, "the field \"operator\" is missing; set it to the operator that the step runs")
	}
	for _, name := range []string{"at_most", "best", "search"} {
		if n := f.value.get(name); n != nil {
			c.report(n.at, "'%s' applies only to a loop, but this step has no 'each'", name)
		}
	}
	op := u.operator
	if op == nil {
		return nil
	}
	config, valid := c.compileConfig(op, f)
	when, isHandler := c.compileCondition(f.value.get("when"))
	for _, name := range []string{"retries", "restarts", "timeout", "grace", "preemptible"} {
		if n := f.value.get(name); n != nil && op.Outlives && name != "timeout" {
			c.report(n.at, "%s does not support '%s': its processes are always restarted while the deployment exists", op.Name, name)
		}
	}
	if n := f.value.get("resources").get("disk"); n != nil && op.Outlives {
		c.report(n.at, "%s does not support resources.disk: serving processes have no scratch space; remove it", op.Name)
	}
	if !ok || !valid {
		return nil
	}
	settings := value.(map[string]any)
	resources := settings["resources"].(map[string]any)
	if op.Outlives && f.value.get("resources").get("cpu") == nil {
		resources["cpu"] = 0 // An idle model must not keep CPUs from training jobs.
	}
	mostWorkers := extractMaxWorkers(config)
	step := &weirv1.Step{
		Name: f.name, Operator: op.Name, Config: encodeJSON(config),
		When: when, OutlivesFailure: isHandler,
		State:       weirv1.StepState_STEP_STATE_WAITING,
		MaxAttempts: 1 + uint32(intOr(settings["retries"], op.Retries)),
		MaxRestarts: uint32(intOr(settings["restarts"], op.Restarts)),
		TimeoutMs:   uint64(intOr(settings["timeout"], 0)),
		GraceMs:     uint64(intOr(settings["grace"], 0)),
		Where:       whereOf(settings["where"]),
	}
	if preemptible, given := settings["preemptible"].(bool); given {
		step.Preemptible = &preemptible
	}
	if config["processes"] != nil {
		step.Gang = new(weirv1.CommandGang)
		step.MaxRestarts = uint32(intOr(settings["restarts"], gangRestarts))
	}
	_, runsCode := CodeOf(step) // User code may have inputs that the cache key does not cover.
	step.Reuse = op.Computes && !runsCode && settings["cache"] != false || (op.Computes || op.OpenOutputs) && settings["cache"] == true
	if settings["cache"] == true && !step.Reuse {
		c.report(f.value.get("cache").at, "%s has side effects, so it cannot be cached; remove 'cache'", op.Name)
	}
	c.addAfter(step, f.value.get("after"), settings["after"])
	c.compileSecrets(step, f)
	for _, place := range op.Gang {
		needed := resourcesOf(resources)
		if place.Role == weirv1.Role_ROLE_PS {
			needed.Gpus, needed.Devices, needed.DiskBytes = 0, nil, 0
		}
		if n := pythonProcesses(step); place.Role == weirv1.Role_ROLE_WORKER && n > 0 && f.value.get("resources").get("memory") == nil {
			needed.MemoryBytes = uint64(n) * pythonMemory
		}
		group := &weirv1.TaskGroup{Role: place.Role, Count: uint32(processCount(config[place.Count])), Resources: needed}
		if place.Role == weirv1.Role_ROLE_WORKER {
			group.Most = mostWorkers
		}
		step.Groups = append(step.Groups, group)
	}
	if config["sbatch"] == true && !c.compileScript(step, f) {
		return nil
	}
	return step
}

// addAfter adds the dependencies in "after" to a step, and sets step.Needs to all its dependencies.
func (c *compiler) addAfter(step *weirv1.Step, n *node, names any) {
	if n != nil && names != nil {
		for i, name := range names.([]any) {
			name, at := name.(string), n.items[i].at
			if _, declared := c.signatures[name]; !declared {
				c.report(at, "there is no step %q%s", name, Suggest(name, sortedKeys(c.signatures)))
				continue
			}
			if slices.Contains(step.After, name) {
				continue
			}
			step.After = append(step.After, name)
			if _, noted := c.needs[name]; noted {
				step.Reads = append(step.Reads, name)
			} else {
				c.needs[name] = at
			}
		}
	}
	step.Needs = sortedKeys(c.needs)
}

// intOr returns a checked integer setting, or otherwise if it is absent.
func intOr(value any, otherwise int) int {
	if value == nil {
		return otherwise
	}
	return int(toUint64(value))
}

// processCount returns the number of processes to reserve for a setting. For a range, that is its minimum. It is at
// least 1, because a cluster without capacity for one process could never serve a request.
func processCount(value any) int {
	if text, isRange := value.(string); isRange {
		r, _ := ParseReplicas(text) // The value was checked.
		return max(r.Least, 1)
	}
	return max(intOr(value, 1), 1)
}

// LimitsDisk reports whether a step sets resources.disk.
func LimitsDisk(step *weirv1.Step) bool {
	return slices.ContainsFunc(step.GetGroups(), func(g *weirv1.TaskGroup) bool { return g.GetResources().GetDiskBytes() > 0 })
}

func resourcesOf(settings map[string]any) *weirv1.Resources {
	var cpu float64
	switch value := settings["cpu"].(type) {
	case float64:
		cpu = value
	default:
		cpu = float64(toUint64(value))
	}
	r := &weirv1.Resources{CpuMillis: uint32(cpu*1000 + 0.5), MemoryBytes: toUint64(settings["memory"]), Gpus: uint32(intOr(settings["gpus"], 0))}
	if disk := settings["disk"]; disk != nil {
		r.DiskBytes = toUint64(disk)
	}
	devices, _ := settings["devices"].(map[string]any)
	for kind, n := range devices {
		if r.Devices == nil {
			r.Devices = make(map[string]uint32)
		}
		r.Devices[kind] = uint32(toUint64(n))
	}
	return r
}

// compileConfig validates the "with" section of a step, and returns the complete settings.
func (c *compiler) compileConfig(op *Operator, f field) (map[string]any, bool) {
	with := f.value.get("with")
	if with == nil {
		with = &node{at: f.at, size: 1}
	}
	at := locateSetting(f.value, "with", f.at)
	if with.form == formString {
		c.report(with.at, "'with' must be %s, got %s", op.Settings.expectation(), with)
		return nil, false
	}
	value, ok := c.checker.check(op.Settings, with, location{at: at})
	if !ok {
		return nil, false
	}
	config := value.(map[string]any)
	if !c.hasPlaceholder {
		stored := op.Settings.withoutAliases(with)
		if setting, problem := applyRule(op, config, stored); problem != "" {
			c.report(locateSetting(stored, setting, at), "%s", op.Settings.respellProblem(with, setting, problem))
			return nil, false
		}
	}
	return config, true
}

// locateSetting returns the position of the setting at a dotted path. If the spec omits it, that is the position of the
// closest enclosing setting, or at.
func locateSetting(n *node, path string, at span) span {
	for name := range strings.SplitSeq(path, ".") {
		i := slices.IndexFunc(n.fields, func(f field) bool { return f.name == name })
		if i < 0 {
			return at
		}
		n, at = n.fields[i].value, n.fields[i].at
	}
	return at
}

// compileCondition type-checks the "when" of a step. isHandler reports whether it uses the keyword always or failed.
func (c *compiler) compileCondition(n *node) (source string, isHandler bool) {
	if n == nil || n.value == invalid {
		return "", false
	}
	source, isText := n.value.(string)
	if !isText {
		c.report(n.at, "'when' must be a condition such as steps.evaluate.accuracy >= 0.95, got %s", n)
		return "", false
	}
	isHandler, err := c.checkCondition(source, n)
	if err != nil {
		at := n.at
		if located, ok := err.(*conditionError); ok {
			runes := []rune(source)
			start := min(located.start, len(runes))
			at = n.subspan(source, len(string(runes[:start])), len(string(runes[:min(max(located.end, start), len(runes))])))
		}
		c.report(at, "condition: %v", err)
	}
	return source, isHandler
}

func (c *compiler) checkCondition(source string, n *node) (isHandler bool, err error) {
	found, isHandler, err := conditionReferences(source, c.pathLength)
	if err != nil {
		return isHandler, err
	}
	env := map[string]any{"steps": map[string]any{}, "inputs": map[string]any{}, keywordAlways: Boolean, keywordFailed: Boolean}
	runes := []rune(source)
	for _, r := range found {
		at := n.subspan(source, len(string(runes[:r.start])), len(string(runes[:r.end])))
		target, ok := c.refer(r.path, at)
		switch {
		case !ok:
			return isHandler, nil
		case target.kind.isArtifact():
			return isHandler, &conditionError{r.start, r.end, fmt.Sprintf("%s is %s, which cannot be used in a condition", strings.Join(r.path, "."), withArticle(target.kind))}
		case target.kind == "":
			target.kind = Any
		}
		setPath(env, r.path, target.kind)
	}
	_, err = compileCondition(source, conditionTypes(env))
	return isHandler, err
}
