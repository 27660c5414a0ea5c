package workflow

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/expr-lang/expr/types"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/airflow"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/sweep"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

var stepType = withHints(airflow.StepHints, operator.WithFree(operator.ObjectOf(
	Setting{Name: "operator", Type: Type{Kind: Text}, Doc: "Operator to run: a built-in operator, or another workflow such as ./train.yaml. Every step needs either 'operator' or 'steps'."},
	Setting{Name: "steps", Type: Type{Kind: Any}, Doc: "Inline workflow to run instead of an operator. It can reference the inputs and steps of the enclosing workflow. Its outputs are ${steps.STEP.INNER_STEP.OUTPUT}."},
	Setting{Name: "description", Type: Type{Kind: Text}, Doc: "Free-form description of the step."},
	Setting{Name: "with", Type: Type{Kind: Any}, Doc: "Settings of the operator, or inputs of the workflow that the step runs. Use ${steps.STEP.OUTPUT} to pass another step's output."},
	Setting{Name: "when", Type: Type{Kind: Any}, Doc: "Condition, such as steps.evaluate.accuracy >= 0.95. If it is false, the step and its dependents are skipped. To run the step after a failure, use the keyword 'always' or 'failed', alone or in a condition. These keywords refer to the steps listed in 'after', or to all other steps if 'after' is not set."},
	Setting{Name: "after", Type: Type{Kind: List, Items: &Type{Kind: Text}}, Doc: "Additional dependencies: steps that must succeed first, even though this step does not read their outputs. Skipped dependencies are ignored, but if all of them are skipped, this step is skipped too. So is a step that depends on a skipped approval."},
	Setting{Name: "each", Type: Type{Kind: Any}, Doc: "Run the step once per value (a loop or hyperparameter sweep). Accepts a grid such as {lr: [0.01, 0.1], units: [16, 64]}, a list, a range such as 1..10, or a list output of another step. The current value is ${each.lr} for a grid and ${each} otherwise. The step's outputs become lists in the same order."},
	Setting{Name: "at_most", Type: Type{Kind: Integer, Range: operator.Between(1, sweep.MaxRuns)}, Doc: "For a loop ('each'): maximum number of concurrent runs. Default: 4 with 'sampler: tpe', otherwise 1000."},
	maxFailuresSetting,
	Setting{Name: "best", Type: Type{Kind: Text, Pattern: bestPattern, Form: "'highest' or 'lowest' followed by an output, such as highest evaluate.accuracy"}, Doc: "For a loop ('each'): select the best run by one of its outputs, or by a metric of a command. 'lowest min(NAME)' and 'highest max(NAME)' use the best value of the metric's curve. A run whose score is NaN never wins. The best run's outputs are ${steps.STEP.best.OUTPUT}, and its loop values are ${steps.STEP.best.each.NAME}. Failed runs are excluded."},
	Setting{Name: "search", Type: searchType, Doc: "For a loop ('each'): use random search, TPE, pruning or successive halving instead of a full grid search. With 'samples', a loop value can also be an interval such as 0.001..0.3, or log(0.001..0.3) for log-uniform sampling."},
	Setting{Name: "resources", Type: resourcesType, Doc: "Resources for each process of the step."},
	secretsSetting, pythonSetting, imageSetting,
	Setting{Name: "where", Type: whereType, Doc: "Node selector: labels that a node must have to run the step, such as {gpu: h100, zone: a or b, name: not host3}. 'weir node ls' shows the labels, and 'weir node label' sets them. Default: any node with free capacity."},
	Setting{Name: "retries", Type: Type{Kind: Integer, Range: operator.Between(0, 100)}, Doc: "Number of times the whole step is retried after a failure. Default: 1, or 0 for commands."},
	Setting{Name: "restarts", Type: Type{Kind: Integer, Range: operator.Between(0, 10_000)}, Doc: "Number of times lost processes are replaced within one attempt. A worker or server whose work others take over does not count. The count is reset whenever a training job makes new progress, and when a command commits a higher step or saves a checkpoint with new content. A command that sets 'processes' restarts all of its processes together. Default: 10 for the train operator, 3 for commands that set 'processes', otherwise 0."},
	Setting{Name: "timeout", Type: Type{Kind: Duration, Range: operator.AtLeast(1)}, Doc: "Time limit for one attempt, such as 30m. Default: no limit."},
	Setting{Name: "cache", Type: Type{Kind: Boolean}, Doc: "Use the step cache: reuse the outputs of an earlier step that had the same settings, data and seed. Enable it for a command only if the command has no side effects. The export and deploy operators are never cached. Default: true for built-in operators without side effects; false for steps that run your code: command, replicate, and train with a custom model such as a PyTorch module."},
	Setting{Name: "grace", Type: Type{Kind: Duration, Range: operator.Between(0, 3_600_000)}, Doc: "Grace period in which processes can save their work after they are asked to stop. Default: 5s. The final checkpoint of a preempted training job or a reproducible script gets 30s, and more if it is large."},
	Setting{Name: "preemptible", Type: Type{Kind: Boolean}, Doc: "Allow preemption: the step releases its resources to work that takes precedence, and is requeued. A training job commits a checkpoint first and resumes from it. Other steps start over, except that a command gets back any checkpoint that it saved. Default: true for built-in operators, false for commands."},
)))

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

var resourcesType = operator.ObjectOf(
	Setting{Name: "cpu", Default: defaultCPU, Type: Type{Kind: Number, Range: operator.Between(0.001, 1024)}, Doc: "CPU cores reserved for the process, in increments of 0.001. Without this setting, a built-in model also trains on cores that no task has reserved. A deployment without this setting reserves none, because an idle model uses almost no CPU; under load, it gets the CPU share of 0.25 cores."},
	Setting{Name: "memory", Default: int64(defaultMemory), Type: Type{Kind: Size, Range: operator.AtLeast(16 << 20)}, Doc: "Memory for the process, such as 256MiB. Workers default to 1GiB for a PyTorch module or DuckDB, and to 1GiB per replica in a replicate step. For parameter servers, and in steps that train with PyTorch or load a model, the default grows if the model needs more."},
	Setting{Name: "disk", Type: Type{Kind: Size, Range: operator.AtLeast(1 << 20)}, Doc: "Limit on the scratch disk space of each process, such as 10GiB: its work directory, the inputs copied there, and $TMPDIR. A process that uses more is killed and its step fails. The space is not reserved. No limit by default."},
	Setting{Name: "gpus", Type: Type{Kind: Integer, Range: operator.Between(0, 1024)}, Doc: "Number of GPUs reserved exclusively for the process. CUDA_VISIBLE_DEVICES and similar variables expose only these GPUs. Without this setting, no GPUs are visible. As an exception, if a command sets 'processes' with one GPU each, every process sees all GPUs of its gang on the node and must select one by LOCAL_RANK. Parameter servers get no GPUs."},
	Setting{Name: "devices", Type: Type{Kind: Map, Items: &Type{Kind: Integer, Range: operator.Between(0, 1024)}, AtMost: 20}, Doc: "Custom devices, by the names that agents advertise, such as {fpga: 1}. $WEIR_DEVICES_FPGA then lists the indexes of the assigned devices."},
	Setting{Name: "servers", Type: serverResourcesType, Doc: "For train and replicate: resources and placement of the parameter servers, if they differ from the workers'."},
)

var serverResourcesType = operator.ObjectOf(
	Setting{Name: "cpu", Type: Type{Kind: Number, Range: operator.Between(0.001, 1024)}, Doc: "CPU cores per server. Default: resources.cpu."},
	Setting{Name: "memory", Type: Type{Kind: Size, Range: operator.AtLeast(16 << 20)}, Doc: "Memory per server, such as 4GiB. Default: resources.memory."},
	Setting{Name: "where", Type: whereType, Doc: "Node selector for the servers, such as {capacity: on-demand}. The step's 'where' then applies only to the workers. {} allows any node. Default: the step's 'where'."},
	Setting{Name: "spread", Type: Type{Kind: Text, Pattern: labelNamePattern, Form: "the key of a node label, such as zone"}, Doc: "Node label, such as zone, over whose values the servers and the copies of each partition are spread as far as capacity allows. Nodes without the label count as one value. Default: they are spread only over nodes."},
)

// compileStep compiles one step. It returns nil after reporting a problem.
func (c *compiler) compileStep(f syntax.Field) *weirv1.Step {
	if !operator.CompiledPattern(stepPattern).MatchString(f.Name) {
		c.Report(f.At, "a step name must be %s, got %q", stepNameDescription, f.Name)
	}
	sig := c.signatures[f.Name]
	if sig.hasChildRuns() {
		return c.compileChildRuns(f, sig)
	}
	location := operator.Location{Path: "steps." + f.Name, At: f.At, Early: true}
	c.hasPlaceholder = false
	value, ok := c.checker.Check(stepType, f.Value, location)
	if ok && f.Value.Get("operator") == nil {
		c.Report(f.At, "the field \"operator\" is missing; set it to the operator that the step runs")
	}
	for _, name := range []string{"at_most", "best", "search", "max_failures"} {
		if n := f.Value.Get(name); n != nil {
			c.Report(n.At, "'%s' applies only to a loop, but this step has no 'each'", name)
		}
	}
	op := sig.operator
	if op == nil {
		c.assumeCommands(f.Value.Get("with"))
		return nil
	}
	config, valid := c.compileConfig(op, f)
	when, isHandler := c.compileCondition(f.Value.Get("when"))
	for _, name := range []string{"retries", "restarts", "timeout", "grace", "preemptible"} {
		if n := f.Value.Get(name); n != nil && op.Outlives && name != "timeout" {
			c.Report(n.At, "%s does not support '%s': its processes are always restarted while the deployment exists", op.Name, name)
		}
	}
	if n := f.Value.Get("resources").Get("disk"); n != nil && op.Outlives {
		c.Report(n.At, "%s does not support resources.disk: serving processes have no scratch space; remove it", op.Name)
	}
	if n := f.Value.Get("resources").Get("servers"); n != nil && !op.Trains {
		c.Report(n.At, "%s does not support resources.servers: it has no parameter servers; remove it", op.Name)
	}
	c.checkProcessless(op, f)
	if !ok || !valid {
		return nil
	}
	settings := value.(map[string]any)
	resources := settings["resources"].(map[string]any)
	if op.Outlives && f.Value.Get("resources").Get("cpu") == nil {
		resources["cpu"] = 0 // An idle model must not keep CPUs from training jobs.
	}
	mostWorkers := operator.ExtractMaximum(config, "workers")
	mostProcesses := operator.ExtractMaximum(config, "processes")
	startOverWithinMS := extractStartOverLimit(config)
	step := &weirv1.Step{
		Name: f.Name, Operator: op.Name, Config: syntax.EncodeJSON(config),
		When: when, OutlivesFailure: isHandler,
		State:       weirv1.StepState_STEP_STATE_WAITING,
		MaxAttempts: 1 + uint32(intOr(settings["retries"], op.Retries)),
		MaxRestarts: uint32(intOr(settings["restarts"], op.Restarts)),
		TimeoutMs:   uint64(intOr(settings["timeout"], 0)),
		StallMs:     uint64(intOr(config["stall"], 0)),
		GraceMs:     uint64(intOr(settings["grace"], 0)),
		Where:       whereOf(settings["where"]),
	}
	step.NeedsApproval = op.Approves
	if preemptible, ok := settings["preemptible"].(bool); ok {
		step.Preemptible = &preemptible
	}
	if config["processes"] != nil {
		step.Gang = new(weirv1.CommandGang)
	}
	step.Reproducible = op.RunsCommand && config["reproducible"] == true
	step.StartOverWithinMs = startOverWithinMS
	step.HasDefaultRestarts = step.Reproducible && f.Value.Get("restarts") == nil
	if step.Gang != nil || step.Reproducible || (!op.Trains && config["workers"] != nil) {
		step.MaxRestarts = uint32(intOr(settings["restarts"], max(op.Restarts, gangRestarts)))
	}
	_, runsCode := CodeOf(step) // User code may have inputs that the cache key does not cover.
	step.Reuse = (op.Computes && !runsCode && settings["cache"] != false) || ((op.Computes || op.OpenOutputs) && settings["cache"] == true)
	if settings["cache"] == true && !step.Reuse {
		c.Report(f.Value.Get("cache").At, "%s has side effects, so it cannot be cached; remove 'cache'", op.Name)
	}
	c.addAfter(step, f.Value.Get("after"), settings["after"])
	c.checkCachedTime(step, f, config)
	c.recordStep(step, config)
	c.compileSecrets(step, f)
	c.checkDeployDestinations(step, f.Value.Get("with"))
	c.checkBucketTarget(step, f)
	c.compileImage(step, settings["image"])
	for _, place := range op.Gang {
		requested := resourcesOf(resources)
		hasMemory, hasCPU := f.Value.Get("resources").Get("memory") != nil, f.Value.Get("resources").Get("cpu") != nil
		if place.Role == weirv1.Role_ROLE_PS {
			own, _ := resources["servers"].(map[string]any)
			merged := map[string]any{"cpu": resources["cpu"], "memory": resources["memory"]}
			maps.Copy(merged, own)
			requested = resourcesOf(merged)
			hasMemory, hasCPU = hasMemory || own["memory"] != nil, hasCPU || own["cpu"] != nil
		}
		if n := pythonProcesses(step); place.Role == weirv1.Role_ROLE_WORKER && n > 0 && !hasMemory {
			requested.MemoryBytes = uint64(n) * pythonMemory
		}
		if step.Reproducible && !hasMemory { // It also has the workers of its data loader.
			requested.MemoryBytes = 2 * pythonMemory
		}
		if runsDuckDB(step) && !hasMemory {
			requested.MemoryBytes = pythonMemory
		}
		group := &weirv1.TaskGroup{Role: place.Role, Count: uint32(processCount(config[place.Count])), Resources: requested}
		group.MemoryGrows = !hasMemory && memoryDependsOnInputs(op)
		group.CpuGrows = !hasCPU && op.Trains && !runsCode
		if place.Role == weirv1.Role_ROLE_WORKER {
			group.Most = mostWorkers
		} else if place.Role == weirv1.Role_ROLE_COMMAND && mostProcesses > group.Count {
			group.Most = mostProcesses
			if step.Reuse {
				c.Report(f.Value.Get("cache").At,
					"the result of an elastic command depends on its size, so it cannot be cached; remove 'cache', or set 'processes' to a number")
			}
		}
		step.Groups = append(step.Groups, group)
	}
	step.MayHost = op.Trains && !runsCode && f.Value.Get("with").Get("workers") == nil && f.Value.Get("with").Get("servers") == nil
	if servers, ok := resources["servers"].(map[string]any); ok {
		placeServers(step, servers)
	}
	requireInstructionSet(step, config)
	if config["sbatch"] == true && !c.compileScript(step, f) {
		return nil
	}
	c.compilePython(step, f)
	return step
}

// placeServers applies the placement settings in resources.servers. If the servers have their own node selector, the
// step's selector moves to the workers.
func placeServers(step *weirv1.Step, settings map[string]any) {
	where, hasOwn := settings["where"]
	for _, group := range step.Groups {
		if group.Role == weirv1.Role_ROLE_PS {
			group.Where = whereOf(where)
			group.Spread, _ = settings["spread"].(string)
		} else if hasOwn {
			group.Where, step.Where = step.Where, nil
		}
	}
}

// nodeKernels has the values of the label "kernels" of the nodes that have an instruction set. All nodes have "portable".
var nodeKernels = map[string][]string{"avx512": {"avx512"}, "avx2": {"avx2", "avx512"}}

// requireInstructionSet restricts the processes that run PyTorch to the nodes that have the step's instruction set.
// Parameter servers compute the same bits on every CPU.
func requireInstructionSet(step *weirv1.Step, config map[string]any) {
	name, _ := config["instruction_set"].(string)
	if nodeKernels[name] == nil {
		return
	}
	for _, group := range step.Groups {
		if group.Role != weirv1.Role_ROLE_PS {
			group.Where = append(group.Where, &weirv1.Where{Label: "kernels", Values: slices.Clone(nodeKernels[name])})
		}
	}
}

// PlacesServers reports whether a role of a step, usually the parameter servers, has its own placement settings.
func PlacesServers(step *weirv1.Step) bool {
	return slices.ContainsFunc(step.GetGroups(), func(g *weirv1.TaskGroup) bool { return len(g.Where) > 0 || g.Spread != "" })
}

// addAfter adds the dependencies in "after" to a step, and sets step.Needs to all its dependencies.
func (c *compiler) addAfter(step *weirv1.Step, n *syntax.Node, names any) {
	if n != nil && names != nil {
		for i, name := range names.([]any) {
			name, at := name.(string), n.At
			if n.Form == syntax.FormList { // Otherwise it references a list.
				at = n.Items[i].At
			}
			if _, declared := c.signatures[name]; !declared {
				c.Report(at, "there is no step %q%s", name, Suggest(name, sortedKeys(c.signatures)))
				continue
			}
			if slices.Contains(step.After, name) {
				continue
			}
			step.After = append(step.After, name)
			if _, recorded := c.deps[name]; recorded {
				step.Reads = append(step.Reads, name)
			} else {
				c.deps[name] = at
			}
		}
	}
	step.Needs = sortedKeys(c.deps)
}

// intOr returns a checked integer setting, or fallback if it is absent.
func intOr(value any, fallback int) int {
	if value == nil {
		return fallback
	}
	return int(syntax.ToUint64(value))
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

func resourcesOf(settings map[string]any) *weirv1.Resources {
	cpu, isFloat := settings["cpu"].(float64)
	if !isFloat {
		cpu = float64(syntax.ToUint64(settings["cpu"]))
	}
	r := &weirv1.Resources{CpuMillis: uint32(cpu*1000 + 0.5), MemoryBytes: syntax.ToUint64(settings["memory"]), Gpus: uint32(intOr(settings["gpus"], 0))}
	if disk := settings["disk"]; disk != nil {
		r.DiskBytes = syntax.ToUint64(disk)
	}
	devices, _ := settings["devices"].(map[string]any)
	for kind, n := range devices {
		if r.Devices == nil {
			r.Devices = make(map[string]uint32)
		}
		r.Devices[kind] = uint32(syntax.ToUint64(n))
	}
	return r
}

// compileConfig validates the "with" section of a step, and returns the complete settings.
func (c *compiler) compileConfig(op *Operator, f syntax.Field) (map[string]any, bool) {
	with := f.Value.Get("with")
	if with == nil {
		with = &syntax.Node{At: f.At, Size: 1}
	}
	at := syntax.LocateSetting(f.Value, "with", f.At)
	if with.Form == syntax.FormString {
		c.Report(with.At, "'with' must be %s, got %s", op.Settings.Expectation(), with)
		return nil, false
	}
	value, ok := c.checker.Check(withStepHints(op.SettingsFor(with)), with, operator.Location{At: at})
	if !ok {
		return nil, false
	}
	config := value.(map[string]any)
	if !c.hasPlaceholder {
		stored := op.Settings.WithoutAliases(with)
		if setting, problem := operator.ApplyRule(op, config, stored); problem != "" {
			c.Report(syntax.LocateSetting(stored, setting, at), "%s", op.Settings.RespellProblem(with, setting, problem))
			return nil, false
		}
	}
	return config, true
}

// withHints returns t with advice for unknown fields.
func withHints(hints map[string]string, t Type) Type {
	t.Hints = hints
	return t
}

// withStepHints returns an operator's settings with a hint for each field that belongs to the step instead.
func withStepHints(settings Type) Type {
	hints := make(map[string]string)
	for _, name := range stepType.Names() {
		if name != "with" && name != "steps" { // Under 'with', "steps" means training steps.
			hints[name] = "; it is a field of the step, so move it up one level, next to 'with'"
		}
	}
	maps.Copy(hints, settings.Hints)
	return withHints(hints, settings)
}

// compileCondition type-checks the "when" of a step. isHandler reports whether it uses the keyword always or failed.
func (c *compiler) compileCondition(n *syntax.Node) (source string, isHandler bool) {
	if n == nil || n.Value == syntax.Invalid {
		return "", false
	}
	source, isText := n.Value.(string)
	if !isText {
		c.Report(n.At, "'when' must be a condition such as steps.evaluate.accuracy >= 0.95, got %s", n)
		return "", false
	}
	isHandler, err := c.checkCondition(source, n)
	if err != nil {
		at := n.At
		if condErr, ok := err.(*expression.ConditionError); ok {
			runes := []rune(source)
			start := min(condErr.Start, len(runes))
			at = n.Subspan(source, len(string(runes[:start])), len(string(runes[:min(max(condErr.End, start), len(runes))])))
		}
		c.Report(at, "condition: %v", err)
	}
	return source, isHandler
}

func (c *compiler) checkCondition(source string, n *syntax.Node) (isHandler bool, err error) {
	found, isHandler, err := expression.ConditionReferences(source, c.pathLength)
	if err != nil {
		return isHandler, err
	}
	env := map[string]any{"steps": map[string]any{}, "inputs": map[string]any{}, expression.KeywordAlways: Boolean, expression.KeywordFailed: Boolean}
	runes := []rune(source)
	program, paths := expression.Bind(source, found)
	for i, r := range found {
		at := n.Subspan(source, len(string(runes[:r.Start])), len(string(runes[:r.End])))
		target, ok := c.resolveReference(r.Path, at)
		switch {
		case !ok:
			return isHandler, nil
		case target.Kind.IsArtifact():
			message := fmt.Sprintf("%s is %s, which cannot be used in a condition", strings.Join(r.Path, "."), operator.WithArticle(target.Kind))
			return isHandler, &expression.ConditionError{Start: r.Start, End: r.End, Message: message}
		case target.Kind == "":
			target.Kind = Any
		}
		expression.SetPath(env, paths[i], target.Kind)
	}
	_, err = expression.CompileCondition(program, conditionTypes(env))
	return isHandler, err
}

// conditionTypes converts a tree of kinds to the types that package expr checks against.
func conditionTypes(env map[string]any) types.Map {
	result := make(types.Map, len(env))
	for name, value := range env {
		switch value {
		case Text, File:
			result[name] = types.String
		case Integer:
			result[name] = types.Int
		case Number:
			result[name] = types.Float64
		case Boolean:
			result[name] = types.Bool
		case Any, List:
			result[name] = types.Any
		default:
			inner, _ := value.(map[string]any) // Datasets and models have no fields that can be compared.
			result[name] = conditionTypes(inner)
		}
	}
	return result
}

// CountOf returns the number of processes in a group, or its range.
func CountOf(group *weirv1.TaskGroup) Replicas {
	return Replicas{Least: int(group.GetCount()), Most: int(max(group.GetCount(), group.GetMost()))}
}

// Step names may also contain underscores, like variables.
const (
	stepPattern         = `^[a-z0-9]([a-z0-9_-]{0,61}[a-z0-9])?$`
	stepNameDescription = "1 to 63 lower-case letters, digits, '-' and '_', beginning and ending with a letter or digit"
)

var searchType = operator.ObjectOf(
	Setting{Name: "draws", Alias: "samples", Type: Type{Kind: Integer, Range: operator.Between(1, sweep.MaxRuns)}, Doc: "Number of combinations to sample for random search or TPE. The sample is determined by the run's seed. Default: all combinations."},
	samplerSetting, pruneSetting,
	Setting{Name: "halving", Type: Type{Kind: Boolean}, Doc: "Use successive halving to stop poorly performing training jobs early. All jobs run for 1/9 of their training steps. The best third of them continue until they have done 1/3 of their steps, and the best third of those run to completion. A job that finishes has the same result as without halving. Requires 'best' and exactly one training job: a train or replicate step."},
)

// The forms of node labels and node selectors. In a selector, "*" matches any string.
const (
	labelNamePattern      = `^[A-Za-z][A-Za-z0-9_./-]{0,62}$`
	labelNameDescription  = "letters, digits and any of _ . / -, beginning with a letter"
	labelValuePattern     = `^[A-Za-z0-9][A-Za-z0-9_.+-]{0,62}$`
	labelValueDescription = "letters, digits and any of _ . + -, beginning with a letter or a digit"
	wherePattern          = `^(not +)?[A-Za-z0-9_.+*-]{1,63}( +or +[A-Za-z0-9_.+*-]{1,63})*$`
	whereDescription      = `a value such as h100, alternatives such as "h100 or a100", or a negation such as "not a100"; * is a wildcard`
)

// whereType is the type of a step's node selector.
var whereType = Type{Kind: Map, Items: &Type{Kind: Text, Pattern: wherePattern, Form: whereDescription}, AtMost: 20}

// CheckLabel validates the key and value of a node label.
func CheckLabel(name, value string) error {
	if !operator.CompiledPattern(labelNamePattern).MatchString(name) {
		return fmt.Errorf("a label key must consist of %s, got %q", labelNameDescription, name)
	}
	if !operator.CompiledPattern(labelValuePattern).MatchString(value) {
		return fmt.Errorf("the value of label %s must be %s, got %q", name, labelValueDescription, value)
	}
	return nil
}

// whereOf converts a checked node selector, sorted by label.
func whereOf(setting any) (where []*weirv1.Where) {
	labels, _ := setting.(map[string]any)
	for _, label := range sortedKeys(labels) {
		text, _ := labels[label].(string)
		words := strings.Fields(text)
		requirement := &weirv1.Where{Label: label}
		if len(words) > 1 && words[0] == "not" {
			requirement.Not, words = true, words[1:]
		}
		requirement.Values = slices.DeleteFunc(words, func(word string) bool { return word == "or" })
		where = append(where, requirement)
	}
	return where
}

// extractStartOverLimit removes start_over_within from the settings of a command, and returns it in milliseconds, or nil if
// it is not set. It does not affect the script, so it must not reach cache keys, or the comparisons of forks and retries.
func extractStartOverLimit(config map[string]any) *uint64 {
	limit, isSet := config["start_over_within"]
	if !isSet {
		return nil
	}
	delete(config, "start_over_within")
	return new(uint64(intOr(limit, 0)))
}
