package syntax

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// DecodeJSON decodes one JSON value. Numbers become json.Number, so that 64-bit integers keep all their digits.
func DecodeJSON(encoded string) (any, error) {
	decoder := json.NewDecoder(strings.NewReader(encoded))
	decoder.UseNumber()
	var value any
	if err := decoder.Decode(&value); err != nil {
		return nil, err
	}
	// Asking the decoder for another token would grow its buffer on every call.
	if strings.TrimLeft(encoded[decoder.InputOffset():], " \t\r\n") != "" {
		return nil, errors.New("more than one value")
	}
	return value, nil
}

// EncodeJSON encodes a value that consists of JSON types, with sorted keys. It panics on any other value.
func EncodeJSON(value any) string {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false) // Users read the settings, and they are never embedded in HTML unescaped.
	if err := encoder.Encode(value); err != nil {
		panic(fmt.Sprintf("workflow: %T is no JSON value: %v", value, err))
	}
	return strings.TrimSuffix(text.String(), "\n")
}

// DecodeOrNil is like DecodeJSON, but returns nil for invalid JSON.
func DecodeOrNil(encoded string) any {
	value, err := DecodeJSON(encoded)
	if err != nil {
		return nil
	}
	return value
}

// ToUint64 converts a checked integer setting.
func ToUint64(value any) uint64 {
	switch value := value.(type) {
	case int:
		return uint64(value)
	case int64:
		return uint64(value)
	case uint64:
		return value
	}
	panic(fmt.Sprintf("workflow: %T is not an integer", value))
}

// EmbeddedText formats a node that was built from JSON for insertion into a string.
func (n *Node) EmbeddedText() string {
	if n.Form == FormList || n.Form == FormMapping || n.Form == FormNull {
		return EncodeJSON(n.Value)
	}
	return n.Text
}

// NodeOf converts a value to a literal node at the given position. Like EncodeJSON, it panics if the value has no JSON form.
func NodeOf(value any, at Span) *Node {
	n := &Node{At: at, Size: 1, Literal: true, Offset: -1}
	switch value := value.(type) {
	case nil:
	case bool:
		n.Form, n.Value, n.Text = FormBoolean, value, EncodeJSON(value)
	case string:
		n.Form, n.Value, n.Text = FormString, value, value
	case json.Number:
		n.Form, n.Value = parseNumber(value)
		n.Text = value.String()
	case []any:
		n.Form, n.Value = FormList, value
		for _, item := range value {
			n.Items = append(n.Items, NodeOf(item, at))
		}
	case map[string]any:
		n.Form, n.Value = FormMapping, value
		for _, name := range slices.Sorted(maps.Keys(value)) {
			n.Fields = append(n.Fields, Field{name, at, NodeOf(value[name], at)})
		}
	default: // for example, the int64 or float64 of a parsed node
		return NodeOf(DecodeOrNil(EncodeJSON(value)), at)
	}
	return n
}

// parseNumber converts a JSON number to an int64 or uint64 if possible, and otherwise to a float64.
func parseNumber(number json.Number) (Form, any) {
	if value, err := strconv.ParseInt(number.String(), 10, 64); err == nil {
		return FormInteger, value
	}
	if value, err := strconv.ParseUint(number.String(), 10, 64); err == nil {
		return FormInteger, value
	}
	value, err := number.Float64()
	if err != nil {
		return FormString, number.String() // It overflows a float64, so no numeric setting accepts it.
	}
	return FormNumber, value
}

// JSONValue returns n as a JSON value in which numbers keep their spelling. A number that is not valid JSON, such as
// 010, becomes a string.
func (n *Node) JSONValue() any {
	switch n.Form {
	case FormList:
		items := make([]any, len(n.Items))
		for i, item := range n.Items {
			items[i] = item.JSONValue()
		}
		return items
	case FormMapping:
		fields := make(map[string]any)
		for _, f := range n.Fields {
			fields[f.Name] = f.Value.JSONValue()
		}
		return fields
	case FormInteger, FormNumber:
		if json.Valid([]byte(n.Text)) {
			return json.Number(n.Text)
		}
		return n.Text
	}
	return n.Value
}

// MapStrings returns a copy of a JSON value in which f has replaced every string, except for keys.
func MapStrings(value any, f func(string) any) any {
	switch value := value.(type) {
	case string:
		return f(value)
	case []any:
		items := make([]any, len(value))
		for i, item := range value {
			items[i] = MapStrings(item, f)
		}
		return items
	case map[string]any:
		members := make(map[string]any, len(value))
		for name, member := range value {
			members[name] = MapStrings(member, f)
		}
		return members
	}
	return value
}
