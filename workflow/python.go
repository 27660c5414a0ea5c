package workflow

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/cachekey"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// The compiler only names Python environments. A client resolves each environment, because resolving can run the code of
// packages. The client submits the lock as an entry of Run.code, so locks reach child runs, schedules and registered
// workflows in the same way as code.

var (
	requirementsList = Type{Kind: List, Items: &Type{Kind: Text}, AtMost: 1000}

	pythonType = operator.ObjectOf(
		Setting{Name: "requirements", Required: true, Type: Type{Kind: Any}, Doc: "Packages to install: a list such as [numpy<2, pandas], or the path of a requirements file, pyproject.toml, pylock.toml or uv.lock, relative to the workflow file."},
		Setting{Name: "version", Type: Type{Kind: Text}, Doc: "Python version, such as 3.12. Default: the version on the submitting machine, or the node's own if 'preinstalled' is set."},
		Setting{Name: "preinstalled", Type: Type{Kind: List, Items: &Type{Kind: Text, Pattern: `^[A-Za-z0-9][A-Za-z0-9._-]*$`, Form: "a package name without a version"}, AtMost: 100}, Doc: "Packages to take from the node's own interpreter, such as [torch]. They are neither locked nor installed, and the node's other packages are visible too."},
	)
	pythonSetting = Setting{
		Name: "python", Type: pythonType,
		Doc: "Python environment of a step that runs your code, such as {requirements: requirements.txt}. The requirements are locked at submission, " +
			"and each node installs them once. A trained model keeps the environment of its step. Default: the workflow's 'python', or else the " +
			"node's own interpreter. A sql step with 'engine: duckdb' defaults to an environment with only DuckDB. See docs/guides/environments.md.",
	}
	defaultPythonSetting = Setting{
		Name: "python", Type: pythonType,
		Doc: "Default Python environment of the steps in this file that run your code. A step's own 'python' replaces it.",
	}
)

const duckDBRequirement = "duckdb==" + DuckDBVersion

// lockPrefix starts the base name of a lock in Run.code.
const lockPrefix = ".python-lock-"

// IsLock reports whether an entry of Run.code with this name is a lock instead of a code directory.
func IsLock(name string) bool { return strings.HasPrefix(path.Base(name), lockPrefix) }

const (
	// urlCredentials matches the user information of a URL, except in SSH addresses such as git+ssh://git@host.
	urlCredentials = `https?://[^/\s]+@`
	// pythonVersion is not a Type.Pattern, which would reject 3.12 without quotes as a number.
	pythonVersion = `^3\.[1-9][0-9](\.[0-9]+)?$`
)

// compilePython sets the Python environment of a step, from its own setting or from the default of its file.
func (c *compiler) compilePython(step *weirv1.Step, f syntax.Field) {
	n := f.Value.Get("python")
	_, runsCode := CodeOf(step)
	switch isSet := n != nil && n.Form != syntax.FormNull; {
	case runsDuckDB(step): // The default of the file is for the user's code.
		runsCode = true
		if !isSet {
			n = syntax.NodeOf(map[string]any{"requirements": []any{duckDBRequirement}}, f.At)
		}
	case !isSet:
		n = c.root.Get("python")
	case !runsCode:
		c.Report(n.At, "%s runs no user code of its own, and a model keeps the environment in which it was trained; remove 'python'", step.Operator)
	}
	if n == nil || n.Form == syntax.FormNull || !runsCode {
		return
	}
	if step.Job != nil && step.Groups[0].Count > 1 { // srun passes the first node's PATH to the others.
		c.Report(n.At, "'python' is not supported for a batch script on several nodes; "+
			"use 'processes' instead of 'sbatch', or activate an environment in the script")
		return
	}
	step.Python = c.readPython(n)
	if step.Python != nil {
		c.environments[step.Python.Name] = step.Python
	}
}

// readPython returns the environment that a "python" setting describes. It returns nil after reporting a problem, or if
// the setting depends on a value that is not known yet.
func (c *compiler) readPython(n *syntax.Node) *weirv1.PythonEnvironment {
	checker, isKnown := c.checker, true
	checker.OnPlaceholder = func() { isKnown = false }
	value, ok := checker.Check(pythonType, n, operator.Location{Path: "python", At: n.At, Early: true})
	given, t := n.Get("requirements"), requirementsList
	if ok && given == nil {
		c.Report(n.At, "'python' must be a mapping such as {requirements: requirements.txt}, got %s", n)
	}
	if !ok || given == nil {
		return nil
	}
	if given.Form == syntax.FormString {
		t = Type{Kind: Text}
	}
	requirements, ok := checker.Check(t, given, operator.Location{Path: "python.requirements", At: given.At, Early: true})
	if ok && !isKnown {
		c.Report(n.At, "'python' is locked at submission, so it can depend only on values that are known then")
	}
	if !ok || !isKnown {
		return nil
	}
	settings := value.(map[string]any)
	e := &weirv1.PythonEnvironment{Requirements: stringsOf(requirements), Preinstalled: stringsOf(settings["preinstalled"])}
	e.Version, _ = settings["version"].(string)
	file, isFile := requirements.(string)
	switch {
	case e.Version != "" && !operator.CompiledPattern(pythonVersion).MatchString(e.Version):
		c.Report(n.Get("version").At, "python.version must be a Python version from 3.10, such as 3.12, got %q", syntax.Shorten(e.Version))
		return nil
	case isFile && !slices.Contains([]string{".txt", ".in", ".toml", ".lock"}, path.Ext(file)):
		c.Report(given.At, "python.requirements must be a list, or a file that ends in .txt, .in, .toml or .lock; for a single package, write [%s]",
			syntax.Shorten(file))
		return nil
	case slices.ContainsFunc(e.Requirements, operator.CompiledPattern(urlCredentials).MatchString):
		c.Report(given.At, "python.requirements has a URL with credentials, which would be stored with the run; "+
			"move them to ~/.netrc or UV_INDEX, on this machine and on the nodes")
		return nil
	}
	// The name must stay the same when the file is registered, so it depends on the path only as a prefix.
	digest := cachekey.Digest(syntax.EncodeJSON([]any{requirements, settings["version"], settings["preinstalled"]}))
	e.Name = resolvePath(c.path, lockPrefix+digest[:16])
	e.File = expression.Unescape(file)
	if isFile && !path.IsAbs(file) {
		e.File = resolvePath(c.path, e.File)
	}
	return e
}

// stringsOf returns the items of a checked list of strings, or nil for another value.
func stringsOf(list any) (values []string) {
	items, _ := list.([]any)
	for _, item := range items {
		values = append(values, expression.Unescape(item.(string)))
	}
	return values
}

// Environments returns the Python environments of the steps, including those of loops and nested workflows, sorted by
// name. A submission needs a lock for each one that does not come with a registered workflow.
func (w *Workflow) Environments() (sorted []*weirv1.PythonEnvironment) {
	for _, name := range sortedKeys(w.environments) {
		sorted = append(sorted, w.environments[name])
	}
	return sorted
}

// CheckLocks returns an error unless code, with the code of registered workflows, has a lock for each environment.
func (w *Workflow) CheckLocks(code []*weirv1.CodeFolder) error {
	for _, e := range w.Environments() {
		if lockNamed(code, e.Name) == nil && lockNamed(w.code, e.Name) == nil {
			return fmt.Errorf("python: %s has no lock, and coordinators do not resolve requirements; pass the workflow file "+
				"to 'weir submit' (also with --from-run) or the Python client", DescribePython(e))
		}
	}
	return nil
}

// LockOf returns the lock of a step's Python environment, or nil if it has none.
func LockOf(run *weirv1.Run, step *weirv1.Step) *weirv1.Content {
	if step.GetPython() == nil {
		return nil
	}
	return lockNamed(run.GetCode(), step.Python.Name)
}

func lockNamed(code []*weirv1.CodeFolder, name string) *weirv1.Content {
	if i := slices.IndexFunc(code, func(c *weirv1.CodeFolder) bool { return c.GetName() == name }); i >= 0 {
		return code[i].GetContent()
	}
	return nil
}

// locksDiffer reports whether a step may have another lock in run than in from. The steps of child runs are not known
// yet, so for them any lock counts.
func locksDiffer(run, from *weirv1.Run, step *weirv1.Step) bool {
	if step.Children == nil {
		return LockOf(run, step).GetDigest() != LockOf(from, step).GetDigest()
	}
	before, after := codeDigests(from), codeDigests(run)
	isCode := func(name, _ string) bool { return !IsLock(name) }
	maps.DeleteFunc(before, isCode)
	maps.DeleteFunc(after, isCode)
	return !maps.Equal(before, after)
}

// DescribePython returns the requirements of an environment for messages: their file, or the start of their list.
func DescribePython(e *weirv1.PythonEnvironment) string {
	if e.GetFile() != "" {
		return e.GetFile()
	}
	if slices.Equal(e.GetRequirements(), []string{duckDBRequirement}) {
		return "[" + duckDBRequirement + "] (for 'engine: duckdb', which needs Python 3.11 or newer)"
	}
	return "[" + syntax.Shorten(strings.Join(e.GetRequirements(), ", ")) + "]"
}
