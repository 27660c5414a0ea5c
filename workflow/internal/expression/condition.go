package expression

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/expr-lang/expr"
	"github.com/expr-lang/expr/ast"
	"github.com/expr-lang/expr/file"
	"github.com/expr-lang/expr/parser"
	"github.com/expr-lang/expr/types"

	"github.com/weir-ml/weir/internal/text/datetime/timetable"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// ConditionFunctions are the functions that a condition may call. All are pure, because every coordinator must get the
// same result whenever it applies the log.
var ConditionFunctions = []string{"abs", "ceil", "floor", "round", "min", "max", "lower", "upper", "trim", "int", "float", "string"}

// Limits of a condition. The parser of package expr does not bound its recursion.
const (
	MaxConditionBytes = 1000
	maxConditionNodes = 200
)

// Keywords that make a step a failure handler.
const (
	KeywordAlways = "always"
	KeywordFailed = "failed"
)

// ConditionReference is an occurrence of steps.STEP.OUTPUT, inputs.NAME or each.NAME in a condition.
type ConditionReference struct {
	// Start and end are offsets in runes.
	Start, End int
	Path       []string
	// ends holds the offset after each name.
	ends []int
}

// truncate shortens a reference to at most the given number of names.
func (r *ConditionReference) truncate(names int) {
	if names < len(r.Path) {
		r.Path, r.End = r.Path[:names], r.ends[names-1]
	}
}

// ConditionError is an error with its position in the condition.
type ConditionError struct {
	// Start and end are offsets in runes.
	Start, End int
	Message    string
}

func (e *ConditionError) Error() string { return e.Message }

// CompileCondition type-checks a condition against env, which holds either values or their types.
func CompileCondition(source string, env any) (evaluate func(env any) (bool, error), err error) {
	options := []expr.Option{expr.Env(env), expr.MaxNodes(maxConditionNodes), expr.DisableAllBuiltins()}
	if _, typed := env.(types.Map); typed {
		options = append(options, expr.AsBool())
	}
	for _, name := range ConditionFunctions {
		options = append(options, expr.EnableBuiltin(name))
	}
	program, err := expr.Compile(source, options...)
	if err != nil {
		return nil, toConditionError(err, source)
	}
	return func(env any) (bool, error) {
		result, err := expr.Run(program, env)
		if err != nil {
			return false, toConditionError(err, source)
		}
		holds, ok := result.(bool)
		if !ok {
			return false, fmt.Errorf("is %v, neither true nor false", result)
		}
		return holds, nil
	}, nil
}

// toConditionError converts an error of package expr to a ConditionError, dropping its excerpt of the source.
func toConditionError(err error, source string) error {
	if exprErr, ok := errors.AsType[*file.Error](err); ok {
		return &ConditionError{exprErr.From, exprErr.To, rewordExprError(exprErr.Message)}
	}
	return &ConditionError{0, len([]rune(source)), rewordExprError(err.Error())}
}

var (
	goTypes      = regexp.MustCompile(`\b(float64|int|bool)\b`)
	goTypeNames  = map[string]string{"float64": "number", "int": "integer", "bool": "boolean"}
	tokenPattern = regexp.MustCompile(`token [A-Z][a-z]+\((".*")\)`)
)

// rewordExprError replaces the names of Go types and token kinds in a message of package expr.
func rewordExprError(message string) string {
	message = goTypes.ReplaceAllStringFunc(message, func(name string) string { return goTypeNames[name] })
	message = strings.ReplaceAll(message, "unexpected token EOF", "it ends too early")
	return tokenPattern.ReplaceAllString(message, "$1")
}

// ConditionReferences returns the references in a condition, in source order. length returns how many leading names of
// a path identify a value; the rest select fields within it. isHandler reports whether the condition uses the keyword
// always or failed.
func ConditionReferences(source string, length func(path []string) int) (found []ConditionReference, isHandler bool, err error) {
	if len(source) > MaxConditionBytes {
		return nil, false, &ConditionError{0, 1, fmt.Sprintf("it has %d bytes; a condition may have %d", len(source), MaxConditionBytes)}
	}
	if prefix, _, found := strings.Cut(source, "${"); found {
		offset := utf8.RuneCountInString(prefix)
		return nil, false, &ConditionError{offset, offset + 2, "a condition names outputs as they are, without ${}: steps.evaluate.accuracy >= 0.95"}
	}
	tree, err := parser.Parse(source)
	if err != nil {
		return nil, false, toConditionError(err, source)
	}
	finder := &referenceFinder{source: []rune(source), inReference: make(map[ast.Node]bool), indexOf: make(map[ast.Node]int)}
	ast.Walk(&tree.Node, finder)
	if finder.loop != nil {
		offset := finder.loop.Location()
		return nil, false, &ConditionError{offset.From, offset.To, "a condition compares values and has no loops or ranges"}
	}
	for _, root := range finder.roots {
		name, offset := root.(*ast.IdentifierNode).Value, root.Location()
		switch {
		case finder.inReference[root]:
		case name == "each":
			finder.found = append(finder.found, ConditionReference{Start: offset.From, End: offset.To, Path: []string{name}})
		default:
			return nil, false, &ConditionError{offset.From, offset.To, "write " + name + notationHint[name]}
		}
	}
	slices.SortFunc(finder.found, func(a, b ConditionReference) int { return cmp.Compare(a.Start, b.Start) })
	for i := range finder.found {
		finder.found[i].truncate(length(finder.found[i].Path))
	}
	return finder.found, finder.isHandler, nil
}

// notationHint completes the advice for a bare "inputs" or "steps".
var notationHint = map[string]string{
	"inputs": ".NAME",
	"steps":  `.STEP.OUTPUT, or steps["a-b"].OUTPUT where a name has a "-"`,
}

// referenceFinder collects the references in a syntax tree. It visits children before their parents.
type referenceFinder struct {
	source []rune
	found  []ConditionReference
	// roots are the identifiers "steps", "inputs" and "each". inReference marks those that begin a complete reference.
	roots       []ast.Node
	inReference map[ast.Node]bool
	// indexOf maps a reference to its index in found, so that a longer one can replace it: steps.a.b.c replaces
	// steps.a.b.
	indexOf map[ast.Node]int
	// isHandler is set if the condition uses the keyword always or failed.
	isHandler bool
	// loop is a predicate or range, whose cost is not bounded by the length of the source. These are rejected, because
	// the replicated state machine evaluates conditions and must not stall.
	loop ast.Node
}

func (f *referenceFinder) Visit(node *ast.Node) {
	switch n := (*node).(type) {
	case *ast.IdentifierNode:
		switch n.Value {
		case "steps", "inputs", "each":
			f.roots = append(f.roots, n)
		case KeywordAlways, KeywordFailed:
			f.isHandler = true
		}
	case *ast.PredicateNode:
		f.loop = n
	case *ast.BinaryNode:
		if n.Operator == ".." {
			f.loop = n
		}
	case *ast.MemberNode:
		path, root, end := memberPath(n)
		if root == nil {
			return
		}
		if end < len(f.source) && f.source[end] == ']' {
			end++
		}
		index, extends := f.indexOf[n.Node]
		if !extends {
			if !isReferencePath(path) {
				return
			}
			index = len(f.found)
			ends := make([]int, len(path)-1)
			// An item of a list is one value, so "each.n" may be truncated to "each". At the start of a condition the end
			// offset stays 0, because earlier releases used that offset to build the explanations in the replicated
			// state.
			if root.Location().From > 0 {
				ends[0] = root.Location().To
			}
			f.found = append(f.found, ConditionReference{Start: root.Location().From, ends: ends})
		}
		f.inReference[root], f.indexOf[n] = true, index
		r := &f.found[index]
		r.End, r.Path, r.ends = end, path, append(r.ends, end)
	}
}

// memberPath returns the names of a chain such as steps.a.b, its first node, and the offset after its last name.
func memberPath(n *ast.MemberNode) (path []string, root ast.Node, end int) {
	name, ok := n.Property.(*ast.StringNode)
	if !ok {
		return nil, nil, 0
	}
	switch inner := n.Node.(type) {
	case *ast.IdentifierNode:
		path, root = []string{inner.Value}, inner
	case *ast.MemberNode:
		path, root, _ = memberPath(inner)
	}
	return append(path, name.Value), root, name.Location().To
}

// Environment supplies the values that a condition reads.
type Environment interface {
	// PathLength returns how many leading names of path identify a value.
	PathLength(path []string) int
	// Lookup returns a value as JSON.
	Lookup(path []string) (string, error)
}

// EvaluateCondition evaluates a condition. failed is the value of the keyword "failed". The explanation is the condition
// with each reference followed by its value, such as "accuracy 0.91 >= 0.95". The value of run.backfill is stated first
// instead, as in "in a backfill, 'not run.backfill'".
func EvaluateCondition(source string, failed bool, values Environment) (holds bool, explanation string, err error) {
	found, _, err := ConditionReferences(source, values.PathLength)
	if err != nil {
		return false, "", err
	}
	env := map[string]any{"steps": map[string]any{}, "inputs": map[string]any{}, KeywordAlways: true, KeywordFailed: failed}
	var text strings.Builder
	var situation string
	runes, end := []rune(source), 0
	program, paths := Bind(source, found)
	for i, r := range found {
		encoded, err := values.Lookup(r.Path)
		if err != nil {
			return false, "", err
		}
		value, err := conditionValue(encoded)
		if err != nil {
			return false, "", fmt.Errorf("%s is not JSON: %w", strings.Join(r.Path, "."), err)
		}
		SetPath(env, paths[i], value)
		text.WriteString(string(runes[end:r.Start]))
		if strings.Join(r.Path, ".") == timetable.BackfillReference {
			text.WriteString(timetable.BackfillReference)
			situation = map[string]string{"true": "in a backfill", "false": "outside a backfill"}[encoded]
		} else {
			text.WriteString(r.Path[len(r.Path)-1] + " " + syntax.Shorten(encoded))
		}
		end = r.End
	}
	text.WriteString(string(runes[end:]))
	if holds, err = evaluateIn(program, env); err != nil {
		return false, "", blameNonFinite(err, program, env)
	}
	if situation != "" {
		return holds, situation + ", '" + text.String() + "'", nil
	}
	return holds, text.String(), nil
}

// Bind returns the program to compile for a condition, and the path in its environment of each reference in found.
//
// In nested loops, each and each.NAME can be the values of different loops, so one cannot be stored within the other.
// If a condition has both, each is renamed.
func Bind(source string, found []ConditionReference) (program string, paths [][]string) {
	const renamed = "item" // It is as long as "each", so the positions of errors stay valid.
	hasNamed := slices.ContainsFunc(found, func(r ConditionReference) bool { return r.Path[0] == "each" && len(r.Path) > 1 })
	runes := []rune(source)
	program = source
	for _, r := range found {
		path := r.Path
		if hasNamed && slices.Equal(path, []string{"each"}) {
			copy(runes[r.Start:], []rune(renamed))
			program, path = string(runes), []string{renamed}
		}
		paths = append(paths, path)
	}
	return program, paths
}

func evaluateIn(source string, env map[string]any) (bool, error) {
	evaluate, err := CompileCondition(source, env)
	if err != nil {
		return false, err
	}
	return evaluate(env)
}

// SetPath stores value at path in the nested maps of env.
func SetPath(env map[string]any, path []string, value any) {
	for _, name := range path[:len(path)-1] {
		inner, ok := env[name].(map[string]any)
		if !ok {
			inner = make(map[string]any)
			env[name] = inner
		}
		env = inner
	}
	env[path[len(path)-1]] = value
}

// conditionValue decodes JSON. Whole numbers become ints, so that they can be used as indexes and with %.
func conditionValue(encoded string) (any, error) {
	if n, err := strconv.Atoi(encoded); err == nil {
		return n, nil
	}
	var value any
	err := json.Unmarshal([]byte(encoded), &value)
	return value, err
}
