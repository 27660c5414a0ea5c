package loopgen

import (
	"encoding/json"
	"fmt"
	"strings"
)

// The scripts of the YAML workflows. emit.sh outputs its argument. show.sh outputs the concatenation of its arguments, and of
// the variables and files V0 to V2.
const (
	emitScript = `printf %s "$1" > "$WEIR_OUTPUTS"`
	showScript = `text=$({ printf %s "$@" "$V0$V1$V2"; cat V? 2> /dev/null; } | sed 's/["\]/\\&/g')
printf '{"got": "%s"}' "$text" > "$WEIR_OUTPUTS"`
)

const yamlHead = "apiVersion: weir/v1\nkind: Workflow\nname: generated\n"

// showWorkflow has an input and a step with the same names as those of its caller.
const showWorkflow = yamlHead + `inputs: {items: {type: list}, caller: {type: string}, mark: {type: string, default: own}}
steps:
  source: {operator: command, with: {command: [sh, emit.sh, '{"mark": "own"}']}}
  show:
    when: inputs.mark == "own"
    operator: command
    with: {command: [sh, show.sh, "${inputs.items}", "${steps.source.mark}"]}
outputs: {got: "${steps.show.got}"}
`

// yamlFiles returns the workflow in YAML, and the files that it uses.
func (c Case) yamlFiles() map[string]string {
	inputs := mapping{"mark": mapping{"type": "string", "default": "outer"}}
	steps, outputs := mapping{}, mapping{"mark": "outer"}
	name, step, output := "show", c.yamlStep(), "got"
	nest := func(outer string) {
		name, step, output = outer, mapping{"steps": mapping{name: step}}, name+"."+output
	}
	for level := len(c.loops) - 1; level >= 0; level-- {
		l := c.loops[level]
		if !c.isFlat || level < len(c.loops)-1 {
			if l.isWrapped {
				nest(fmt.Sprint("group", level))
			}
			nest(fmt.Sprint("loop", level))
		}
		step["each"] = c.yamlValues(level, inputs, steps, outputs)
		if l.name != "" {
			step["each"] = mapping{l.name: step["each"]}
		}
	}
	steps[name], steps["source"] = step, emit(escape(encode(outputs)))
	text := fmt.Sprintf("%sinputs: %s\nsteps: %s\noutputs: {got: '${steps.%s.%s}'}\n", yamlHead, encode(inputs), encode(steps), name, output)
	return map[string]string{"main.yaml": text, "show.yaml": showWorkflow, "emit.sh": emitScript, "show.sh": showScript}
}

// yamlValues returns the values of the loop at a level. It adds the inputs, steps, and outputs of the step "source" that
// they reference.
func (c Case) yamlValues(level int, inputs, steps, outputs mapping) any {
	l, name := c.loops[level], variableName(level)
	var items []string
	switch l.source {
	case fromDefault, fromInput:
		input := mapping{"type": "list"}
		if l.items != "" {
			input["items"] = l.items
		}
		if l.source == fromDefault {
			input["default"] = l.values
		}
		inputs[name] = input
		return "${inputs." + name + "}"
	case fromStep:
		outputs[name] = l.values
		return "${steps.source." + name + "}"
	case fromOutputs:
		for i, value := range l.values {
			output := fmt.Sprint(name, "_", i)
			outputs[output] = value
			items = append(items, "${steps.source."+output+"}")
		}
		return items
	case fromLoop:
		for _, value := range l.values {
			items = append(items, escape(encode(mapping{"value": value})))
		}
		earlier := emit("${each}")
		earlier["each"] = items
		steps[name] = earlier
		return "${steps." + name + ".value}"
	case fromOuter:
		return "${" + c.loops[level-1].variable() + "}"
	}
	return json.RawMessage(escape(encode(l.values)))
}

// yamlStep returns the step that reads the loop values.
func (c Case) yamlStep() mapping {
	var references, conditions []string
	byName := mapping{}
	for level, l := range c.loops {
		references = append(references, "${"+l.read()+"}")
		byName[fmt.Sprint("V", level)] = references[level]
		switch {
		case !l.isFiltered:
		case l.readsField:
			conditions = append(conditions, l.read()+" % 2 == 1")
		case l.excluded() == nil:
			conditions = append(conditions, l.read()+" != nil")
		default:
			conditions = append(conditions, l.read()+" != "+encode(l.excluded()))
		}
	}
	command := []string{"sh", "show.sh"}
	step := mapping{"operator": "command"}
	switch c.position {
	case asArgument:
		step["with"] = mapping{"command": append(command, references...)}
	case inText:
		step["with"] = mapping{"command": append(command, strings.Join(references, "")+"${steps.source.mark}")}
	case asVariable:
		step["with"] = mapping{"command": command, "environment": byName}
	case asValueFile:
		step["with"] = mapping{"command": command, "value_files": byName}
	default:
		step["operator"] = "./show.yaml"
		step["with"] = mapping{"items": references, "caller": "${inputs.mark}${steps.source.mark}"}
	}
	if len(conditions) > 0 {
		step["when"] = strings.Join(conditions, " and ")
	}
	return step
}

// emit returns a step whose outputs are the members of a JSON object.
func emit(object string) mapping {
	return mapping{"operator": "command", "with": mapping{"command": []string{"sh", "emit.sh", object}}}
}

func escape(text string) string { return strings.ReplaceAll(text, "${", "$${") }
