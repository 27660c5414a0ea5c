package workflow

import (
	"strings"
	"sync"

	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// Interface describes a workflow that is used as an operator.
type Interface struct {
	Name, Description string
	Inputs            []Input
	Outputs           []Output
}

// Describe returns the inputs and outputs of a workflow. workflows is as in Options.
func Describe(file, source string, workflows map[string]string) (*Interface, error) {
	s := newSession(Options{Workflows: workflows})
	d := s.read("", file, source)
	if d.root == nil {
		return nil, s.err()
	}
	c := s.newCompiler(d, nil)
	c.inputs = d.declaredInputs()
	if steps := d.root.Get("steps"); steps != nil {
		c.signatures = c.signaturesOf(steps)
	}
	iface := &Interface{Inputs: c.inputs}
	for name, text := range map[string]*string{"name": &iface.Name, "description": &iface.Description} {
		if n := d.root.Get(name); n != nil {
			*text = n.Text
		}
	}
	if outputs := d.root.Get("outputs"); outputs != nil {
		for _, f := range outputs.Fields {
			iface.Outputs = append(iface.Outputs, Output{Name: f.Name, Kind: c.kindOf(f.Value), Doc: f.Value.Text})
		}
	}
	return iface, s.err()
}

// stepWithoutAliases applies WithoutAliases to a step, to the settings of its operator and to its nested steps.
func stepWithoutAliases(step *syntax.Node) *syntax.Node {
	if step == nil {
		return nil
	}
	step = stepType.WithoutAliases(step).WithField("with", operator.OfStep(step).Settings.WithoutAliases(step.Get("with")))
	for _, inner := range step.Get("steps").FieldsOrNil() {
		step = step.WithField("steps", step.Get("steps").WithField(inner.Name, stepWithoutAliases(inner.Value)))
	}
	return step
}

// storedPaths maps each alias to the stored name of its setting, qualified by the enclosing setting if there is one.
var storedPaths = sync.OnceValue(func() map[string]string {
	paths := make(map[string]string)
	var visit func(t Type, prefix string)
	visit = func(t Type, prefix string) {
		for _, s := range t.Settings {
			if s.Alias != "" {
				paths[s.Alias] = prefix + s.Name
			}
			visit(s.Type, s.Name+".")
		}
	}
	for _, op := range Operators() {
		visit(op.Settings, "")
	}
	paths[searchType.Settings[0].Alias] = searchType.Settings[0].Name // compileChildRuns stores it outside of search.
	return paths
})

// StoredName translates a parameter name that ends in an alias to the name under which runs store the parameter. For
// example, learning_rate becomes optimizer.rate, and train.optimizer.learning_rate becomes train.optimizer.rate. ok is
// false for other names, including the names of other values, such as each.learning_rate.
func StoredName(name string) (stored string, ok bool) {
	start := strings.LastIndexByte(name, '.') + 1
	path, ok := storedPaths()[name[start:]]
	parent := path[:strings.IndexByte(path, '.')+1]
	if !ok || start == 0 {
		return path, ok
	}
	if !strings.HasSuffix("."+name[:start], "."+parent) {
		return "", false
	}
	return name[:start] + path[len(parent):], true
}
