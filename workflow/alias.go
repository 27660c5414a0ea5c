package workflow

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/wording"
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
	if s := t.lookup(humanize.Closest(name, append(t.preferredNames(), t.names()...))); s != nil {
		return s.PreferredName()
	}
	return ""
}

// spelling returns the name under which a mapping contains the setting, or "" if it does not.
func (s Setting) spelling(n *node) string {
	for _, name := range []string{s.PreferredName(), s.Name} {
		if n.get(name) != nil {
			return name
		}
	}
	return ""
}

// respell returns a path below n, a value of type t, with each setting spelled as it is in n.
func (t Type) respell(n *node, path []string) []string {
	path = slices.Clone(path)
	for i, name := range path {
		s := t.lookup(name)
		if s == nil {
			break
		}
		path[i] = cmp.Or(s.spelling(n), name)
		t, n = s.Type, n.get(path[i])
	}
	return path
}

// respellProblem rewrites the message of a rule, which uses preferred names, with the names that n, a value of type t,
// uses. It covers the settings of every mapping on the path to the offending setting.
func (t Type) respellProblem(n *node, path, problem string) string {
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
		t, n = s.Type, n.get(s.spelling(n))
	}
	return problem
}

// withoutAliases returns a copy of n, a value of type t, in which every setting has its stored name.
func (t Type) withoutAliases(n *node) *node {
	if n == nil || t.Kind != Object {
		return n
	}
	renamed := *n
	renamed.fields = slices.Clone(n.fields)
	for i, f := range n.fields {
		if s := t.lookup(f.name); s != nil {
			renamed.fields[i] = field{s.Name, f.at, s.Type.withoutAliases(f.value)}
		}
	}
	return &renamed
}

// stepWithoutAliases applies withoutAliases to a step, to the settings of its operator and to its nested steps.
func stepWithoutAliases(step *node) *node {
	if step == nil {
		return nil
	}
	step = stepType.withoutAliases(step).withField("with", operatorOf(step).Settings.withoutAliases(step.get("with")))
	for _, inner := range step.get("steps").fieldsOrNil() {
		step = step.withField("steps", step.get("steps").withField(inner.name, stepWithoutAliases(inner.value)))
	}
	return step
}

// storedPaths maps each alias to the stored name of its setting, qualified by the enclosing setting if there is one.
var storedPaths = sync.OnceValue(func() map[string]string {
	paths := make(map[string]string)
	var visit func(t Type, prefix string)
	visit = func(t Type, prefix string) {
		for _, s := range t.Settings {
			if s.Alias != "" {
				paths[s.Alias] = prefix + s.Name
			}
			visit(s.Type, s.Name+".")
		}
	}
	for _, op := range operators {
		visit(op.Settings, "")
	}
	paths[searchType.Settings[0].Alias] = searchType.Settings[0].Name // compileChildRuns stores it outside of search.
	return paths
})

// StoredName translates the name of a run's parameter that ends in an alias, such as learning_rate or
// train.optimizer.learning_rate, to the name under which runs store it: optimizer.rate or train.optimizer.rate. ok is
// false for other names, including those of other values, such as each.learning_rate.
func StoredName(name string) (stored string, ok bool) {
	cut := strings.LastIndexByte(name, '.') + 1
	path, ok := storedPaths()[name[cut:]]
	parent := path[:strings.IndexByte(path, '.')+1]
	if !ok || cut == 0 {
		return path, ok
	}
	if !strings.HasSuffix("."+name[:cut], "."+parent) {
		return "", false
	}
	return name[:cut] + path[len(parent):], true
}
