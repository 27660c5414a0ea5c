package workflow

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"strings"

	"github.com/weir-ml/weir/workflow/internal/operator"
)

//go:generate go test -run IsCurrent -rewrite .

// Patterns of references and workflow names. The schema validates a file as it is written, before they are resolved.
const (
	anyReference    = `\$\{(inputs\..+|steps\..+|each(\..+)?)\}`
	outputReference = `^\$\{(steps\.[a-z0-9_-]+\..+|each(\..+)?)\}$`
	workflowName    = `/|@|\.ya?ml$`
)

// jsonSchema is a JSON Schema. encoding/json sorts its keys, so the output is stable.
type jsonSchema = map[string]any

// Schema returns the JSON Schema (2020-12) of a spec, for editors and other tools. It is generated from the same
// definitions that Compile uses, and accepts everything that Compile accepts. Only Compile checks constraints between
// settings or steps.
func Schema() ([]byte, error) {
	root := schemaOfObject(specType)
	root["$schema"] = "https://json-schema.org/draft/2020-12/schema"
	root["title"] = "Weir workflow"
	definitions := jsonSchema{}
	choices := make([]any, 0, len(Operators()))
	for _, op := range Operators() {
		definition := schemaOfObject(op.Settings)
		definition["description"] = op.Doc + outputsDoc(&op)
		definitions[op.Name] = definition
		then := jsonSchema{"properties": jsonSchema{"with": jsonSchema{"$ref": "#/$defs/" + op.Name}}}
		if definition["required"] != nil {
			then["required"] = []string{"with"}
		}
		choices = append(choices, jsonSchema{
			"if":   jsonSchema{"properties": jsonSchema{"operator": jsonSchema{"const": op.Name}}, "required": []string{"operator"}},
			"then": then,
		})
	}
	step := schemaOfObject(stepType)
	property(step, "operator")["anyOf"] = []any{jsonSchema{"enum": operator.AllNames()}, jsonSchema{"type": "string", "pattern": workflowName}}
	property(step, "when")["type"] = "string"
	property(step, "with")["type"] = []string{"object", "null"}
	property(step, "each")["type"] = []string{"object", "array", "string"}
	property(step, "max_failures")["type"] = []string{"integer", "string"}
	property(step, "secrets")["type"] = []string{"array", "object", "null"}
	addSteps(property(step, "steps"))
	step["allOf"] = choices
	step["anyOf"] = []any{jsonSchema{"required": []string{"operator"}}, jsonSchema{"required": []string{"steps"}}}
	definitions["step"] = step
	definitions["input"] = schemaOfObject(inputType)
	root["$defs"] = definitions

	addSteps(property(root, "steps"))
	inputs := property(root, "inputs")
	inputs["type"] = []string{"object", "null"}
	inputs["propertyNames"] = jsonSchema{"pattern": inputPattern}
	inputs["additionalProperties"] = jsonSchema{"$ref": "#/$defs/input"}

	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	if err := encoder.Encode(root); err != nil {
		return nil, fmt.Errorf("workflow: write the schema: %w", err)
	}
	return text.Bytes(), nil
}

// addSteps adds the constraints of a "steps" section.
func addSteps(steps jsonSchema) {
	steps["type"], steps["minProperties"], steps["maxProperties"] = "object", 1, maxSteps
	steps["propertyNames"] = jsonSchema{"pattern": stepPattern}
	steps["additionalProperties"] = jsonSchema{"$ref": "#/$defs/step"}
}

func property(object jsonSchema, name string) jsonSchema {
	return object["properties"].(jsonSchema)[name].(jsonSchema)
}

// outputsDoc lists the outputs of an operator for its description.
func outputsDoc(op *Operator) string {
	if len(op.Outputs) == 0 {
		return ""
	}
	return " Outputs: " + strings.Join(op.OutputNames(), ", ") + "."
}

// schemaOf returns the schema of a type, which also accepts references.
func schemaOf(t Type) jsonSchema {
	var value jsonSchema
	switch t.Kind {
	case Object:
		value = schemaOfObject(t)
	case List:
		value = jsonSchema{"type": "array", "items": schemaOf(*t.Items)}
		if t.AtLeast > 0 {
			value["minItems"] = t.AtLeast
		}
		if t.AtMost > 0 {
			value["maxItems"] = t.AtMost
		}
	case Map:
		value = jsonSchema{"type": "object", "additionalProperties": schemaOf(*t.Items)}
		if t.All != "" {
			return jsonSchema{"anyOf": []any{value, schemaOf(*t.Items)}}
		}
	case Any, JSON:
		return jsonSchema{}
	case Dataset:
		return jsonSchema{"type": "string", "pattern": outputReference}
	case Records, Model, File:
		return jsonSchema{"type": "string", "pattern": anyReference + "|" + operator.NamePatternOfSchema}
	case Size:
		return jsonSchema{"type": []string{"string", "number"}}
	case Duration:
		value = jsonSchema{"type": "string", "pattern": `^([0-9.]+(ms|s|m|h|d))+$`}
	case Span, Elastic:
		count := jsonSchema{"type": "integer", "minimum": int(t.Range.Low), "maximum": operator.MaxGang}
		value = jsonSchema{"anyOf": []any{count, jsonSchema{"type": "string", "pattern": `^[0-9]+\.\.[0-9]+$`}}}
	case Share:
		fraction := jsonSchema{"type": "number"}
		addRange(fraction, t.Range)
		value = jsonSchema{"anyOf": []any{fraction, jsonSchema{"type": "boolean"}}}
	case Text:
		if t.Or != nil {
			return jsonSchema{"anyOf": []any{schemaOfText(t), schemaOf(*t.Or)}}
		}
		return schemaOfText(t)
	default:
		value = jsonSchema{"type": string(t.Kind)}
		addRange(value, t.Range)
	}
	return jsonSchema{"anyOf": []any{value, jsonSchema{"type": "string", "pattern": anyReference}}}
}

func schemaOfText(t Type) jsonSchema {
	reference := jsonSchema{"type": "string", "pattern": anyReference}
	switch {
	case len(t.Choices) > 0:
		return jsonSchema{"anyOf": []any{jsonSchema{"enum": t.Choices}, reference}}
	case t.Pattern != "":
		return jsonSchema{"anyOf": []any{jsonSchema{"type": "string", "pattern": t.Pattern}, reference}}
	}
	return jsonSchema{"type": []string{"string", "number", "boolean"}}
}

func schemaOfObject(t Type) jsonSchema {
	properties := jsonSchema{}
	var required []string
	var spellings []any // constraints on settings that have two names
	for _, setting := range t.Settings {
		value := schemaOf(setting.Type)
		value["description"] = setting.Doc
		if setting.Default != nil {
			value["default"] = setting.Default
		}
		properties[setting.PreferredName()] = value
		if setting.Alias != "" {
			other := maps.Clone(value)
			other["description"] = "Same as " + setting.Alias + ", which is the preferred name."
			properties[setting.Name] = other
			spellings = append(spellings, schemaOfAlias(setting))
		} else if setting.Required {
			required = append(required, setting.Name)
		}
	}
	object := jsonSchema{"type": "object", "properties": properties, "additionalProperties": false}
	if required != nil {
		object["required"] = required
	}
	if spellings != nil {
		object["allOf"] = spellings
	}
	if t.Free {
		object["patternProperties"] = jsonSchema{"^" + operator.FreePrefix: true}
	}
	return object
}

// schemaOfAlias allows at most one of a setting's two names, and exactly one if the setting is required.
func schemaOfAlias(s Setting) jsonSchema {
	if s.Required {
		return jsonSchema{"oneOf": []any{jsonSchema{"required": []string{s.Alias}}, jsonSchema{"required": []string{s.Name}}}}
	}
	return jsonSchema{"not": jsonSchema{"type": "object", "required": []string{s.Alias, s.Name}}}
}

func addRange(schema jsonSchema, r Range) {
	if r.HasLow && r.AboveLow {
		schema["exclusiveMinimum"] = r.Low
	} else if r.HasLow {
		schema["minimum"] = r.Low
	}
	if r.HasHigh && r.BelowHigh {
		schema["exclusiveMaximum"] = r.High
	} else if r.HasHigh {
		schema["maximum"] = r.High
	}
}
