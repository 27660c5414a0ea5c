package workflow

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/workflow/internal/airflow"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// APIVersion is the version of the workflow format.
const APIVersion = "weir/v1"

const (
	maxSteps = 256
	// defaultSeed makes a workflow without a seed reproducible.
	defaultSeed = 1
)

const inputPattern = `^[A-Za-z][A-Za-z0-9_]{0,63}$`

var specType = withHints(airflow.WorkflowHints, operator.WithFree(operator.ObjectOf(
	Setting{Name: "apiVersion", Required: true, Type: operator.OneOf(APIVersion), Doc: "Version of the workflow format."},
	Setting{Name: "kind", Required: true, Type: operator.OneOf("Workflow"), Doc: "Kind of object."},
	Setting{Name: "name", Required: true, Type: Type{Kind: Text, Pattern: namePattern, Form: nameDescription}, Doc: "Name of the workflow."},
	Setting{Name: "description", Type: Type{Kind: Text}, Doc: "Free-form description of the workflow."},
	Setting{Name: "seed", Default: defaultSeed, Type: Type{Kind: Integer, Range: operator.AtLeast(0)}, Doc: "Random seed of the run. With the same seed, data and settings, built-in operators are deterministic (bit-for-bit reproducible), except for training in mode ssp or async. Commands are only as deterministic as the programs that they run."},
	Setting{Name: "inputs", Type: Type{Kind: Any}, Doc: "Parameters of the workflow, referenced as ${inputs.NAME}."},
	startSetting, overlapSetting, catchUpSetting, deadlineSetting, notifySetting, defaultPythonSetting,
	Setting{Name: "steps", Required: true, Type: Type{Kind: Any}, Doc: "Steps of the workflow, by name. A step starts when the steps that it references have succeeded."},
	Setting{Name: "outputs", Type: Type{Kind: Map, Items: &Type{Kind: Any}}, Doc: "Values that the workflow returns when another workflow uses it as an operator, such as {model: \"${steps.train.model}\"}."},
	Setting{Name: "priority", Type: operator.OneOf(priorityNames...), Doc: "Scheduling priority of the steps. Higher-priority work is scheduled first and preempts lower-priority training jobs. Child runs inherit the priority. Default: normal."},
	Setting{Name: "on_failure", Type: operator.OneOf("stop", "continue"), Doc: "What happens to the other steps when a step fails: 'stop' cancels them, and 'continue' runs those that do not depend on the failed step. The run fails in both cases. Default: stop."},
)))

// Workflow is a valid, compiled spec.
type Workflow struct {
	Name string
	Seed uint64
	// Starts are the workflow's triggers. Overlap is the policy for a trigger that fires while the previous run is
	// active.
	Starts  []*weirv1.Start
	Overlap string
	// CatchUp is empty, and Deadline is 0, if the spec does not set it.
	CatchUp  string
	Deadline time.Duration
	// Priority is unspecified if the spec does not set it.
	Priority weirv1.Priority
	// Notify lists where the run's events are sent.
	Notify []*weirv1.Subscription

	inputs            []Input
	steps             []*weirv1.Step
	results           map[string]string
	continueOnFailure bool
	sources           map[string]string
	code              []*weirv1.CodeFolder
	environments      map[string]*weirv1.PythonEnvironment
	givenInputs       map[string]string
	files             []Input
	commandSettings   []string
	need              edition.Need
	// document is the parsed source, for checks that run after compilation.
	document *document
	// trainingWarnings holds the warnings that checkTrainingJobs reported for all files.
	trainingWarnings []Problem
	// dataSteps is session.dataSteps.
	dataSteps []scopedStep
	chain     chainNames
}

// Inputs returns the inputs with their values, in source order.
func (w *Workflow) Inputs() []Input { return w.inputs }

// Values returns the values of all inputs as JSON. A run stores them, because its conditions read them.
func (w *Workflow) Values() map[string]string {
	values := make(map[string]string, len(w.inputs))
	for name, value := range w.givenInputs {
		if strings.Contains(name, "#") { // an input of a referenced workflow
			values[name] = value
		}
	}
	for _, in := range w.inputs {
		if in.Kind != List || in.Value != "" { // See withoutLists.
			values[in.Name] = in.Value
		}
	}
	return values
}

// DefaultFiles returns the file inputs of referenced workflows that use their default, which is a path relative to the
// referenced file. The client must make these paths absolute and pass them as inputs under the returned names, such as
// "train/clicks.yaml#raw".
func (w *Workflow) DefaultFiles() []Input { return w.files }

// Edition returns the edition that the nodes need for the spec, or 0 if the last release supports all of it.
func (w *Workflow) Edition() edition.Edition { return w.need.Edition }

// NewestFeature names a feature of the workflow that requires its Edition. It is empty if the last release can run the workflow.
func (w *Workflow) NewestFeature() string { return w.need.Feature }

// Steps returns the steps in topological order, and otherwise in source order. Their settings are complete except for
// references to other steps. The caller owns them.
func (w *Workflow) Steps() []*weirv1.Step { return w.steps }

// Fill sets the fields of a run that come from its workflow.
func (w *Workflow) Fill(run *weirv1.Run) {
	run.Workflow, run.Seed, run.Steps = w.Name, w.Seed, w.steps
	run.Inputs = w.Values()
	run.Workflows = w.sources
	run.Results = w.results
	run.GoesOn = w.continueOnFailure
	run.Code, run.DeadlineMs = w.code, uint64(w.Deadline.Milliseconds())
	if run.Parent == "" {
		run.Priority, run.Notify = w.Priority, w.Notify
	}
}

// Compile validates a spec and compiles it into steps. file is used only in messages. The error is of type Problems and
// lists everything that is wrong.
func Compile(file, source string, o Options) (*Workflow, error) {
	w, _, err := compile(file, source, o, nil)
	return w, err
}

// compile implements Compile. It also returns the compiler, even for an invalid spec, unless the source cannot be
// parsed. onInput, if not nil, is called for each setting whose whole value is a reference to an input.
func compile(file, source string, o Options, onInput func(input string, t Type)) (*Workflow, *compiler, error) {
	s := newSession(o)
	s.onInput = onInput
	d := s.read("", file, source)
	if d.root == nil {
		return nil, nil, s.err()
	}
	c := s.newCompiler(d, nil)
	c.inputs = d.declaredInputs()
	for i := range c.inputs {
		_, isGiven := o.Inputs[c.inputs[i].Name]
		c.inputs[i].deferred = o.Operator && !isGiven && c.inputs[i].Default == ""
	}
	assignInputs(c.inputs, o.Inputs, &operator.Checker{Report: d.Report, Names: o.Names}, d.root.At)
	w := c.compileWorkflow()
	w.trainingWarnings = s.checkTrainingJobs()
	if !o.isSubmitted && s.err() == nil {
		for _, file := range s.order {
			file.checkMistakes()
		}
	}
	if err := s.err(); err != nil {
		return nil, c, err
	}
	w.sources = s.used
	w.givenInputs = s.Inputs
	w.files = s.defaultFiles
	w.commandSettings = s.commandSettings
	w.need = s.need
	w.document = d
	if problems := w.UnreachableHandlers(); problems != nil && !o.isSubmitted {
		return nil, c, problems
	}
	w.dataSteps = s.dataSteps
	w.chain = s.chain
	w.code, w.environments = s.code, s.environments
	return w, c, nil
}

// session is the state that is shared while a spec and the workflows that it references are compiled.
type session struct {
	Options
	documents map[string]*document // by path relative to the spec's directory; the spec itself is ""
	order     []*document
	// sources holds all available files by path, and used the ones that are referenced.
	sources, used map[string]string
	// code holds the code directories of registered workflows.
	code []*weirv1.CodeFolder
	// environments holds the Python environments of the steps compiled so far, by name.
	environments map[string]*weirv1.PythonEnvironment
	// defaultFiles are the file defaults in use whose paths are still relative.
	defaultFiles []Input
	// commandSettings holds the settings of the commands compiled so far, at any depth, as JSON.
	commandSettings []string
	// need covers everything compiled so far.
	need edition.Need
	// numBucketWriters counts the steps compiled so far that may write to a bucket.
	numBucketWriters int
	// trainingJobs lists the training steps compiled so far, once for each value of a loop.
	trainingJobs []scopedStep
	// dataSteps is like trainingJobs, for the steps that CheckSizes checks.
	dataSteps []scopedStep
	chain     chainNames
	// onInput applies only to the inputs of the spec itself; see compile.
	onInput func(input string, t Type)
}

// document is a parsed workflow file.
type document struct {
	*syntax.Reporter
	path string
	// root is nil unless the file is a YAML mapping.
	root *syntax.Node
	// signatures describes the file's steps, and outputs has the kinds of the workflow's outputs.
	signatures map[string]*signature
	outputs    map[string]Kind
}

func newSession(o Options) *session {
	s := &session{
		Options: o, documents: make(map[string]*document), sources: make(map[string]string),
		used: make(map[string]string),
	}
	s.environments = make(map[string]*weirv1.PythonEnvironment)
	maps.Copy(s.sources, o.Workflows)
	s.Inputs = make(map[string]string) // copied, because the file inputs of registered workflows are added
	maps.Copy(s.Inputs, o.Inputs)
	return s
}

func (s *session) read(path, file, source string) *document {
	d := &document{Reporter: syntax.NewReporter(file, source), path: path}
	s.documents[path], s.order = d, append(s.order, d)
	root := syntax.Parse(d.Reporter)
	if root != nil && root.Form != syntax.FormMapping {
		d.Report(root.At, "a workflow must be a mapping with %s, got %s", operator.CommaList(specType.Names()), root)
		root = nil
	}
	d.root = root
	return d
}

// err returns the problems of all files, or nil.
func (s *session) err() error {
	var all Problems
	for _, d := range s.order {
		if found, ok := d.Err().(Problems); ok {
			all = append(all, found...)
		}
	}
	if len(all) == 0 {
		return nil
	}
	return all
}

func (d *document) declaredInputs() []Input {
	return declaredInputs(d.root, &operator.Checker{Report: d.Report})
}

// compiler compiles the steps of one workflow. The compiler of a loop body or inline workflow also resolves the names
// of the enclosing scopes.
type compiler struct {
	*session
	*document
	checker operator.Checker
	// outer compiles the enclosing workflow. It is nil at the top level of a file.
	outer      *compiler
	inputs     []Input
	signatures map[string]*signature
	// parent is the step whose child runs execute these steps, even from another file. It is nil for the spec itself.
	parent *scopedStep
	// section holds the steps, including everything that the compiler has added. compiled holds the valid steps by name.
	section  *syntax.Node
	compiled map[string]*weirv1.Step
	// provisional marks the steps that were compiled with a placeholder, and to which their operator's rule was therefore
	// not applied.
	provisional map[string]bool
	// loopVars holds the variables of the loop whose body this is, by names such as "each" or "each.rate".
	loopVars map[string]operator.Referent
	// controlled is the loop whose control fields, such as "when", are being compiled, or nil. They cannot read its variables.
	controlled *signature
	// captured collects the references to values of enclosing scopes, such as "steps.split.train".
	captured map[string]bool
	// known holds the captured values of an existing child run as JSON, keyed by reference.
	known map[string]string
	// usedOutputs collects, by step, the referenced outputs of steps that have child runs.
	usedOutputs map[string]*weirv1.Children
	// deps collects the steps that the current step references, with the position of the first reference.
	deps map[string]syntax.Span
	// inHandler is set while the current step is a failure handler.
	inHandler bool
	// hasPlaceholder is set if a setting of the current step has a placeholder for a value that is known only when the
	// run starts.
	hasPlaceholder bool
	// firstPassOnly limits each loop to its first value, because an earlier pass of an enclosing loop has checked all the
	// values.
	firstPassOnly bool
	depth         int
	// inlinePath locates a workflow that has no separate file; see Children.body.
	inlinePath string
}

func (s *session) newCompiler(d *document, outer *compiler) *compiler {
	c := &compiler{session: s, document: d, outer: outer, captured: make(map[string]bool), usedOutputs: make(map[string]*weirv1.Children)}
	if outer != nil {
		c.inputs = outer.inputs
		c.known = outer.known
		c.depth = outer.depth + 1
		c.firstPassOnly = outer.firstPassOnly
	}
	c.checker = operator.Checker{Report: d.Report, Refer: c.resolveReference, OnPlaceholder: func() { c.hasPlaceholder = true }, Names: s.Names}
	c.checker.OnName = s.chain.recordName
	if d.path == "" {
		c.checker.OnInput = s.onInput
	}
	return c
}

// compileWorkflow compiles a whole file.
func (c *compiler) compileWorkflow() *Workflow {
	w := &Workflow{inputs: c.inputs}
	if steps := c.root.Get("steps"); steps != nil {
		c.signatures = c.signaturesOf(steps)
	}
	if settings, ok := c.checker.Check(specType, c.root, operator.Location{At: c.root.At, Early: true}); ok {
		settings := settings.(map[string]any)
		w.Name = settings["name"].(string)
		w.Seed = syntax.ToUint64(settings["seed"])
		w.continueOnFailure = settings["on_failure"] == "continue"
		w.Notify = c.compileNotify(settings["notify"])
		if name, given := settings["priority"].(string); given {
			w.Priority, _ = ParsePriority(name) // The type allows only valid names.
		}
		w.Starts, w.Overlap = compileStarts(settings, c.root.Get("start"), c.Report)
		c.compileTiming(w, settings)
	}
	w.steps = c.compileSteps(c.root.Get("steps"))
	w.results = c.compileResults(c.root.Get("outputs"))
	return w
}

// compileResults compiles the "outputs" section.
func (c *compiler) compileResults(section *syntax.Node) map[string]string {
	if section == nil || len(section.Fields) == 0 {
		return nil
	}
	results := make(map[string]string)
	for _, f := range section.Fields {
		if !operator.CompiledPattern(inputPattern).MatchString(f.Name) {
			c.Report(f.At, "an output name must start with a letter and contain only letters, digits and '_', got %q", f.Name)
			continue
		}
		text, ok := f.Value.Value.(string)
		if found, _ := expression.References(text); !ok || len(found) != 1 || found[0].Start != 0 || found[0].End != len(text) {
			c.Report(f.Value.At, "an output must be a reference, such as ${steps.train.model}, got %s", f.Value)
			continue
		} else if _, ok := c.resolveReference(found[0].Path, f.Value.At); ok {
			results[f.Name] = text
		}
	}
	c.recordUsedOutputs()
	return results
}

// compileSteps compiles a "steps" section and sorts the steps topologically.
func (c *compiler) compileSteps(section *syntax.Node) []*weirv1.Step {
	if section == nil || section.Value == syntax.Invalid {
		return nil
	}
	if section.Form != syntax.FormMapping || len(section.Fields) == 0 {
		c.Report(section.At, "'steps' must be a mapping from names to steps, got %s", section)
		return nil
	}
	if len(section.Fields) > maxSteps {
		c.Report(section.Fields[maxSteps].At, "the workflow has %d steps; the limit is %d", len(section.Fields), maxSteps)
		return nil
	}
	if c.signatures == nil {
		c.signatures = c.signaturesOf(section)
	}
	checkStreams(section, c.Reporter)
	section = markUnlabeled(section)
	checkUnlabeled(section, c.Reporter)
	section = c.markAllRecords(markPositives(keepMissingForTrees(c.expandRefits(c.addImplicitExports(section)))))
	graph := graph{edges: make(map[string]map[string]syntax.Span)}
	byName := make(map[string]*weirv1.Step)
	c.section = section
	c.compiled = byName
	c.provisional = make(map[string]bool)
	for _, f := range section.Fields {
		c.deps, c.inHandler = make(map[string]syntax.Span), c.isHandler(f.Value)
		numWriters := c.numBucketWriters
		byName[f.Name] = c.compileStep(f)
		c.signatures[f.Name].mayWriteBucket = c.numBucketWriters > numWriters
		graph.add(f.Name, c.deps)
		c.provisional[f.Name] = c.hasPlaceholder
		if step := byName[f.Name]; TraitsOf(step.GetOperator()).RunsCommand {
			c.commandSettings = append(c.commandSettings, step.Config)
		}
		if TraitsOf(byName[f.Name].GetOperator()).Trains {
			c.trainingJobs = append(c.trainingJobs, scopedStep{c, f.Name})
		}
		if hasSizeLimits(TraitsOf(byName[f.Name].GetOperator())) {
			c.dataSteps = append(c.dataSteps, scopedStep{c, f.Name})
		}
	}
	c.deps, c.inHandler = nil, false
	c.need.Add(c.checker.Need.Edition, c.checker.Need.Feature)
	waitForAll(&graph, byName)
	order, cycle, at := graph.sort()
	if cycle != nil {
		c.Report(at, "dependency cycle: %s", strings.Join(cycle, " → "))
	}
	steps := make([]*weirv1.Step, 0, len(order))
	for _, name := range order {
		if byName[name] != nil {
			steps = append(steps, byName[name])
		}
	}
	c.recordUsedOutputs()
	return steps
}

// waitForAll makes each failure handler without an "after" list depend on all other steps. To avoid cycles, it excludes
// other such handlers and the steps that depend on them.
func waitForAll(g *graph, steps map[string]*weirv1.Step) {
	waitsForAll := make(map[string]bool)
	for name, step := range steps {
		waitsForAll[name] = step != nil && step.OutlivesFailure && len(step.After) == 0
	}
	downstream := make(map[string]bool) // for each visited step, whether it is such a handler or depends on one
	var isDownstream func(name string) bool
	isDownstream = func(name string) bool {
		if known, visited := downstream[name]; visited {
			return known
		}
		downstream[name] = waitsForAll[name]
		for dep := range g.edges[name] {
			if isDownstream(dep) {
				downstream[name] = true
			}
		}
		return downstream[name]
	}
	for _, name := range g.names {
		isDownstream(name)
	}
	for _, name := range g.names {
		if !waitsForAll[name] {
			continue
		}
		for _, other := range g.names {
			if _, dep := g.edges[name][other]; !dep && !downstream[other] {
				g.edges[name][other] = syntax.Span{}
				steps[name].After = append(steps[name].After, other)
			}
		}
		steps[name].Needs = sortedKeys(g.edges[name])
	}
}

// recordUsedOutputs records which outputs of child runs are referenced. The parent run stores only those.
func (c *compiler) recordUsedOutputs() {
	for name, children := range c.usedOutputs {
		if sig := c.signatures[name]; sig != nil && sig.children != nil {
			for _, output := range children.Wanted {
				addUsedOutput(sig.children, output)
			}
		}
	}
}

// nameOfRun returns the workflow name of a child run whose body is inline.
func nameOfRun(workflow, steps string) string {
	return cmp.Or(workflow, "workflow") + "/" + steps
}

// namePattern matches a DNS label, because workflow names become parts of paths and host names.
const (
	namePattern     = `^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`
	nameDescription = "1 to 63 lower-case letters, digits and '-', beginning and ending with a letter or digit"
)

// Options are the parameters of a compilation. The zero value suits a self-contained spec.
type Options struct {
	// Inputs holds values of the declared inputs, as JSON. The other inputs use their defaults.
	Inputs map[string]string
	// Workflows holds the sources of the workflow files that the spec references, directly or indirectly, by path
	// relative to the spec's directory. See Gather.
	Workflows map[string]string
	// Names resolves names such as clicks@3. If it is nil, every name is accepted and left unresolved.
	Names Names
	// Secrets returns an error for a secret that the team does not have. If it is nil, every secret is assumed to
	// exist.
	Secrets func(name string) error
	// Destinations is like Secrets, for the destinations of notifications.
	Destinations func(name string) error
	// Buckets returns an error for a URL that the team may not write. If it is nil, every URL is accepted.
	Buckets func(url string) error
	// Operator compiles a workflow for use as an operator: inputs without a default need no value yet.
	Operator bool
	// isSubmitted is set for the spec of an existing run, which an earlier release may have accepted.
	isSubmitted bool
}

// priorityNames are in the order of the values of weirv1.Priority.
var priorityNames = []string{"low", "normal", "high"}

// ParsePriority parses low, normal or high.
func ParsePriority(name string) (weirv1.Priority, error) {
	i := slices.Index(priorityNames, name)
	if i < 0 {
		return 0, fmt.Errorf("unknown priority %q; use low, normal or high", name)
	}
	return weirv1.Priority_PRIORITY_LOW + weirv1.Priority(i), nil
}

// PriorityName is the inverse of ParsePriority. It returns "normal" for an unspecified or unknown priority.
func PriorityName(p weirv1.Priority) string {
	if p < weirv1.Priority_PRIORITY_LOW || p > weirv1.Priority_PRIORITY_HIGH {
		p = weirv1.Priority_PRIORITY_NORMAL
	}
	return priorityNames[p-weirv1.Priority_PRIORITY_LOW]
}
