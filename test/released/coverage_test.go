package released

import (
	"encoding/json"
	"os"
	"path"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/test/internal/release"
)

const formatsPage = "../../docs/internals/compatibility.md"

// introduction is a number of a format, with the commit of its first release.
type introduction struct {
	number  int
	release string
}

func TestEveryReleasedModelFormatIsRecorded(t *testing.T) {
	recorded := make(map[introduction]bool)
	for _, r := range openRecordings[recordedModel](t, modelsDir) {
		recorded[introduction{formatOf(t, r.files, path.Join(storeDir, r.index.Prefix)), r.index.Release}] = true
	}
	for _, format := range introductions(t, "Exported model") {
		if !recorded[format] {
			t.Errorf("model format %d: there is no recording by release %s; add a model to recipes, and record it", format.number, format.release)
		}
	}
}

func TestEveryReleasedEditionIsRecorded(t *testing.T) {
	recorded := make(map[introduction]bool)
	for _, r := range openRecordings[recordedEdition](t, datasetsDir) {
		for _, dataset := range r.index.Datasets {
			var d dataloader.Dataset
			check(t, json.Unmarshal(dataset.Description, &d))
			recorded[introduction{int(max(d.Schema.Edition, edition.First)), r.index.Release}] = true
		}
	}
	for _, e := range introductions(t, "Edition") {
		if !recorded[e] {
			t.Errorf("edition %d: there are no datasets by release %s; record them", e.number, e.release)
		}
	}
}

func TestEveryReleaseHasARecordedModel(t *testing.T) {
	recorded := make(map[string]bool)
	for _, r := range openRecordings[recordedModel](t, modelsDir) {
		recorded[r.index.Release] = true
	}
	for _, commit := range release.All() {
		if !recorded[commit] {
			t.Errorf("release %s: there is no recorded model; record one", commit)
		}
	}
}

// introductions returns the released numbers of a format in the table of formatsPage.
func introductions(t *testing.T, format string) []introduction {
	t.Helper()
	page, err := os.ReadFile(formatsPage)
	check(t, err)
	row := regexp.MustCompile("(?m)^\\|([^|]*)\\| ([^|]+) \\|[^|`]*`([0-9a-f]+)`")
	var found []introduction
	var subject string
	for _, cells := range row.FindAllStringSubmatch(string(page), -1) {
		if name := strings.TrimSpace(cells[1]); name != "" {
			subject = name
		}
		if !strings.HasPrefix(subject, format) {
			continue
		}
		if cells[2] != strconv.Itoa(len(found)+1) {
			t.Fatalf("%s: %s has the number %s after %d; give each number a row", formatsPage, format, cells[2], len(found))
		}
		found = append(found, introduction{len(found) + 1, cells[3]})
	}
	if len(found) == 0 {
		t.Fatalf("%s has no rows for %s", formatsPage, format)
	}
	return found
}
