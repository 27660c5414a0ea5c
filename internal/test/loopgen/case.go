// Package loopgen generates workflows with loops, in YAML and in Python, and predicts what their steps receive.
//
// A Case nests up to three loops around one step, which outputs the loop values that it has received. The prediction
// comes from a model of the documented rules that shares no code with package workflow. Start with Check.
package loopgen

import (
	"fmt"
	"math/rand/v2"
)

// Language is the language in which a workflow is written.
type Language string

// The languages.
const (
	YAML   Language = "yaml"
	Python Language = "py"
)

// source is where a loop gets its values from.
type source string

const (
	fromFile    source = "file"
	fromDefault source = "default of an input"
	fromInput   source = "given input"
	fromStep    source = "list output"
	fromOutputs source = "one output per item"
	fromLoop    source = "earlier loop"
	fromOuter   source = "item of the enclosing loop"
)

// position is where the step reads the loop values.
type position string

const (
	asArgument  position = "argument"
	inText      position = "text"
	asVariable  position = "environment variable"
	asValueFile position = "value file"
	inList      position = "list"
	asInput     position = "input of another workflow"
)

var positions = map[Language][]position{
	YAML:   {asArgument, inText, asVariable, asValueFile, asInput},
	Python: {asArgument, asArgument, inText, inList, asInput},
}

// valueType is a type of loop values.
type valueType struct {
	// items is the setting of a list input, and annotation the type in Python.
	items, annotation string
	examples          []any
}

type mapping = map[string]any

var valueTypes = []valueType{
	{"integer", "int", []any{2, 8, 0, -3, 1<<53 + 1}},
	{"number", "float", []any{0.5, -2.25, 0.001, 1234567.5}},
	{"boolean", "bool", []any{true, false, true}},
	{"string", "str", []any{"a b", "", "007", "null", "1..3", `"é😀\`, "US$", "{x}"}},
	{"", "str", []any{"${each}", "$${inputs.mark}", "${", "$"}},
	{"", "int | None", []any{1, nil, 4}},
	{"", "list", []any{[]any{1, 2.5}, []any{}, []any{"${x}", nil, []any{true}}}},
	{"", "dict", []any{mapping{"n": 1, "note": nil}, mapping{"n": 2, "rate": 0.5}, mapping{"n": 5, "names": mapping{"a": "${x}"}}}},
	{"", "Any", []any{3, "word", false, nil, []any{1}, mapping{"k": 1.5}}},
}

// loop is one level of a Case.
type loop struct {
	valueType
	values []any
	source source
	// name is the variable of a grid, or empty for a plain list.
	name string
	// readsField makes the step read the field n instead of the whole value.
	readsField bool
	// isFiltered adds a condition on the value; see passes.
	isFiltered bool
	// isWrapped puts the loop's body into a nested workflow.
	isWrapped bool
}

// Case is a generated workflow.
type Case struct {
	language Language
	loops    []loop // outermost first
	position position
	// isFlat puts the innermost "each" on the step itself, without "steps".
	isFlat bool
}

// generate returns the case of a seed.
func generate(language Language, seed uint64) Case {
	rng := rand.New(rand.NewPCG(seed, uint64(len(language))))
	c := Case{language: language, position: pick(rng, positions[language]), loops: make([]loop, 1+rng.IntN(3))}
	for level := len(c.loops) - 1; level >= 0; level-- {
		c.loops[level] = c.generateLoop(rng, level)
	}
	for level := range c.loops {
		// A condition on a hidden variable would compare values of different types.
		c.loops[level].isFiltered = rng.IntN(3) == 0 && !c.isHidden(level)
	}
	c.isFlat = language == YAML && rng.IntN(2) == 0 && (len(c.loops) == 1 || !c.hasCondition())
	return c
}

// generateLoop returns the loop at a level. The loops within it must exist.
func (c Case) generateLoop(rng *rand.Rand, level int) loop {
	sources := []source{fromFile, fromDefault, fromInput, fromStep, fromOutputs, fromLoop}
	if level > 0 {
		sources = append(sources, fromOuter, fromOuter)
	}
	l := loop{valueType: pick(rng, valueTypes), source: pick(rng, sources), isWrapped: rng.IntN(5) == 0}
	if level+1 < len(c.loops) && c.loops[level+1].source == fromOuter {
		inner := c.loops[level+1].values
		l.valueType = valueType{"", "list", []any{inner, inner[len(inner)/2:], []any{}}}
	}
	count := 2
	if canBeEmpty := l.source == fromDefault || l.source == fromInput || l.source == fromStep; canBeEmpty && rng.IntN(12) == 0 {
		count = 0
	}
	l.values = []any{}
	for _, i := range rng.Perm(len(l.examples))[:count] {
		l.values = append(l.values, l.examples[i])
	}
	if rng.IntN(2) == 0 {
		l.name = variableName(level)
	}
	l.readsField = c.language == YAML && l.annotation == "dict" && rng.IntN(4) > 0
	return l
}

func variableName(level int) string { return fmt.Sprint("v", level) }

func pick[T any](rng *rand.Rand, choices []T) T { return choices[rng.IntN(len(choices))] }
