package lint

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// DESIGN.md at the root of the repository describes the syntax of rule definitions and citations.
const (
	ruleID = `[A-Z]{1,2}\d{1,2}\b`
	// ruleGap is a space, or a line break within a comment or paragraph.
	ruleGap  = `\s+(?:(?://|#|\*)\s+)?`
	ruleList = ruleID + `(?:(?:,|,?` + ruleGap + `(?:and|or|to))` + ruleGap + ruleID + `)*`
)

var (
	ruleDefinition = regexp.MustCompile(`(?m)^\* \*\*(` + ruleID + `)\.\*\* `)
	// Both citation patterns start with a literal, which makes scanning the repository fast.
	ruleInSentence    = regexp.MustCompile(`ules?` + ruleGap + ruleList)
	ruleInParentheses = regexp.MustCompile(`\(` + ruleList + `\)`)
	// assertion matches a call to package invariant, and its rule if that is a literal on the same line.
	assertion = regexp.MustCompile(`invariant\.(?:Check|Equal)\((?:.*, "(\w+)"\))?`)
	bareRule  = regexp.MustCompile(`\b` + ruleID)
)

// sourceFiles returns the content of the repository's files with one of the extensions, by slash-separated path.
func sourceFiles(t *testing.T, extensions ...string) map[string]string {
	t.Helper()
	files := make(map[string]string)
	err := fs.WalkDir(os.DirFS("../.."), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		base := entry.Name()
		if entry.IsDir() {
			ignored := []string{"node_modules", "dist", "build", "site", "site-packages", "testdata"}
			if name != "." && (base[0] == '.' || slices.Contains(ignored, base)) {
				return fs.SkipDir
			}
		} else if slices.Contains(extensions, path.Ext(name)) {
			files[name] = readProjectFile(t, name)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func isDesignDocument(name string) bool { return path.Base(name) == "DESIGN.md" }

func rulePrefix(id string) string { return strings.TrimRight(id, "0123456789") }

// citedRules returns the ids that a file cites. Without the word "rule", an id counts only if its prefix is in use,
// which excludes "(BF16)" and "(EC2)".
func citedRules(name, text string, prefixes map[string]bool) []string {
	var cited, candidates []string
	for _, at := range ruleInSentence.FindAllStringIndex(text, -1) {
		before := strings.ToLower(text[max(at[0]-2, 0):at[0]])
		if word := strings.TrimLeft(before, " \t\n(`"); word == "r" { // not "module" or "schedule"
			cited = append(cited, bareRule.FindAllString(text[at[0]:at[1]], -1)...)
		}
	}
	for _, at := range ruleInParentheses.FindAllStringIndex(text, -1) {
		if at[0] == 0 || strings.ContainsRune(" \n`", rune(text[at[0]-1])) { // not a function call
			candidates = append(candidates, bareRule.FindAllString(text[at[0]:at[1]], -1)...)
		}
	}
	for _, match := range assertion.FindAllStringSubmatch(text, -1) {
		cited = append(cited, cmp.Or(match[1], "a rule that is not a literal"))
	}
	if isDesignDocument(name) {
		candidates = bareRule.FindAllString(text, -1)
	}
	for _, id := range candidates {
		if prefixes[rulePrefix(id)] {
			cited = append(cited, id)
		}
	}
	slices.Sort(cited)
	return slices.Compact(cited)
}

// ruleProblems reports duplicate or misplaced definitions, and citations of undefined rules.
func ruleProblems(files map[string]string) []string {
	var found []string
	names := slices.Sorted(maps.Keys(files))
	definedIn, prefixes := make(map[string]string), make(map[string]bool)
	for _, name := range names {
		if path.Ext(name) != ".md" {
			continue
		}
		for _, match := range ruleDefinition.FindAllStringSubmatch(files[name], -1) {
			id := match[1]
			if !isDesignDocument(name) {
				found = append(found, fmt.Sprintf("%s: %s is defined outside a DESIGN.md", name, id))
			} else if first, ok := definedIn[id]; ok {
				found = append(found, fmt.Sprintf("%s: %s is already defined in %s", name, id, first))
			} else {
				definedIn[id], prefixes[rulePrefix(id)] = name, true
			}
		}
	}
	for _, name := range names {
		for _, id := range citedRules(name, files[name], prefixes) {
			if definedIn[id] == "" {
				found = append(found, fmt.Sprintf("%s: %s is cited, but no DESIGN.md defines it", name, id))
			}
		}
	}
	return found
}

func TestRuleIDs(t *testing.T) {
	files := sourceFiles(t, ".go", ".proto", ".py", ".ts", ".tsx", ".md")
	delete(files, "test/lint/rules_test.go") // Its examples are invalid on purpose.
	for _, problem := range ruleProblems(files) {
		t.Error(problem)
	}
	const overview = "docs/concepts/overview.md"
	if size := len(files[overview]); size == 0 || size > 10_000 {
		t.Errorf("%s has %d bytes, want 1 to 10,000", overview, size)
	}
	for name, text := range files {
		if !isDesignDocument(name) {
			continue
		}
		if len(text) > 25_000 {
			t.Errorf("%s has %d bytes, want at most 25,000", name, len(text))
		}
		if !strings.Contains(files[overview], "(../../"+name+")") {
			t.Errorf("%s does not link to %s", overview, name)
		}
	}
}

func TestRuleProblemsAreFound(t *testing.T) {
	const undefined = "C9 is cited, but no DESIGN.md defines it"
	for _, c := range []struct{ name, file, text, want string }{
		{"valid citations", "a.go", "// Rule C1, rules C1 and S1, and (C1, S1).", ""},
		{"other names", "a.md", "S3, an L2 penalty, the F1 score, half precision (BF16), f(C9), module C9", ""},
		{"sentence", "a.py", "# See rule C9.", undefined},
		{"start of file", "a.md", "Rule C9 applies.", undefined},
		{"unknown prefix", "a.go", "// See rule ZZ1.", "ZZ1 is cited, but no DESIGN.md defines it"},
		{"parentheses", "a.ts", "// Adds (C1, C9).", undefined},
		{"wrapped list", "a.proto", "// See rules C1, S1 and\n  // C9.", undefined},
		{"bare id in a design document", "b/DESIGN.md", "As in C9.", undefined},
		{"assertion", "a.go", `invariant.Check(f(a, "b"), "C9")`, undefined},
		{"assertion without a literal", "a.go", "invariant.Equal(a, b, id)", "a rule that is not a literal is cited, but no DESIGN.md defines it"},
		{"duplicate", "b/DESIGN.md", "* **C1.** Again.", "C1 is already defined in DESIGN.md"},
		{"misplaced", "a.md", "* **C2.** Here.", "C2 is defined outside a DESIGN.md"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := ruleProblems(map[string]string{"DESIGN.md": "* **C1.** One.\n* **S1.** Two.\n", c.file: c.text})
			var want []string
			if c.want != "" {
				want = []string{c.file + ": " + c.want}
			}
			if !slices.Equal(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}
