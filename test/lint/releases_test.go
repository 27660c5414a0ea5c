package lint

import (
	"os"
	"slices"
	"strings"
	"testing"

	releases "github.com/weir-ml/weir/test/internal/release"
)

// A release that is missing from the list would be in no upgrade test.
func TestReleaseListIsComplete(t *testing.T) {
	files, err := os.ReadDir("testdata/protos")
	if err != nil {
		t.Fatal(err)
	}
	var recorded []string
	for _, file := range files {
		recorded = append(recorded, strings.TrimSuffix(file.Name(), ".binpb.gz"))
	}
	if listed := slices.Sorted(slices.Values(releases.All())); !slices.Equal(recorded, listed) {
		t.Errorf("testdata/protos has the releases %v, and test/internal/release has %v; see docs/internals/releasing.md", recorded, listed)
	}
	pages := textFiles(t, ".md")
	for _, page := range []string{"CHANGELOG.md", "docs/internals/compatibility.md", "docs/operations/upgrade.md"} {
		for _, commit := range releases.All() {
			if !strings.Contains(pages[page], commit) {
				t.Errorf("%s does not name release %s", page, commit)
			}
		}
	}
}
