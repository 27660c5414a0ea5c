package lint

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	firstColumn = regexp.MustCompile(`(?m)^\| [^|]*`)
	codeSpan    = regexp.MustCompile("`([^`]+)`")
)

// quotedFragments returns the constant parts of the messages that a page quotes in the first column of its tables. An
// ellipsis stands for a variable part.
func quotedFragments(page string) []string {
	var fragments []string
	for _, cell := range firstColumn.FindAllString(page, -1) {
		for _, span := range codeSpan.FindAllStringSubmatch(cell, -1) {
			for fragment := range strings.SplitSeq(span[1], "…") {
				fragment = strings.TrimSpace(fragment)
				if fragment != "" {
					fragments = append(fragments, fragment)
				}
			}
		}
	}
	return fragments
}

// productCode concatenates the files without tests and comment lines, in which an old message could survive.
func productCode(files map[string]string) string {
	var code strings.Builder
	for name, text := range files {
		if strings.HasSuffix(name, "_test.go") || strings.HasPrefix(name, "test/") || strings.Contains(name, "/tests/") {
			continue
		}
		for line := range strings.Lines(text) {
			line = strings.TrimLeft(line, " \t")
			if !strings.HasPrefix(line, "//") && !strings.HasPrefix(line, "#") {
				code.WriteString(line)
			}
		}
	}
	return code.String()
}

func missingFragments(fragments []string, files map[string]string) []string {
	code := productCode(files)
	return slices.DeleteFunc(slices.Clone(fragments), func(fragment string) bool { return strings.Contains(code, fragment) })
}

// Users search the troubleshooting page for the message that they see, so the page must follow every rewording.
func TestTroubleshootingQuotesCurrentMessages(t *testing.T) {
	const page = "docs/operations/troubleshooting.md"
	fragments := quotedFragments(readProjectFile(t, page))
	if len(fragments) == 0 {
		t.Fatalf("%s quotes no messages", page)
	}
	for _, fragment := range missingFragments(fragments, sourceFiles(t, ".go", ".py")) {
		t.Errorf("%s quotes %q, which is not in the source; update it, or write … for a variable part", page, fragment)
	}
}

func TestStaleMessagesAreFound(t *testing.T) {
	page := "| Message | Fix |\n| `port … is taken`, `… no leader` | Run `weir dev`. |\n| `old text` | Retry. |\n"
	files := map[string]string{
		"a.go":      "\t// old text\n\treturn fmt.Errorf(\"port %d is in use\", port)\n",
		"a_test.go": `"is taken"`,
		"b.py":      "# old text\nraise Error('no leader')\n",
	}
	if got, want := missingFragments(quotedFragments(page), files), []string{"is taken", "old text"}; !slices.Equal(got, want) {
		t.Errorf("missing fragments = %q, want %q", got, want)
	}
}
