package source_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader/source"
)

func TestDirectoriesAndGlobs(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"b.csv.gz", "a.csv", "_SUCCESS", "README.md", ".a.csv", "empty/x"} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	both := []string{filepath.Join(dir, "a.csv"), filepath.Join(dir, "b.csv.gz")}
	for name, want := range map[string][]string{dir: both, dir + "/": both, dir + "/?.csv*": both, dir + "/a.csv": both[:1], dir + "/*.x": nil} {
		files, err := source.Find(t.Context(), name)
		if err != nil || !slices.Equal(files, want) {
			t.Errorf("%s resolves to %q, error %v, want %q", name, files, err, want)
		}
	}
	if _, err := source.Find(t.Context(), filepath.Join(dir, "empty")); err == nil || !strings.Contains(err.Error(), "contains no data files; file names must end in .csv") {
		t.Errorf("directory without data: %v", err)
	}
	for name, want := range map[string]bool{
		"s3://bucket/days/?region=x": true, "s3://bucket/days/*.csv?region=x": true, "s3://bucket/days": false, "s3://bucket/": true, "s3://other/": false,
	} {
		if source.Includes(name, "s3://bucket/days/1.csv?region=x") != want {
			t.Errorf("%s: want %v", name, want)
		}
	}
}
