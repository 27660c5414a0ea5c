package workflow

import (
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/operator"
)

// The forms of node labels and node selectors. In a selector, "*" matches any string.
const (
	labelNamePattern  = `^[A-Za-z][A-Za-z0-9_./-]{0,62}$`
	labelNameForm     = "letters, digits and any of _ . / -, beginning with a letter"
	labelValuePattern = `^[A-Za-z0-9][A-Za-z0-9_.+-]{0,62}$`
	labelValueForm    = "letters, digits and any of _ . + -, beginning with a letter or a digit"
	wherePattern      = `^(not +)?[A-Za-z0-9_.+*-]{1,63}( +or +[A-Za-z0-9_.+*-]{1,63})*$`
	whereForm         = `a value such as h100, alternatives such as "h100 or a100", or a negation such as "not a100"; * is a wildcard`
)

// whereType is the type of a step's node selector.
var whereType = Type{Kind: Map, Items: &Type{Kind: Text, Pattern: wherePattern, Form: whereForm}, AtMost: 20}

// CheckLabel validates the key and value of a node label.
func CheckLabel(name, value string) error {
	if !operator.CompiledPattern(labelNamePattern).MatchString(name) {
		return fmt.Errorf("a label key must consist of %s, got %q", labelNameForm, name)
	}
	if !operator.CompiledPattern(labelValuePattern).MatchString(value) {
		return fmt.Errorf("the value of label %s must be %s, got %q", name, labelValueForm, value)
	}
	return nil
}

// whereOf converts a checked node selector, sorted by label.
func whereOf(setting any) (where []*weirv1.Where) {
	labels, _ := setting.(map[string]any)
	for _, label := range sortedKeys(labels) {
		text, _ := labels[label].(string)
		words := strings.Fields(text)
		demand := &weirv1.Where{Label: label}
		if len(words) > 1 && words[0] == "not" {
			demand.Not, words = true, words[1:]
		}
		demand.Values = slices.DeleteFunc(words, func(word string) bool { return word == "or" })
		where = append(where, demand)
	}
	return where
}
