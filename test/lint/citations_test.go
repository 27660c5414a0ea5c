package lint

import (
	"fmt"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// citedExtensions mark a name as a source file of this repository. Users' files, such as train.py, have others.
var citedExtensions = []string{".go", ".proto", ".ts", ".tsx", ".md"}

// notInRepository lists the names that look like citations, but whose files rightly do not exist.
var notInRepository = []string{
	// The reader or a program creates them.
	"workflow/internal/operator/count.go", "worker/internal/operator/count.go",
	"examples/synthetic-ctr/clicks.csv", "test/screenshots",
	// The changelog lists them as removed.
	"serve/door", "coordinator/signin",
	// They belong to Parquet and TensorFlow.
	"LogicalTypes.md", "feature.proto",
	// A unit, a task and a Kubernetes object.
	"examples/s", "worker/0", "deploy/weir-engine",
	// The title of an example. It looks like a path once the README's "weir init tips" has run in the clone.
	"tips/trees",
}

var (
	// plainPath excludes URLs, absolute paths, patterns and variables.
	plainPath = regexp.MustCompile(`^[\w.][\w.-]*(/[\w.-]+)*$`)
	// goSymbol is the end of a name such as training/server.Partition.
	goSymbol = regexp.MustCompile(`(\.[A-Z]\w*)+$`)
)

// prose returns the part of a line that may cite files: all of it in Markdown, and otherwise its comment.
func prose(file, line string) string {
	marker := "// "
	switch path.Ext(file) {
	case ".md":
		return line
	case ".py", ".yaml", ".yml":
		marker = "# "
	}
	before, comment, _ := strings.Cut(line, marker)
	if strings.Count(before, `"`)%2 == 1 { // The marker is part of a string.
		return ""
	}
	return comment
}

// pathsIn returns the words of a text that could be relative paths. NAME is a placeholder.
func pathsIn(text string) (paths []string) {
	for word := range strings.FieldsFuncSeq(text, func(r rune) bool { return strings.ContainsRune(" \t`'\"()[],;|#", r) }) {
		word = strings.TrimRight(word, ".:/")
		if strings.ContainsAny(word, "./") && plainPath.MatchString(word) && !strings.Contains(word, "NAME") {
			paths = append(paths, goSymbol.ReplaceAllString(word, ""))
		}
	}
	return paths
}

// missingCitations reports the cited files and directories that do not exist. A path that starts with a top-level
// directory must resolve from the directory of the citing file, or from one above it. The name of a source file may
// otherwise omit any leading directories.
func missingCitations(files map[string]string, exists func(name string) bool) (found []string) {
	topLevel, suffixes := make(map[string]bool), make(map[string]bool)
	for name := range files {
		if first, _, ok := strings.Cut(name, "/"); ok {
			topLevel[first] = true
		}
		for rest := name; rest != ""; _, rest, _ = strings.Cut(rest, "/") {
			suffixes[rest] = true
		}
	}
	isMissing := func(file, cited string) bool {
		name := path.Clean(cited)
		first, _, hasDirectory := strings.Cut(name, "/")
		isRooted := hasDirectory && topLevel[first]
		isSource := slices.Contains(citedExtensions, path.Ext(name)) && !strings.ContainsAny(path.Base(name)[:1], "._") // not a suffix
		if (!isRooted && (!isSource || suffixes[name])) || slices.Contains(notInRepository, name) {
			return false
		}
		for dir := file; dir != "."; {
			dir = path.Dir(dir)
			if exists(path.Join(dir, name)) {
				return false
			}
		}
		return true
	}
	for _, file := range slices.Sorted(maps.Keys(files)) {
		for i, line := range strings.Split(files[file], "\n") {
			for _, cited := range pathsIn(prose(file, line)) {
				if isMissing(file, cited) {
					found = append(found, fmt.Sprintf("%s:%d: cites %s, which does not exist", file, i+1, cited))
				}
			}
		}
	}
	return found
}

func TestCitedFilesExist(t *testing.T) {
	files := sourceFiles(t, slices.Concat(citedExtensions, []string{".py", ".yaml", ".yml"})...)
	exists := func(name string) bool {
		_, err := os.Stat(path.Join("../..", name))
		return err == nil
	}
	for _, problem := range missingCitations(files, exists) {
		t.Errorf("%s; correct the path, or add it to notInRepository", problem)
	}
}

func TestMissingCitationsAreFound(t *testing.T) {
	for _, c := range []struct{ name, file, text, want string }{
		{"existing files", "a.md", "`state/run/plan.go`, run/plan.go, plan.go, ./state/... and state/run.Plan.", ""},
		{"relative to the file", "state/a.md", "[Plan](../state/run/plan.go)", ""},
		{"other names", "a.md", "train.py, and/or, https://host/state/old.go, state/*.go, state/NAME.go, _test.go", ""},
		{"code", "a.go", `open("state/old.go", "// state/old.go ")`, ""},
		{"path", "a.md", "See `state/old.go`.", "state/old.go"},
		{"file in another directory", "a.md", "See state/plan.go.", "state/plan.go"},
		{"name", "a.md", "See old.go.", "old.go"},
		{"directory", "a.md", "go test ./state/old/...", "./state/old"},
		{"Go comment", "a.go", "f() // As in state/old.Plan.", "state/old"},
		{"Python comment", "a.py", "# As in state/old.py.", "state/old.py"},
	} {
		t.Run(c.name, func(t *testing.T) {
			exists := func(name string) bool { return strings.HasPrefix("state/run/plan.go/", name+"/") }
			got := missingCitations(map[string]string{"state/run/plan.go": "", c.file: c.text}, exists)
			var want []string
			if c.want != "" {
				want = []string{c.file + ":1: cites " + c.want + ", which does not exist"}
			}
			if !slices.Equal(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}
