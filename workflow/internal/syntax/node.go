// Package syntax parses YAML into a tree with source positions, reports problems at those positions, and edits the
// source in place. It also converts between that tree and JSON values, the form in which settings are stored.
//
// It knows nothing about workflows, and is safe for untrusted input. Start with Parse, Node and Reporter.
package syntax

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/weir-ml/weir/internal/humanize"
)

// Form is the YAML type of a node.
type Form int

// The forms. Scalars come first, so a form below FormList is a scalar.
const (
	FormNull Form = iota
	FormBoolean
	FormInteger
	FormNumber
	FormString
	FormList
	FormMapping
)

// Span is a position in a file. The line and column start at 1, and the column and width count runes.
type Span struct{ Line, Column, Width int }

// Node is a YAML value with its position. Nodes are immutable, because YAML aliases and the parse cache share them.
type Node struct {
	Form Form
	// Value is a bool, int64, uint64, float64 or string, depending on Form. Lists and mappings have a value only if they
	// were built from JSON.
	Value any
	// Text is a scalar as it is spelled in the file.
	Text   string
	Items  []*Node
	Fields []Field
	At     Span
	// Offset is the number of characters between the start of a string in the file and its value: 1 if it is quoted. It
	// is negative if the string is folded or has escapes. Substrings are then searched in block, the lines of the file
	// from line blockLine on.
	Offset    int
	block     []string
	blockLine int
	// Literal marks a value that was supplied as JSON, such as an input. Its strings contain no references.
	Literal bool
	// Size is the number of nodes in the subtree, including this one.
	Size int
}

// Field is an entry of a mapping. At is the position of its key.
type Field struct {
	Name  string
	At    Span
	Value *Node
}

// Get returns the value of a field, or nil.
func (n *Node) Get(name string) *Node {
	if n != nil {
		for _, f := range n.Fields {
			if f.Name == name {
				return f.Value
			}
		}
	}
	return nil
}

// Equal reports whether two nodes have the same content, regardless of position, quoting and layout.
func (n *Node) Equal(other *Node) bool {
	if n == nil || other == nil {
		return n == other
	}
	return n.Form == other.Form && (len(n.Items)+len(n.Fields) > 0 || n.Form >= FormList || n.Text == other.Text) &&
		slices.EqualFunc(n.Items, other.Items, (*Node).Equal) &&
		slices.EqualFunc(n.Fields, other.Fields, func(a, b Field) bool { return a.Name == b.Name && a.Value.Equal(b.Value) })
}

// String describes the node for an error message.
func (n *Node) String() string {
	switch n.Form {
	case FormNull:
		return "nothing"
	case FormList:
		return "a list"
	case FormMapping:
		return "a mapping"
	case FormString:
		return fmt.Sprintf("%q", Shorten(fmt.Sprint(n.Value)))
	default:
		return Shorten(n.Text)
	}
}

// Shorten truncates a long value for a message.
func Shorten(s string) string {
	const limit = 40
	return humanize.Truncate(s, limit)
}

// invalidValue is the type of Invalid.
type invalidValue struct{}

// Invalid is the value of a node whose problem has been reported, which prevents follow-up reports.
var Invalid = invalidValue{}

// AtPath returns the node at a path of field names, or nil.
func (n *Node) AtPath(path []string) *Node {
	for _, name := range path {
		n = n.Get(name)
	}
	return n
}

// FieldsOrNil returns the fields of a mapping. n may be nil.
func (n *Node) FieldsOrNil() []Field {
	if n == nil {
		return nil
	}
	return n.Fields
}

// Mentions reports whether any string within n contains name, not followed by a letter, digit or underscore.
func (n *Node) Mentions(name string) bool {
	text := n.Text
	for i := strings.Index(text, name); i >= 0; i = strings.Index(text, name) {
		text = text[i+len(name):]
		if text == "" || (!strings.ContainsRune("_", rune(text[0])) && !isAlphanumeric(text[0])) {
			return true
		}
	}
	return slices.ContainsFunc(n.Items, func(item *Node) bool { return item.Mentions(name) }) ||
		slices.ContainsFunc(n.Fields, func(f Field) bool { return f.Value.Mentions(name) })
}

func isAlphanumeric(c byte) bool {
	return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z')
}

// GoValue returns a scalar, or a list of scalars, as a Go value.
func (n *Node) GoValue() any {
	if n.Form != FormList {
		return n.Value
	}
	var items []any
	for _, item := range n.Items {
		items = append(items, item.Value)
	}
	return items
}

// StringValue returns the value of n if it is a string, and "" otherwise. n may be nil.
func (n *Node) StringValue() string {
	if n == nil {
		return ""
	}
	name, _ := n.Value.(string)
	return name
}

// WithField returns a copy of a mapping in which an existing field has another value.
func (n *Node) WithField(name string, value *Node) *Node {
	changed := *n
	changed.Fields = slices.Clone(n.Fields)
	for i := range changed.Fields {
		if changed.Fields[i].Name == name {
			changed.Fields[i].Value = value
		}
	}
	return &changed
}

// IsBlobRef reports whether n is a reference to a file or value in the blob store.
func (n *Node) IsBlobRef() bool {
	return n.Form == FormMapping && n.Get("bytes") != nil && (n.Get("$object") != nil || n.Get("$file") != nil)
}

// Subspan returns the position of text[start:end], where text is the value of n.
func (n *Node) Subspan(text string, start, end int) Span {
	if n.Offset < 0 {
		return n.findInBlock(text[start:end], strings.Count(text[:start], text[start:end]))
	}
	return Span{
		Line:   n.At.Line,
		Column: n.At.Column + n.Offset + utf8.RuneCountInString(text[:start]),
		Width:  max(utf8.RuneCountInString(text[start:end]), 1),
	}
}

// findInBlock returns the position of a part of a folded or escaped string, after skipping skip earlier occurrences. If
// the part is spelled differently in the file, it returns the position of the whole string.
func (n *Node) findInBlock(part string, skip int) Span {
	const maxLines = 200 // lines
	for i, line := range n.block[:min(len(n.block), maxLines)] {
		for from := 0; part != ""; skip-- {
			found := strings.Index(line[from:], part)
			if found < 0 {
				break
			}
			from += found
			if skip == 0 {
				return Span{
					Line:   n.blockLine + i,
					Column: utf8.RuneCountInString(line[:from]) + 1,
					Width:  utf8.RuneCountInString(part),
				}
			}
			from += len(part)
		}
	}
	return n.At
}

// LocateSetting returns the position of the setting at a dotted path. If the spec omits the setting, it returns the
// position of the closest enclosing setting, or else the given position.
func LocateSetting(n *Node, path string, at Span) Span {
	for name := range strings.SplitSeq(path, ".") {
		i := slices.IndexFunc(n.Fields, func(f Field) bool { return f.Name == name })
		if i < 0 {
			return at
		}
		n, at = n.Fields[i].Value, n.Fields[i].At
	}
	return at
}
