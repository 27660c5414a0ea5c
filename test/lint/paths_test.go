package lint

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// pathMisuse matches a glob that is not a constant, and a file URL that is built or parsed as a string.
var pathMisuse = regexp.MustCompile(`filepath\.Glob\([^"]|"file://" ?\+|"file://%|Prefix\([^()]*"file://"\)`)

// Directories may contain any character, so only two packages turn a path into a pattern or a URL.
func TestPathsAreNeverPatternsOrURLs(t *testing.T) {
	for path, p := range loadAll(t) {
		if path == "internal/text/glob" || path == "internal/blob" || path == "cmd/weir/internal/bench" || strings.HasPrefix(path, "test/") {
			continue
		}
		for _, name := range p.GoFiles {
			content, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			if found := pathMisuse.Find(content); found != nil {
				t.Errorf("%s has %s: use package glob, blob.DirectoryURL or blob.DirectoryOf", name, found)
			}
		}
	}
}
