package workflow

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// TestPythonIsCurrent holds the functions that stand for operators in Python to the tables.
func TestPythonIsCurrent(t *testing.T) {
	const file = "../python/weir/steps.py"
	want := pythonSteps(t)
	if *rewrite {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(file); err != nil || string(got) != want {
		t.Errorf("%s is not what the tables say: run go generate ./workflow (%v)", file, err)
	}
}

// pythonReserved are words of Python that settings may have as names: a function takes from_ for from.
var pythonReserved = []string{"and", "as", "class", "def", "for", "from", "global", "if", "import", "in", "is", "lambda", "not", "or", "pass", "with", "while", "yield"}

// notInPython are fields of a step that Python says in other ways.
var notInPython = []string{"operator", "steps", "with", "each", "at_most", "best", "search"}

// pythonOptions are fields of a step that have another name in Python, since a setting has theirs there: transform keeps the rows where
// something holds.
var pythonOptions = map[string]string{"where": "nodes"}

const pythonHead = `"""Weir's own operators. In a function with @weir.workflow each call is a step:

    halves = weir.steps.split(data=table, label="price")
    trained = weir.steps.train(data=halves.train, optimizer={"name": "adam", "rate": 0.01})

This file is made from the tables that workflows are checked with, by go generate ./workflow."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal, TypeVar

from weir import graph

if TYPE_CHECKING:
    from pathlib import Path
    from typing import TypedDict

    from typing_extensions import Unpack

    from weir.kinds import Model, Table

    File = Table | Path | str
    Dataset = Any

`

const pythonAdd = `
_O = TypeVar("_O", bound=graph.Outputs)


def _add(outputs: type[_O], operator: str, arguments: dict[str, Any]) -> _O:
    """Adds a step with the arguments of a function, which are settings and options."""
    options = arguments.pop("options")
    settings = {name.rstrip("_"): value for name, value in arguments.items() if value is not None}
    return outputs(graph.current().add(operator, options, operator=operator, settings=settings))


def workflow(name: str, /, **inputs: Any) -> graph.Outputs:
    """Runs another workflow as a step: a file such as "./train.yaml", or a registered one such as "train@3"."""
    plain = name.rpartition("/")[2].partition("@")[0].partition(".")[0]
    return graph.Outputs(graph.current().add(plain, {}, operator=name, settings=inputs))
`

func pythonSteps(t *testing.T) string {
	p := &pythonWriter{t: t}
	options := stepType
	options.Settings = slices.Clone(stepType.Settings)
	for i, s := range options.Settings {
		options.Settings[i].Name = cmp.Or(pythonOptions[s.Name], s.Name)
	}
	p.object("Options", options, append([]string{"after"}, notInPython...), "    after: Any\n    \"\"\"What steps have returned that must have succeeded although nothing is taken from them.\"\"\"\n    step: str\n    \"\"\"Name of the step. By default that of the operator.\"\"\"\n")
	var functions strings.Builder
	for _, o := range operators {
		class := camel(o.Name)
		fmt.Fprintf(&functions, "\n\nclass %s(graph.Outputs):\n    \"\"\"What %s hands on.\"\"\"\n\n    _kinds = {", class, o.Name)
		for i, output := range o.Outputs {
			fmt.Fprintf(&functions, "%s%q: %q", strings.Repeat(", ", min(i, 1)), output.Name, pythonKind(output.Kind))
		}
		functions.WriteString("}\n")
		for _, output := range o.Outputs {
			fmt.Fprintf(&functions, "    %s: %s\n    %s\n", output.Name, pythonOutput(output.Kind), docstring(output.Doc))
		}
		fmt.Fprintf(&functions, "\n\ndef %s(\n    *,\n", o.Name)
		var docs strings.Builder
		for _, s := range o.Settings.Settings {
			if options.setting(s.Name) != nil && !slices.Contains(notInPython, s.Name) || s.Name == "step" {
				t.Errorf("%s: the setting %s has the name of an option of each step, and Python has one place for both", o.Name, s.Name)
			}
			annotation := p.typeOf(class+camel(s.Name), s.Type)
			if s.Required {
				fmt.Fprintf(&functions, "    %s: %s,\n", pythonName(s.Name), annotation)
			} else {
				fmt.Fprintf(&functions, "    %s: %s | None = None,\n", pythonName(s.Name), annotation)
			}
			fmt.Fprintf(&docs, "\n    %s: %s", pythonName(s.Name), pythonDoc(s))
		}
		fmt.Fprintf(&functions, "    **options: Unpack[Options],\n) -> %s:\n    %s\n    return _add(%s, %q, locals())\n", class, docstring(o.Doc+"\n"+docs.String()+"\n    "), class, o.Name)
	}
	return pythonHead + strings.TrimPrefix(p.objects.String(), "\n") + pythonAdd + functions.String()
}

// pythonWriter collects the types of mappings, which stand before the functions.
type pythonWriter struct {
	t       *testing.T
	objects strings.Builder
}

func (p *pythonWriter) object(name string, t Type, without []string, more string) {
	var fields, words strings.Builder
	for _, s := range t.Settings {
		if slices.Contains(without, s.Name) {
			continue
		}
		if slices.Contains(pythonReserved, s.Name) { // no name of a field in a class
			fmt.Fprintf(&words, "%q: %s | type[Any], ", s.Name, p.typeOf(name+camel(s.Name), s.Type))
			continue
		}
		fmt.Fprintf(&fields, "        %s: %s\n        %s\n", s.Name, p.typeOf(name+camel(s.Name), s.Type), docstring(pythonDoc(s)))
	}
	fields.WriteString(strings.ReplaceAll(more, "    ", "        "))
	base := "TypedDict"
	if words.Len() > 0 {
		base = name + "Words"
		fmt.Fprintf(&p.objects, "\n    %s = TypedDict(%q, {%s}, total=False)\n", base, base, strings.TrimSuffix(words.String(), ", "))
	}
	fmt.Fprintf(&p.objects, "\n    class %s(%s, total=False):\n%s", name, base, fields.String())
}

// typeOf returns the type of a setting. References have that of what they stand for.
func (p *pythonWriter) typeOf(name string, t Type) string {
	switch t.Kind {
	case Text:
		if len(t.Choices) > 0 {
			return `Literal["` + strings.Join(t.Choices, `", "`) + `"]`
		}
		return "str"
	case Integer:
		return "int"
	case Number:
		return "float"
	case Boolean:
		return "bool"
	case File:
		return "File"
	case Size, Span, Elastic:
		return "int | str"
	case Duration:
		return "str"
	case Share:
		return "float | bool"
	case List:
		return "Sequence[" + p.typeOf(name, *t.Items) + "]"
	case Map:
		items := p.typeOf(name, *t.Items)
		if t.All != "" {
			return "Mapping[str, " + items + "] | " + items
		}
		return "Mapping[str, " + items + "]"
	case Object:
		p.object(name, t, nil, "")
		if t.setting("class") != nil {
			return name + " | type[Any]" // the class itself
		}
		return name
	case Records:
		return "Dataset | File"
	case Model:
		return "Model | str"
	}
	return "Any"
}

func pythonKind(k Kind) string {
	switch k {
	case File:
		return "table"
	case Any:
		return "any"
	}
	return string(k)
}

func pythonOutput(k Kind) string {
	return map[Kind]string{
		File: "Table", Integer: "int", Number: "float", Boolean: "bool", Text: "str", List: "list[Any]", Dataset: "Dataset", Trained: "Model", Exported: "Model",
	}[k] + strings.Repeat("Any", min(1, strings.Count(string(k), "value")))
}

func pythonDoc(s Setting) string {
	if s.Default == nil {
		return s.Doc
	}
	return fmt.Sprintf("%s %s by default.", s.Doc, encode(s.Default))
}

func pythonName(name string) string {
	if slices.Contains(pythonReserved, name) {
		return name + "_"
	}
	return name
}

func docstring(text string) string {
	text = strings.NewReplacer(`\`, `\\`, `"""`, `\"\"\"`).Replace(text)
	if strings.HasSuffix(text, `"`) {
		text = strings.TrimSuffix(text, `"`) + `\"`
	}
	return `"""` + text + `"""`
}

func camel(name string) string {
	var words strings.Builder
	for word := range strings.SplitSeq(name, "_") {
		words.WriteString(strings.ToUpper(word[:1]) + word[1:])
	}
	return words.String()
}
