package operator

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// resolve substitutes the references in n whose values are known, and type-checks the others. deferred means that the
// value is known only after the referenced steps have ended. It returns nil after reporting a problem.
func (c *Checker) resolve(t Type, n *syntax.Node, loc Location) (resolved *syntax.Node, deferred bool) {
	text, isText := n.Value.(string)
	if !isText || c.Refer == nil || n.Literal {
		return n, false
	}
	found, malformed := expression.References(text)
	if malformed != nil {
		problem := malformed.Error()
		if names := strings.Split(text[malformed.Start:malformed.End], "."); names[0] == "${each" && len(names) > 2 {
			problem = fmt.Sprintf("a reference cannot select a field of each.%s; pass ${each.%[1]s} as a whole, "+
				"or loop over a list of mappings and write ${each.KEY}", names[1])
		}
		c.Report(n.Subspan(text, malformed.Start, malformed.End), "%s", problem)
		return nil, false
	}
	if len(found) == 0 {
		return n, false
	}
	if len(found) == 1 && found[0].Start == 0 && found[0].End == len(text) {
		return c.resolveWhole(t, n, found[0], loc)
	}
	return c.resolveEmbedded(t, n, text, found, loc)
}

// resolveWhole resolves a string that is exactly one reference.
func (c *Checker) resolveWhole(t Type, n *syntax.Node, r expression.Reference, loc Location) (*syntax.Node, bool) {
	target, ok := c.Refer(r.Path, n.At)
	if c.OnInput != nil && r.Path[0] == "inputs" {
		c.OnInput(r.Path[1], t)
	}
	switch {
	case !ok:
		return nil, false
	case loc.Early && target.SameRun:
		c.Report(n.At, "%s must be known before the run starts, so it cannot come from a step", loc.Path)
		return nil, false
	case t.Table && (target.Kind == Dataset || (target.Kind == "" && target.isComposite())):
		return forceString(n), true
	case !t.Kind.Accepts(target.Kind):
		c.Report(n.At, "%s must be %s, but %s is %s", loc.Path, t.Expectation(), strings.Join(r.Path, "."), WithArticle(target.Kind))
		return nil, false
	case t.Kind == Text && target.isComposite():
		return forceString(n), true
	case t.JSON && !target.FromStep && isCollection(target.Value):
		return syntax.NodeOf(target.Value.EmbeddedText(), n.At), false
	case t.JSON && !target.FromStep && target.Value != nil && target.Value.Form == syntax.FormNull:
		return syntax.NodeOf(target.Value.EmbeddedText(), n.At), false
	}
	switch {
	case target.Value != nil && (loc.Early || !target.FromStep):
		return target.Value, false
	case loc.Early:
		c.OnPlaceholder()
		return placeholder(t, n.At), false
	}
	return n, true
}

// isComposite reports whether the target is a list or a mapping, such as a model. A file is not composite, because the step
// that reads it gets a path.
func (r Referent) isComposite() bool {
	return r.Kind.IsArtifact() || r.Kind == List || (r.Kind == "" && r.FromStep && isCollection(r.Value))
}

// isCollection reports whether n is a known list, or a known mapping other than a file.
func isCollection(n *syntax.Node) bool {
	return n != nil && (n.Form == syntax.FormList || (n.Form == syntax.FormMapping && n.Get("$file") == nil))
}

// forceString makes a reference expand to a JSON string instead of a list or mapping. It appends a space, which turns
// it into an embedded reference and keeps the JSON valid.
func forceString(n *syntax.Node) *syntax.Node {
	copied := *n
	copied.Text = n.Value.(string) + " "
	copied.Value = copied.Text
	return &copied
}

// placeholder returns an arbitrary value of type t, to stand in for one that is not known yet.
func placeholder(t Type, at syntax.Span) *syntax.Node {
	switch {
	case len(t.Choices) > 0:
		return syntax.NodeOf(t.Choices[0], at)
	case t.Kind == Integer, t.Kind == Number, t.Kind == Size:
		return syntax.NodeOf(json.Number(strconv.Itoa(int(t.Range.Low)+1)), at)
	case t.Kind == Duration:
		return syntax.NodeOf("1s", at)
	case t.Kind == Span, t.Kind == Elastic, t.Kind == Share:
		return syntax.NodeOf(json.Number("1"), at)
	case t.Kind == Boolean:
		return syntax.NodeOf(false, at)
	case t.Kind == List:
		return syntax.NodeOf([]any{}, at)
	case t.Kind == Object, t.Kind == Map:
		return syntax.NodeOf(map[string]any{}, at)
	}
	return syntax.NodeOf("x", at)
}

// resolveEmbedded resolves references within other text.
func (c *Checker) resolveEmbedded(t Type, n *syntax.Node, text string, found []expression.Reference, loc Location) (*syntax.Node, bool) {
	if t.Kind != Text && t.Kind != File && t.Kind != Size && t.Kind != JSON && t.Kind != Any {
		c.Report(n.At, "%s must be %s, but a reference embedded in other text yields a string", loc.Path, t.Expectation())
		return nil, false
	}
	var result strings.Builder
	end, deferred, ok := 0, false, true
	for _, r := range found {
		result.WriteString(text[end:r.Start])
		end = r.End
		at := n.Subspan(text, r.Start, r.End)
		target, known := c.Refer(r.Path, at)
		switch {
		case !known:
			ok = false
		case loc.Early && target.SameRun:
			c.Report(at, "%s must be known before the run starts, so it cannot come from a step", loc.Path)
			return nil, false
		case target.Value != nil && (loc.Early || (!target.FromStep && !altersSyntax(target.Value, text[end:]))):
			result.WriteString(expression.Escape(target.Value.EmbeddedText()))
		case loc.Early:
			c.OnPlaceholder()
			return placeholder(t, n.At), false
		default:
			deferred = true
			result.WriteString(text[r.Start:r.End])
		}
	}
	if !ok {
		return nil, false
	}
	result.WriteString(text[end:])
	return &syntax.Node{Form: syntax.FormString, Value: result.String(), Text: result.String(), At: n.At, Size: 1}, deferred
}

// altersSyntax reports whether a value could form "${" or "$${" with the text that follows it. Such a value is inserted
// only when its step is queued, because the result is not parsed again then.
func altersSyntax(value *syntax.Node, following string) bool {
	return strings.HasSuffix(value.StringValue(), "$") && (strings.HasPrefix(following, "$") || strings.HasPrefix(following, "{"))
}

// Referent is what the compiler knows about the target of a reference.
type Referent struct {
	// Kind is empty if the value is known, or if it is a loop value of any kind.
	Kind Kind
	// Value is nil if it is not known yet.
	Value *syntax.Node
	// FromStep marks an output of a step. It is substituted only when the step that reads it is queued.
	FromStep bool
	// SameRun marks an output of a step of the same workflow, which is not known when the run starts.
	SameRun bool
	// Dynamic marks a loop value that is not known yet, such as an item of a list that a step outputs. It may be a
	// mapping, so any field of it may be referenced.
	Dynamic bool
}
