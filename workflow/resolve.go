package workflow

import (
	"encoding/json"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/weir-ml/weir/internal/edition"
)

// resolve substitutes the references in n whose values are known, and type-checks the others. deferred means that the
// value is known only after the referenced steps have ended. It returns nil after reporting a problem.
func (c *checker) resolve(t Type, n *node, p location) (resolved *node, deferred bool) {
	text, isText := n.value.(string)
	if !isText || c.refer == nil || n.literal {
		return n, false
	}
	found, malformed := references(text)
	if malformed != nil {
		c.report(n.subspan(text, malformed.start, malformed.end), "%v", malformed)
		return nil, false
	}
	if len(found) == 0 {
		return n, false
	}
	if len(found) == 1 && found[0].start == 0 && found[0].end == len(text) {
		return c.resolveWhole(t, n, found[0], p)
	}
	return c.resolveEmbedded(t, n, text, found, p)
}

// resolveWhole resolves a string that is exactly one reference.
func (c *checker) resolveWhole(t Type, n *node, r reference, p location) (*node, bool) {
	target, ok := c.refer(r.path, n.at)
	if c.onInput != nil && r.path[0] == "inputs" {
		c.onInput(r.path[1], t)
	}
	switch {
	case !ok:
		return nil, false
	case p.early && target.sameRun:
		c.report(n.at, "%s must be known before the run starts, so it cannot come from a step", p.path)
		return nil, false
	case !t.Kind.accepts(target.kind):
		c.report(n.at, "%s must be %s, but %s is %s", p.path, t.expectation(), strings.Join(r.path, "."), withArticle(target.kind))
		return nil, false
	case t.Kind == Text && target.isComposite():
		c.minEdition = max(c.minEdition, edition.Names)
		return forceString(n), true
	}
	c.minEdition = max(c.minEdition, t.editionFor(target.kind))
	switch {
	case target.value != nil && (p.early || !target.fromStep):
		return target.value, false
	case p.early:
		c.onPlaceholder()
		return placeholder(t, n.at), false
	}
	return n, true
}

// isComposite reports whether the target is a list or a mapping, such as a model. A file is not, because the step that
// reads it gets a path.
func (r referent) isComposite() bool {
	return r.kind.isArtifact() || r.kind == List || r.kind == "" && r.fromStep && r.value.form == formList || r.kind == "" && r.fromStep && r.value.form == formMapping && r.value.get("$file") == nil
}

// forceString makes a reference expand to a JSON string instead of a list or mapping. It appends a space, which turns
// it into an embedded reference and keeps the JSON valid.
func forceString(n *node) *node {
	written := *n
	written.text = n.value.(string) + " "
	written.value = written.text
	return &written
}

// placeholder returns an arbitrary value of type t, to stand in for one that is not known yet.
func placeholder(t Type, at span) *node {
	switch {
	case len(t.Choices) > 0:
		return nodeOf(t.Choices[0], at)
	case t.Kind == Integer, t.Kind == Number, t.Kind == Size:
		return nodeOf(json.Number(strconv.Itoa(int(t.Range.Low)+1)), at)
	case t.Kind == Duration:
		return nodeOf("1s", at)
	case t.Kind == Span, t.Kind == Elastic, t.Kind == Share:
		return nodeOf(json.Number("1"), at)
	case t.Kind == Boolean:
		return nodeOf(false, at)
	case t.Kind == List:
		return nodeOf([]any{}, at)
	case t.Kind == Object, t.Kind == Map:
		return nodeOf(map[string]any{}, at)
	}
	return nodeOf("x", at)
}

// resolveEmbedded resolves references within other text.
func (c *checker) resolveEmbedded(t Type, n *node, text string, found []reference, p location) (*node, bool) {
	if t.Kind != Text && t.Kind != File && t.Kind != Size && t.Kind != JSON && t.Kind != Any {
		c.report(n.at, "%s must be %s, but a reference embedded in other text yields a string", p.path, t.expectation())
		return nil, false
	}
	var result strings.Builder
	end, deferred, ok := 0, false, true
	for _, r := range found {
		result.WriteString(text[end:r.start])
		end = r.end
		at := n.subspan(text, r.start, r.end)
		target, known := c.refer(r.path, at)
		switch {
		case !known:
			ok = false
		case p.early && target.sameRun:
			c.report(at, "%s must be known before the run starts, so it cannot come from a step", p.path)
			return nil, false
		case target.value != nil && (p.early || !target.fromStep):
			result.WriteString(escape(target.value.embeddedText()))
		case p.early:
			c.onPlaceholder()
			return placeholder(t, n.at), false
		default:
			deferred = true
			c.minEdition = max(c.minEdition, t.editionFor(target.kind))
			result.WriteString(text[r.start:r.end])
		}
	}
	if !ok {
		return nil, false
	}
	result.WriteString(text[end:])
	return &node{form: formString, value: result.String(), text: result.String(), at: n.at, size: 1}, deferred
}

// embeddedText formats a node that was built from JSON for insertion into a string.
func (n *node) embeddedText() string {
	if n.form == formList || n.form == formMapping || n.form == formNull {
		return encodeJSON(n.value)
	}
	return n.text
}

// subspan returns the position of text[start:end], where text is the value of n.
func (n *node) subspan(text string, start, end int) span {
	if n.offset < 0 {
		return n.findInBlock(text[start:end], strings.Count(text[:start], text[start:end]))
	}
	return span{
		line:   n.at.line,
		column: n.at.column + n.offset + utf8.RuneCountInString(text[:start]),
		width:  max(utf8.RuneCountInString(text[start:end]), 1),
	}
}

// findInBlock returns the position of a part of a folded or escaped string, after skipping skip earlier occurrences. If
// the part is spelled differently in the file, it returns the position of the whole string.
func (n *node) findInBlock(part string, skip int) span {
	const most = 200 // lines
	for i, line := range n.block[:min(len(n.block), most)] {
		for from := 0; part != ""; skip-- {
			found := strings.Index(line[from:], part)
			if found < 0 {
				break
			}
			if from += found; skip == 0 {
				return span{
					line:   n.blockLine + i,
					column: utf8.RuneCountInString(line[:from]) + 1,
					width:  utf8.RuneCountInString(part),
				}
			}
			from += len(part)
		}
	}
	return n.at
}

// nodeOf converts a decoded JSON value to a literal node at the given position.
func nodeOf(value any, at span) *node {
	n := &node{at: at, size: 1, literal: true, offset: -1}
	switch value := value.(type) {
	case nil:
	case bool:
		n.form, n.value, n.text = formBoolean, value, encodeJSON(value)
	case string:
		n.form, n.value, n.text = formString, value, value
	case json.Number:
		n.form, n.value = parseNumber(value)
		n.text = value.String()
	case []any:
		n.form, n.value = formList, value
		for _, item := range value {
			n.items = append(n.items, nodeOf(item, at))
		}
	case map[string]any:
		n.form, n.value = formMapping, value
		for _, name := range sortedKeys(value) {
			n.fields = append(n.fields, field{name, at, nodeOf(value[name], at)})
		}
	}
	return n
}

// parseNumber converts a JSON number to an int64 or uint64 if possible, and otherwise to a float64.
func parseNumber(number json.Number) (form, any) {
	if value, err := strconv.ParseInt(number.String(), 10, 64); err == nil {
		return formInteger, value
	}
	if value, err := strconv.ParseUint(number.String(), 10, 64); err == nil {
		return formInteger, value
	}
	value, err := number.Float64()
	if err != nil {
		return formString, number.String() // It overflows a float64, so no numeric setting accepts it.
	}
	return formNumber, value
}
