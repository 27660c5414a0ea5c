package workflow

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// collectionFor reads a JSON string such as "[no, yes]" as YAML if the setting at path takes a list or mapping. It
// returns all other values unchanged, so a setting that takes a string keeps its brackets.
func collectionFor(root *node, path []string, value string) (string, error) {
	var text string
	if json.Unmarshal([]byte(value), &text) != nil || !strings.HasPrefix(text, "[") && !strings.HasPrefix(text, "{") {
		return value, nil
	}
	written := root.atPath(path)
	if (written == nil || written.form < formList) && !slices.Contains([]Kind{List, Map, Object, Any}, kindOfSetting(root, path)) {
		return value, nil
	}
	p := newReporter("", text)
	n := parseDocument(p)
	if n == nil || n.form < formList || p.err() != nil {
		return "", fmt.Errorf("%q is not a valid list or mapping; write it as in a workflow, such as [a, b] or {name: sgd}", shorten(text))
	}
	return encodeJSON(n.jsonValue()), nil
}

// kindOfSetting returns the kind of the setting at a path from pathOfSetting, or "" if it is unknown.
func kindOfSetting(root *node, path []string) Kind {
	step := root
	for len(path) > 2 && path[0] == "steps" {
		step, path = step.atPath(path[:2]), path[2:]
	}
	t := stepType
	if path[0] == "with" {
		t, path = operatorOf(step).Settings, path[1:]
	}
	for _, name := range path {
		t = t.member(name)
	}
	return t.Kind
}

// member returns the type of a field or item, or the zero Type if it is unknown.
func (t Type) member(name string) Type {
	if setting := t.lookup(name); setting != nil {
		return setting.Type
	}
	if t.Items != nil {
		return *t.Items
	}
	return Type{}
}

// jsonValue returns n as a JSON value in which numbers keep their spelling. A number that is not valid JSON, such as
// 010, becomes a string.
func (n *node) jsonValue() any {
	switch n.form {
	case formList:
		items := make([]any, len(n.items))
		for i, item := range n.items {
			items[i] = item.jsonValue()
		}
		return items
	case formMapping:
		fields := make(map[string]any)
		for _, f := range n.fields {
			fields[f.name] = f.value.jsonValue()
		}
		return fields
	case formInteger, formNumber:
		if json.Valid([]byte(n.text)) {
			return json.Number(n.text)
		}
		return n.text
	}
	return n.value
}

// replaceCollection returns candidate sources in which value replaces the list or mapping at path. The caller verifies
// each candidate.
func replaceCollection(source string, root *node, path []string, value string) []string {
	fields := root.atPath(path[:len(path)-1]).fieldsOrNil()
	i := slices.IndexFunc(fields, func(f field) bool { return f.name == path[len(path)-1] })
	if i < 0 || fields[i].value.form < formList {
		return nil
	}
	key, lines := fields[i].at, strings.Split(source, "\n")
	if key.line > len(lines) {
		return nil
	}
	line := []rune(lines[key.line-1])
	keyEnd := min(key.column-1+key.width, len(line))
	head := strings.Join(append(slices.Clone(lines[:key.line-1]), string(line[:keyEnd])), "\n")
	rest := []rune(source[len(head):])
	head += ": " + toFlowYAML(value)

	end := key.line // The lines of a block are indented further than its key, except for the dashes of a list.
	for j := end; j < len(lines); j++ {
		content := strings.TrimLeft(lines[j], " ")
		if content == "" || content[0] == '#' {
			continue
		}
		if indent := len(lines[j]) - len(content); indent < key.column-1 || indent == key.column-1 && content[0] != '-' {
			break
		}
		end = j + 1
	}
	return []string{head + string(rest[endOfBrackets(rest):]), strings.Join(append([]string{head}, lines[end:]...), "\n")}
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
			if depth--; depth <= 0 {
				return i + 1
			}
		}
	}
	return len(text)
}
