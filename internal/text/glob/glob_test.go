package glob_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/weir-ml/weir/internal/text/glob"
)

func create(t rapid.TB, root string, names ...string) (paths []string) {
	t.Helper()
	for _, name := range names {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		paths = append(paths, path)
	}
	return paths
}

func TestFindPrefersTheLiteralReading(t *testing.T) {
	root := t.TempDir()
	create(t, root, "p[12]/a.csv", "p1/b.csv", "p2/c.csv", "p1/d[1].csv", "p1/d1.csv")
	for pattern, want := range map[string][]string{
		"p[12]/*.csv":  {"p[12]/a.csv"},
		"p[12]/[bc].*": {"p1/b.csv", "p2/c.csv"},
		"p1/d[1].csv":  {"p1/d[1].csv"},
		"p1/d[01].csv": {"p1/d1.csv"},
		"p[/missing":   nil,
	} {
		for i := range want {
			want[i] = filepath.Join(root, want[i])
		}
		if got := glob.Find(filepath.Join(root, pattern)); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", pattern, got, want)
		}
	}
}

func TestDirectoryNameDoesNotChangeTheMatches(t *testing.T) {
	parent := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		root, err := os.MkdirTemp(parent, "")
		if err != nil {
			t.Fatal(err)
		}
		directory := filepath.Join(root, rapid.StringOfN(rapid.SampledFrom([]rune(`ab-^[]\*?#% é`)), 1, 6, -1).Draw(t, "name"))
		want := create(t, directory, "1.csv", "2.csv")
		other := create(t, directory, "1.txt")[0]
		create(t, root, "z/3.csv")
		pattern := filepath.Join(directory, "*.csv")
		if got := glob.Find(pattern); !slices.Equal(got, want) {
			t.Fatalf("Find returns %q", got)
		}
		if got := glob.In(directory, "*.csv"); !slices.Equal(got, want) {
			t.Fatalf("In returns %q", got)
		}
		if !glob.Match(pattern, want[0]) || glob.Match(pattern, other) {
			t.Fatal("Match disagrees with Find")
		}
	})
}
