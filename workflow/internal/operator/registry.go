// Package operator defines the built-in operators, and the type system that describes and validates their settings.
//
// Each operator is registered in a file that is named after it; compare.go is a small example. Validation, the JSON
// Schema, the Python functions and the reference page are all derived from these definitions. The code that runs an
// operator is in package worker. Start with Operator, Traits and Setting. Checker validates a value against a Type.
package operator

import (
	"cmp"
	"math"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// Operator defines a built-in kind of step: its settings, its outputs and the processes that run it.
type Operator struct {
	Name string
	Doc  string
	Traits
	// Summary lists the phrases that the CLI prints for a step that has succeeded. Each names one output in braces, as in
	// "loss {loss}", and is omitted if that output is not set.
	Summary []string
	// Tunable lists the paths of the commonly tuned settings, which the console offers in its form for a new run.
	Tunable []string
	// Settings is the type of the step's "with" section.
	Settings Type
	Outputs  []Output
	// OpenOutputs is set if a step can have further outputs, whose names are known only at run time.
	OpenOutputs bool
	// Gang lists the processes that a step needs at the same time.
	Gang []Place
	// Since is set if the last release lacks the operator. A run that uses it needs nodes of that edition.
	Since edition.Edition
	// Computes is set if the outputs depend only on the settings, the data and the seed, so that they can be cached.
	Computes bool
	// Outlives is set if the processes keep running after the run has ended, and are restarted for as long as they are
	// needed.
	Outlives bool
	// Retries and Restarts are the defaults of the step fields with these names.
	Retries, Restarts int
	// rule, if set, validates settings that depend on each other, and may fill in config. with is the section as it was
	// written. It returns the path of the offending setting and a problem, or two empty strings.
	rule func(config map[string]any, with *syntax.Node) (setting, problem string)
	// warn, if set, reports constructs in a step that are valid but probably mistakes.
	warn func(step syntax.Field, p *syntax.Reporter)
	// checkColumns, if set, reports columns that the compiled settings name but the tables do not have.
	checkColumns func(p *syntax.Reporter, config string, with *syntax.Node, columns func(file string) []string)
	// moreOutputs, if set, returns the outputs whose names the settings of a step determine.
	moreOutputs func(with *syntax.Node) []Output
	// position orders the operators in lists and documentation. Operators without a position follow, sorted by name.
	position int
}

// Output is a value that other steps can reference.
type Output struct {
	Name string
	Kind Kind
	Doc  string
	// Needs, if not empty, names the setting without which the output does not exist.
	Needs string
}

// Place is a role in a gang. Count names the setting that holds its number of processes; empty means one process.
type Place struct {
	Role  weirv1.Role
	Count string
}

// oneWorker is the gang of an operator that runs in a single worker process.
var oneWorker = []Place{{Role: weirv1.Role_ROLE_WORKER}}

// severalWorkers is the gang of an operator that divides its work among the processes that its setting "workers" counts.
var severalWorkers = []Place{{Role: weirv1.Role_ROLE_WORKER, Count: "workers"}}

// registry holds the built-in operators. Only register modifies it, while the package is initialized.
var registry []Operator

// register adds an operator to the registry. The file that defines the operator calls it in a package-level declaration.
// The order of the registry does not depend on the order of these calls.
func register(o Operator) bool {
	if Named(o.Name) != nil {
		panic("workflow: duplicate operator " + o.Name)
	}
	registry = append(registry, o)
	slices.SortFunc(registry, func(a, b Operator) int {
		return cmp.Or(cmp.Compare(cmp.Or(a.position, math.MaxInt), cmp.Or(b.position, math.MaxInt)), cmp.Compare(a.Name, b.Name))
	})
	return true
}

// All returns the built-in operators. The caller must not modify them.
func All() []Operator { return registry }

// AllNames returns the names of the built-in operators.
func AllNames() []string {
	names := make([]string, len(registry))
	for i, o := range registry {
		names[i] = o.Name
	}
	return names
}

// ForStep returns a copy of the operator without the outputs that require a setting which the step does not have.
func (o *Operator) ForStep(settings *syntax.Node) *Operator {
	step := *o
	step.Outputs = slices.DeleteFunc(slices.Clone(o.Outputs), func(output Output) bool {
		return output.Needs != "" && settings.Get(output.Needs) == nil
	})
	if o.moreOutputs != nil {
		step.Outputs = append(step.Outputs, o.moreOutputs(settings)...)
	}
	return &step
}

// MissingSettingHint names the setting that an output requires, as a suffix for a message. It returns "" if there is
// none.
func (o *Operator) MissingSettingHint(output string) string {
	for _, known := range Named(o.Name).Outputs {
		if known.Name == output && known.Needs != "" {
			return ": that output requires the setting " + known.Needs
		}
	}
	return ""
}

// Named returns a built-in operator, or nil. The caller must not modify it.
func Named(name string) *Operator {
	for i := range registry { // Without copying: the state machine calls this for every step that it visits.
		if registry[i].Name == name {
			return &registry[i]
		}
	}
	return nil
}

// OutputKind returns the kind of an output, and whether a step can have it.
func (o *Operator) OutputKind(name string) (Kind, bool) {
	for _, output := range o.Outputs {
		if output.Name == name {
			return output.Kind, true
		}
	}
	return Any, o.OpenOutputs
}

// OutputNames returns the names of the declared outputs.
func (o *Operator) OutputNames() []string {
	names := make([]string, len(o.Outputs))
	for i, output := range o.Outputs {
		names[i] = output.Name
	}
	return names
}

// OfStep returns the built-in operator that a step of a spec names, or the zero Operator.
func OfStep(step *syntax.Node) *Operator {
	return cmp.Or(Named(step.Get("operator").StringValue()), new(Operator))
}

// ApplyRule runs the operator's rule on checked settings. with is the section as it was written, without aliases. It
// returns the path of the offending setting and a problem, or two empty strings.
func ApplyRule(o *Operator, config map[string]any, with *syntax.Node) (setting, problem string) {
	if o.rule == nil {
		return "", ""
	}
	return o.rule(config, with)
}

// ReportWarnings reports the warnings of a step's operator.
func ReportWarnings(step syntax.Field, p *syntax.Reporter) {
	if warn := OfStep(step.Value).warn; warn != nil {
		warn(step, p)
	}
}

// ReportUnknownColumns reports the columns that a compiled step names but its tables do not have. with is the step's
// section in the spec, and columns returns the columns of a file, or nil if they are unknown.
func ReportUnknownColumns(p *syntax.Reporter, step *weirv1.Step, with *syntax.Node, columns func(file string) []string) {
	if o := Named(step.Operator); o != nil && o.checkColumns != nil {
		o.checkColumns(p, step.Config, with, columns)
	}
}
