package code

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestSearchForIgnoredDataFails(t *testing.T) {
	for name, c := range map[string]struct {
		pattern, ignored, files string
		fails                   bool
	}{
		"an ignored directory":     {"data/*", "data", "", true},
		"ignored files":            {"days/*.csv", "days/1.csv", "days/README", true},
		"a recursive search":       {"data/**/*.png", "data/a/b/1.png", "data/README", true},
		"a download":               {"data/*.csv", "data", "data/1.csv", false},
		"results that are renewed": {"out/*.csv", "out/old.csv", "out/new.csv", false},
		"an emptied directory":     {"parts/*.csv", "parts", "parts/log", false},
		"checkpoints":              {"runs/*.pt", "runs", "", false},
		"another directory":        {"data/*.csv", "data2", "", false},
		"another extension":        {"data/*.csv", "data/a.zip", "", false},
		"a passing wildcard":       {"**/*.csv", "venv", "", false},
		"a hidden file":            {"data/*", "data/.DS_Store", "", false},
	} {
		dir := make(fstest.MapFS)
		for file := range strings.FieldsSeq(c.files) {
			dir[file] = new(fstest.MapFile)
		}
		if err := CheckSearches([]string{c.pattern}, []string{c.ignored}, dir); (err != nil) != c.fails {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
