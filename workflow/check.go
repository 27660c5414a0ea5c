package workflow

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/humanize"
)

// checker validates nodes against types, and converts them to JSON values with all defaults filled in.
type checker struct {
	// report receives each problem.
	report func(at span, format string, args ...any)
	// refer resolves a reference, or reports that its target does not exist. If it is set, strings in the result keep
	// their references to steps, and any literal "${" is escaped. If it is nil, strings have no references and pass
	// through unchanged.
	refer func(path []string, at span) (referent, bool)
	// onPlaceholder is called when a setting gets a placeholder for a value that is known only later.
	onPlaceholder func()
	// names resolves names such as clicks@3. If it is nil, every name is accepted.
	names Names
	// recheck is set when compiled settings are checked again, after their references were resolved. That check runs in
	// the replicated state machine, so it must give the same result in every release: it adds no defaults and ignores
	// unknown fields, aliases and newer choices.
	recheck bool
	// encodeCollections converts a list or mapping to a JSON string if the setting allows that; see Type.JSON.
	encodeCollections bool
	// encodeNull does the same for null.
	encodeNull bool
	// minEdition is the oldest edition that supports all settings and values seen so far.
	minEdition edition.Edition
	// onInput, if set, is called for each setting whose whole value is a reference to an input.
	onInput func(input string, t Type)
}

// location identifies the setting that is being checked: its path for messages, and the position of its key. early is
// set within a setting that cannot come from a step; see Setting.Early.
type location struct {
	path  string
	at    span
	early bool
}

// field returns the location of a field within p.
func (p location) field(name string, at span, early bool) location {
	path := name
	if p.path != "" {
		path = p.path + "." + name
	}
	return location{path, at, early || p.early}
}

// check validates n against t and returns its JSON value. If ok is false, the problem has been reported.
func (c *checker) check(t Type, n *node, p location) (value any, ok bool) {
	if n.value == invalid {
		return nil, false
	}
	if t.Kind == Any {
		return nil, true // The caller validates such a setting itself.
	}
	if c.recheck && n.isBlobRef() {
		return n.value, true // The task validates the value when it loads it.
	}
	if t.All != "" && n.form != formMapping && n.form != formList && n.form != formNull {
		value, ok := c.check(*t.Items, n, p)
		return map[string]any{t.All: value}, ok
	}
	n, deferred := c.resolve(t, n, p)
	if n == nil {
		return nil, false
	}
	if deferred {
		return n.value, true
	}
	if value, ok, is := c.resolveName(t, n, p); is {
		return value, ok
	}
	switch t.Kind {
	case JSON:
		return c.anyJSON(t, n, p)
	case Object:
		return c.object(t, n, p)
	case List:
		return c.list(t, n, p)
	case Map:
		return c.mapping(t, n, p)
	case Text, File:
		return c.text(t, n, p)
	case Size:
		return c.size(t, n, p)
	case Duration:
		return c.duration(t, n, p)
	case Dataset, Records, Model:
		if t.Kind == Records && n.form == formString && (n.literal || c.refer == nil) {
			return n.value, true // The path of a table.
		}
		if t.Kind == Records && n.form == formString {
			return c.rejectPath(n, p)
		}
		if t.Kind == Model && !c.recheck && CheckBase(n.stringValue()) == "" {
			c.report(n.at, "%s must include a version; write %s@latest, or use a version number or an alias", p.path, n.stringValue())
			return nil, false
		}
		if c.refer != nil && !n.literal || n.form != formMapping {
			return c.mismatch(t, n, p)
		}
		return n.value, true
	case Boolean:
		if n.form != formBoolean {
			return c.mismatch(t, n, p)
		}
		return n.value, true
	case Span:
		return c.replicas(t, n, p)
	case Elastic:
		return c.elastic(t, n, p)
	case Share:
		return c.share(t, n, p)
	}
	return c.number(t, n, p)
}

// mismatch reports that n is not of type t.
func (c *checker) mismatch(t Type, n *node, p location) (any, bool) {
	want := t.expectation()
	if c.recheck && t.Kind == Object { // This text enters the replicated state, which has no aliases.
		want = "a mapping with " + commaList(t.names())
	}
	if c.recheck && t.Kind == Model { // The value is an output of a command.
		want = "a model that Weir has trained, or a file that a command hands on by its setting files"
	}
	c.report(n.spanOf(p), "%s must be %s, got %s", p.path, want, n)
	return nil, false
}

// spanOf returns the position to report for n. An empty value has none, so that of its key is used.
func (n *node) spanOf(p location) span {
	if n.form == formNull {
		return p.at
	}
	return n.at
}

// expectation describes the valid values, to complete "must be …".
func (t Type) expectation() string {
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
		return "a mapping with " + commaList(t.preferredNames())
	case Map:
		if t.All != "" {
			return withArticle(t.Items.Kind) + " or a mapping"
		}
		return "a mapping"
	case Size:
		return `a size such as "256MiB"`
	case Duration:
		return "a duration such as 90s, 30m, 12h or 7d"
	case Text:
		if len(t.Choices) > 0 {
			return orList(t.Choices)
		}
	case Dataset:
		return "a reference to a dataset"
	case Records, Model:
		return fmt.Sprintf("a reference to %s, or the name of one such as clicks@3", withArticle(t.Kind))
	}
	return withArticle(t.Kind)
}

func withArticle(kind Kind) string {
	if kind == Any {
		return "an output of a command"
	}
	if strings.ContainsRune("aeiou", rune(kind[0])) {
		return "an " + string(kind)
	}
	return "a " + string(kind)
}

func orList(names []string) string {
	if len(names) == 1 {
		return names[0]
	}
	return strings.Join(names[:len(names)-1], ", ") + " or " + names[len(names)-1]
}

func (c *checker) object(t Type, n *node, p location) (any, bool) {
	if n.form != formMapping && n.form != formNull {
		return c.mismatch(t, n, p)
	}
	values, ok := make(map[string]any), true
	var misspelled []string // settings for which a misspelled key was found, and which are therefore not reported as missing
	for _, f := range n.fields {
		setting := t.lookup(f.name)
		if c.recheck {
			setting = t.settingNamed(f.name) // Releases without aliases must reach the same state.
		}
		if setting == nil && t.Free && strings.HasPrefix(f.name, freePrefix) {
			continue
		}
		if setting == nil && c.recheck {
			values[f.name] = f.value.value
			continue
		}
		if setting == nil {
			intended := t.closest(f.name)
			c.report(f.at, "unknown field %q%s", f.name, cmp.Or(t.Hints[f.name], humanize.Suggest(cmp.Or(intended, f.name), t.preferredNames())))
			misspelled = append(misspelled, intended)
			ok = false
			continue
		}
		if !c.recheck && f.name != setting.spelling(n) {
			c.report(f.at, "%s and %s are the same setting; remove %[2]s", setting.Alias, setting.Name)
			ok = false
			continue
		}
		c.minEdition = max(c.minEdition, setting.Since)
		value, valid := c.check(setting.Type, f.value, p.field(f.name, f.at, setting.Early))
		if !valid {
			ok = false
			continue
		}
		if value == none {
			if setting.Required {
				c.report(f.value.at, "%s is required, but %s does not exist yet", f.name, strings.TrimSuffix(f.value.text, orNone))
				ok = false
			}
			continue
		}
		values[setting.Name] = value
	}
	for _, setting := range t.Settings {
		switch {
		case c.recheck || setting.spelling(n) != "" || slices.Contains(misspelled, setting.PreferredName()):
		case setting.Required:
			hint := firstSentence(setting.Doc)
			if len(setting.Type.Choices) > 0 {
				hint += " (" + orList(setting.Type.Choices) + ")"
			}
			c.report(p.at, "the field %q is missing: %s", setting.PreferredName(), hint)
			ok = false
		case setting.Default != nil:
			values[setting.Name] = setting.Default
		case setting.Type.Kind == Object && !setting.Optional && !setting.Type.hasRequired():
			values[setting.Name], _ = c.object(setting.Type, &node{}, p) // Its fields have defaults.
		}
	}
	return values, ok
}

func (c *checker) list(t Type, n *node, p location) (any, bool) {
	if n.form != formList {
		return c.mismatch(t, n, p)
	}
	if !c.checkLength(t, len(n.items), n, p) {
		return nil, false
	}
	values, ok := make([]any, 0, len(n.items)), true
	for i, item := range n.items {
		value, valid := c.check(*t.Items, item, location{fmt.Sprintf("%s[%d]", p.path, i), item.at, p.early})
		ok = ok && valid
		values = append(values, value)
	}
	return values, ok
}

func (c *checker) mapping(t Type, n *node, p location) (any, bool) {
	if n.form != formMapping {
		return c.mismatch(t, n, p)
	}
	if !c.checkLength(t, len(n.fields), n, p) {
		return nil, false
	}
	values, ok := make(map[string]any), true
	for _, f := range n.fields {
		value, valid := c.check(*t.Items, f.value, p.field(f.name, f.at, false))
		ok = ok && valid
		values[f.name] = value
	}
	return values, ok
}

// anyJSON accepts any value. References may appear at every level.
func (c *checker) anyJSON(t Type, n *node, p location) (any, bool) {
	switch n.form {
	case formList:
		return c.list(Type{Kind: List, Items: &t}, n, p)
	case formMapping:
		return c.mapping(Type{Kind: Map, Items: &t}, n, p)
	case formString:
		return c.text(Type{Kind: Text}, n, p)
	}
	return n.value, true
}

func (c *checker) checkLength(t Type, count int, n *node, p location) bool {
	switch {
	case count < t.AtLeast:
		c.report(n.spanOf(p), "%s is too short: %d entries, at least %d are needed", p.path, count, t.AtLeast)
	case t.AtMost > 0 && count > t.AtMost:
		c.report(n.spanOf(p), "%s is too long: %d entries, at most %d are allowed", p.path, count, t.AtMost)
	default:
		return true
	}
	return false
}

func (c *checker) text(t Type, n *node, p location) (any, bool) {
	if c.recheck && t.since != nil {
		// Earlier releases reject a newer choice here, and the state must not differ; see SplitConfig.Robust.
		t.Choices = slices.DeleteFunc(slices.Clone(t.Choices), func(choice string) bool { return t.since(choice) > edition.First })
	}
	text, isText := n.value.(string)
	free := len(t.Choices) == 0 && t.Pattern == ""
	switch {
	case isText:
	case free && t.Kind == Text && (n.form == formBoolean || n.form == formInteger || n.form == formNumber):
		text = n.text // A free-form string also accepts scalars such as 8080 and true.
	case t.JSON && c.encodeCollections && (n.form == formList || n.form == formMapping || n.form == formNull && c.encodeNull):
		text = encodeJSON(n.value)
	default:
		return c.mismatch(t, n, p)
	}
	plain := text
	switch {
	case c.refer == nil:
	case n.literal:
		text = escape(text)
	default:
		plain = unescape(text)
	}
	if len(t.Choices) > 0 && !slices.Contains(t.Choices, plain) {
		c.report(n.at, "%s must be %s, got %q", p.path, t.expectation(), shorten(plain))
		return nil, false
	}
	if t.since != nil && !c.recheck {
		c.minEdition = max(c.minEdition, t.since(plain))
	}
	if t.Pattern != "" && !compiledPattern(t.Pattern).MatchString(plain) {
		c.report(n.at, "%s must be %s, got %q", p.path, t.Form, shorten(plain))
		return nil, false
	}
	if t.Kind == File && c.refer != nil && !n.literal {
		return c.rejectPath(n, p)
	}
	return text, true
}

// rejectPath reports a file path that is written directly in a setting instead of being declared as an input.
func (c *checker) rejectPath(n *node, p location) (any, bool) {
	c.report(n.at, "%s must reference an input of type 'file', so that the run records the file's content; declare the file under 'inputs' and write ${inputs.NAME}", p.path)
	return nil, false
}

// patterns caches compiled regular expressions, because compiling them takes longer than all other checks together.
var patterns sync.Map // from string to *regexp.Regexp

func compiledPattern(pattern string) *regexp.Regexp {
	if known, ok := patterns.Load(pattern); ok {
		return known.(*regexp.Regexp)
	}
	compiled := regexp.MustCompile(pattern)
	patterns.Store(pattern, compiled)
	return compiled
}

var octal = regexp.MustCompile(`^[-+]?0[0-9]+$`)

func (c *checker) number(t Type, n *node, p location) (any, bool) {
	var x float64
	switch value := n.value.(type) {
	case int64:
		x = float64(value)
	case uint64:
		x = float64(value)
	case float64:
		if t.Kind == Integer {
			return c.mismatch(t, n, p)
		}
		x = value
	default:
		return c.mismatch(t, n, p)
	}
	if octal.MatchString(n.text) {
		c.report(n.at, "%s is ambiguous: some YAML parsers read it as octal; remove the leading 0, or write 0o for octal", n.text)
		return nil, false
	}
	if t.ZeroSince != 0 && c.recheck {
		t.Range.AboveLow = true
	} else if x == 0 {
		c.minEdition = max(c.minEdition, t.ZeroSince)
	}
	if !t.Range.contains(x) {
		c.report(n.at, "%s must be %s, got %s", p.path, t.Range, n)
		return nil, false
	}
	return n.value, true
}

// sizeUnits are the suffixes of sizes. "B" is last, because the others also end in it.
var sizeUnits = []struct {
	name  string
	bytes float64
}{
	{"KiB", 1 << 10},
	{"MiB", 1 << 20},
	{"GiB", 1 << 30},
	{"TiB", 1 << 40},
	{"kB", 1e3},
	{"KB", 1e3},
	{"MB", 1e6},
	{"GB", 1e9},
	{"TB", 1e12},
	{"B", 1},
}

// ParseSize returns the number of bytes in a size such as "256MiB".
func ParseSize(text string) (bytes float64, ok bool) {
	factor := 1.0
	for _, unit := range sizeUnits {
		if rest, found := strings.CutSuffix(text, unit.name); found {
			text, factor = strings.TrimSpace(rest), unit.bytes
			break
		}
	}
	x, err := strconv.ParseFloat(text, 64)
	return x * factor, err == nil && x >= 0 && x*factor < 1<<62
}

// size checks a setting of kind Size and returns its bytes as an int64.
func (c *checker) size(t Type, n *node, p location) (any, bool) {
	bytes, ok := ParseSize(n.text)
	if !ok || n.form == formList || n.form == formMapping {
		return c.mismatch(t, n, p)
	}
	if !t.Range.contains(bytes) {
		c.report(n.at, "%s must be %s bytes, got %s", p.path, t.Range, n.text)
		return nil, false
	}
	return int64(bytes), true
}

// duration checks a setting of kind Duration and returns its milliseconds as an int64, which a recheck accepts.
func (c *checker) duration(t Type, n *node, p location) (any, bool) {
	if c.recheck && n.form == formInteger {
		return c.number(t, n, p)
	}
	d, err := c.parseDuration(n.text)
	if err != nil || n.form != formString && !(n.form == formInteger && d == 0) {
		return c.mismatch(t, n, p)
	}
	if ms := float64(d.Milliseconds()); !t.Range.contains(ms) {
		c.report(n.at, "%s must be %s, got %s", p.path, describeDurations(t.Range), n.text)
		return nil, false
	}
	return d.Milliseconds(), true
}

// parseDuration calls ParseDuration, and records the edition that a duration in days requires.
func (c *checker) parseDuration(text string) (time.Duration, error) {
	if strings.Contains(text, "d") {
		c.minEdition = max(c.minEdition, edition.Trials)
	}
	return ParseDuration(text)
}

// ParseDuration is like time.ParseDuration, but also accepts days of 24 hours, as in "1d12h".
func ParseDuration(text string) (time.Duration, error) {
	number, rest, hasDays := strings.Cut(text, "d")
	if !hasDays {
		return time.ParseDuration(text)
	}
	days, err := strconv.ParseFloat(number, 64)
	if err != nil || !(days >= 0 && days < 100_000) {
		return 0, fmt.Errorf("%q is not a valid number of days", number)
	}
	d := time.Duration(days * 24 * float64(time.Hour))
	if rest == "" {
		return d, nil
	}
	more, err := time.ParseDuration(rest)
	return d + more, err
}

// describeDurations describes a range of milliseconds, to complete "must be …".
func describeDurations(r Range) string {
	low := (time.Duration(r.Low) * time.Millisecond).String()
	if r.HasHigh {
		return "from " + low + " to " + (time.Duration(r.High) * time.Millisecond).String()
	}
	return "at least " + low
}
