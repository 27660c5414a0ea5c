package operator

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// Checker validates nodes against types, and converts them to JSON values with all defaults filled in.
type Checker struct {
	// Report receives each problem.
	Report func(at syntax.Span, format string, args ...any)
	// Refer resolves a reference, or reports that its target does not exist. If it is set, strings in the result keep
	// their references to steps, and any literal "${" is escaped. If it is nil, strings have no references and pass
	// through unchanged.
	Refer func(path []string, at syntax.Span) (Referent, bool)
	// OnPlaceholder is called when a setting gets a placeholder for a value that is known only later.
	OnPlaceholder func()
	// Names resolves names such as clicks@3. If it is nil, every name is accepted.
	Names Names
	// Recheck is set when compiled settings are checked again, after their references were resolved. That check runs in
	// the replicated state machine, so it must give the same result in every release: it adds no defaults and ignores
	// unknown fields, aliases and newer choices.
	Recheck bool
	// LateChoices makes a recheck accept Type.lateChoices. It is the log rule of that name.
	LateChoices bool
	// EncodeCollections converts a list or mapping to a JSON string if the setting allows that; see Type.JSON.
	EncodeCollections bool
	// EncodeNull does the same for null.
	EncodeNull bool
	// Need covers all settings and values seen so far.
	Need edition.Need
	// OnInput, if set, is called for each setting whose whole value is a reference to an input.
	OnInput func(input string, t Type)
	// OnName, if set, is called for each setting whose value is the name of a model.
	OnName func(setting string, name Name)
}

// Location identifies the setting that is being checked: its path for messages, and the position of its key. early is
// set within a setting that cannot come from a step; see Setting.Early.
type Location struct {
	Path  string
	At    syntax.Span
	Early bool
	// isFollowed is set for the settings of a step that has follow: true.
	isFollowed bool
}

// Field returns the location of a field within loc.
func (loc Location) Field(name string, at syntax.Span, early bool) Location {
	path := name
	if loc.Path != "" {
		path = loc.Path + "." + name
	}
	return Location{Path: path, At: at, Early: early || loc.Early}
}

// Check validates n against t and returns its JSON value. If ok is false, the problem has been reported.
func (c *Checker) Check(t Type, n *syntax.Node, loc Location) (value any, ok bool) {
	if n.Value == syntax.Invalid {
		return nil, false
	}
	if t.Kind == Any {
		return nil, true // The caller validates such a setting itself.
	}
	if c.Recheck && n.IsBlobRef() {
		return n.Value, true // The task validates the value when it loads it.
	}
	if t.All != "" && n.Form != syntax.FormMapping && n.Form != syntax.FormList && n.Form != syntax.FormNull {
		value, ok := c.Check(*t.Items, n, loc)
		return map[string]any{t.All: value}, ok
	}
	n, deferred := c.resolve(t, n, loc)
	if n == nil {
		return nil, false
	}
	if deferred {
		return n.Value, true
	}
	if value, ok, isName := c.resolveName(t, n, loc); isName {
		return value, ok
	}
	if or := t.Or; or != nil && !c.Recheck && ((or.Kind == List && n.Form == syntax.FormList) || (or.Kind == Map && n.Form == syntax.FormMapping)) {
		t = *or
	}
	switch t.Kind {
	case JSON:
		return c.anyJSON(t, n, loc)
	case Object:
		return c.checkObject(t, n, loc)
	case List:
		return c.checkList(t, n, loc)
	case Map:
		return c.checkMapping(t, n, loc)
	case Text, File:
		return c.checkString(t, n, loc)
	case Size:
		return c.checkSize(t, n, loc)
	case Duration:
		return c.checkDuration(t, n, loc)
	case Dataset, Records, Model:
		if t.Kind == Records && n.Form == syntax.FormString && (n.Literal || c.Refer == nil) {
			return n.Value, true // The path of a table.
		}
		if t.Kind == Records && n.Form == syntax.FormString {
			return c.rejectPath(n, loc)
		}
		if t.Kind == Model && !c.Recheck && CheckBase(n.StringValue()) == "" {
			c.Report(n.At, "%s must include a version; write %s@latest, or use a version number or an alias", loc.Path, n.StringValue())
			return nil, false
		}
		if (c.Refer != nil && !n.Literal) || n.Form != syntax.FormMapping {
			return c.reportMismatch(t, n, loc)
		}
		return n.Value, true
	case Boolean:
		if n.Form != syntax.FormBoolean {
			return c.reportMismatch(t, n, loc)
		}
		return n.Value, true
	case Span:
		return c.replicas(t, n, loc)
	case Elastic:
		return c.checkElastic(t, n, loc)
	case Share:
		return c.checkShare(t, n, loc)
	}
	return c.checkNumber(t, n, loc)
}

// reportMismatch reports that n is not of type t.
func (c *Checker) reportMismatch(t Type, n *syntax.Node, loc Location) (any, bool) {
	want := t.Expectation()
	if c.Recheck && t.Kind == Object { // This text enters the replicated state, so it omits aliases and newer settings.
		t.Settings = slices.DeleteFunc(slices.Clone(t.Settings), func(s Setting) bool { return s.Unlisted })
		want = "a mapping with " + CommaList(t.Names())
	}
	if c.Recheck && t.Kind == Model { // The value is an output of a command.
		want = "a model that Weir has trained, or a file that a command hands on by its setting files"
	}
	c.Report(loc.spanOf(n), "%s must be %s, got %s", loc.Path, want, n)
	return nil, false
}

// spanOf returns the position to report for n. An empty value has no position, so the position of its key is used.
func (loc Location) spanOf(n *syntax.Node) syntax.Span {
	if n.Form == syntax.FormNull {
		return loc.At
	}
	return n.At
}

// Expectation describes the valid values, to complete "must be …".
func (t Type) Expectation() string {
	switch t.Kind {
	case Integer:
		return "an integer"
	case Boolean:
		return "true or false"
	case Span:
		return wantReplicas
	case Elastic:
		return wantWorkers
	case Share:
		return "a share such as 0.1, or true for all"
	case Object:
		return "a mapping with " + CommaList(t.preferredNames())
	case Map:
		if t.All != "" {
			return WithArticle(t.Items.Kind) + " or a mapping"
		}
		return "a mapping"
	case Size:
		return `a size such as "256MiB"`
	case Duration:
		return "a duration such as 90s, 30m, 12h or 7d"
	case Text:
		if len(t.Choices) > 0 {
			return humanize.List(t.Choices, "or")
		}
	case Dataset:
		return "a reference to a dataset"
	case Records, Model:
		return fmt.Sprintf("a reference to %s, or the name of one such as clicks@3", WithArticle(t.Kind))
	}
	return WithArticle(t.Kind)
}

// WithArticle returns the name of a kind for a message, such as "an integer".
func WithArticle(kind Kind) string {
	if kind == Any {
		return "an output of a command"
	}
	if kind == "" { // Its declaration has an error.
		return "a value of a known type"
	}
	if strings.ContainsRune("aeiou", rune(kind[0])) {
		return "an " + string(kind)
	}
	return "a " + string(kind)
}

func (c *Checker) checkObject(t Type, n *syntax.Node, loc Location) (any, bool) {
	if n.Form != syntax.FormMapping && n.Form != syntax.FormNull {
		return c.reportMismatch(t, n, loc)
	}
	values, ok := make(map[string]any), true
	var misspelled []string // settings for which a misspelled key was found, and which are therefore not reported as missing
	for _, f := range n.Fields {
		setting := t.lookup(f.Name)
		if c.Recheck {
			setting = t.SettingNamed(f.Name) // Releases without aliases must reach the same state.
		}
		if setting == nil && t.Free && strings.HasPrefix(f.Name, FreePrefix) {
			continue
		}
		if setting == nil && c.Recheck {
			values[f.Name] = f.Value.Value
			continue
		}
		if setting == nil {
			intended := t.closest(f.Name)
			c.Report(f.At, "unknown field %q%s", f.Name, cmp.Or(t.Hints[f.Name], humanize.Suggest(cmp.Or(intended, f.Name), t.preferredNames())))
			misspelled = append(misspelled, intended)
			ok = false
			continue
		}
		if !c.Recheck && f.Name != setting.spelling(n) {
			c.Report(f.At, "%s and %s are the same setting; remove %[2]s", setting.Alias, setting.Name)
			ok = false
			continue
		}
		c.Need.Add(setting.Since, "the setting "+f.Name)
		field := loc.Field(f.Name, f.At, setting.Early)
		if follow := n.Get("follow"); follow != nil {
			field.isFollowed = follow.Value == true
		}
		value, valid := c.Check(setting.Type, f.Value, field)
		if !valid {
			ok = false
			continue
		}
		if value == missingName {
			if setting.Required {
				c.Report(f.Value.At, "%s is required, but %s does not exist yet", f.Name, strings.TrimSuffix(f.Value.Text, orNone))
				ok = false
			}
			continue
		}
		values[setting.Name] = value
	}
	for _, setting := range t.Settings {
		switch {
		case c.Recheck || setting.spelling(n) != "" || slices.Contains(misspelled, setting.PreferredName()):
		case setting.Required, setting.requiredUnless != nil && !setting.requiredUnless(values, n):
			hint := firstSentence(setting.Doc)
			if len(setting.Type.Choices) > 0 {
				hint += " (" + humanize.List(setting.Type.Choices, "or") + ")"
			}
			c.Report(loc.At, "the field %q is missing: %s", setting.PreferredName(), hint)
			ok = false
		case setting.Default != nil:
			values[setting.Name] = setting.Default
		case setting.Type.Kind == Object && !setting.Optional && !setting.Type.hasRequired():
			values[setting.Name], _ = c.checkObject(setting.Type, &syntax.Node{}, loc) // Its fields have defaults.
		}
	}
	return values, ok
}

func (c *Checker) checkList(t Type, n *syntax.Node, loc Location) (any, bool) {
	if n.Form != syntax.FormList {
		return c.reportMismatch(t, n, loc)
	}
	if !c.checkLength(t, len(n.Items), n, loc) {
		return nil, false
	}
	values, ok := make([]any, 0, len(n.Items)), true
	for i, item := range n.Items {
		value, valid := c.Check(*t.Items, item, Location{Path: fmt.Sprintf("%s[%d]", loc.Path, i), At: item.At, Early: loc.Early})
		ok = ok && valid
		values = append(values, value)
	}
	return values, ok
}

func (c *Checker) checkMapping(t Type, n *syntax.Node, loc Location) (any, bool) {
	if n.Form != syntax.FormMapping {
		return c.reportMismatch(t, n, loc)
	}
	if !c.checkLength(t, len(n.Fields), n, loc) {
		return nil, false
	}
	values, ok := make(map[string]any), true
	for _, f := range n.Fields {
		value, valid := c.Check(*t.Items, f.Value, loc.Field(f.Name, f.At, false))
		ok = ok && valid
		values[f.Name] = value
	}
	return values, ok
}

// anyJSON accepts any value. References may appear at every level.
func (c *Checker) anyJSON(t Type, n *syntax.Node, loc Location) (any, bool) {
	switch n.Form {
	case syntax.FormList:
		return c.checkList(Type{Kind: List, Items: &t}, n, loc)
	case syntax.FormMapping:
		return c.checkMapping(Type{Kind: Map, Items: &t}, n, loc)
	case syntax.FormString:
		return c.checkString(Type{Kind: Text}, n, loc)
	}
	return n.Value, true
}

func (c *Checker) checkLength(t Type, count int, n *syntax.Node, loc Location) bool {
	switch {
	case count < t.AtLeast:
		c.Report(loc.spanOf(n), "%s is too short: %d entries, at least %d are needed", loc.Path, count, t.AtLeast)
	case t.AtMost > 0 && count > t.AtMost:
		c.Report(loc.spanOf(n), "%s is too long: %d entries, at most %d are allowed", loc.Path, count, t.AtMost)
	default:
		return true
	}
	return false
}

func (c *Checker) checkString(t Type, n *syntax.Node, loc Location) (any, bool) {
	if c.Recheck && len(t.movedChoices)+len(t.lateChoices) > 0 {
		t.Choices = slices.DeleteFunc(slices.Clone(t.Choices), func(choice string) bool {
			return slices.Contains(t.movedChoices, choice) || (!c.LateChoices && slices.Contains(t.lateChoices, choice))
		})
	}
	text, isText := n.Value.(string)
	isFreeForm := len(t.Choices) == 0 && t.Pattern == ""
	isScalar := n.Form == syntax.FormBoolean || n.Form == syntax.FormInteger || n.Form == syntax.FormNumber
	isEncodable := n.Form == syntax.FormList || n.Form == syntax.FormMapping || (n.Form == syntax.FormNull && c.EncodeNull)
	switch {
	case isText:
	case isFreeForm && t.Kind == Text && isScalar:
		text = n.Text // A free-form string also accepts scalars such as 8080 and true.
	case t.JSON && c.EncodeCollections && isEncodable:
		text = syntax.EncodeJSON(n.Value)
	default:
		return c.reportMismatch(t, n, loc)
	}
	unescaped := text
	switch {
	case c.Refer == nil:
	case n.Literal:
		text = expression.Escape(text)
	default:
		unescaped = expression.Unescape(text)
	}
	if len(t.Choices) > 0 && !slices.Contains(t.Choices, unescaped) {
		c.Report(n.At, "%s must be %s, got %q", loc.Path, t.Expectation(), syntax.Shorten(unescaped))
		return nil, false
	}
	if t.Pattern != "" && !CompiledPattern(t.Pattern).MatchString(unescaped) {
		c.Report(n.At, "%s must be %s, got %q", loc.Path, t.Form, syntax.Shorten(unescaped))
		return nil, false
	}
	if t.Kind == File && c.Refer != nil && !n.Literal {
		return c.rejectPath(n, loc)
	}
	return text, true
}

// rejectPath reports a file path that is written directly in a setting instead of being declared as an input.
func (c *Checker) rejectPath(n *syntax.Node, loc Location) (any, bool) {
	c.Report(n.At, "%s must reference an input of type 'file', so that the run records the file's content; "+
		"declare the file under 'inputs' and write ${inputs.NAME}", loc.Path)
	return nil, false
}

// patternCache caches compiled regular expressions, because compiling them takes longer than all other checks together.
var patternCache sync.Map // from string to *regexp.Regexp

// CompiledPattern is regexp.MustCompile with a cache.
func CompiledPattern(pattern string) *regexp.Regexp {
	if known, ok := patternCache.Load(pattern); ok {
		return known.(*regexp.Regexp)
	}
	compiled := regexp.MustCompile(pattern)
	patternCache.Store(pattern, compiled)
	return compiled
}

// OctalPattern matches integers with a leading zero, which YAML 1.1 reads as octal and YAML 1.2 as decimal.
var OctalPattern = regexp.MustCompile(`^[-+]?0[0-9]+$`)

func (c *Checker) checkNumber(t Type, n *syntax.Node, loc Location) (any, bool) {
	var x float64
	switch value := n.Value.(type) {
	case int64:
		x = float64(value)
	case uint64:
		x = float64(value)
	case float64:
		if t.Kind == Integer {
			return c.reportMismatch(t, n, loc)
		}
		x = value
	default:
		return c.reportMismatch(t, n, loc)
	}
	if OctalPattern.MatchString(n.Text) {
		c.Report(n.At, "%s is ambiguous: some YAML parsers read it as octal; remove the leading 0, or write 0o for octal", n.Text)
		return nil, false
	}
	if t.zeroIsLiteral && c.Recheck {
		t.Range.AboveLow = true
	}
	if !t.Range.contains(x) {
		c.Report(n.At, "%s must be %s, got %s", loc.Path, t.Range, n)
		return nil, false
	}
	return n.Value, true
}

// firstSentence returns the first sentence of a description, in a form that fits into another sentence.
func firstSentence(doc string) string {
	first, _, _ := strings.Cut(strings.TrimSuffix(doc, "."), ". ")
	if len(first) > 1 && (first[1] == ' ' || (first[1] >= 'a' && first[1] <= 'z')) {
		return strings.ToLower(first[:1]) + first[1:]
	}
	return first
}

// CommaList joins names for a message.
func CommaList(names []string) string {
	if len(names) == 0 {
		return "none"
	}
	return strings.Join(names, ", ")
}
