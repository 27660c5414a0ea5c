package workflow

import (
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

var secretsSetting = Setting{
	Name: "secrets", Type: Type{Kind: Any},
	Doc: "Team secrets to expose to the step's programs as environment variables, such as [HF_TOKEN], or {HF_TOKEN: research_token} to give " +
		"the variable a different name. Create them with 'weir secret set'. Their values are masked in logs and are not part of the cache key.",
}

var secretName = lazyregexp.New(`^[A-Za-z_][A-Za-z0-9_]{0,127}$`)

// IsSecretName reports whether name is valid for a secret and for its environment variable.
func IsSecretName(name string) bool { return secretName().MatchString(name) }

// compileSecrets compiles the "secrets" field of a step.
func (c *compiler) compileSecrets(step *weirv1.Step, f syntax.Field) {
	n := f.Value.Get("secrets")
	if n == nil || n.Form == syntax.FormNull {
		return
	}
	if _, runs := CodeOf(step); !runs {
		c.Report(n.At, "%s runs no user code, so it cannot use secrets; remove 'secrets'", step.Operator)
		return
	}
	var uses []*weirv1.SecretUse
	var nodes []*syntax.Node
	switch n.Form {
	case syntax.FormList:
		for _, item := range n.Items {
			uses = append(uses, &weirv1.SecretUse{Variable: item.StringValue(), Name: item.StringValue()})
			nodes = append(nodes, item)
		}
	case syntax.FormMapping:
		for _, f := range n.Fields {
			uses = append(uses, &weirv1.SecretUse{Variable: f.Name, Name: f.Value.StringValue()})
			nodes = append(nodes, f.Value)
		}
	default:
		c.Report(n.At, "'secrets' must be a list of names such as [HF_TOKEN], or a mapping from variables to names, got %s", n)
		return
	}
	for i, use := range uses {
		at := nodes[i].At
		switch {
		case !IsSecretName(use.Name) || !IsSecretName(use.Variable):
			c.Report(at, "a secret name must contain only letters, digits and '_', such as HF_TOKEN, got %s", nodes[i])
		case strings.HasPrefix(use.Variable, "WEIR_") || use.Variable == "PATH":
			c.Report(at, "the variable %s is reserved; choose another name, as in {MY_TOKEN: %s}", use.Variable, use.Name)
		case slices.ContainsFunc(uses[:i], func(other *weirv1.SecretUse) bool { return other.Variable == use.Variable }):
			c.Report(at, "the variable %s is listed twice", use.Variable)
		case f.Value.Get("with").Get("environment").Get(use.Variable) != nil:
			c.Report(at, "the variable %s is also set under 'environment'; remove it there", use.Variable)
		case c.Secrets != nil:
			if err := c.Secrets(use.Name); err != nil {
				c.Report(at, "%v", err)
			}
		}
	}
	slices.SortFunc(uses, func(a, b *weirv1.SecretUse) int { return strings.Compare(a.Variable, b.Variable) })
	step.Secrets = uses
}
