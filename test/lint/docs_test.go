package lint

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	// These limits find a page that has several jobs. Split such a page; do not compress its sentences or drop its examples.
	maxPageBytes = 30_000
	// A guide shows how to do one job. Exact rules and limits belong in the reference.
	maxGuideBytes = 15_000
)

var (
	fencedCode   = regexp.MustCompile("(?ms)^ *```.*?^ *```$")
	inlineCode   = regexp.MustCompile("`[^`\n]+`")
	markdownLink = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading      = regexp.MustCompile(`(?m)^#+ (.*)$`)
	notInAnchor  = regexp.MustCompile(`\]\([^)]*\)|[^\pL\pN_ -]`)
	pageMention  = regexp.MustCompile(`\bdocs/[a-z/-]+\.md(#[a-z0-9-]+)?`)
)

// textFiles returns the project's source files with one of the extensions, by path from the root.
func textFiles(t *testing.T, extensions ...string) map[string]string {
	t.Helper()
	files := make(map[string]string)
	err := fs.WalkDir(os.DirFS("../.."), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains([]string{".git", ".tools", "node_modules", "dist", "build", "test-results"}, entry.Name()):
			return fs.SkipDir
		case entry.Type().IsRegular() && slices.Contains(extensions, path.Ext(name)):
			files[name] = readProjectFile(t, name)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// anchors returns the fragment identifiers that GitHub gives to the headings of a page.
func anchors(page string) []string {
	var found []string
	seen := make(map[string]int)
	for _, match := range heading.FindAllStringSubmatch(fencedCode.ReplaceAllString(page, ""), -1) {
		anchor := strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(match[1]), ""), " ", "-")
		seen[anchor]++
		if seen[anchor] > 1 {
			anchor = fmt.Sprintf("%s-%d", anchor, seen[anchor]-1)
		}
		found = append(found, anchor)
	}
	return found
}

// TestLinksResolve checks the relative links of all Markdown files, and the pages that source files name.
func TestLinksResolve(t *testing.T) {
	pages := textFiles(t, ".md")
	anchorsOf := make(map[string][]string)
	for name, page := range pages {
		anchorsOf[name] = anchors(page)
	}
	check := func(source, target, anchor string) {
		if _, err := os.Stat(path.Join("../..", target)); err != nil {
			t.Errorf("%s refers to %s, which does not exist", source, target)
		} else if anchor != "" && !slices.Contains(anchorsOf[target], anchor) {
			t.Errorf("%s refers to %s#%s, which is not a heading", source, target, anchor)
		}
	}
	for name, page := range pages {
		prose := inlineCode.ReplaceAllString(fencedCode.ReplaceAllString(page, ""), "")
		for _, link := range markdownLink.FindAllStringSubmatch(prose, -1) {
			switch target, anchor, _ := strings.Cut(link[1], "#"); {
			case target == "":
				check(name, name, anchor)
			case !strings.Contains(target, ":"):
				check(name, path.Join(path.Dir(name), target), anchor)
			}
		}
	}
	for name, source := range textFiles(t, ".go", ".py", ".ts", ".tsx", ".proto", ".yaml", ".yml", ".service") {
		for _, mention := range pageMention.FindAllString(source, -1) {
			target, anchor, _ := strings.Cut(mention, "#")
			check(name, target, anchor)
		}
	}
}

func isGeneratedPage(page string) bool { return strings.HasPrefix(page, "<!-- Generated") }

func TestPagesAreShortAndIndexed(t *testing.T) {
	pages := textFiles(t, ".md")
	for name, page := range pages {
		if strings.HasPrefix(name, "docs/guides/") && len(page) > maxGuideBytes {
			t.Errorf("%s has %d bytes, the limit is %d; move exact rules to docs/reference", name, len(page), maxGuideBytes)
		}
		growsWithEachRelease := name == "CHANGELOG.md"
		if len(page) > maxPageBytes && !isGeneratedPage(page) && !growsWithEachRelease {
			t.Errorf("%s has %d bytes; split it into pages of at most %d", name, len(page), maxPageBytes)
		}
		if relative, ok := strings.CutPrefix(name, "docs/"); ok && relative != "index.md" &&
			!strings.Contains(pages["docs/index.md"], "]("+relative+") |") {
			t.Errorf("%s is missing from the tables in docs/index.md", name)
		}
	}
}
