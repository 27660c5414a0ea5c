package proposal

import (
	"regexp"
	"strings"
)

var notInNames = regexp.MustCompile(`[^a-z0-9]+`)

// NameOf converts the name of a directory or dataset to a valid workflow name.
func NameOf(text string) string {
	name := strings.Trim(notInNames.ReplaceAllString(strings.ToLower(text), "-"), "-")
	if name == "" {
		return "workflow"
	}
	return strings.TrimRight(name[:min(len(name), 63)], "-")
}
