package workflow

import (
	"maps"
	"strings"

	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// literals maps references such as "each.rate" and "inputs.rate" to the values that the spec lists for them.
type literals map[string][]*syntax.Node

// visitRespelled visits the values whose spelling may change when they are inserted into a string. Loops and inputs hold
// parsed values, so 3.10 arrives as 3.1, whereas it stays 3.10 if it is written directly in a string setting.
func visitRespelled(root *syntax.Node, visit func(*syntax.Node)) {
	known := make(literals)
	for _, f := range root.Get("inputs").FieldsOrNil() {
		kind, defaultValue := f.Value.Get("type"), f.Value.Get("default")
		if defaultValue != nil && kind != nil && kind.Text != string(Text) && kind.Text != string(File) {
			known["inputs."+f.Name] = []*syntax.Node{defaultValue}
		}
	}
	known.checkSteps(root.Get("steps"), visit)
}

func (l literals) checkSteps(steps *syntax.Node, visit func(*syntax.Node)) {
	for _, step := range steps.FieldsOrNil() {
		inner := l.withLoop(step.Value.Get("each"), visit)
		inner.checkSteps(step.Value.Get("steps"), visit)
		// The Python package chooses the spelling in the workflows that it writes, so their users cannot change it.
		if with := step.Value.Get("with"); with != nil && !callsFunction(with.Get("command")) {
			inner.checkSetting(operator.OfStep(step.Value).Settings, with, visit)
		}
	}
}

// callsFunction reports whether a command is python3 -m weir FILE:NAME.
func callsFunction(command *syntax.Node) bool {
	return command != nil && len(command.Items) > 3 && command.Items[1].Text == "-m" && command.Items[2].Text == "weir"
}

// withLoop returns the literals that are visible in the body of a loop. It visits octal numbers, whose value changes
// wherever they are used.
func (l literals) withLoop(each *syntax.Node, visit func(*syntax.Node)) literals {
	if each == nil {
		return l
	}
	local := make(literals)
	add := func(name string, n *syntax.Node) {
		local[name] = append(local[name], n)
		if n.Form == syntax.FormInteger && operator.OctalPattern.MatchString(n.Text) {
			visit(n)
		}
	}
	for _, item := range each.Items {
		add("each", item)
		for _, f := range item.Fields {
			add("each."+f.Name, f.Value)
		}
	}
	for _, f := range each.Fields {
		for _, item := range f.Value.Items {
			add("each."+f.Name, item)
		}
	}
	all := maps.Clone(l)
	if each.Form != syntax.FormMapping {
		delete(all, "each") // The loop may be over a range or an output.
	}
	maps.Copy(all, local)
	return all
}

func (l literals) checkSetting(t Type, n *syntax.Node, visit func(*syntax.Node)) {
	for _, item := range n.Items {
		l.checkSetting(t.Member(""), item, visit)
	}
	for _, f := range n.Fields {
		l.checkSetting(t.Member(f.Name), f.Value, visit)
	}
	if n.Form != syntax.FormString {
		return
	}
	found, _ := expression.References(n.Text) // Compile has checked it.
	for _, r := range found {
		isWholeValue := r.End-r.Start == len(n.Text)
		if isWholeValue && (t.Kind != Text || r.Path[0] == "inputs") { // An input that is declared as a number and used on its own is meant as a number.
			continue
		}
		for _, value := range l[strings.Join(r.Path, ".")] {
			if !isWholeValue || !strings.Contains(strings.ToLower(value.Text), "e-") { // The same holds for a loop value such as 1e-3.
				visit(value)
			}
		}
	}
}

func reportSpelling(n *syntax.Node, p *syntax.Reporter) {
	if n.Form != syntax.FormInteger && n.Form != syntax.FormNumber && n.Form != syntax.FormBoolean {
		return
	}
	if encoded := syntax.EncodeJSON(n.Value); encoded != n.Text {
		p.Report(n.At, "%s is not a string, so steps receive it as %s; write %q in quotes to keep it as it is, or write %[2]s", n.Text, encoded, n.Text)
	}
}
