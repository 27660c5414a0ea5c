package workflow

import (
	"cmp"
	"fmt"
	"maps"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
)

// APIVersion is the version of the workflow format.
const APIVersion = "weir/v1"

const (
	maxSteps = 256
	// defaultSeed makes a workflow without a seed reproducible.
	defaultSeed = 1
)

const inputPattern = `^[A-Za-z][A-Za-z0-9_]{0,63}$`

var specType = withFree(objectOf(
	Setting{Name: "apiVersion", Required: true, Type: oneOf(APIVersion), Doc: "Version of the workflow format."},
	Setting{Name: "kind", Required: true, Type: oneOf("Workflow"), Doc: "Kind of object."},
	Setting{Name: "name", Required: true, Type: Type{Kind: Text, Pattern: namePattern, Form: nameForm}, Doc: "Name of the workflow."},
	Setting{Name: "description", Type: Type{Kind: Text}, Doc: "Free-form description of the workflow."},
	Setting{Name: "seed", Default: defaultSeed, Type: Type{Kind: Integer, Range: atLeast(0)}, Doc: "Random seed of the run. With the same seed, data and settings, built-in operators are deterministic (bit-for-bit reproducible), except for training in mode ssp or async. Commands are only as deterministic as the programs that they run."},
	Setting{Name: "inputs", Type: Type{Kind: Any}, Doc: "Parameters of the workflow, referenced as ${inputs.NAME}."},
	startSetting, overlapSetting,
	Setting{Name: "steps", Required: true, Type: Type{Kind: Any}, Doc: "Steps of the workflow, by name. A step starts when the steps that it references have succeeded."},
	Setting{Name: "outputs", Type: Type{Kind: Map, Items: &Type{Kind: Any}}, Doc: "Values that the workflow returns when another workflow uses it as an operator, such as {model: \"${steps.train.model}\"}."},
	Setting{Name: "priority", Type: oneOf(priorityNames...), Doc: "Scheduling priority of the steps. Higher-priority work is scheduled first and preempts lower-priority training jobs. Child runs inherit the priority. Default: normal."},
	Setting{Name: "on_failure", Type: oneOf("stop", "continue"), Doc: "What happens to the other steps when a step fails: 'stop' cancels them, and 'continue' runs those that do not depend on the failed step. The run fails in both cases. Default: stop."},
))

// Workflow is a valid, compiled spec.
type Workflow struct {
	Name string
	Seed uint64
	// Starts are the workflow's triggers. Overlap is the policy for a trigger that fires while the previous run is
	// active.
	Starts  []*weirv1.Start
	Overlap string
	// Priority is unspecified if the spec does not set it.
	Priority weirv1.Priority

	inputs            []Input
	steps             []*weirv1.Step
	results           map[string]string
	continueOnFailure bool
	sources           map[string]string
	code              []*weirv1.CodeFolder
	givenInputs       map[string]string
	files             []Input
	edition           edition.Edition
	// document is the parsed source, for checks that run after compilation.
	document *document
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
		values[in.Name] = in.Value
	}
	return values
}

// DefaultFiles returns the file inputs of referenced workflows that use their default, which is a path relative to the
// referenced file. The client must make these paths absolute and pass them as inputs under the returned names, such as
// "train/clicks.yaml#raw".
func (w *Workflow) DefaultFiles() []Input { return w.files }

// Edition returns the oldest edition that supports everything in the spec. Older nodes cannot run it.
func (w *Workflow) Edition() edition.Edition { return w.edition }

// Steps returns the steps in topological order, and otherwise in source order. Their settings are complete except for
// references to other steps. The caller owns them.
func (w *Workflow) Steps() []*weirv1.Step { return w.steps }

// Fill sets the fields of a run that come from its workflow.
func (w *Workflow) Fill(run *weirv1.Run) {
	run.Workflow, run.Seed, run.Steps = w.Name, w.Seed, w.steps
	run.Inputs, run.Workflows, run.Results, run.GoesOn = w.Values(), w.sources, w.results, w.continueOnFailure
	run.Code = w.code
	if run.Parent == "" {
		run.Priority = w.Priority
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
		_, given := o.Inputs[c.inputs[i].Name]
		c.inputs[i].deferred = o.Operator && !given && c.inputs[i].Default == ""
	}
	assignInputs(c.inputs, o.Inputs, &checker{report: d.report, names: o.Names}, d.root.at)
	w := c.compileWorkflow()
	if err := s.err(); err != nil {
		return nil, c, err
	}
	w.sources, w.givenInputs, w.files, w.edition, w.document = s.used, s.Inputs, s.defaultFiles, s.minEdition, d
	w.code = s.code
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
	// defaultFiles are the file defaults in use whose paths are still relative.
	defaultFiles []Input
	// minEdition is the oldest edition that supports everything compiled so far.
	minEdition edition.Edition
	// onInput applies only to the inputs of the spec itself; see compile.
	onInput func(input string, t Type)
}

// document is a parsed workflow file.
type document struct {
	*reporter
	path string
	// root is nil unless the file is a YAML mapping.
	root *node
	// signatures describes its steps, and outputs has the kinds of the workflow's outputs.
	signatures map[string]*signature
	outputs    map[string]Kind
}

func newSession(o Options) *session {
	s := &session{Options: o, documents: make(map[string]*document), sources: make(map[string]string), used: make(map[string]string), minEdition: edition.First}
	maps.Copy(s.sources, o.Workflows)
	s.Inputs = make(map[string]string) // copied, because the file inputs of registered workflows are added
	maps.Copy(s.Inputs, o.Inputs)
	return s
}

func (s *session) read(path, file, source string) *document {
	d := &document{reporter: newReporter(file, source), path: path}
	s.documents[path], s.order = d, append(s.order, d)
	root := parseDocument(d.reporter)
	if root != nil && root.form != formMapping {
		d.report(root.at, "a workflow must be a mapping with %s, got %s", commaList(specType.names()), root)
		root = nil
	}
	d.root = root
	return d
}

// err returns the problems of all files, or nil.
func (s *session) err() error {
	var all Problems
	for _, d := range s.order {
		if found, ok := d.err().(Problems); ok {
			all = append(all, found...)
		}
	}
	if len(all) == 0 {
		return nil
	}
	return all
}

func (d *document) declaredInputs() []Input {
	return declaredInputs(d.root, &checker{report: d.report})
}

// compiler compiles the steps of one workflow. The compiler of a loop body or inline workflow also resolves the names
// of the enclosing scopes.
type compiler struct {
	*session
	*document
	checker checker
	// outer compiles the enclosing workflow. It is nil at the top level of a file.
	outer      *compiler
	inputs     []Input
	signatures map[string]*signature
	// each holds the variables of the loop whose body this is, by names such as "each" or "each.rate".
	each map[string]referent
	// captured collects the references to values of enclosing scopes, such as "steps.split.train".
	captured map[string]bool
	// known holds the captured values of an existing child run, as JSON by reference.
	known map[string]string
	// usedOutputs collects, by step, the referenced outputs of steps that have child runs.
	usedOutputs map[string]*weirv1.Children
	// needs collects the steps that the current step references, with the position of the first reference.
	needs map[string]span
	// inHandler is set while the current step is a failure handler.
	inHandler bool
	// hasPlaceholder is set if a setting of the current step has a placeholder for a value that is known only when the
	// run starts.
	hasPlaceholder bool
	// firstPassOnly limits each loop to its first value, because an earlier pass of an enclosing loop has checked all
	// of them.
	firstPassOnly bool
	depth         int
	// inlinePath locates a workflow that has no file of its own; see Children.body.
	inlinePath string
}

func (s *session) newCompiler(d *document, outer *compiler) *compiler {
	c := &compiler{session: s, document: d, outer: outer, captured: make(map[string]bool), usedOutputs: make(map[string]*weirv1.Children)}
	if outer != nil {
		c.inputs, c.known, c.depth, c.firstPassOnly = outer.inputs, outer.known, outer.depth+1, outer.firstPassOnly
	}
	c.checker = checker{report: d.report, refer: c.refer, onPlaceholder: func() { c.hasPlaceholder = true }, names: s.Names}
	if d.path == "" {
		c.checker.onInput = s.onInput
	}
	return c
}

// compileWorkflow compiles a whole file.
func (c *compiler) compileWorkflow() *Workflow {
	w := &Workflow{inputs: c.inputs}
	if steps := c.root.get("steps"); steps != nil {
		c.signatures = c.signaturesOf(steps)
	}
	if settings, ok := c.checker.check(specType, c.root, location{at: c.root.at, early: true}); ok {
		settings := settings.(map[string]any)
		w.Name = settings["name"].(string)
		w.Seed = toUint64(settings["seed"])
		w.continueOnFailure = settings["on_failure"] == "continue"
		if name, given := settings["priority"].(string); given {
			w.Priority, _ = ParsePriority(name) // The type allows only valid names.
		}
		w.Starts, w.Overlap = compileStarts(settings, c.root.get("start"), c.report)
	}
	w.steps = c.compileSteps(c.root.get("steps"))
	w.results = c.compileResults(c.root.get("outputs"))
	return w
}

// compileResults compiles the "outputs" section.
func (c *compiler) compileResults(section *node) map[string]string {
	if section == nil || len(section.fields) == 0 {
		return nil
	}
	results := make(map[string]string)
	for _, f := range section.fields {
		if !compiledPattern(inputPattern).MatchString(f.name) {
			c.report(f.at, "an output name must start with a letter and contain only letters, digits and '_', got %q", f.name)
			continue
		}
		text, ok := f.value.value.(string)
		if found, _ := references(text); !ok || len(found) != 1 || found[0].start != 0 || found[0].end != len(text) {
			c.report(f.value.at, "an output must be a reference, such as ${steps.train.model}, got %s", f.value)
			continue
		} else if _, ok := c.refer(found[0].path, f.value.at); ok {
			results[f.name] = text
		}
	}
	c.recordUsedOutputs()
	return results
}

// toUint64 converts a checked integer setting.
func toUint64(value any) uint64 {
	switch value := value.(type) {
	case int:
		return uint64(value)
	case int64:
		return uint64(value)
	case uint64:
		return value
	}
	panic(fmt.Sprintf("workflow: %T is not an integer", value))
}

// compileSteps compiles a "steps" section and sorts the steps topologically.
func (c *compiler) compileSteps(section *node) []*weirv1.Step {
	if section == nil || section.value == invalid {
		return nil
	}
	if section.form != formMapping || len(section.fields) == 0 {
		c.report(section.at, "'steps' must be a mapping from names to steps, got %s", section)
		return nil
	}
	if len(section.fields) > maxSteps {
		c.report(section.fields[maxSteps].at, "the workflow has %d steps; the limit is %d", len(section.fields), maxSteps)
		return nil
	}
	if c.signatures == nil {
		c.signatures = c.signaturesOf(section)
	}
	section = c.addImplicitExports(section)
	graph := graph{edges: make(map[string]map[string]span)}
	byName := make(map[string]*weirv1.Step)
	for _, f := range section.fields {
		c.needs, c.inHandler = make(map[string]span), c.isHandler(f.value)
		byName[f.name] = c.compileStep(f)
		graph.add(f.name, c.needs)
	}
	c.needs, c.inHandler, c.minEdition = nil, false, max(c.minEdition, c.checker.minEdition)
	waitForAll(&graph, byName)
	order, cycle, at := graph.sort()
	if cycle != nil {
		c.report(at, "dependency cycle: %s", strings.Join(cycle, " → "))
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
	waits := make(map[string]bool)
	for name, step := range steps {
		waits[name] = step != nil && step.OutlivesFailure && len(step.After) == 0
	}
	downstream := make(map[string]bool) // for each visited step, whether it is such a handler or depends on one
	var isDownstream func(name string) bool
	isDownstream = func(name string) bool {
		if known, visited := downstream[name]; visited {
			return known
		}
		downstream[name] = waits[name]
		for needed := range g.edges[name] {
			if isDownstream(needed) {
				downstream[name] = true
			}
		}
		return downstream[name]
	}
	for _, name := range g.names {
		isDownstream(name)
	}
	for _, name := range g.names {
		if !waits[name] {
			continue
		}
		for _, other := range g.names {
			if _, needed := g.edges[name][other]; !needed && !downstream[other] {
				g.edges[name][other] = span{}
				steps[name].After = append(steps[name].After, other)
			}
		}
		steps[name].Needs = sortedKeys(g.edges[name])
	}
}

// recordUsedOutputs records which outputs of child runs are referenced. The parent run stores only those.
func (c *compiler) recordUsedOutputs() {
	for name, children := range c.usedOutputs {
		if u := c.signatures[name]; u != nil && u.children != nil {
			for _, output := range children.Wanted {
				addUsedOutput(u.children, output)
			}
		}
	}
}

// nameOfRun returns the workflow name of a child run whose body is inline.
func nameOfRun(workflow, steps string) string {
	return cmp.Or(workflow, "workflow") + "/" + steps
}
