package operator

import (
	"strconv"
	"strings"

	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// Name refers to a version of a registered model, dataset or workflow, such as clicks@3, clicks@latest or
// clicks@champion. The last one uses an alias, which users move between versions.
type Name struct {
	Base string
	// Version is a number, "latest" or an alias.
	Version string
	// OrNone makes the reference optional, as in "clicks@champion or none".
	OrNone bool
}

// WorkflowKind is the kind with which Names is called for a registered workflow that is used as an operator.
const WorkflowKind Kind = "workflow"

// DeploymentKind is the kind with which Names is called for the labeled records of a deployment. The name has no version.
const DeploymentKind Kind = "deployment"

// Latest is the alias that names the newest version, apart from those that a backfill, a retry or a replay has held back.
const Latest = "latest"

const (
	orNone           = " or none"
	AliasPattern     = `^[a-z][a-z0-9_-]{0,62}$`
	aliasDescription = "1 to 63 lower-case letters, digits, '-' and '_', beginning with a letter"
)

// ParseName parses a name. ok is false for any other string, such as a file path. A path that looks like a name must be
// written as ./clicks@3.
func ParseName(text string) (name Name, ok bool) {
	text, name.OrNone = strings.CutSuffix(text, orNone)
	name.Base, name.Version, ok = strings.Cut(text, "@")
	hasBase := ok && CompiledPattern(modelPattern).MatchString(name.Base)
	return name, hasBase && (name.Number() > 0 || CompiledPattern(AliasPattern).MatchString(name.Version))
}

// Number returns the version number, or 0 if the version is an alias.
func (n Name) Number() uint64 {
	if strings.HasPrefix(n.Version, "+") || strings.HasPrefix(n.Version, "0") {
		return 0
	}
	number, err := strconv.ParseUint(n.Version, 10, 64)
	if err != nil {
		return 0
	}
	return number
}

func (n Name) String() string {
	if n.OrNone {
		return n.Base + "@" + n.Version + orNone
	}
	return n.Base + "@" + n.Version
}

// CheckBase validates the name of a model, dataset or workflow. It returns a problem, or "".
func CheckBase(name string) (problem string) {
	if CompiledPattern(modelPattern).MatchString(name) {
		return ""
	}
	return "a name must be " + modelDescription
}

// CheckAlias validates an alias that a user assigns. It returns a problem, or "".
func CheckAlias(alias string) (problem string) {
	switch {
	case alias == Latest:
		return "the alias 'latest' is reserved for the newest version"
	case !CompiledPattern(AliasPattern).MatchString(alias):
		return "an alias must be " + aliasDescription
	}
	return ""
}

// NamePatternOfSchema matches a Name in the JSON Schema.
const NamePatternOfSchema = `^[A-Za-z0-9][A-Za-z0-9_.-]*@[a-z0-9_-]+( or none)?$|^(dataset|deployment):`

// missingName is the checked value of an optional name that does not exist, such as "clicks@champion or none". The
// setting is then omitted.
var missingName any = new(struct{ int })

// resolveName replaces a name such as clicks@3 by its value. isName reports whether n is such a name.
func (c *Checker) resolveName(t Type, n *syntax.Node, loc Location) (value any, ok, isName bool) {
	if n.Literal && n.IsBlobRef() && !c.Recheck {
		return c.escapeStrings(n.Value), true, true // An input whose name is already resolved.
	}
	if c.Recheck || (t.Kind != File && t.Kind != Records && t.Kind != Model) {
		return nil, false, false
	}
	text, _ := n.Value.(string)
	name, isName := ParseName(text)
	kind := t.Kind
	if deployment, ok := DeploymentData(text); ok && (t.Table || t.Kind == Records) {
		if loc.isFollowed {
			return text, true, true
		}
		kind, name, isName = DeploymentKind, Name{Base: deployment}, true
	}
	if !isName {
		return nil, false, false
	}
	if c.OnName != nil && kind == Model {
		c.OnName(loc.Path, name)
	}
	if c.Names == nil {
		return text, true, true
	}
	encoded, err := c.Names(kind, name)
	if err != nil {
		c.Report(n.At, "%s: %s", loc.Path, err)
		return nil, false, true
	}
	if encoded == "null" {
		return missingName, true, true
	}
	value, err = syntax.DecodeJSON(encoded)
	if err != nil {
		c.Report(n.At, "%s: the value of %s is not JSON: %v", loc.Path, name, err)
		return nil, false, true
	}
	return c.escapeStrings(value), true, true
}

// escapeStrings escapes all strings in a JSON value if the checker's result can contain references.
func (c *Checker) escapeStrings(value any) any {
	if c.Refer == nil {
		return value
	}
	return syntax.MapStrings(value, func(text string) any { return expression.Escape(text) })
}

// Names resolves a name when a run is submitted. kind is the kind of the setting, and value is the JSON that replaces
// the name. The value is "null" for an optional name that does not exist, and the setting is then omitted.
type Names func(kind Kind, name Name) (value string, err error)

// modelPattern is stricter than the grammar of blob keys, and never matches a path.
const (
	modelPattern     = `^[A-Za-z0-9][A-Za-z0-9_.-]{0,127}$`
	modelDescription = "1 to 128 letters, digits, '-', '_' and '.', beginning with a letter or digit"
)
