package workflow

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// inputKinds are the types that an input can have.
var inputKinds = []string{string(File), string(Text), string(Integer), string(Number), string(Boolean), string(List)}

var inputType = operator.ObjectOf(
	Setting{Name: "type", Required: true, Type: operator.OneOf(inputKinds...), Doc: "Type of the value. For a file, the run records the content."},
	Setting{Name: "items", Type: operator.OneOf(itemKinds...), Doc: "Type of the items of a list. Default: any JSON value."},
	Setting{Name: "default", Type: Type{Kind: Any}, Doc: "Value to use if none is given at submission. A file path is relative to the workflow file."},
	Setting{Name: "description", Type: Type{Kind: Text}, Doc: "Free-form description of the input."},
)

// Input is a declared parameter of a workflow.
type Input struct {
	Name        string
	Kind        Kind
	Description string
	// Default and Value are JSON, or empty if there is none.
	Default, Value string

	// items is the kind of the items of a list, or empty if they may be any JSON value.
	items Kind
	at    syntax.Span
	// deferred is set if the value will be known only when the run starts.
	deferred bool
}

// Encode converts a value from the command line to the JSON that Compile expects.
func (in Input) Encode(text string) (string, error) {
	switch in.Kind {
	case Integer:
		if x, err := strconv.ParseInt(text, 10, 64); err == nil {
			return strconv.FormatInt(x, 10), nil
		}
		if x, err := strconv.ParseUint(text, 10, 64); err == nil {
			return strconv.FormatUint(x, 10), nil
		}
	case Number:
		if x, err := strconv.ParseFloat(text, 64); err == nil && !math.IsNaN(x) && !math.IsInf(x, 0) {
			return syntax.EncodeJSON(x), nil
		}
	case Boolean:
		if text == "true" || text == "false" {
			return text, nil
		}
	case List:
		return in.encodeList(text)
	default:
		return syntax.EncodeJSON(text), nil
	}
	return "", fmt.Errorf("input %s must be %s, got %q", in.Name, Type{Kind: in.Kind}.Expectation(), text)
}

// value returns the decoded value.
func (in *Input) value() any {
	value, err := syntax.DecodeJSON(in.Value)
	if err != nil {
		panic(fmt.Sprintf("workflow: input %s holds %q, which was checked to be JSON: %v", in.Name, in.Value, err))
	}
	return value
}

func (in *Input) node(at syntax.Span) *syntax.Node { return syntax.NodeOf(in.value(), at) }

// ParseInputs returns the inputs that a spec declares, without values, and does not validate the rest of the spec.
// Callers use it to locate files and encode parameters before they call Compile.
func ParseInputs(file, source string) ([]Input, error) {
	p := syntax.NewReporter(file, source)
	root := syntax.Parse(p)
	inputs := declaredInputs(root, &operator.Checker{Report: p.Report})
	return inputs, p.Err()
}

// InheritedInputs returns the declared inputs that have neither a given value nor a default. Each takes its value from
// the earlier run that is passed as from. It omits inputs that the earlier run did not have, or that are a file in only
// one of the two runs.
func InheritedInputs(declared []Input, given map[string]string, from *weirv1.Run) (inherited []Input) {
	previous, _ := ParseInputs("", from.GetSpec()) // A run without a valid spec has nothing to inherit.
	for _, in := range declared {
		matches := func(e Input) bool {
			return e.Name == in.Name && (e.Kind == File) == (in.Kind == File)
		}
		in.Value = from.GetInputs()[in.Name]
		if in.Value != "" && in.Default == "" && given[in.Name] == "" && slices.ContainsFunc(previous, matches) {
			inherited = append(inherited, in)
		}
	}
	return inherited
}

// declaredInputs compiles the "inputs" section, in source order.
func declaredInputs(root *syntax.Node, c *operator.Checker) []Input {
	section := root.Get("inputs")
	if section == nil || section.Form == syntax.FormNull {
		return nil
	}
	if section.Form != syntax.FormMapping {
		c.Report(section.At, "'inputs' must be a mapping from names to their types, got %s", section)
		return nil
	}
	var inputs []Input
	for _, f := range section.Fields {
		if !operator.CompiledPattern(inputPattern).MatchString(f.Name) {
			c.Report(f.At, "an input name must start with a letter and contain only letters, digits and '_', got %q", f.Name)
			continue
		}
		inputs = append(inputs, declaredInput(f, c))
	}
	return inputs
}

// declaredInput compiles one input. An invalid input is returned without a kind, so that references to it cause no
// further problems.
func declaredInput(f syntax.Field, c *operator.Checker) Input {
	in := Input{Name: f.Name, at: f.At}
	location := operator.Location{Path: "inputs." + f.Name, At: f.At}
	value, ok := c.Check(inputType, f.Value, location)
	if !ok {
		return in
	}
	settings := value.(map[string]any)
	kind := Kind(settings["type"].(string))
	if items, ok := settings["items"].(string); ok {
		in.items = Kind(items)
		if kind != List {
			c.Report(syntax.LocateSetting(f.Value, "items", f.At), "'items' applies only to an input of type list")
			return in
		}
	}
	if defaultValue := f.Value.Get("default"); defaultValue != nil {
		value, ok := c.Check(typeOfInput(kind, in.items), defaultValue, location.Field("default", defaultValue.At, false))
		if !ok {
			return in
		}
		in.Default = syntax.EncodeJSON(value)
	}
	in.Kind = kind
	in.Description, _ = settings["description"].(string)
	return in
}

// assignInputs sets each input to its JSON value in values, or else to its default.
func assignInputs(inputs []Input, values map[string]string, c *operator.Checker, at syntax.Span) {
	names := make([]string, len(inputs))
	for i := range inputs {
		in := &inputs[i]
		names[i] = in.Name
		if in.Kind == "" || in.deferred {
			continue
		}
		given, isGiven := values[in.Name]
		if !isGiven {
			in.Value = in.Default
			if in.Default == "" {
				c.Report(in.at, "input %s has no default; set it with -p %s=…", in.Name, in.Name)
			}
			if in.Kind != File || in.Default == "" {
				continue
			}
			given = in.Default // It may be the name of a dataset, which must be resolved.
		}
		value, err := syntax.DecodeJSON(given)
		if err != nil {
			c.Report(in.at, "the value given for input %s is not JSON: %v", in.Name, err)
			continue
		}
		n := syntax.NodeOf(value, in.at)
		if in.Kind == List && n.IsBlobRef() { // A step has produced a long list, which is loaded where it is used.
			in.Value, in.deferred = given, true
			continue
		}
		if in.Kind == List && len(given) > maxListBytes {
			c.Report(in.at, "input %s has %d bytes as JSON, but the limit for a list is %d; pass a file, and output its items from a step",
				in.Name, len(given), maxListBytes)
			continue
		}
		if value, ok := c.Check(typeOfInput(in.Kind, in.items), n, operator.Location{Path: "input " + in.Name, At: in.at}); ok {
			in.Value = syntax.EncodeJSON(value)
		}
	}
	for _, name := range sortedKeys(values) {
		if !slices.Contains(names, name) && !strings.Contains(name, "#") { // Names with "#" are inputs of referenced workflows.
			c.Report(at, "the workflow has no input %q%s", name, Suggest(name, names))
		}
	}
}
