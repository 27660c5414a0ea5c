package main

import (
	"slices"
	"strings"
	"testing"
)

func TestAffected(t *testing.T) {
	packages := make(map[string]goPackage)
	for _, p := range []goPackage{
		{ImportPath: module + "base", EmbedPatterns: []string{"all:assets", "*.txt"}},
		{ImportPath: module + "base/child", Imports: []string{module + "deleted"}},
		{ImportPath: module + "helper"},
		{ImportPath: module + "middle", Imports: []string{module + "base"}, XTestImports: []string{module + "helper"}},
		{ImportPath: module + "cmd/weir", Imports: []string{module + "middle"}},
	} {
		packages[p.ImportPath] = p
	}
	for file, names := range map[string]string{
		"base/a.go":          "base middle cmd/weir test/e2e",
		"base/a_amd64.s":     "base middle cmd/weir test/e2e",
		"base/assets/a/b.py": "base middle cmd/weir test/e2e",
		"base/a.txt":         "base middle cmd/weir test/e2e",
		"base/a_test.go":     "base",
		"base/testdata/a.go": "base",
		"base/child/a.go":    "base/child",
		"deleted/a.go":       "base/child",
		"helper/a.go":        "helper middle",
		"README.md":          "",
		"go.mod":             "base base/child helper middle cmd/weir test/e2e",
	} {
		want := slices.Clone(always)
		for name := range strings.FieldsSeq(names) {
			want = append(want, module+name)
		}
		slices.Sort(want)
		if got := affected(packages, []string{file}); !slices.Equal(got, want) {
			t.Errorf("%s affects %v, want %v", file, got, want)
		}
	}
	if got := affected(packages, nil); len(got) > 0 {
		t.Errorf("no change affects %v", got)
	}
}
