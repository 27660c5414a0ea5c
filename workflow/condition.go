package workflow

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
)

// conditionFunctions are the functions that a condition may call. All are pure, because every coordinator must get the
// same result whenever it applies the log.
var conditionFunctions = []string{"abs", "ceil", "floor", "round", "min", "max", "lower", "upper", "trim", "int", "float", "string"}

// Limits of a condition. The parser of package expr does not bound its recursion.
const (
	maxConditionBytes = 1000
	maxConditionNodes = 200
)

// Keywords that make a step a failure handler.
const (
	keywordAlways = "always"
	keywordFailed = "failed"
)

// conditionReference is an occurrence of steps.STEP.OUTPUT, inputs.NAME or each.NAME in a condition.
type conditionReference struct {
	// start and end are offsets in runes.
	start, end int
	path       []string
	// ends holds the offset after each name.
	ends []int
}

// truncate shortens a reference to at most the given number of names.
func (r *conditionReference) truncate(names int) {
	if names < len(r.path) {
		r.path, r.end = r.path[:names], r.ends[names-1]
	}
}

// conditionError is an error with its position in the condition.
type conditionError struct {
	// start and end are offsets in runes.
	start, end int
	message    string
}

func (e *conditionError) Error() string { return e.message }

// compileCondition type-checks a condition against env, which holds either values or their types.
func compileCondition(source string, env any) (evaluate func(env any) (bool, error), err error) {
	options := []expr.Option{expr.Env(env), expr.MaxNodes(maxConditionNodes), expr.DisableAllBuiltins()}
	if _, typed := env.(types.Map); typed {
		options = append(options, expr.AsBool())
	}
	for _, name := range conditionFunctions {
		options = append(options, expr.EnableBuiltin(name))
	}
	program, err := expr.Compile(source, options...)
	if err != nil {
		return nil, locate(err, source)
	}
	return func(env any) (bool, error) {
		result, err := expr.Run(program, env)
		if err != nil {
			return false, locate(err, source)
		}
		truth, ok := result.(bool)
		if !ok {
			return false, fmt.Errorf("is %v, neither true nor false", result)
		}
		return truth, nil
	}, nil
}

// locate converts an error of package expr to a conditionError, dropping its excerpt of the source.
func locate(err error, source string) error {
	var located *file.Error
	if !errors.As(err, &located) {
		return &conditionError{0, len([]rune(source)), rewordExprError(err.Error())}
	}
	return &conditionError{located.From, located.To, rewordExprError(located.Message)}
}

var (
	goTypes     = regexp.MustCompile(`\b(float64|int|bool)\b`)
	goTypeNames = map[string]string{"float64": "number", "int": "integer", "bool": "boolean"}
	tokens      = regexp.MustCompile(`token [A-Z][a-z]+\((".*")\)`)
)

// rewordExprError replaces the names of Go types and token kinds in a message of package expr.
func rewordExprError(message string) string {
	message = goTypes.ReplaceAllStringFunc(message, func(name string) string { return goTypeNames[name] })
	message = strings.ReplaceAll(message, "unexpected token EOF", "it ends too early")
	return tokens.ReplaceAllString(message, "$1")
}

// conditionReferences returns the references in a condition, in source order. length returns how many leading names of
// a path identify a value; the rest select fields within it. isHandler reports whether the condition uses the keyword
// always or failed.
func conditionReferences(source string, length func(path []string) int) (found []conditionReference, isHandler bool, err error) {
	if len(source) > maxConditionBytes {
		return nil, false, &conditionError{0, 1, fmt.Sprintf("it has %d bytes; a condition may have %d", len(source), maxConditionBytes)}
	}
	if before, _, found := strings.Cut(source, "${"); found {
		at := utf8.RuneCountInString(before)
		return nil, false, &conditionError{at, at + 2, "a condition names outputs as they are, without ${}: steps.evaluate.accuracy >= 0.95"}
	}
	tree, err := parser.Parse(source)
	if err != nil {
		return nil, false, locate(err, source)
	}
	finder := &referenceFinder{source: []rune(source), inside: make(map[ast.Node]bool), whole: make(map[ast.Node]int)}
	ast.Walk(&tree.Node, finder)
	if finder.loop != nil {
		at := finder.loop.Location()
		return nil, false, &conditionError{at.From, at.To, "a condition compares values and has no loops or ranges"}
	}
	for _, root := range finder.roots {
		name, at := root.(*ast.IdentifierNode).Value, root.Location()
		switch {
		case finder.inside[root]:
		case name == "each":
			finder.found = append(finder.found, conditionReference{start: at.From, end: at.To, path: []string{name}})
		default:
			return nil, false, &conditionError{at.From, at.To, "write " + name + notation[name]}
		}
	}
	slices.SortFunc(finder.found, func(a, b conditionReference) int { return cmp.Compare(a.start, b.start) })
	for i := range finder.found {
		finder.found[i].truncate(length(finder.found[i].path))
	}
	return finder.found, finder.isHandler, nil
}

// notation completes the advice for a bare "inputs" or "steps".
var notation = map[string]string{
	"inputs": ".NAME",
	"steps":  `.STEP.OUTPUT, or steps["a-b"].OUTPUT where a name has a "-"`,
}

// referenceFinder collects the references in a syntax tree. It visits children before their parents.
type referenceFinder struct {
	source []rune
	found  []conditionReference
	// roots are the identifiers "steps", "inputs" and "each". inside marks those that begin a complete reference.
	roots  []ast.Node
	inside map[ast.Node]bool
	// whole maps a reference to its index in found, so that a longer one can replace it: steps.a.b.c replaces
	// steps.a.b.
	whole map[ast.Node]int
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
		case keywordAlways, keywordFailed:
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
		at, longer := f.whole[n.Node]
		if !longer {
			if !isReferencePath(path) {
				return
			}
			at = len(f.found)
			f.found = append(f.found, conditionReference{start: root.Location().From, ends: make([]int, len(path)-1)})
		}
		f.inside[root], f.whole[n] = true, at
		r := &f.found[at]
		r.end, r.path, r.ends = end, path, append(r.ends, end)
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

// environment supplies the values that a condition reads.
type environment interface {
	// pathLength returns how many leading names of path identify a value.
	pathLength(path []string) int
	// lookup returns a value as JSON.
	lookup(path []string) (string, error)
}

// evaluateCondition evaluates a condition. failed is the value of that keyword. The explanation is the condition with
// each reference followed by its value, such as "accuracy 0.91 >= 0.95".
func evaluateCondition(source string, failed bool, v environment) (truth bool, explanation string, err error) {
	found, _, err := conditionReferences(source, v.pathLength)
	if err != nil {
		return false, "", err
	}
	env := map[string]any{"steps": map[string]any{}, "inputs": map[string]any{}, keywordAlways: true, keywordFailed: failed}
	var text strings.Builder
	runes, end := []rune(source), 0
	for _, r := range found {
		encoded, err := v.lookup(r.path)
		if err != nil {
			return false, "", err
		}
		value, err := conditionValue(encoded)
		if err != nil {
			return false, "", fmt.Errorf("%s is not JSON: %w", strings.Join(r.path, "."), err)
		}
		setPath(env, r.path, value)
		text.WriteString(string(runes[end:r.start]))
		text.WriteString(r.path[len(r.path)-1] + " " + shorten(encoded))
		end = r.end
	}
	text.WriteString(string(runes[end:]))
	evaluate, err := compileCondition(source, env)
	if err != nil {
		return false, "", err
	}
	truth, err = evaluate(env)
	return truth, text.String(), err
}

// conditionTypes converts a tree of kinds to the types that package expr checks against.
func conditionTypes(env map[string]any) types.Map {
	result := make(types.Map, len(env))
	for name, value := range env {
		switch value {
		case Text, File:
			result[name] = types.String
		case Integer:
			result[name] = types.Int
		case Number:
			result[name] = types.Float64
		case Boolean:
			result[name] = types.Bool
		case Any, List:
			result[name] = types.Any
		default:
			inner, _ := value.(map[string]any) // Datasets and models have no fields that can be compared.
			result[name] = conditionTypes(inner)
		}
	}
	return result
}

// setPath stores value at path in the nested maps of env.
func setPath(env map[string]any, path []string, value any) {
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
	if whole, err := strconv.Atoi(encoded); err == nil {
		return whole, nil
	}
	var value any
	err := json.Unmarshal([]byte(encoded), &value)
	return value, err
}
