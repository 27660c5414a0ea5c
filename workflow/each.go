package workflow

import "slices"

// loop is a compiled "each".
type loop struct {
	// config is the input of sweep.Combinations. It may contain references to steps.
	config any
	// names are the loop variables, such as "each" or "each.rate".
	names []string
	// values has at least one referent for each variable.
	values [][]referent
}

// passes returns how often the loop body must be compiled to cover every value of every variable. That is the length of
// the longest list, not the number of combinations.
func (l *loop) passes(firstPassOnly bool) int {
	most := 1
	for _, values := range l.values {
		most = max(most, len(values))
	}
	if firstPassOnly {
		return 1
	}
	return most
}

// at returns the values of the variables in a pass.
func (l *loop) at(pass int) map[string]referent {
	values := make(map[string]referent, len(l.names))
	for i, name := range l.names {
		values[name] = l.values[i][pass%len(l.values[i])]
	}
	return values
}

// compileEach compiles the "each" of a step. If there is none, it returns a loop without variables. searches is set for
// random search, which also accepts intervals.
func (c *compiler) compileEach(n *node, searches bool) *loop {
	l := &loop{}
	if n == nil || n.value == invalid {
		return l
	}
	if n.form != formMapping {
		values, known := c.compileValues("each", n, searches)
		l.config, l.names, l.values = values, []string{"each"}, [][]referent{known}
		for _, name := range commonNames(n) {
			parts := make([]referent, len(known))
			for i := range known {
				parts[i] = partOf(known[i], name)
			}
			l.names, l.values = append(l.names, "each."+name), append(l.values, parts)
		}
		return l
	}
	var dimensions []any
	runs := 1
	for _, f := range n.fields {
		if !compiledPattern(inputPattern).MatchString(f.name) {
			c.report(f.at, "a loop variable name must start with a letter and contain only letters, digits and '_', got %q", f.name)
		}
		for outer := c; outer != nil; outer = outer.outer {
			if _, taken := outer.each["each."+f.name]; taken {
				c.report(f.at, "an enclosing loop already has a variable named %s; rename one of them", f.name)
			}
		}
		values, known := c.compileValues(f.name, f.value, searches)
		if runs *= max(len(known), 1); runs > maxEach && !searches {
			c.report(n.at, "at least %d combinations; the limit for a loop is %d", runs, maxEach)
			runs = 1
		}
		dimensions = append(dimensions, map[string]any{"name": f.name, "values": values})
		l.names, l.values = append(l.names, "each."+f.name), append(l.values, known)
	}
	if len(dimensions) == 0 {
		c.report(n.at, "each has no values")
	}
	l.config = map[string]any{"names": dimensions}
	return l
}

// commonNames returns the keys that all mappings in a list have, such as rate in [{rate: 0.1, units: 8}, {rate: 0.01}].
func commonNames(list *node) (names []string) {
	if list == nil || len(list.items) == 0 {
		return nil
	}
	for _, f := range list.items[0].fields {
		if !slices.ContainsFunc(list.items, func(item *node) bool { return item.get(f.name) == nil }) {
			names = append(names, f.name)
		}
	}
	return names
}

// partOf returns the referent of a field of a loop value.
func partOf(whole referent, name string) referent {
	if whole.value == nil {
		return referent{}
	}
	return referent{value: whole.value.get(name)}
}

// compileValues compiles the values of one loop variable.
func (c *compiler) compileValues(name string, n *node, searches bool) (config any, known []referent) {
	unknown := []referent{{kind: ""}}
	if n.value == invalid {
		return nil, unknown
	}
	if n.form == formList {
		if len(n.items) == 0 || len(n.items) > maxEach {
			c.report(n.at, "%s has %d values; it must have 1 to %d", name, len(n.items), maxEach)
			return nil, unknown
		}
		values := make([]any, len(n.items))
		for i, item := range n.items {
			value, deferred := c.literal(item)
			values[i] = value
			if deferred {
				known = append(known, referent{})
				continue
			}
			known = append(known, referent{value: nodeOf(unescapeAll(value), item.at)})
		}
		return values, known
	}
	value, deferred := c.literal(n)
	if deferred {
		return value, []referent{{dynamic: true}}
	}
	if value == nil {
		return value, unknown
	}
	text, _ := value.(string)
	if i, ok, err := parseInterval(text); searches && ok && err == nil {
		return value, []referent{{value: nodeOf(i.at(0), n.at)}, {value: nodeOf(i.at(1), n.at)}}
	} else if searches && ok {
		c.report(n.at, "%v", err)
		return nil, unknown
	}
	values, err := enumerateValues(value)
	if err != nil {
		c.report(n.at, "%v", err)
		return nil, unknown
	}
	for _, value := range values {
		known = append(known, referent{value: nodeOf(value, n.at)})
	}
	if len(values) == 0 {
		known = unknown
	}
	return value, known
}

// literal converts n to a JSON value. References to steps are kept, and deferred reports whether there are any.
func (c *compiler) literal(n *node) (value any, deferred bool) {
	switch n.form {
	case formList:
		values := make([]any, len(n.items))
		for i, item := range n.items {
			var itemDeferred bool
			values[i], itemDeferred = c.literal(item)
			deferred = deferred || itemDeferred
		}
		return values, deferred
	case formMapping:
		values := make(map[string]any)
		for _, f := range n.fields {
			var fieldDeferred bool
			values[f.name], fieldDeferred = c.literal(f.value)
			deferred = deferred || fieldDeferred
		}
		return values, deferred
	case formString:
		text := n.value.(string)
		if n.literal {
			return escape(text), false
		}
		found, _ := references(text)
		if len(found) == 1 && found[0].start == 0 && found[0].end == len(text) {
			target, ok := c.refer(found[0].path, n.at)
			if ok && target.value != nil && !target.fromStep {
				return c.literal(target.value)
			}
			return text, true
		}
		value, ok := c.checker.check(Type{Kind: Text}, n, location{path: "each", at: n.at})
		if !ok {
			return nil, false
		}
		return value, len(found) > 0
	}
	return n.value, false
}

// unescapeAll returns a copy of a JSON value in which all strings are unescaped.
func unescapeAll(value any) any {
	copied, err := decodeJSON(encodeJSON(value)) // expandAll modifies lists and mappings in place.
	if err != nil {
		return value
	}
	plain, err := expandAll(copied, func(r reference) (any, error) { return r.String(), nil })
	if err != nil {
		return value
	}
	return plain
}
