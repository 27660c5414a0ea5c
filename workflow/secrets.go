package workflow

import (
	"regexp"
	"slices"
	"strings"
	"sync"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
)

var secretsSetting = Setting{
	Name: "secrets", Since: edition.Secrets, Type: Type{Kind: Any},
	Doc: "Team secrets to expose to the step's programs as environment variables, such as [HF_TOKEN], or {HF_TOKEN: research_token} to give the variable a different name. Create them with 'weir secret set'. Their values are masked in logs and are not part of the cache key.",
}

var secretName = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]{0,127}$`)
})

// IsSecretName reports whether name is valid for a secret and for its environment variable.
func IsSecretName(name string) bool { return secretName().MatchString(name) }

// compileSecrets compiles the "secrets" field of a step.
func (c *compiler) compileSecrets(step *weirv1.Step, f field) {
	n := f.value.get("secrets")
	if n == nil || n.form == formNull {
		return
	}
	if _, runs := CodeOf(step); !runs {
		c.report(n.at, "%s runs no user code, so it cannot use secrets; remove 'secrets'", step.Operator)
		return
	}
	var uses []*weirv1.SecretUse
	var nodes []*node
	switch n.form {
	case formList:
		for _, item := range n.items {
			uses, nodes = append(uses, &weirv1.SecretUse{Variable: secretText(item), Name: secretText(item)}), append(nodes, item)
		}
	case formMapping:
		for _, f := range n.fields {
			uses, nodes = append(uses, &weirv1.SecretUse{Variable: f.name, Name: secretText(f.value)}), append(nodes, f.value)
		}
	default:
		c.report(n.at, "'secrets' must be a list of names such as [HF_TOKEN], or a mapping from variables to names, got %s", n)
		return
	}
	for i, use := range uses {
		at := nodes[i].at
		switch {
		case !IsSecretName(use.Name) || !IsSecretName(use.Variable):
			c.report(at, "a secret name must contain only letters, digits and '_', such as HF_TOKEN, got %s", nodes[i])
		case strings.HasPrefix(use.Variable, "WEIR_") || use.Variable == "PATH":
			c.report(at, "the variable %s is reserved; choose another name, as in {MY_TOKEN: %s}", use.Variable, use.Name)
		case slices.ContainsFunc(uses[:i], func(other *weirv1.SecretUse) bool { return other.Variable == use.Variable }):
			c.report(at, "the variable %s is listed twice", use.Variable)
		case f.value.get("with").get("environment").get(use.Variable) != nil:
			c.report(at, "the variable %s is also set under 'environment'; remove it there", use.Variable)
		case c.Secrets != nil:
			if err := c.Secrets(use.Name); err != nil {
				c.report(at, "%v", err)
			}
		}
	}
	slices.SortFunc(uses, func(a, b *weirv1.SecretUse) int { return strings.Compare(a.Variable, b.Variable) })
	step.Secrets = uses
}

func secretText(n *node) string {
	text, _ := n.value.(string) // Other values yield "", which is not a valid name.
	return text
}
