package operator

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// Kind is the type of a setting, an input or an output.
type Kind string

// The kinds. Datasets and models cannot be written literally; a spec references a step's output or a registered name.
const (
	Text     Kind = "string"
	Integer  Kind = "integer"
	Number   Kind = "number"
	Boolean  Kind = "boolean"
	File     Kind = "file"             // The path of an input, whose content is recorded with the run.
	Size     Kind = "size"             // Bytes: a number, or a string such as "256MiB".
	Duration Kind = "duration"         // Milliseconds, written as a string such as "30m".
	List     Kind = "list"             // A list of Type.Items.
	Map      Kind = "map"              // A mapping from names to Type.Items.
	Object   Kind = "object"           // A mapping with Type.Settings.
	Dataset  Kind = "dataset"          // A dataloader.Dataset.
	Trained  Kind = "trained model"    // A model.Trained.
	Exported Kind = "exported model"   // A model.Exported.
	Model    Kind = "model"            // Settings only: Trained or Exported.
	Records  Kind = "dataset or table" // Settings only: a dataset, or a table read with the model's preprocessing.
	Span     Kind = "integer or range" // Settings only: Replicas.
	Elastic  Kind = "number or range"  // Settings only: the size of an elastic gang.
	Share    Kind = "share"            // Settings only: a number from 0 to 1, or true for 1.
	JSON     Kind = "JSON"             // Settings only: any value, which may contain references.
	Any      Kind = "value"            // Any output of a command, or a setting that the caller validates.
)

// IsArtifact reports whether k is a dataset or a model, which only steps can create.
func (k Kind) IsArtifact() bool {
	return k == Dataset || k == Trained || k == Exported || k == Model || k == Records
}

// Accepts reports whether a setting of kind k can reference a value of kind from.
func (k Kind) Accepts(from Kind) bool {
	switch {
	case k == from, k == Any, k == JSON, from == "": // A known value has no kind here, and is checked directly.
		return true
	case from == Any:
		return true // The value is checked when it exists.
	case k == Model:
		return from == Trained || from == Exported || from == File // A file is an imported model.
	case k == Records:
		return from == Dataset || from == File
	case k == Number:
		return from == Integer
	case k == Span, k == Elastic:
		return from == Integer || from == Text
	case k == Share:
		return from == Integer || from == Number || from == Boolean
	case k == Text:
		return from == Integer || from == Number || from == Boolean || from == File || from == List || from.IsArtifact()
	case k == Size:
		return from == Integer || from == Text
	case k == Duration:
		return from == Text
	}
	return false
}

// Type describes the valid values of a setting.
type Type struct {
	Kind Kind
	// Choices, if not empty, are the only valid strings.
	Choices []string
	// Pattern is a regular expression that a string must match, and Form describes it for messages.
	Pattern, Form string
	// JSON lets a string setting take a list or mapping from another step, encoded as JSON.
	JSON bool
	// Table lets a file setting take a dataset, encoded as JSON, in place of the files of a table.
	Table bool
	// Range bounds numbers and sizes.
	Range Range
	// zeroIsLiteral keeps a step's output from supplying 0, which a recheck has always rejected.
	zeroIsLiteral bool
	// Items is the type of the values of a list or map. AtLeast and AtMost bound their number; an AtMost of 0 means no
	// limit.
	Items           *Type
	AtLeast, AtMost int
	// Or is a list or mapping type that a string setting also accepts. The operator's rule must move such a value to another
	// setting, because a recheck ignores Or.
	Or *Type
	// All is the wildcard key of a map. If it is set, a single value is shorthand for a map with only that key.
	All string
	// Settings are the fields of an object.
	Settings []Setting
	// Hints maps field names from other systems to advice on what to write instead.
	Hints map[string]string
	// Free lets an object have extension fields whose names start with "x-". They are ignored, and can hold YAML
	// anchors.
	Free bool
	// A recheck rejects movedChoices, which the operator's rule moves to another setting. It accepts lateChoices only under
	// Checker.LateChoices.
	movedChoices, lateChoices []string
}

// FreePrefix starts the name of an extension field; see Type.Free.
const FreePrefix = "x-"

// WithFree returns t with Free set.
func WithFree(t Type) Type {
	t.Free = true
	return t
}

// Setting is a field of an object. Settings are the single source of names, defaults, ranges and descriptions:
// validation, the JSON Schema, the Python functions and the reference page are all derived from them.
type Setting struct {
	// Name is the name in compiled steps, and therefore in cache keys, on agents and in the replicated state.
	Name string
	// Alias is a second name that a workflow may use instead. Documentation and messages prefer it. The compiler replaces
	// it with Name.
	Alias string
	Doc   string
	Type  Type
	// Required settings have no default.
	Required bool
	// If requiredUnless is not nil, the setting is required unless the function returns true. The function receives the
	// object's values that have been checked so far, and the object as it was written.
	requiredUnless func(values map[string]any, written *syntax.Node) bool
	// Default applies if the spec omits the setting; nil leaves it unset. An object has only the defaults of its
	// fields.
	Default any
	// Optional leaves an object unset if the spec omits it. Otherwise it gets the defaults of its fields.
	Optional bool
	// Since is set if the last release lacks the setting. A run that uses it needs nodes of that edition.
	Since edition.Edition
	// Unlisted omits the setting from the messages of a recheck, whose text is final. Every new setting of an object has it.
	Unlisted bool
	// Early marks a setting that determines the processes of a step, and so cannot come from another step.
	Early bool
}

// Range bounds a number. The zero value allows every number.
type Range struct {
	// Low and High are the bounds, if HasLow and HasHigh are set. AboveLow and BelowHigh make them exclusive.
	Low, High           float64
	HasLow, HasHigh     bool
	AboveLow, BelowHigh bool
}

// AtLeast returns the range [low, ∞).
func AtLeast(low float64) Range { return Range{Low: low, HasLow: true} }

// greaterThan returns the range (low, ∞).
func greaterThan(low float64) Range { return Range{Low: low, HasLow: true, AboveLow: true} }

// Between returns the range [low, high].
func Between(low, high float64) Range {
	return Range{Low: low, High: high, HasLow: true, HasHigh: true}
}

// openInterval returns the range (low, high).
func openInterval(low, high float64) Range {
	return Range{Low: low, High: high, HasLow: true, HasHigh: true, AboveLow: true, BelowHigh: true}
}

func (r Range) contains(x float64) bool {
	return !(r.HasLow && (x < r.Low || (r.AboveLow && x == r.Low))) && !(r.HasHigh && (x > r.High || (r.BelowHigh && x == r.High)))
}

// String describes the range, to complete "must be …".
func (r Range) String() string {
	low, high := "at least", "at most"
	if r.AboveLow {
		low = "greater than"
	}
	if r.BelowHigh {
		high = "less than"
	}
	switch {
	case r.HasLow && r.HasHigh && !r.AboveLow && !r.BelowHigh:
		return fmt.Sprintf("from %s to %s", formatBound(r.Low), formatBound(r.High))
	case r.HasLow && r.HasHigh:
		return fmt.Sprintf("%s %s and %s %s", low, formatBound(r.Low), high, formatBound(r.High))
	case r.HasLow:
		return low + " " + formatBound(r.Low)
	default:
		return high + " " + formatBound(r.High)
	}
}

func formatBound(x float64) string { return strconv.FormatFloat(x, 'f', -1, 64) }

// hasRequired reports whether an object has a required field.
func (t Type) hasRequired() bool {
	return slices.ContainsFunc(t.Settings, func(s Setting) bool { return s.Required })
}

// SettingNamed returns the field with the given stored name, or nil. It ignores aliases.
func (t Type) SettingNamed(name string) *Setting {
	i := slices.IndexFunc(t.Settings, func(s Setting) bool { return s.Name == name })
	if i < 0 {
		return nil
	}
	return &t.Settings[i]
}

// Names returns the stored names of the fields.
func (t Type) Names() []string {
	names := make([]string, len(t.Settings))
	for i, s := range t.Settings {
		names[i] = s.Name
	}
	return names
}

// ObjectOf returns the type of a mapping with the given settings.
func ObjectOf(settings ...Setting) Type { return Type{Kind: Object, Settings: settings} }

// OneOf returns the type of a string with the given choices.
func OneOf(choices ...string) Type { return Type{Kind: Text, Choices: choices} }

// withHints is ObjectOf with Type.Hints.
func withHints(hints map[string]string, settings ...Setting) Type {
	t := ObjectOf(settings...)
	t.Hints = hints
	return t
}

// Member returns the type of a field or item, or the zero Type if it is unknown.
func (t Type) Member(name string) Type {
	if setting := t.lookup(name); setting != nil {
		return setting.Type
	}
	if t.Items != nil {
		return *t.Items
	}
	return Type{}
}
