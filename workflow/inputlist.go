package workflow

import (
	"encoding/csv"
	"encoding/json"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/weir-ml/weir/internal/text/textfile"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// maxListBytes limits the JSON of a list input, which is stored with the run.
const maxListBytes = 1 << 20

// itemKinds are the types that the items of a list input can be restricted to.
var itemKinds = []string{string(Text), string(Integer), string(Number), string(Boolean)}

// typeOfInput returns the type of an input's values. items applies to lists, and is empty for any JSON value.
func typeOfInput(kind, items Kind) Type {
	switch {
	case kind != List:
		return Type{Kind: kind}
	case items == "":
		return Type{Kind: List, Items: &Type{Kind: operator.JSON}}
	}
	return Type{Kind: List, Items: &Type{Kind: items}}
}

// encodeList converts a JSON array, or else items that are separated by commas or line breaks, to JSON. Items can be
// quoted as in CSV.
func (in Input) encodeList(text string) (string, error) {
	text = strings.TrimSpace(textfile.Decode(text))
	if !utf8.ValidString(text) {
		return "", fmt.Errorf("input %s is not UTF-8; save the list in that encoding", in.Name)
	}
	if strings.HasPrefix(text, "[") {
		value, err := syntax.DecodeJSON(text)
		if err != nil || !json.Valid([]byte(text)) {
			return "", fmt.Errorf(`input %s starts with "[", but is not a JSON array; write a,b or '["a", "b"]'`, in.Name)
		}
		return syntax.EncodeJSON(value), nil
	}
	reader := csv.NewReader(strings.NewReader(text))
	reader.FieldsPerRecord, reader.TrimLeadingSpace = -1, true
	lines, err := reader.ReadAll()
	if err != nil {
		return "", fmt.Errorf("input %s: %w; write the list as a JSON array", in.Name, err)
	}
	var items []string
	for _, line := range lines {
		if len(lines) > 1 && len(line) > 1 { // It is unclear whether such a line is one item or several.
			return "", fmt.Errorf("input %s has several lines, and a comma in %q; write one item per line, in double quotes if it has a comma",
				in.Name, syntax.Shorten(strings.Join(line, ",")))
		}
		for _, field := range line {
			item, err := in.encodeItem(strings.TrimSpace(field), len(items))
			if err != nil {
				return "", err
			}
			items = append(items, item)
		}
	}
	return "[" + strings.Join(items, ",") + "]", nil
}

// encodeItem converts one item of a list to JSON. Without a declared type, the item becomes a number or a boolean only if
// the conversion preserves its spelling, so 007 and 3.10 are strings.
func (in Input) encodeItem(text string, index int) (string, error) {
	item := Input{Name: in.Name + "[" + strconv.Itoa(index) + "]", Kind: in.items}
	if in.items == "" {
		for _, kind := range []Kind{Integer, Number, Boolean} {
			if encoded, err := (Input{Kind: kind}).Encode(text); err == nil && encoded == text {
				return encoded, nil
			}
		}
	}
	return item.Encode(text)
}

// withoutLists returns the inputs that an inline child run inherits, which exclude lists. The child run gets the lists
// that it references through Run.around. Copying the other lists would make a loop over a list quadratic.
func withoutLists(inputs map[string]string) map[string]string {
	inherited := maps.Clone(inputs)
	maps.DeleteFunc(inherited, func(_, value string) bool { return strings.HasPrefix(value, "[") })
	return inherited
}
