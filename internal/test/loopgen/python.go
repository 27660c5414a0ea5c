package loopgen

import (
	"cmp"
	"fmt"
	"strings"
)

// pythonHead takes the parameters of show, and their names. It defines the constants of JSON, which thus becomes Python.
const pythonHead = `import json
from typing import Any

import weir

true, false, null = True, False, None

@weir.operator
def parse(text: str) -> Any:
    return json.loads(text)

@weir.operator
def echo(text: str) -> str:
    return text

@weir.operator
def show_all(values: list) -> str:
    return json.dumps(values, sort_keys=True, separators=(",", ":"), ensure_ascii=False)

@weir.operator
def show(%[1]s) -> str:
    return show_all([%[2]s])

@weir.workflow
def nested(%[1]s):
    return show(%[2]s)

@weir.workflow
`

// pythonFiles returns the workflow in Python, which is named generated.
func (c Case) pythonFiles() map[string]string {
	inputs := []string{"*", `mark: str = "outer"`}
	var names, parameters, before []string
	body := c.pythonStep()
	for level, l := range c.loops {
		names = append(names, variableName(level))
		parameters = append(parameters, variableName(level)+": "+l.annotation)
	}
	for level := len(c.loops) - 1; level >= 0; level-- {
		l, name := c.loops[level], variableName(level)
		values := name
		var texts []string
		for _, value := range l.values {
			texts = append(texts, encode(value))
		}
		switch l.source {
		case fromFile:
			values = encode(l.values)
		case fromDefault:
			inputs = append(inputs, fmt.Sprintf("%s: list[%s] = %s", name, l.annotation, encode(l.values)))
		case fromInput:
			inputs = append(inputs, fmt.Sprintf("%s: list[%s]", name, l.annotation))
		case fromStep:
			before = append(before, fmt.Sprintf("%s = parse(%s)", name, encode(encode(l.values))))
		case fromOutputs:
			before = append(before, fmt.Sprintf("%s = [parse(text) for text in %s]", name, encode(texts)))
		case fromLoop:
			before = append(before, block("with weir.each("+encode(texts)+") as earlier:", name+" = parse(earlier.item)"))
		case fromOuter:
			values = c.pythonVariable(level - 1)
		}
		if l.name != "" {
			values = l.name + "=" + values
		}
		if l.isWrapped {
			body = block("def group():", body, "return got") + "\ngot = weir.workflow(group)()"
		}
		body = block(fmt.Sprintf("with weir.each(%s) as loop%d:", values, level), body)
	}
	head := fmt.Sprintf(pythonHead, strings.Join(parameters, ", "), strings.Join(names, ", "))
	definition := block("def generated("+strings.Join(inputs, ", ")+"):", append(before, body, `return {"got": got}`)...)
	return map[string]string{"main.py": head + definition + "\n"}
}

// pythonStep returns the statement that reads the loop values.
func (c Case) pythonStep() string {
	var variables []string
	for level := range c.loops {
		variables = append(variables, c.pythonVariable(level))
	}
	arguments := strings.Join(variables, ", ")
	statement := "got = " + map[position]string{
		asArgument: "show(" + arguments + ")",
		inText:     `echo(f"{` + strings.Join(variables, "}{") + `}{mark}")`,
		inList:     "show_all([" + arguments + "])",
		asInput:    "nested(" + arguments + ")",
	}[c.position]
	for level, l := range c.loops {
		if l.isFiltered {
			statement = block(fmt.Sprintf("with weir.when(%s != %s):", variables[level], encode(l.excluded())), statement)
		}
	}
	return statement
}

func (c Case) pythonVariable(level int) string {
	return fmt.Sprintf("loop%d.%s", level, cmp.Or(c.loops[level].name, "item"))
}

// block returns a compound statement.
func block(header string, statements ...string) string {
	return header + strings.ReplaceAll("\n"+strings.Join(statements, "\n"), "\n", "\n    ")
}
