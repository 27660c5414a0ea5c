package operator

import (
	"cmp"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/workflow/internal/syntax"
	"github.com/weir-ml/weir/workflow/wording"
)

// PreferredName returns the name that documentation and messages use for the setting.
func (s Setting) PreferredName() string { return cmp.Or(s.Alias, s.Name) }

// lookup returns the setting that has the given name or alias, or nil.
func (t Type) lookup(name string) *Setting {
	i := slices.IndexFunc(t.Settings, func(s Setting) bool { return s.Name == name || s.PreferredName() == name })
	if i < 0 {
		return nil
	}
	return &t.Settings[i]
}

func (t Type) preferredNames() []string {
	names := make([]string, len(t.Settings))
	for i, s := range t.Settings {
		names[i] = s.PreferredName()
	}
	return names
}

// closest returns the preferred name of the setting whose name or alias resembles a misspelled name, or "".
func (t Type) closest(name string) string {
	if s := t.lookup(humanize.Closest(name, append(t.preferredNames(), t.Names()...))); s != nil {
		return s.PreferredName()
	}
	return ""
}

// spelling returns the name under which a mapping contains the setting, or "" if it does not.
func (s Setting) spelling(n *syntax.Node) string {
	for _, name := range []string{s.PreferredName(), s.Name} {
		if n.Get(name) != nil {
			return name
		}
	}
	return ""
}

// Respell returns a path below n, a value of type t, with each setting spelled as it is in n.
func (t Type) Respell(n *syntax.Node, path []string) []string {
	path = slices.Clone(path)
	for i, name := range path {
		s := t.lookup(name)
		if s == nil {
			break
		}
		path[i] = cmp.Or(s.spelling(n), name)
		t, n = s.Type, n.Get(path[i])
	}
	return path
}

// RespellProblem rewrites a rule's message, replacing the preferred names of settings with the names used in n. n is a
// value of type t. It covers the settings of every mapping on the path to the offending setting.
func (t Type) RespellProblem(n *syntax.Node, path, problem string) string {
	problem = wording.Display(problem)
	for name := range strings.SplitSeq(path+".", ".") {
		for _, s := range t.Settings {
			if s.Alias != "" && s.spelling(n) == s.Name {
				problem = strings.ReplaceAll(problem, s.Alias, s.Name)
			}
		}
		s := t.lookup(name)
		if s == nil {
			break
		}
		t, n = s.Type, n.Get(s.spelling(n))
	}
	return problem
}

// WithoutAliases returns a copy of n, a value of type t, in which every setting has its stored name.
func (t Type) WithoutAliases(n *syntax.Node) *syntax.Node {
	if n == nil || t.Kind != Object {
		return n
	}
	renamed := *n
	renamed.Fields = slices.Clone(n.Fields)
	for i, f := range n.Fields {
		if s := t.lookup(f.Name); s != nil {
			renamed.Fields[i] = syntax.Field{Name: s.Name, At: f.At, Value: s.Type.WithoutAliases(f.Value)}
		}
	}
	return &renamed
}
