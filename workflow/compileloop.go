package workflow

import (
	"slices"

	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/sweep"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// loop is a compiled "each".
type loop struct {
	// config is the input of sweep.Values. It may contain references to steps.
	config any
	// names are the loop variables, such as "each" or "each.rate".
	names []string
	// values has at least one referent for each variable.
	values [][]operator.Referent
}

// numPasses returns how often the loop body must be compiled to cover every value of every variable. That is the length
// of the longest list, not the number of combinations.
func (l *loop) numPasses(firstPassOnly bool) int {
	count := 1
	for _, values := range l.values {
		count = max(count, len(values))
	}
	if firstPassOnly {
		return 1
	}
	return count
}

// valuesAt returns the values of the variables in a pass.
func (l *loop) valuesAt(pass int) map[string]operator.Referent {
	values := make(map[string]operator.Referent, len(l.names))
	for i, name := range l.names {
		values[name] = l.values[i][pass%len(l.values[i])]
	}
	return values
}

// compileEach compiles the "each" of a step. If there is none, it returns a loop without variables. isSearch is set for
// random search, which also accepts intervals.
func (c *compiler) compileEach(n *syntax.Node, isSearch bool) *loop {
	l := &loop{}
	if n == nil || n.Value == syntax.Invalid {
		return l
	}
	if n.Form != syntax.FormMapping {
		values, known := c.compileValues("each", n, isSearch)
		l.config = values
		l.names = []string{"each"}
		l.values = [][]operator.Referent{known}
		for _, name := range commonNames(itemsWithKnownShape(values)) {
			parts := make([]operator.Referent, len(known))
			for i := range known {
				parts[i] = fieldOf(known[i], name)
			}
			l.names = append(l.names, "each."+name)
			l.values = append(l.values, parts)
		}
		return l
	}
	var dimensions []any
	for _, f := range n.Fields {
		if !operator.CompiledPattern(inputPattern).MatchString(f.Name) {
			c.Report(f.At, "a loop variable name must start with a letter and contain only letters, digits and '_', got %q", f.Name)
		}
		for outer := c; outer != nil; outer = outer.outer {
			if _, exists := outer.loopVars["each."+f.Name]; exists {
				c.Report(f.At, "an enclosing loop already has a variable named %s; rename one of them", f.Name)
			}
		}
		values, known := c.compileValues(f.Name, f.Value, isSearch)
		dimensions = append(dimensions, map[string]any{"name": f.Name, "values": values})
		l.names = append(l.names, "each."+f.Name)
		l.values = append(l.values, known)
	}
	if len(dimensions) == 0 {
		c.Report(n.At, "each has no values")
	}
	l.config = map[string]any{"names": dimensions}
	return l
}

// itemsWithKnownShape returns a compiled list without the items that are references, whose fields are not known yet.
func itemsWithKnownShape(values any) *syntax.Node {
	list, _ := values.([]any)
	return syntax.NodeOf(slices.DeleteFunc(slices.Clone(list), isReference), syntax.Span{})
}

// isReference reports whether a value is a string that consists of one reference.
func isReference(value any) bool { return referencePath(value) != nil }

// referencePath returns the path of a value that consists of one reference, and nil for any other value.
func referencePath(value any) []string {
	text, _ := value.(string)
	found, _ := expression.References(text)
	if len(found) != 1 || found[0].Start != 0 || found[0].End != len(text) {
		return nil
	}
	return found[0].Path
}

// commonNames returns the keys that all mappings in a list have, such as rate in [{rate: 0.1, units: 8}, {rate: 0.01}].
func commonNames(list *syntax.Node) (names []string) {
	if list == nil || len(list.Items) == 0 {
		return nil
	}
	for _, f := range list.Items[0].Fields {
		if !slices.ContainsFunc(list.Items, func(item *syntax.Node) bool { return item.Get(f.Name) == nil }) {
			names = append(names, f.Name)
		}
	}
	return names
}

// fieldOf returns the referent of a field of a loop value.
func fieldOf(parent operator.Referent, name string) operator.Referent {
	if parent.Value == nil {
		return operator.Referent{}
	}
	return operator.Referent{Value: parent.Value.Get(name)}
}

// compileValues compiles the values of one loop variable.
func (c *compiler) compileValues(name string, n *syntax.Node, searches bool) (config any, known []operator.Referent) {
	unknown := []operator.Referent{{Kind: ""}}
	if n.Value == syntax.Invalid {
		return nil, unknown
	}
	if n.Form == syntax.FormList {
		if len(n.Items) == 0 || len(n.Items) > sweep.MaxRuns {
			c.Report(n.At, "%s has %d values; a list in the workflow file must have 1 to %d, and longer ones can come from an input or a step",
				name, len(n.Items), sweep.MaxRuns)
			return nil, unknown
		}
		values := make([]any, len(n.Items))
		for i, item := range n.Items {
			value, deferred := c.literal(item)
			values[i] = value
			if deferred {
				known = append(known, operator.Referent{Dynamic: isReference(value)})
				continue
			}
			known = append(known, operator.Referent{Value: syntax.NodeOf(unescapeAll(value), item.At)})
		}
		return values, known
	}
	value, deferred := c.literal(n)
	if deferred {
		return value, []operator.Referent{{Dynamic: true}}
	}
	if value == nil {
		return value, unknown
	}
	text, _ := value.(string)
	if interval, ok, err := sweep.ParseInterval(text); searches && ok {
		if err != nil {
			c.Report(n.At, "%v", err)
			return nil, unknown
		}
		return value, []operator.Referent{{Value: syntax.NodeOf(interval.At(0), n.At)}, {Value: syntax.NodeOf(interval.At(1), n.At)}}
	}
	if sweep.Len(value) > sweep.MaxRuns && !searches {
		return value, sampleReferents(unescapeAll(value), n.At)
	}
	values, err := sweep.EnumerateValues(unescapeAll(value))
	if err != nil {
		c.Report(n.At, "%v", err)
		return nil, unknown
	}
	for _, value := range values {
		known = append(known, operator.Referent{Value: syntax.NodeOf(value, n.At)})
	}
	if len(values) == 0 {
		return value, []operator.Referent{{Dynamic: true}} // Without items, their fields are unknown.
	}
	return value, known
}

// literal converts n to a JSON value. References to steps are kept, and deferred reports whether there are any.
func (c *compiler) literal(n *syntax.Node) (value any, deferred bool) {
	switch n.Form {
	case syntax.FormList:
		values := make([]any, len(n.Items))
		for i, item := range n.Items {
			var itemDeferred bool
			values[i], itemDeferred = c.literal(item)
			deferred = deferred || itemDeferred
		}
		return values, deferred
	case syntax.FormMapping:
		values := make(map[string]any)
		for _, f := range n.Fields {
			var fieldDeferred bool
			values[f.Name], fieldDeferred = c.literal(f.Value)
			deferred = deferred || fieldDeferred
		}
		return values, deferred
	case syntax.FormString:
		text := n.Value.(string)
		if n.Literal {
			return expression.Escape(text), false
		}
		if path := referencePath(text); path != nil {
			target, ok := c.resolveReference(path, n.At)
			if ok && target.Value != nil && !target.FromStep {
				return c.literal(target.Value)
			}
			return text, true
		}
		value, ok := c.checker.Check(Type{Kind: Text}, n, operator.Location{Path: "each", At: n.At})
		if !ok {
			return nil, false
		}
		return value, hasReferences(text)
	}
	return n.Value, false
}

// unescapeAll returns a copy of a JSON value in which all strings are unescaped.
func unescapeAll(value any) any {
	copied, err := syntax.DecodeJSON(syntax.EncodeJSON(value)) // ExpandAll modifies lists and mappings in place.
	if err != nil {
		return value
	}
	unescaped, err := expression.ExpandAll(copied, func(r expression.Reference) (any, error) { return r.String(), nil })
	if err != nil {
		return value
	}
	return unescaped
}
