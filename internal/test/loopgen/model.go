package loopgen

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// This file is the model: the rules of docs/guides/loops.md, applied to a Case.

// variable returns the name of a loop's current value.
func (l loop) variable() string {
	if l.name == "" {
		return "each"
	}
	return "each." + l.name
}

// read returns the name that the step reads.
func (l loop) read() string {
	if l.readsField {
		return l.variable() + ".n"
	}
	return l.variable()
}

// excluded returns the value that the condition of a filtered loop skips.
func (l loop) excluded() any {
	if l.items == "" || len(l.values) == 0 {
		return nil
	}
	return l.values[0]
}

// passes reports whether a value that the step reads satisfies the loop's condition.
func (l loop) passes(value any) bool {
	switch {
	case !l.isFiltered:
		return true
	case l.readsField:
		return value.(int)%2 == 1
	}
	return encode(value) != encode(l.excluded())
}

func (c Case) hasCondition() bool {
	return slices.ContainsFunc(c.loops, func(l loop) bool { return l.isFiltered })
}

// isHidden reports whether an inner loop defines the name by which the step reads the loop at a level.
func (c Case) isHidden(level int) bool {
	return slices.ContainsFunc(c.loops[level+1:], func(inner loop) bool { return inner.variable() == c.loops[level].read() })
}

// refusal returns the advice with which a case must be refused, and the case that follows it. advice is empty for a valid case.
func (c Case) refusal() (advice string, fixed Case) {
	c.loops = slices.Clone(c.loops)
	for level, l := range c.loops {
		switch {
		case c.language == Python && c.isHidden(level):
			for inner := level + 1; inner < len(c.loops); inner++ {
				c.loops[inner].name = variableName(inner)
			}
			return "give the values of that loop a name", c
		case l.name != "" && l.readsField:
			c.loops[level].readsField = false
			return "pass ${" + l.variable() + "} as a whole", c
		}
	}
	switch {
	case c.isFlat && c.hasCondition():
		c.isFlat = false
		return "nest the step under 'steps' and put 'when' on the nested step", c
	case c.position == inList:
		c.position = asArgument
		return "pass it as an argument of its own", c
	}
	return "", c
}

// result returns the output of the loop at a level: one entry per value, in order, and nil where the step is skipped.
func (c Case) result(level int, variables mapping) any {
	if level == len(c.loops) {
		return c.received(variables)
	}
	l := c.loops[level]
	values := l.values
	if l.source == fromOuter {
		values = variables[c.loops[level-1].variable()].([]any)
	}
	results := []any{}
	for _, value := range values {
		inner := maps.Clone(variables) // The innermost definition of a name takes precedence.
		inner[l.variable()] = value
		if fields, ok := value.(mapping); ok && l.name == "" {
			for key, field := range fields {
				inner["each."+key] = field
			}
		}
		results = append(results, c.result(level+1, inner))
	}
	return results
}

// received returns the output of the step, or nil if it is skipped.
func (c Case) received(variables mapping) any {
	var values []any
	var texts []string
	for _, l := range c.loops {
		value := variables[l.read()]
		if !l.passes(value) {
			return nil
		}
		text, isString := value.(string)
		if !isString {
			text = encode(value)
		}
		values, texts = append(values, value), append(texts, text)
	}
	switch {
	case c.position == inText:
		return strings.Join(texts, "") + "outer"
	case c.language == Python:
		return encode(values)
	case c.position == asInput:
		return encode(values) + "own"
	}
	return strings.Join(texts, "")
}

// encode returns JSON without spaces, and with sorted keys.
func encode(value any) string {
	encoded, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}
	return string(encoded)
}
