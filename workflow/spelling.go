package workflow

import (
	"maps"
	"strings"
)

// literals maps references such as "each.rate" and "inputs.rate" to the values that the spec lists for them.
type literals map[string][]*node

// checkSpelling warns of numbers whose spelling changes when they are inserted into a string. Loops and inputs hold
// parsed values, so 3.10 arrives as 3.1, whereas it stays 3.10 if it is written directly in a string setting.
func checkSpelling(root *node, p *reporter) {
	known := make(literals)
	for _, f := range root.get("inputs").fieldsOrNil() {
		kind, defaultValue := f.value.get("type"), f.value.get("default")
		if defaultValue != nil && kind != nil && kind.text != string(Text) && kind.text != string(File) {
			known["inputs."+f.name] = []*node{defaultValue}
		}
	}
	known.checkSteps(root.get("steps"), p)
}

func (l literals) checkSteps(steps *node, p *reporter) {
	for _, step := range steps.fieldsOrNil() {
		inner := l.withLoop(step.value.get("each"), p)
		inner.checkSteps(step.value.get("steps"), p)
		// The Python package chooses the spelling in the workflows that it writes, so their users cannot change it.
		if with := step.value.get("with"); with != nil && !callsFunction(with.get("command")) {
			inner.checkSetting(operatorOf(step.value).Settings, with, p)
		}
	}
}

// callsFunction reports whether a command is python3 -m weir FILE:NAME.
func callsFunction(command *node) bool {
	return command != nil && len(command.items) > 3 && command.items[1].text == "-m" && command.items[2].text == "weir"
}

// withLoop returns the literals that are visible in the body of a loop. It warns of octal numbers, whose value changes
// wherever they are used.
func (l literals) withLoop(each *node, p *reporter) literals {
	if each == nil {
		return l
	}
	local := make(literals)
	add := func(name string, n *node) {
		if local[name] = append(local[name], n); n.form == formInteger && octal.MatchString(n.text) {
			reportSpelling(n, p)
		}
	}
	for _, item := range each.items {
		add("each", item)
		for _, f := range item.fields {
			add("each."+f.name, f.value)
		}
	}
	for _, f := range each.fields {
		for _, item := range f.value.items {
			add("each."+f.name, item)
		}
	}
	all := maps.Clone(l)
	if each.form != formMapping {
		delete(all, "each") // The loop may be over a range or an output.
	}
	maps.Copy(all, local)
	return all
}

func (l literals) checkSetting(t Type, n *node, p *reporter) {
	for _, item := range n.items {
		l.checkSetting(t.member(""), item, p)
	}
	for _, f := range n.fields {
		l.checkSetting(t.member(f.name), f.value, p)
	}
	if n.form != formString {
		return
	}
	found, _ := references(n.text) // Compile has checked it.
	for _, r := range found {
		alone := r.end-r.start == len(n.text)
		if alone && (t.Kind != Text || r.path[0] == "inputs") { // An input that is declared as a number and used on its own is meant as a number.
			continue
		}
		for _, value := range l[strings.Join(r.path, ".")] {
			if !alone || !strings.Contains(strings.ToLower(value.text), "e-") { // The same holds for a loop value such as 1e-3.
				reportSpelling(value, p)
			}
		}
	}
}

func reportSpelling(n *node, p *reporter) {
	if n.form != formInteger && n.form != formNumber && n.form != formBoolean {
		return
	}
	if printed := encodeJSON(n.value); printed != n.text {
		p.report(n.at, "%s is not a string, so steps receive it as %s; write %q in quotes to keep it as it is, or write %[2]s", n.text, printed, n.text)
	}
}
