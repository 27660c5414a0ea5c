package syntax

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
)

// SetValue returns source with the field at path set to a JSON value, and whether the edit was possible.
func SetValue(source string, path []string, value string) (string, bool) {
	decoded, err := DecodeJSON(value)
	before := Parse(NewReporter("", source))
	if err != nil || before == nil {
		return "", false
	}
	want := NodeOf(decoded, Span{})
	if found := before.AtPath(path); found != nil && found.Equal(want) {
		return source, true
	}
	candidates := candidateEdits(source, before, path, value)
	if want.Form >= FormList {
		value = EncodeJSON(decoded) // Use the same key order as want.
		candidates = append(candidateEdits(source, before, path, value), replaceCollection(source, before, path, value)...)
	}
	for _, changed := range candidates {
		// Accept a candidate only if it parses to the new value with everything else unchanged.
		p := NewReporter("", changed)
		after := Parse(p)
		if p.Err() == nil && after.AtPath(path).Equal(want) && after.equalExcept(before, path) {
			return changed, true
		}
	}
	return "", false
}

// equalExcept reports whether the two mappings are equal, except for the value at path.
func (n *Node) equalExcept(before *Node, path []string) bool {
	if n == nil || before == nil || len(path) == 0 {
		return true
	}
	added := 0
	if before.Get(path[0]) == nil {
		added = 1
	}
	if len(n.Fields) != len(before.Fields)+added {
		return false
	}
	for _, f := range before.Fields {
		if f.Name == path[0] {
			if !n.Get(f.Name).equalExcept(f.Value, path[1:]) {
				return false
			}
		} else if !f.Value.Equal(n.Get(f.Name)) {
			return false
		}
	}
	return true
}

// candidateEdits returns candidate sources with value at path, the most natural one first.
func candidateEdits(source string, root *Node, path []string, value string) (changed []string) {
	p := NewReporter("", source)
	edit := func(line, from, to int, text string) {
		lines := slices.Clone(p.Lines)
		runes := []rune(lines[line-1])
		if from <= to && to <= len(runes) {
			lines[line-1] = string(runes[:from]) + text + string(runes[to:])
			changed = append(changed, strings.Join(lines, "\n"))
		}
	}
	n := root
	for i, name := range path {
		inner := n.Get(name)
		if inner != nil {
			n = inner
			continue
		}
		if len(n.Fields) == 0 {
			if n.Form != FormMapping || i == 0 {
				return nil
			}
			for _, key := range slices.Backward(path[i:]) { // An empty mapping is replaced as a whole.
				value = "{" + EncodeJSON(key) + ":" + value + "}"
			}
			return replaceCollection(source, root, path[:i], value)
		}
		encoded := toFlowYAML(value)
		for _, parent := range slices.Backward(path[i+1:]) {
			encoded = "{" + parent + ": " + encoded + "}"
		}
		encoded = name + ": " + encoded
		first := n.Fields[0]
		line := []rune(p.line(first.At))
		indent := strings.Repeat(" ", first.At.Column-1)
		if v := first.Value; v.At.Line == first.At.Line && v.Form != FormNull && v.Form < FormList {
			end := endOfScalar(line, v.At.Column-1, v.At.Width)
			edit(first.At.Line, end, end, ", "+encoded)
			edit(first.At.Line, len(line), len(line), "\n"+indent+encoded)
		}
		edit(first.At.Line, first.At.Column-1, first.At.Column-1, encoded+", ")
		edit(first.At.Line, first.At.Column-1, first.At.Column-1, encoded+"\n"+indent)
		return changed
	}
	from := n.At.Column - 1
	if n.Form < FormList {
		edit(n.At.Line, from, endOfScalar([]rune(p.line(n.At)), from, n.At.Width), toFlowYAML(value))
	}
	return changed
}

// endOfScalar returns the offset after the scalar that starts at line[from]. width is its length if it is not quoted.
func endOfScalar(line []rune, from, width int) int {
	if from >= len(line) || (line[from] != '"' && line[from] != '\'') {
		return min(from+width, len(line))
	}
	quote := line[from]
	for i := from + 1; i < len(line); i++ {
		switch {
		case line[i] == '\\' && quote == '"':
			i++
		case line[i] == quote && quote == '\'' && i+1 < len(line) && line[i+1] == quote:
			i++
		case line[i] == quote:
			return i + 1
		}
	}
	return len(line)
}

// plainScalarPattern matches strings that need no quotes in YAML.
var plainScalarPattern = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_./@-]*$`)

// yamlWords match plainScalarPattern, but some YAML parsers read them as booleans or null.
var yamlWords = []string{"true", "false", "yes", "no", "on", "off", "null", "y", "n"}

// partOfJSON matches a string or a separator in JSON.
var partOfJSON = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|[,:]`)

// toFlowYAML formats a JSON value as idiomatic single-line YAML, such as {name: sgd, rate: 0.1}.
func toFlowYAML(value string) string {
	var compact bytes.Buffer
	if json.Compact(&compact, []byte(value)) != nil {
		return value
	}
	return partOfJSON.ReplaceAllStringFunc(compact.String(), func(part string) string {
		if part == "," || part == ":" {
			return part + " "
		}
		if text := strings.Trim(part, `"`); plainScalarPattern.MatchString(text) && !slices.Contains(yamlWords, strings.ToLower(text)) {
			return text
		}
		return part
	})
}

// replaceCollection returns candidate sources in which value replaces the list or mapping at path. The caller verifies
// each candidate.
func replaceCollection(source string, root *Node, path []string, value string) []string {
	fields := root.AtPath(path[:len(path)-1]).FieldsOrNil()
	i := slices.IndexFunc(fields, func(f Field) bool { return f.Name == path[len(path)-1] })
	if i < 0 || fields[i].Value.Form < FormList {
		return nil
	}
	key, lines := fields[i].At, strings.Split(source, "\n")
	if key.Line > len(lines) {
		return nil
	}
	line := []rune(lines[key.Line-1])
	keyEnd := min(key.Column-1+key.Width, len(line))
	head := strings.Join(append(slices.Clone(lines[:key.Line-1]), string(line[:keyEnd])), "\n")
	rest := []rune(source[len(head):])
	head += ": " + toFlowYAML(value)

	end := key.Line // The lines of a block are indented further than its key, except for the dashes of a list.
	for j := end; j < len(lines); j++ {
		content := strings.TrimLeft(lines[j], " ")
		if content == "" || content[0] == '#' {
			continue
		}
		if indent := len(lines[j]) - len(content); indent < key.Column-1 || (indent == key.Column-1 && content[0] != '-') {
			break
		}
		end = j + 1
	}
	cutAtBracket := head + string(rest[endOfBrackets(rest):])
	cutAtLine := strings.Join(append([]string{head}, lines[end:]...), "\n")
	return []string{cutAtBracket, cutAtLine}
}

// endOfBrackets returns the offset after the bracket that closes the first opening one, or len(text).
func endOfBrackets(text []rune) int {
	depth := 0
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"', '\'':
			if i > 0 && strings.ContainsRune(" \n,:[{", text[i-1]) {
				i = endOfScalar(text, i, 1) - 1
			}
		case '[', '{':
			depth++
		case ']', '}':
			depth--
			if depth <= 0 {
				return i + 1
			}
		}
	}
	return len(text)
}
